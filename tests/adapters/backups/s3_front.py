"""A front before an S3 server that imitates others: MinIO, a bucket with Object Lock, a busy store.

What it imitates is what is said of them: neither could be had for tests.  Everything else is passed
on as it came, so signatures are checked by the server behind.
"""

from __future__ import annotations

import http.client
import re
import time
from contextlib import AbstractContextManager
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qs, unquote, urlsplit
from xml.etree import ElementTree

from attrs import define, field, frozen

from tests.support.quiet_server import QuietServer

NO_CHECKSUM = (
    "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object "
    "Lock parameters"
)
SLOW_DOWN = "Please reduce your request rate."


@frozen
class Asked:
    """One request, as IAM sees it."""

    action: str
    key: str
    """Of the object; for a listing the prefix."""


@define
class Ways:
    """How the front differs from the server behind; by default it does not."""

    object_lock: bool = False
    """Whoever puts something has to say its checksum."""
    busy: int = 0
    """So many more times a snapshot, or a part of one, is read to its end and refused."""
    completing: float = 0.0
    """Seconds that parts take to be put together; nothing is sent meanwhile."""
    hides_missing: bool = False
    """A missing key is answered with 403."""
    deletes_singly: bool = False
    """There is no request that deletes several objects."""
    append_only: bool = False
    """Objects cannot be deleted."""
    asked: list[Asked] = field(factory=list)


class Handler(BaseHTTPRequestHandler):
    """Passes requests on, or answers them itself."""

    protocol_version = "HTTP/1.1"
    server: S3Front

    def log_message(self, *_: object) -> None:
        """Say nothing."""

    def do_GET(self) -> None:
        self.take()

    def do_PUT(self) -> None:
        self.take()

    def do_POST(self) -> None:
        self.take()

    def do_DELETE(self) -> None:
        self.take()

    def take(self) -> None:
        """Read the request to its end, and answer."""
        ways, query = self.server.ways, parse_qs(urlsplit(self.path).query, keep_blank_values=True)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        asked = self.asked(query, body)
        ways.asked.append(asked)
        if self.command == "PUT" and ways.object_lock and not self.has_checksum():
            self.refuse(400, "InvalidRequest", NO_CHECKSUM)
        elif self.command == "PUT" and asked.key.endswith(".db") and ways.busy:
            ways.busy -= 1
            self.refuse(503, "SlowDown", SLOW_DOWN)
        elif asked.action == "s3:DeleteObject" and ways.append_only:
            self.refuse(403, "AccessDenied", "Access Denied")
        elif "delete" in query and ways.deletes_singly:
            self.refuse(501, "NotImplemented", "")
        else:
            if self.command == "POST" and "uploadId" in query:
                time.sleep(ways.completing)
            self.pass_on(body, query)

    def asked(self, query: dict[str, list[str]], body: bytes) -> Asked:
        """What permission this needs (AWS, Actions for Amazon S3)."""
        if "delete" in query:
            return Asked("s3:DeleteObject", re.findall("<Key>(.*?)</Key>", body.decode())[0])
        _, _, key = unquote(urlsplit(self.path).path).lstrip("/").partition("/")
        listed = "ListBucketMultipartUploads" if "uploads" in query else "ListBucket"
        deleted = "AbortMultipartUpload" if "uploadId" in query else "DeleteObject"
        action = {
            "GET": "GetObject" if key else listed,
            "PUT": "PutObject",
            "POST": "PutObject",
            "DELETE": deleted,
        }[self.command]
        return Asked(f"s3:{action}", key or query.get("prefix", [""])[0])

    def has_checksum(self) -> bool:
        return any(re.match(r"(?i)content-md5|x-amz-checksum-", name) for name in self.headers)

    def refuse(self, status: int, code: str, message: str) -> None:
        words = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
        self.answer(status, {}, words.encode())

    def pass_on(self, body: bytes, query: dict[str, list[str]]) -> None:
        connection = http.client.HTTPConnection(self.server.behind, timeout=60)
        try:
            connection.putrequest(
                self.command, self.path, skip_host=True, skip_accept_encoding=True
            )
            for name, value in self.headers.items():
                connection.putheader(name, value)
            connection.endheaders(body)
            said = connection.getresponse()
            content = said.read()
        finally:
            connection.close()
        if said.status == 404 and self.server.ways.hides_missing:
            self.refuse(403, "AccessDenied", "Access Denied")
            return
        if self.command == "GET" and "uploads" in query:
            content = only_of(content, query.get("prefix", [""])[0])
        kept = {name: value for name, value in said.getheaders() if name.lower() in KEPT}
        self.answer(said.status, kept, content)

    def answer(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if status != 204:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


KEPT = ("etag", "content-type")


def only_of(listing: bytes, key: str) -> bytes:
    """MinIO lists the uploads of one object, whose exact name it is given, and no others."""
    root = ElementTree.fromstring(listing)  # noqa: S314 - our own server's
    for upload in root.findall("{*}Upload"):
        if upload.findtext("{*}Key") != key:
            root.remove(upload)
    return ElementTree.tostring(root)


class S3Front(QuietServer):
    """Stands before the server at `behind` (host:port)."""

    def __init__(self, behind: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.behind = behind
        self.ways = Ways()

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.server_address[1]}"


def s3_front(endpoint: str) -> AbstractContextManager[S3Front]:
    """A front that is gone, with its threads, when the `with` ends."""
    return S3Front(endpoint.removeprefix("http://")).running()
