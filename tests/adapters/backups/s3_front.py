"""A proxy that makes an S3 server act like MinIO, a bucket with Object Lock or a busy store.

The imitations follow descriptions of those servers, which were not available for tests.  All other
requests are forwarded unchanged, so the backend checks their signatures.
"""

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
class IamRequest:
    """One request, as IAM sees it."""

    action: str
    key: str
    """The object's key, or the prefix of a listing."""


@define
class Quirks:
    """The ways in which the proxy differs from its backend.  All are off by default."""

    object_lock: bool = False
    """Every PUT must have a checksum."""
    puts_to_refuse: int = 0
    """The number of further PUTs of snapshots or their parts to read fully and then refuse."""
    completion_delay: float = 0.0
    """The seconds of silence before a multipart upload is completed."""
    hides_missing: bool = False
    """A missing key is answered with 403."""
    deletes_singly: bool = False
    """The store rejects a request that deletes several objects."""
    append_only: bool = False
    """Objects cannot be deleted."""
    requests: list[IamRequest] = field(factory=list)


class Handler(BaseHTTPRequestHandler):
    """Forwards each request, unless a quirk rejects it."""

    protocol_version = "HTTP/1.1"
    server: S3Front

    def log_message(self, *_: object) -> None:
        """Suppress the access log."""

    def do_GET(self) -> None:
        self.handle_request()

    def do_PUT(self) -> None:
        self.handle_request()

    def do_POST(self) -> None:
        self.handle_request()

    def do_DELETE(self) -> None:
        self.handle_request()

    def handle_request(self) -> None:
        """Read and record the request, then reject or forward it."""
        quirks, query = (
            self.server.quirks,
            parse_qs(urlsplit(self.path).query, keep_blank_values=True),
        )
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = self.required_permission(query, body)
        quirks.requests.append(request)
        if self.command == "PUT" and quirks.object_lock and not self.has_checksum():
            self.refuse(400, "InvalidRequest", NO_CHECKSUM)
        elif self.command == "PUT" and request.key.endswith(".db") and quirks.puts_to_refuse:
            quirks.puts_to_refuse -= 1
            self.refuse(503, "SlowDown", SLOW_DOWN)
        elif request.action == "s3:DeleteObject" and quirks.append_only:
            self.refuse(403, "AccessDenied", "Access Denied")
        elif "delete" in query and quirks.deletes_singly:
            self.refuse(501, "NotImplemented", "")
        else:
            if self.command == "POST" and "uploadId" in query:
                time.sleep(quirks.completion_delay)
            self.forward(body, query)

    def required_permission(self, query: dict[str, list[str]], body: bytes) -> IamRequest:
        """Return the permission that this request needs (see AWS, Actions for Amazon S3)."""
        if "delete" in query:
            return IamRequest("s3:DeleteObject", re.findall("<Key>(.*?)</Key>", body.decode())[0])
        _, _, key = unquote(urlsplit(self.path).path).lstrip("/").partition("/")
        list_action = "ListBucketMultipartUploads" if "uploads" in query else "ListBucket"
        delete_action = "AbortMultipartUpload" if "uploadId" in query else "DeleteObject"
        action = {
            "GET": "GetObject" if key else list_action,
            "PUT": "PutObject",
            "POST": "PutObject",
            "DELETE": delete_action,
        }[self.command]
        return IamRequest(f"s3:{action}", key or query.get("prefix", [""])[0])

    def has_checksum(self) -> bool:
        return any(re.match(r"(?i)content-md5|x-amz-checksum-", name) for name in self.headers)

    def refuse(self, status: int, code: str, message: str) -> None:
        error = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
        self.respond(status, {}, error.encode())

    def forward(self, body: bytes, query: dict[str, list[str]]) -> None:
        """Forward the request to the backend, and relay its response with the quirks applied."""
        connection = http.client.HTTPConnection(self.server.backend, timeout=60)
        try:
            connection.putrequest(
                self.command, self.path, skip_host=True, skip_accept_encoding=True
            )
            for name, value in self.headers.items():
                connection.putheader(name, value)
            connection.endheaders(body)
            response = connection.getresponse()
            content = response.read()
        finally:
            connection.close()
        if response.status == 404 and self.server.quirks.hides_missing:
            self.refuse(403, "AccessDenied", "Access Denied")
            return
        if self.command == "GET" and "uploads" in query:
            content = filter_uploads(content, query.get("prefix", [""])[0])
        headers = {
            name: value
            for name, value in response.getheaders()
            if name.lower() in FORWARDED_HEADERS
        }
        self.respond(response.status, headers, content)

    def respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if status != 204:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


FORWARDED_HEADERS = ("etag", "content-type")


def filter_uploads(listing: bytes, key: str) -> bytes:
    """Reduce a listing of multipart uploads to those of exactly `key`, as MinIO does."""
    root = ElementTree.fromstring(listing)  # noqa: S314 - the XML comes from the test's own server
    for upload in root.findall("{*}Upload"):
        if upload.findtext("{*}Key") != key:
            root.remove(upload)
    return ElementTree.tostring(root)


class S3Front(QuietServer):
    """A proxy for the S3 server at `backend` (host:port)."""

    def __init__(self, backend: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.backend = backend
        self.quirks = Quirks()

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.server_address[1]}"


def s3_front(endpoint: str) -> AbstractContextManager[S3Front]:
    """Run a proxy for `endpoint`, and stop it and its threads on exit."""
    return S3Front(endpoint.removeprefix("http://")).running()
