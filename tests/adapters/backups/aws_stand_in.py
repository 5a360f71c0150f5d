"""A local stand-in for STS and for a versioned bucket in one region.  It verifies no signatures.

Like MinIO, it keeps listing a folder whose files were all deleted.
"""

import math
import re
from contextlib import AbstractContextManager
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl, unquote, urlsplit

from tests.support.quiet_server import QuietServer

ROLE_KEY = "key-of-the-role"
PAGE = 10
_CREDENTIALS = (
    f"<Credentials><AccessKeyId>{ROLE_KEY}</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"
    "<SessionToken>token</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials>"
)


class Aws(QuietServer):
    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.region = "us-east-1"
        self.wrong_region_status = 301
        self.redirects_everything = False
        self.max_markers = math.inf
        """A listing of files fails if it has to skip more delete markers."""
        self.objects: dict[str, bytes | None] = {}
        """The content of each key.  None is a delete marker."""
        self.signatures: list[tuple[str, str]] = []
        """The access key and the region of each S3 request."""
        self.sts_calls: list[dict[str, str]] = []


class _Handler(BaseHTTPRequestHandler):
    server: Aws

    def do_POST(self) -> None:
        call = dict(parse_qsl(self.body().decode()))
        self.server.sts_calls.append(call)
        result = f"{call['Action']}Result"
        self.respond(200, f"<Response><{result}>{_CREDENTIALS}</{result}></Response>".encode())

    def do_GET(self) -> None:
        aws = self.server
        body = self.body()
        url = urlsplit(self.path)
        key = unquote(url.path)[1:].partition("/")[2]
        signature = self.headers["Authorization"] or unquote(url.query)
        [(access_key, region)] = re.findall(r"Credential=(.*?)/\d+/(.*?)/", signature)
        aws.signatures.append((access_key, region))
        if region != aws.region or aws.redirects_everything:
            error = f"<Region>{aws.region}</Region>" if aws.wrong_region_status == 400 else ""
            self.respond(aws.wrong_region_status, f"<Error>{error}</Error>".encode())
        elif self.command == "PUT":
            aws.objects[key] = body
            self.respond(200, b"")
        elif key:
            content = aws.objects.get(key)
            self.respond(404 if content is None else 200, content or b"")
        else:
            self.list_objects(dict(parse_qsl(url.query)))

    do_PUT = do_GET  # noqa: N815

    def list_objects(self, query: dict[str, str]) -> None:
        objects = self.server.objects
        keys = [key for key in objects if key.startswith(query["prefix"])]
        nested = [key for key in keys if "/" in key.removeprefix(query["prefix"])]
        if "delimiter" in query and nested:
            folders = {key.rpartition("/")[0] for key in nested}
            page = [
                f"<CommonPrefixes><Prefix>{name}/</Prefix></CommonPrefixes>" for name in folders
            ]
        else:
            existing = [key for key in keys if objects[key] is not None]
            if len(keys) - len(existing) > self.server.max_markers:
                self.respond(504, b"")
                return
            start = int(query.get("continuation-token", 0))
            page = [f"<Contents><Key>{key}</Key></Contents>" for key in existing[start:][:PAGE]]
            if existing[start + PAGE :]:
                page.append(f"<NextContinuationToken>{start + PAGE}</NextContinuationToken>")
        self.respond(200, f"<ListBucketResult>{''.join(page)}</ListBucketResult>".encode())

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def respond(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        if status != 400:
            self.send_header("X-Amz-Bucket-Region", self.server.region)
        self.send_header("Connection", "close")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def aws_stand_in() -> AbstractContextManager[Aws]:
    return Aws().running()
