"""A small S3 server in memory that delays and counts requests.  It checks no signatures."""

import re
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

KEYS_PER_PAGE = 1000


class Bucket(ThreadingHTTPServer):
    """An S3 server with a single bucket, which it serves under any name."""

    request_queue_size = 128

    def __init__(self, delay: float) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.delay = delay
        self.folders = defaultdict[str, dict[str, bytes | Callable[[str], bytes]]](dict)
        """The files of each folder: their content, or a function that makes it from the name."""
        self.requests: list[str] = []
        self.written: list[str] = []
        """File names, in the order of their PUTs."""

    def listing(self, query: Mapping[str, str]) -> bytes:
        """Return one page of the response to S3's ListObjectsV2, as XML."""
        keys = self._matching_keys(query)
        parts = [
            f"<CommonPrefixes><Prefix>{key}</Prefix></CommonPrefixes>"
            if key.endswith("/")
            else f"<Contents><Key>{key}</Key></Contents>"
            for key in keys[:KEYS_PER_PAGE]
        ]
        if len(keys) > KEYS_PER_PAGE:
            parts.append(
                f"<NextContinuationToken>{keys[KEYS_PER_PAGE - 1]}</NextContinuationToken>"
            )
        return f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode()

    def _matching_keys(self, query: Mapping[str, str]) -> list[str]:
        """Return the sorted keys for a ListObjectsV2 query.  Folders among them end in a slash."""
        prefix = query["prefix"]
        after = query.get("continuation-token", query.get("start-after", ""))
        folder = prefix.rpartition("/")[0]
        keys = [f"{folder}/{name}" for name in tuple(self.folders[folder])]
        for name, files in sorted(self.folders.copy().items()):
            if not (files and name.startswith(prefix)):
                continue
            if "delimiter" in query:
                keys.append(f"{name}/")
            elif after or len(keys) <= KEYS_PER_PAGE:
                # For the first page, stop collecting keys once it is full.
                keys += [f"{name}/{file}" for file in tuple(files)]
        return sorted(key for key in keys if key.startswith(prefix) and key > after)

    def answer(self, method: str, path: str, body: bytes) -> tuple[int, bytes]:
        """Record and delay a request, carry it out, and return the response's status and body."""
        self.requests.append(f"{method} {unquote(path)}")
        time.sleep(self.delay)
        url = urlsplit(path)
        key = unquote(url.path)[1:].partition("/")[2]
        folder, _, name = key.rpartition("/")
        if method == "GET" and not key:
            return 200, self.listing(dict(parse_qsl(url.query)))
        if method == "GET":
            if (content := self.folders[folder].get(name)) is None:
                return 404, b"<Error><Code>NoSuchKey</Code></Error>"
            return 200, content(name) if callable(content) else content
        if method == "PUT":
            self.folders[folder][name] = body
            self.written.append(name)
            return 200, b""
        # A POST deletes the keys in its body, and a DELETE the key in its path.
        for deleted in re.findall("<Key>(.*?)</Key>", body.decode()) or [key]:
            folder, _, name = deleted.rpartition("/")
            self.folders[folder].pop(name, None)
        return 200, b"<DeleteResult/>"


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Bucket

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        request_body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, body = self.server.answer(self.command, self.path, request_body)
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815


@contextmanager
def running(delay: float) -> Iterator[Bucket]:
    """Run a server that answers each request after `delay` seconds."""
    with Bucket(delay) as bucket:
        threading.Thread(target=bucket.serve_forever, daemon=True).start()
        try:
            yield bucket
        finally:
            bucket.shutdown()
