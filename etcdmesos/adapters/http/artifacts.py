"""Serves programs to agents, and the backup that is being restored to an executor.

The executor and etcd's binaries are served to the agents' fetchers by content:

    http://HOST:PORT/<sha256>/<name>

What is served under a hash never changes: each file is copied at the start into a nameless
temporary file and hashed on the way, so an operator may replace it, or write over it, at any time.
The fetcher caches by URL; because the URL holds the hash, no agent runs an outdated binary.

Programs need no authentication, so they must hold no secret.  A backup does: see `Relay`.
"""

import asyncio
import contextlib
import hashlib
import hmac
import itertools
import os
import secrets
import ssl
import stat
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from pathlib import Path
from typing import IO
from urllib.parse import quote

from attrs import frozen
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from etcdmesos.adapters.http.connection import ClientTimeouts
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.adapters.os_errors import os_error_text
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_KEY_BYTES = 32
_CHUNK_BYTES = 1024 * 1024
"""Measured: 3 clients x 27 MB in 0.09 s, where starlette's FileResponse (64 KiB) takes 0.29 s."""
_COPY_BYTES = 4 * 1024 * 1024
"""Large, because each step of a copy may wait 5 ms for Python's global lock during imports."""
_FETCHER_TIMEOUTS = ClientTimeouts(request=10.0, stall=60.0)
"""These are generous, because an aborted fetch fails a member, and agents may be distant or
busy."""


@frozen(kw_only=True)
class _Artifact:
    sha256: str
    size: int
    content: IO[bytes]


class ArtifactServer(HttpServer):
    """Serves `files`, a map from name to path, on host:port.  Port 0 picks a free port.

    The constructor copies them to TMPDIR and hashes them, which takes about 0.05 s for 25 MB.  It
    raises BadUsage for a file that is unreadable or not executable, and Unavailable if the copy
    fails.
    """

    def __init__(
        self,
        files: Mapping[str, Path],
        host: str,
        port: int,
        routes: Sequence[Route] = (),
        advertised_port: int = 0,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        """Serve the extra `routes` too, which take precedence over the files.

        URLs contain `advertised_port`, or the bound port if that is 0.  With `tls`, the port also
        accepts HTTPS.
        """
        self._advertised_port = advertised_port
        self._artifacts = _copy_artifacts(files)
        route = Route("/{path:path}", self._handle_download, methods=["GET", "HEAD"])
        app = Starlette(routes=[*routes, route])
        super().__init__(app, host, port, timeouts=_FETCHER_TIMEOUTS, optional_tls=tls)

    def close(self) -> None:
        """Stop serving, abort long downloads, and delete the copies.  Returns within 3 s."""
        super().close()
        for artifact in self._artifacts.values():
            artifact.content.close()

    def sha256(self, name: str) -> str:
        """Return the hex SHA-256 of the artifact `name`.  Raises KeyError."""
        return self._artifacts[name].sha256

    def uri(self, name: str, advertised_host: str) -> str:
        """Return the URL from which agents fetch the artifact `name`.  Raises KeyError."""
        return f"{self.address(advertised_host)}/{self.sha256(name)}/{quote(name)}"

    def address(self, advertised_host: str) -> str:
        """Return the base URL at which agents reach this server."""
        return f"http://{bracket_ipv6(advertised_host)}:{self._advertised_port or self.port}"

    async def _handle_download(self, request: Request) -> Response:
        """Serve /SHA256/NAME: a program that an agent fetches."""
        sha256, _, name = request.path_params["path"].partition("/")
        artifact = self._artifacts.get(name)
        if artifact is None or artifact.sha256 != sha256:
            return PlainTextResponse("no such artifact\n", status_code=404)
        headers = {
            "Content-Length": str(artifact.size),
            "Content-Type": "application/octet-stream",
            "Cache-Control": "public, max-age=31536000, immutable",
            "ETag": f'"{artifact.sha256}"',
        }
        if request.method == "HEAD":
            return Response(headers=headers)
        return StreamingResponse(_chunks(artifact), headers=headers)


async def _chunks(artifact: _Artifact) -> AsyncIterator[bytes]:
    position = 0
    while position < artifact.size:
        # Use pread, because several downloads share the descriptor.  Use a thread, so that a slow
        # disk does not block the other downloads.
        descriptor = artifact.content.fileno()
        chunk = await asyncio.to_thread(os.pread, descriptor, _CHUNK_BYTES, position)
        if not chunk:
            raise OSError("the copy of an artifact is truncated")
        position += len(chunk)
        yield chunk


def _copy_artifacts(files: Mapping[str, Path]) -> dict[str, _Artifact]:
    """Copy and hash the files in parallel.  If one fails, no copy remains."""
    with ThreadPoolExecutor(thread_name_prefix="copy-artifacts") as pool:
        copies = {name: pool.submit(_copy_artifact, name, path) for name, path in files.items()}
    try:
        return {name: copy.result() for name, copy in copies.items()}
    except BaseException:
        for copy in copies.values():
            if copy.exception() is None:
                copy.result().content.close()
        raise


def _copy_artifact(name: str, path: Path) -> _Artifact:
    """Check that `path` is an executable, and return a temporary copy with its hash."""
    if not name or "/" in name:
        raise ValueError(f"not a file name: {name!r}")
    with _open(path) as original:
        status = os.fstat(original.fileno())
        if not stat.S_ISREG(status.st_mode):
            raise BadUsage(f"{path} is not a file")
        if not status.st_mode & 0o111:
            raise BadUsage(f"{path} is not executable")
        if status.st_size == 0:
            raise BadUsage(f"{path} is empty")
        try:
            return _copy_and_hash(original)
        except OSError as error:
            # tempdir is None if no writable folder was found.
            folder = tempfile.tempdir or "a temporary folder"
            raise Unavailable(
                f"cannot copy {path} to {folder}: {os_error_text(error)}: set TMPDIR"
            ) from error


def _open(path: Path) -> IO[bytes]:
    def without_waiting(name: str, flags: int) -> int:
        # Opening a FIFO would wait for a writer for ever.
        return os.open(name, flags | os.O_NONBLOCK)

    try:
        return open(path, "rb", opener=without_waiting)
    except OSError as error:
        raise BadUsage(f"cannot read {path}: {os_error_text(error)}") from error


def _copy_and_hash(original: IO[bytes]) -> _Artifact:
    content = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as the server
    try:
        digest = hashlib.sha256()
        # Read the original only once, so that the hash fits the copy even if the original changes.
        while block := original.read(_COPY_BYTES):
            content.write(block)
            digest.update(block)
        content.flush()
        return _Artifact(sha256=digest.hexdigest(), size=content.tell(), content=content)
    except BaseException:
        content.close()
        raise


SnapshotOpener = Callable[[], AbstractContextManager[Iterator[bytes]]]
"""Opens a snapshot to be read once, from its first byte to its last.  Raises EtcdMesosError."""


class Ticket[Action]:
    """A random key for a URL, which permits `action` for `seconds`."""

    def __init__(self, action: Action, seconds: float) -> None:
        self.action = action
        self.key = secrets.token_urlsafe(_KEY_BYTES)
        self._until = time.monotonic() + seconds

    def admits(self, request: Request) -> bool:
        """Return whether the request's path has the key, and the key has not expired."""
        key = str(request.path_params["key"]).encode()
        return hmac.compare_digest(key, self.key.encode()) and time.monotonic() <= self._until


class Relay:
    """Passes the snapshot of a backup on to the executor that restores it.

        http://HOST:PORT/restore/<key>

    A snapshot holds all of etcd's data, so the key is random and is sent only in a framework
    message.  It expires after a complete download, after its time limit, when another snapshot is
    published, and when the restore ends.  The bytes are streamed from their source, not stored.

    This class is thread-safe.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._download: Ticket[SnapshotOpener] | None = None

    @property
    def route(self) -> Route:
        return Route("/restore/{key}", self._handle_download, methods=["GET"])

    def publish(self, read: SnapshotOpener, *, seconds: float) -> str:
        """Return a secret path that serves the snapshot for `seconds`.  Earlier paths expire."""
        download = Ticket(read, seconds)
        with self._lock:
            self._download = download
        return f"/restore/{download.key}"

    def revoke(self) -> None:
        """Invalidate the current path, and stop a download that is in progress."""
        with self._lock:
            self._download = None

    def _stream_while_published(
        self, download: Ticket[SnapshotOpener], blocks: Iterator[bytes]
    ) -> Iterator[bytes]:
        """Yield `blocks` until `download` is revoked.  Revoke it after the last block.

        If the source fails, this ends early.  The executor notices that by the size and the hash.
        """
        try:
            for block in blocks:
                if self._download is not download:
                    return
                yield block
        except EtcdMesosError as error:
            log.warning(
                "an executor's download of a backup was interrupted", extra={"reason": str(error)}
            )
            return
        with self._lock:
            if self._download is download:
                self._download = None

    async def _handle_download(self, request: Request) -> Response:
        """Stream the published backup, if the URL has its secret key and has not expired."""
        with self._lock:
            download = self._download
        if download is None or not download.admits(request):
            return PlainTextResponse("there is no such backup\n", status_code=404)
        cleanup = contextlib.ExitStack()
        try:
            # Read before the response begins, so that a storage error can still be returned.
            blocks = await run_in_threadpool(_open_snapshot, cleanup, download.action)
        except EtcdMesosError as error:
            return PlainTextResponse(f"{error}\n", status_code=502)
        return _SnapshotResponse(cleanup, self._stream_while_published(download, blocks))


class _SnapshotResponse(StreamingResponse):
    """Streams a snapshot, and closes its source at the end, even if the client disconnects."""

    def __init__(self, cleanup: contextlib.ExitStack, blocks: Iterator[bytes]) -> None:
        self._cleanup = cleanup
        # Send no Content-Length, or the server would treat an early end as its own error.
        headers = {"Cache-Control": "no-store"}
        super().__init__(blocks, headers=headers, media_type="application/octet-stream")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._cleanup.close()


def _open_snapshot(cleanup: contextlib.ExitStack, read: SnapshotOpener) -> Iterator[bytes]:
    """Open the snapshot, and return its blocks.  Read the first one now, to raise errors early."""
    blocks = cleanup.enter_context(read())
    try:
        first = next(blocks, b"")
    except BaseException:
        cleanup.close()
        raise
    return itertools.chain([first], blocks)
