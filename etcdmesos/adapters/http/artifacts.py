"""What agents and executors fetch from a scheduler: programs, and the backup that is restored.

The executor and etcd's binaries are served to the agents' fetchers by content:

    http://HOST:PORT/<sha256>/<name>

What is served under a hash never changes: each file is copied at the start into a nameless
temporary file and hashed on the way, so an operator may replace it, or write over it, at any time.
The fetcher caches by URL; because the URL holds the hash, no agent runs an outdated binary.

Anybody who reaches the port can read these, so they hold no secret.  A backup does: see `Relay`.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import hmac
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

from etcdmesos.adapters.http.connection import Patience
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.errors import BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.members import bracketed
from etcdmesos.loggers import get_logger

log = get_logger(__name__)


_CHUNK_BYTES = 1024 * 1024
"""Measured: 3 clients x 27 MB in 0.09 s, where starlette's FileResponse (64 KiB) takes 0.29 s."""
_COPY_BYTES = 4 * 1024 * 1024
"""Large, because each step of a copy may wait 5 ms for Python's global lock during imports."""
_FETCHERS = Patience(request=10.0, stall=60.0)
"""A fetch that is cut is a member that fails: agents may be far away, or busy, for a moment."""


@frozen(kw_only=True)
class _Artifact:
    sha256: str
    size: int
    content: IO[bytes]


class ArtifactServer:
    """Serves `files`, name to path, on host:port; port 0 takes a free one.

    The constructor copies and hashes (about 0.05 s for 25 MB) into the temporary folder (TMPDIR).
    Raises BadUsage for a file that can't be read or is no executable, and Unavailable where its
    copy has no room, with its path.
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
        """`routes` are what else agents may fetch here; they come first.  Agents reach us at
        `advertised_port`; 0 for the one listened on.  With `tls` the port also speaks HTTPS."""
        self._advertised_port = advertised_port
        self._artifacts = _take_copies(files)
        route = Route("/{path:path}", self._answer, methods=["GET", "HEAD"])
        app = Starlette(routes=[*routes, route])
        self._server = HttpServer(app, host, port, patience=_FETCHERS, optional_tls=tls)

    @property
    def port(self) -> int:
        """The port listened on; before `start()` the one asked for."""
        return self._server.port

    def start(self) -> None:
        """Return once requests are answered.  Raises BadUsage if the address can't be had."""
        self._server.start()

    def close(self) -> None:
        """Stop serving, cut downloads that take long, drop the copies.  Returns within 3 s."""
        self._server.close()
        for artifact in self._artifacts.values():
            artifact.content.close()

    def sha256(self, name: str) -> str:
        """The hash of what is served as `name`, in hexadecimal.  Raises KeyError."""
        return self._artifacts[name].sha256

    def uri(self, name: str, advertised_host: str) -> str:
        """Where agents that know us as `advertised_host` fetch `name`.  Raises KeyError."""
        return f"{self.address(advertised_host)}/{self.sha256(name)}/{quote(name)}"

    def address(self, advertised_host: str) -> str:
        """Where agents that know us as `advertised_host` reach the other `routes`."""
        return f"http://{bracketed(advertised_host)}:{self._advertised_port or self.port}"

    async def _answer(self, request: Request) -> Response:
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
        # pread, because several downloads share the descriptor; on a thread, because a disk may
        # take its time and the other downloads should not.
        descriptor = artifact.content.fileno()
        chunk = await asyncio.to_thread(os.pread, descriptor, _CHUNK_BYTES, position)
        if not chunk:
            raise OSError("the copy of an artifact is truncated")
        position += len(chunk)
        yield chunk


def _take_copies(files: Mapping[str, Path]) -> dict[str, _Artifact]:
    """Copy and hash the files in parallel.  If one fails, no copy remains."""
    with ThreadPoolExecutor(thread_name_prefix="copy-artifacts") as pool:
        copies = {name: pool.submit(_take_copy, name, path) for name, path in files.items()}
    try:
        return {name: copy.result() for name, copy in copies.items()}
    except BaseException:
        for copy in copies.values():
            if copy.exception() is None:
                copy.result().content.close()
        raise


def _take_copy(name: str, path: Path) -> _Artifact:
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
            return _copy(original)
        except OSError as error:
            # None where none was found that can be written to.
            folder, advice = tempfile.tempdir or "a temporary folder", ": set TMPDIR"
            raise Unavailable(f"cannot copy {path} to {folder}: {_words(error)}{advice}") from error


def _open(path: Path) -> IO[bytes]:
    def without_waiting(name: str, flags: int) -> int:
        # Opening a FIFO would wait for a writer for ever.
        return os.open(name, flags | os.O_NONBLOCK)

    try:
        return open(path, "rb", opener=without_waiting)
    except OSError as error:
        raise BadUsage(f"cannot read {path}: {_words(error)}") from error


def _copy(original: IO[bytes]) -> _Artifact:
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


def _words(error: OSError) -> str:
    return os.strerror(error.errno).lower() if error.errno else str(error)


KEY_BYTES = 32

Reading = Callable[[], AbstractContextManager[Iterator[bytes]]]
"""Opens a snapshot to be read once, from its first byte to its last.  Raises EtcdMesosError."""


@frozen(kw_only=True)
class _Loan:
    key: str
    until: float
    read: Reading


class Relay:
    """Passes the snapshot of a backup on to the executor that restores it.

        http://HOST:PORT/restore/<key>

    The key is drawn at random and told in a framework message alone: a snapshot holds everything
    that is in etcd.  It is void once all was fetched, after its time, when another one is given out
    and when the restore ends.  The bytes are read from where they lie while they are fetched;
    nothing of them is kept here.

    One loan at a time.  May be used from any thread.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loan: _Loan | None = None

    @property
    def route(self) -> Route:
        return Route("/restore/{key}", self._answer, methods=["GET"])

    def lend(self, read: Reading, *, seconds: float) -> str:
        """The path at which it can be fetched for so many seconds; earlier ones are void."""
        key = secrets.token_urlsafe(KEY_BYTES)
        loan = _Loan(key=key, until=time.monotonic() + seconds, read=read)
        with self._lock:
            self._loan = loan
        return f"/restore/{key}"

    def end(self) -> None:
        """Nothing is lent any more; who is fetching is cut off."""
        with self._lock:
            self._loan = None

    def _lent(self, loan: _Loan, blocks: Iterator[bytes]) -> Iterator[bytes]:
        """The blocks, as long as they are lent; when the last one was taken, they are no more.

        Ends early when the source breaks off: whoever fetches has the size and the hash.
        """
        try:
            for block in blocks:
                if self._loan is not loan:
                    return
                yield block
        except EtcdMesosError as error:
            log.warning(
                "an executor's download of a backup was interrupted", extra={"reason": str(error)}
            )
            return
        with self._lock:
            if self._loan is loan:
                self._loan = None

    async def _answer(self, request: Request) -> Response:
        with self._lock:
            loan = self._loan
        shown = str(request.path_params["key"]).encode()
        known = loan is not None and hmac.compare_digest(shown, loan.key.encode())
        if loan is None or not known or time.monotonic() > loan.until:
            return PlainTextResponse("there is no such backup\n", status_code=404)
        reading = contextlib.ExitStack()
        try:
            # Before the answer begins, so that a target that refuses can be told of.
            blocks = await run_in_threadpool(_opened, reading, loan)
        except EtcdMesosError as error:
            return PlainTextResponse(f"{error}\n", status_code=502)
        return _Relayed(reading, self._lent(loan, blocks))


class _Relayed(StreamingResponse):
    """What is being read, as it comes; the reading ends with the answer, also when whoever fetches
    goes away."""

    def __init__(self, reading: contextlib.ExitStack, blocks: Iterator[bytes]) -> None:
        self._reading = reading
        # Without a length: an answer that ends early is no error of this server's.
        headers = {"Cache-Control": "no-store"}
        super().__init__(blocks, headers=headers, media_type="application/octet-stream")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await super().__call__(scope, receive, send)
        finally:
            self._reading.close()


def _opened(reading: contextlib.ExitStack, loan: _Loan) -> Iterator[bytes]:
    """The blocks, once the first of them is there."""
    blocks = reading.enter_context(loan.read())
    try:
        first = next(blocks, b"")
    except BaseException:
        reading.close()
        raise
    return _from(first, blocks)


def _from(first: bytes, rest: Iterator[bytes]) -> Iterator[bytes]:
    yield first
    yield from rest
