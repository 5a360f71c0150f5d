"""Test servers that receive backups: plain HTTP, and WebHDFS (NameNode and DataNode).

They store files in a folder, require credentials, and can be set to refuse, stall, disconnect,
truncate or run out of space.  The WebHDFS server only imitates Hadoop's protocol (redirects,
RemoteException).
"""

import json
import re
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

from attrs import define, field

from tests.support.quiet_server import QuietServer

TOKEN = "Bearer planted-http-secret"
UPLOAD_TOKEN = "Bearer planted-upload-secret"
USER = "etcd"
BLOCK = 64 * 1024
MAX_STALL_SECONDS = 90.0
"""The longest stall, which is longer than any test waits for its effect."""


@define
class Faults:
    """The faults to inject for files that end in `suffix`.  There are none by default."""

    suffix: str = ".db"
    refuse: int = 0
    """Reject an upload with this status at once."""
    stall_after: int = -1
    """Stop reading an upload after this many bytes, and do not respond."""
    cut_after: int = -1
    """Close the connection after this many bytes of an upload."""
    full_after: int = -1
    """Respond with 507 after this many bytes of an upload."""
    truncate_to: int = -1
    """Respond with 201, but store only this many bytes."""
    response_delay: float = 0.0
    """Respond this many seconds after the last byte of an upload."""
    refuse_download: int = 0
    """Reject a download with this status."""
    stall_reading: bool = False
    """Do not respond to a download."""
    stall_deleting: bool = False
    """Delete no file, whatever its suffix, until the stall ends."""
    cut_reading_after: int = -1
    """Close the connection after this many bytes of a download."""
    free: threading.Event = field(factory=threading.Event)
    """Setting this event ends every stall."""

    def heal(self) -> None:
        """End all stalls, and stop refusing uploads and breaking transfers."""
        self.refuse, self.stall_reading, self.cut_reading_after = 0, False, -1
        self.stall_after = self.cut_after = self.full_after = self.truncate_to = -1
        self.free.set()

    def applies_to(self, path: str) -> bool:
        """Return whether the faults apply to `path`, ignoring a temporary file's extra suffix."""
        return re.sub(r"\.\w+\.tmp$", "", path).endswith(self.suffix)


class DropConnection(Exception):
    """Raised to close the connection without a response."""


class Handler(BaseHTTPRequestHandler):
    """Serves and stores the files in `server.folder`."""

    protocol_version = "HTTP/1.1"
    server: FileServer

    def log_message(self, *_: object) -> None:
        """Suppress the access log."""

    def do_PUT(self) -> None:
        if self.authorize(TOKEN, UPLOAD_TOKEN):
            self.handle_put()

    def do_GET(self) -> None:
        if self.authorize(TOKEN):
            self.handle_get()

    def do_PROPFIND(self) -> None:
        self.respond(405)

    def do_DELETE(self) -> None:
        if self.authorize(TOKEN):
            if self.server.faults.stall_deleting:
                self.server.faults.free.wait(MAX_STALL_SECONDS)
            self.file().unlink(missing_ok=True)
            self.respond(204)

    def authorize(self, *tokens: str) -> bool:
        """Return whether the request has one of `tokens`.  If not, respond with 401."""
        if self.headers.get("Authorization") in tokens:
            return True
        self.close_connection = True
        self.respond(401)
        return False

    def file(self) -> Path:
        """Return the requested file.  The folder is flat: "__" replaces each "/"."""
        return self.server.folder / unquote(urlsplit(self.path).path).lstrip("/").replace("/", "__")

    def handle_put(self) -> None:
        """Handle a PUT: store the body, or inject the configured fault."""
        faults, path = self.server.faults, urlsplit(self.path).path
        faulty = faults.applies_to(path)
        self.server.requests.append(f"{self.command} {self.path}")
        if faulty and faults.refuse:
            self.close_connection = True
            self.respond(faults.refuse)
            return
        try:
            stored = self.store(self.body(), faults if faulty else Faults())
        except DropConnection, ConnectionError:
            self.close_connection = True
            return
        if stored:
            faults.free.wait(faults.response_delay if faulty else 0.0)
            self.respond(201)

    def body(self) -> Iterator[bytes]:
        """Yield the request's body, which has a length or comes in chunks."""
        if "Content-Length" in self.headers or not self.server.takes_chunks:
            yield from self.exactly(int(self.headers.get("Content-Length", 0)))
            return
        while length := int(self.rfile.readline() or b"-1", 16):
            if length < 0:
                raise DropConnection
            yield from self.exactly(length)
            self.rfile.readline()
        self.rfile.readline()

    def exactly(self, length: int) -> Iterator[bytes]:
        while length:
            if not (block := self.rfile.read(min(BLOCK, length))):
                raise DropConnection
            length -= len(block)
            yield block

    def store(self, body: Iterator[bytes], faults: Faults) -> bool:
        """Write the body to its file.  Return False after responding that the disk is full."""
        partial = self.file().with_name(f"{self.file().name}.{threading.get_ident()}~")
        received = 0
        with partial.open("wb") as stream:
            for block in body:
                if 0 <= faults.stall_after <= received:
                    faults.free.wait(MAX_STALL_SECONDS)
                    raise DropConnection
                if 0 <= faults.cut_after <= received:
                    self.connection.shutdown(socket.SHUT_RDWR)
                    raise DropConnection
                if 0 <= faults.full_after <= received:
                    self.close_connection = True
                    self.respond(507)
                    return False
                received += len(block)
                stream.write(block)
            if faults.truncate_to >= 0:
                stream.truncate(faults.truncate_to)
        partial.replace(self.file())
        return True

    def handle_get(self) -> None:
        """Handle a GET: send the file, or inject the configured fault."""
        if not self.file().is_file():
            self.respond(404)
            return
        faults = self.server.faults
        faulty = faults.applies_to(urlsplit(self.path).path)
        if faults.refuse_download and faulty:
            self.respond(faults.refuse_download)
            return
        if faults.stall_reading and faulty:
            faults.free.wait(MAX_STALL_SECONDS)
            self.close_connection = True
            return
        size = self.file().stat().st_size
        self.send_response(200)
        self.send_header("Content-Length", str(size))
        self.end_headers()
        with self.file().open("rb") as stream:
            while block := stream.read(BLOCK):
                if faulty and 0 <= faults.cut_reading_after <= stream.tell():
                    self.close_connection = True
                    return
                self.wfile.write(block)

    def respond(self, status: int, body: bytes = b"", **headers: str) -> None:
        """Send a complete response."""
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        if self.close_connection:  # otherwise the client may send its next request before the close
            self.send_header("Connection", "close")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class WebHdfsHandler(Handler):
    """Acts as both the NameNode (`/webhdfs/v1/…`) and the DataNode (`/data/…`)."""

    def authorize(self, *tokens: str) -> bool:
        if self.is_data or self.query.get("user.name") == [USER]:
            return True
        self.close_connection = True
        self.respond_with_exception(401, "SecurityException")
        return False

    @property
    def is_data(self) -> bool:
        return self.path.startswith("/data/")

    @property
    def query(self) -> dict[str, list[str]]:
        return parse_qs(urlsplit(self.path).query)

    def file(self) -> Path:
        path = unquote(urlsplit(self.path).path)
        for prefix in ("/webhdfs/v1", "/data"):
            path = path.removeprefix(prefix)
        return self.server.folder / path.lstrip("/").replace("/", "__")

    def handle_put(self) -> None:
        if self.is_data:
            self.file().touch()  # HDFS lists a file from its first byte on
            super().handle_put()
        elif self.query["op"] == ["RENAME"]:
            self.rename()
        elif self.query["op"] == ["MKDIRS"]:
            self.respond(200, b'{"boolean": true}')
        else:
            self.redirect()

    def rename(self) -> None:
        self.file().replace(self.destination())
        self.respond(200)

    def destination(self) -> Path:
        return self.server.folder / self.query["destination"][0].lstrip("/").replace("/", "__")

    def handle_get(self) -> None:
        if self.is_data:
            super().handle_get()
        elif self.query["op"] == ["LISTSTATUS"]:
            self.list_status()
        elif self.query["op"] != ["OPEN"]:
            self.respond_with_exception(400, "IllegalArgumentException")
        elif self.file().is_file():
            self.redirect()
        else:
            self.respond_with_exception(404, "FileNotFoundException")

    def do_DELETE(self) -> None:
        if self.authorize():
            children = self.files_below()
            if children and self.query.get("recursive") != ["true"]:
                self.respond_with_exception(403, "PathIsNotEmptyDirectoryException")
                return
            existed = self.file().is_file() or bool(children)
            for path in (self.file(), *children):
                path.unlink(missing_ok=True)
            self.respond(200, json.dumps({"boolean": existed}).encode())

    def redirect(self, datanode_url: str = "") -> None:
        path = self.path.removeprefix("/webhdfs/v1")
        self.respond(307, Location=f"{datanode_url or self.server.url}/data{path}")

    def files_below(self) -> tuple[Path, ...]:
        """Return all files below the requested folder."""
        folder = self.file().name + "__"
        return tuple(p for p in self.server.folder.iterdir() if p.name.startswith(folder))

    def list_status(self) -> None:
        names = [p.name.removeprefix(self.file().name + "__") for p in self.files_below()]
        if not names:
            self.respond_with_exception(404, "FileNotFoundException")
            return
        entries = {name.partition("__")[:2] for name in names if name[-1] != "~"}
        statuses = [
            {"pathSuffix": name, "type": "DIRECTORY" if separator else "FILE"}
            for name, separator in entries
        ]
        self.respond(200, json.dumps({"FileStatuses": {"FileStatus": statuses}}).encode())

    def respond_with_exception(
        self, status: int, exception: str, message: str = "planted message"
    ) -> None:
        """Respond with an error in Hadoop's RemoteException format."""
        body = {"RemoteException": {"exception": exception, "message": message}}
        self.respond(status, json.dumps(body).encode())


class FileServer(QuietServer):
    """A plain HTTP or a WebHDFS server, depending on `handler`."""

    daemon_threads = False

    takes_chunks = True
    """Otherwise a PUT without a length stores an empty file, as behind some FastCGI servers."""

    def __init__(
        self,
        folder: Path,
        handler: type[Handler],
        certificate: Path | None,
        host: str = "127.0.0.1",
    ) -> None:
        super().__init__((host, 0), handler)
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.folder = folder
        self.faults = Faults()
        self.requests: list[str] = []

    @property
    def url(self) -> str:
        return "http://{}:{}".format(*self.server_address)

    def stored(self) -> dict[str, int]:
        """Return the size of each stored file by its base name, without partial uploads."""
        return {
            path.name.rpartition("__")[2]: path.stat().st_size
            for path in self.folder.iterdir()
            if path.name[-1] != "~"
        }


@contextmanager
def file_server(
    folder: Path,
    handler: type[Handler] = Handler,
    certificate: Path | None = None,
    host: str = "127.0.0.1",
) -> Iterator[FileServer]:
    """Run a file server, and stop it and its threads on exit.

    It uses HTTPS if `certificate` is set.  That file must also hold the key.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with FileServer(folder, handler, certificate, host).running() as server:
        try:
            yield server
        finally:
            server.faults.free.set()
