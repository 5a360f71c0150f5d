"""Sends a snapshot, of our running etcd or a kept one, the way in that an order gives.

By HTTP, in one stream or in parts, or into a file of a shared folder.  Memory stays constant.  In
the executor, so the standard library and h2 alone.  What the way in holds is never logged and in no
error.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import os
import pwd
import queue
import tempfile
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO

from attrs import evolve, field, frozen

from etcdmesos.adapters.backups.targets.refusals import may_pass, said, what_to_set
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot, SnapshotFailed
from etcdmesos.adapters.http.client import BLOCK_BYTES, Limits, RequestFailed, request
from etcdmesos.adapters.http.pinned import unpinned
from etcdmesos.adapters.sandbox.files import NotInSandbox, whole_file
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import SendBackup, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND, Kept, Means, UploadTarget
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

HELD_BYTES = 5 * 1024 * 1024 * 1024
"""The largest part that S3 takes.  What is not larger is held in the sandbox until the target has
it, and the next one is read meanwhile.  The target is told its MD5, without which S3 takes nothing
under Object Lock, and gets it again when it was too busy."""
IN_MEMORY_BYTES = 8 * 1024 * 1024
"""A part that is not larger needs no room on the disk."""
PAUSES = (1.0, 2.0, 4.0, 8.0, 16.0)
"""Seconds before a part is sent again (AWS: retry, ever more slowly)."""
_LOOK_EVERY = 0.2
_ANSWER_BYTES = 64 * 1024


class UploadFailed(EtcdMesosError):
    """The snapshot did not get there; one line, without what the way in holds."""


class _Busy(UploadFailed):
    """Another time it may."""


def send(
    blocks: Iterator[bytes],
    size: int,
    way: UploadTarget,
    limits: Limits,
    *,
    go_on: Callable[[], None] = lambda: None,
    folder: Path | None = None,
) -> tuple[str, ...]:
    """Send all `blocks`, of `size` bytes, the way in; what the target answered to each part.

    `go_on` is called now and then, and ends it by raising.  In `folder` parts are held.  Raises
    UploadFailed, RequestFailed, and whatever `blocks` raises: then what arrived is not whole, and
    its receiver was not told that it is.
    """
    if size > way.part_bytes * len(way.parts):
        raise UploadFailed(f"the snapshot has {size} bytes, more than the target accepts")
    source = _Source(blocks)
    if way.means is Means.FILE:
        _write(Path(way.parts[0]), source, size, limits)
        return ()
    put = _Put(way.headers, limits, time.monotonic() + limits.total, go_on)
    if way.part_bytes <= HELD_BYTES:
        with contextlib.closing(_ahead(_held(source, size, way, folder))) as parts:
            return tuple(put.patiently(part) for part in parts)
    tags: list[str] = []
    for url, length in _lengths(size, way):
        tags.append(put.once(url, source.take(length), length))
    source.end()
    return tuple(tags)


def _lengths(size: int, way: UploadTarget) -> Iterator[tuple[str, int]]:
    """The URLs that are needed, and how many bytes go to each."""
    for url in way.parts:
        yield url, min(size, way.part_bytes)
        size -= way.part_bytes
        if size <= 0:
            return


@frozen
class _Part:
    """One that is held, in a file without a name."""

    url: str = field(repr=False)
    length: int
    content: IO[bytes]
    md5: str


def _held(source: _Source, size: int, way: UploadTarget, folder: Path | None) -> Iterator[_Part]:
    """All parts, one after the other; the last one when the source has come to its end."""
    where = str(folder) if folder else None
    for url, length in _lengths(size, way):
        size -= length
        with contextlib.ExitStack() as unless_held:
            file = unless_held.enter_context(
                tempfile.SpooledTemporaryFile(IN_MEMORY_BYTES, dir=where)
            )
            md5 = _copy(source.take(length), file)
            if not size:
                source.end()
            unless_held.pop_all()
        yield _Part(url, length, file, md5)


def _copy(blocks: Iterator[bytes], file: IO[bytes]) -> str:
    """Write them, and say their MD5 as HTTP has it."""
    computed = hashlib.md5(usedforsecurity=False)
    for block in blocks:
        computed.update(block)
        try:
            file.write(block)
        except OSError as error:
            what = os.strerror(error.errno).lower() if error.errno else type(error).__name__
            raise UploadFailed(f"buffering part of the upload in the sandbox: {what}") from error
    return base64.b64encode(computed.digest()).decode()


def _ahead(made: Iterator[_Part]) -> Generator[_Part, None, None]:
    """The same parts; the next one is made on another thread while one is used."""
    ready: queue.SimpleQueue[_Part | BaseException | None] = queue.SimpleQueue()

    def make() -> None:
        try:
            ready.put(next(made, None))
        except BaseException as error:
            ready.put(error)

    def begin() -> None:
        threading.Thread(target=make, name="backup-ahead", daemon=True).start()

    begin()
    while (one := ready.get()) is not None:
        if isinstance(one, BaseException):
            raise one
        begin()
        try:
            yield one
        except GeneratorExit:
            # Waited for, or who closes what it reads from would find that in use.
            if isinstance(unused := ready.get(), _Part):
                unused.content.close()
            raise


@frozen
class _Put:
    """How parts are sent."""

    headers: Mapping[str, str] = field(repr=False)
    limits: Limits
    deadline: float
    go_on: Callable[[], None]

    def patiently(self, part: _Part) -> str:
        """Send what is held, again and again while the target is busy; its tag."""
        with part.content:
            for pause in PAUSES:
                try:
                    return self._again(part)
                except (_Busy, RequestFailed):
                    if time.monotonic() + pause > self.deadline:
                        raise
                self._wait(pause)
            return self._again(part)

    def _again(self, part: _Part) -> str:
        return self.once(
            part.url, self._blocks(part.content), part.length, {"Content-MD5": part.md5}
        )

    def once(
        self, url: str, blocks: Iterator[bytes], length: int, more: Mapping[str, str] | None = None
    ) -> str:
        """Send one part; its tag."""
        headers = {**self.headers, "Content-Type": "application/octet-stream", **(more or {})}
        # Some servers copy all of a file before they answer.
        idle = self.limits.idle + length // COPY_BYTES_PER_SECOND
        limits = Limits(idle=idle, total=self.deadline - time.monotonic())
        url, tls_identity = unpinned(url)
        with request(
            "PUT",
            url,
            headers=headers,
            body=blocks,
            length=length,
            limits=limits,
            proxied=tls_identity is None,  # the scheduler is reached directly
            tls_identity=tls_identity,
        ) as answer:
            if answer.status in (200, 201, 204):
                answer.body(_ANSWER_BYTES)
                return answer.headers.get("etag", "")
            why = said(answer.body(_ANSWER_BYTES)) or what_to_set(answer.status)
            line = f"the target rejected the upload with {answer.status}" + (
                f" ({why})" if why else ""
            )
            raise (_Busy if may_pass(answer.status, why) else UploadFailed)(line)

    def _blocks(self, part: IO[bytes]) -> Iterator[bytes]:
        part.seek(0)
        while block := part.read(BLOCK_BYTES):
            self.go_on()
            yield block

    def _wait(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            self.go_on()
            time.sleep(_LOOK_EVERY)


def _write(path: Path, source: _Source, size: int, limits: Limits) -> None:
    """Write a file that has its name only once it is whole and on disk.

    The scheduler has made its folder.  Where that is missing, another disk is seen here, which the
    snapshots that nobody finds would fill.
    """
    deadline = time.monotonic() + limits.total
    partial = path.with_name(f".{path.name}.partial")
    try:
        with partial.open("wb") as stream:
            for block in source.take(size):
                stream.write(block)
                if time.monotonic() > deadline:
                    raise UploadFailed("the upload took too long")
            source.end()
            stream.flush()
            os.fsync(stream.fileno())
        partial.replace(path)
    except OSError as error:
        what = os.strerror(error.errno).lower() if error.errno else type(error).__name__
        if isinstance(error, PermissionError):
            what += f" for user {_user()}, which this member runs as"
        if isinstance(error, FileNotFoundError):
            what += ": do this agent and the scheduler share this folder?"
        raise UploadFailed(f"writing to {path.parent}: {what}") from error
    finally:
        with contextlib.suppress(OSError):
            partial.unlink(missing_ok=True)


def _user() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


class _Source:
    """Deals blocks out in parts of a given length."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = blocks
        self._held = b""

    def take(self, length: int) -> Iterator[bytes]:
        """The next `length` bytes.  Raises UploadFailed when there are fewer."""
        while length:
            block = self._held or next(self._blocks, b"")
            if not block:
                raise UploadFailed("the snapshot is shorter than etcd reported")
            block, self._held = block[:length], block[length:]
            length -= len(block)
            yield block

    def end(self) -> None:
        """Have the source come to its own end, where it may find that something was wrong."""
        if self._held or next(self._blocks, b""):
            raise UploadFailed("the snapshot is longer than etcd reported")


# The port


NEWS_SECONDS = 5.0
"""How often it is told how far it has come."""
CLOSE_SECONDS = 3.0
CATCH_UP_SECONDS = 10.0
"""How long a member may take to catch up.  The scheduler tolerates 30 s without a report."""


class BackupUpload(Port):
    """A CommandPort for SendBackup and StopBackup, one snapshot at a time.

    SendBackup ends within its own limit in BackupSent or CommandFailed, with BackupMoved in
    between; StopBackup makes it end at once.
    """

    carries_out = (SendBackup, StopBackup)
    harmless = carries_out
    expected = (SnapshotFailed, RequestFailed, UploadFailed, GatewayError, NotInSandbox)
    knows_secrets = True
    process = "executor"
    close_seconds = CLOSE_SECONDS

    def __init__(
        self, post: Post[Event], *, sandbox: Path, tls_identity: IdentityProvider | None = None
    ) -> None:
        """Kept snapshots are below `sandbox`.  An etcd with TLS is spoken to as `tls_identity`."""
        super().__init__(post, OrderedWorker("backup"))
        self._tls_identity = tls_identity
        self._sandbox = sandbox
        self._name = ""
        """Of the backup under way."""
        self._stop = threading.Event()
        """For that one."""

    def submit(self, command: Command, /) -> None:
        """Begin or stop.  Returns at once."""
        if isinstance(command, StopBackup):
            if self._name == command.name:
                self._stop.set()
            self._post(CommandDone(command=command))
            return
        assert isinstance(command, SendBackup)
        if self._name:
            reason = "an earlier backup is still being stopped"
            self._post(CommandFailed(command=command, reason=reason))
            return
        self._name, self._stop = command.name, threading.Event()
        super().submit(command)

    def _interrupt_commands(self) -> None:
        self._stop.set()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, SendBackup)
        try:
            return self._send(command, self._stop)
        finally:
            self._name = ""

    def _send(self, command: SendBackup, stop: threading.Event) -> Event:
        limits = Limits(idle=command.idle_seconds, total=command.seconds)
        if command.kept is not None:
            return self._send_kept(command, command.kept, limits, stop)
        gateway = Gateway(command.client_url, limits.idle, tls_identity=self._tls_identity)
        if not gateway.status().serving_voter:
            raise UploadFailed("the member is not a voter, or has no leader")
        # A snapshot has only what this member has applied.  A linearizable read makes it apply
        # every acknowledged write, even if etcd then denies the read.  If the read fails, the
        # quorum may just have been lost, and this snapshot is better than none.
        with contextlib.suppress(GatewayError):
            evolve(gateway, timeout=CATCH_UP_SECONDS).confirm_quorum()
        health = gateway.status()
        snapshot = LiveSnapshot(
            command.client_url,
            idle_seconds=limits.idle,
            seconds=limits.total,
            user_token=command.user_token,
            tls_identity=self._tls_identity,
        )
        with snapshot:
            tags = self._sent(command, snapshot, snapshot.size, limits, stop)
        return BackupSent(
            name=command.name,
            size=snapshot.size,
            sha256=snapshot.sha256,
            tags=tags,
            revision=health.revision,
            term=health.term,
        )

    def _send_kept(
        self, command: SendBackup, kept: Kept, limits: Limits, stop: threading.Event
    ) -> Event:
        with whole_file(self._sandbox / kept.path, kept.sha256) as (blocks, size):
            tags = self._sent(command, blocks, size, limits, stop)
        return BackupSent(
            name=command.name,
            size=size,
            sha256=kept.sha256,
            tags=tags,
            revision=kept.revision,
            term=kept.term,
        )

    def _sent(
        self,
        command: SendBackup,
        blocks: Iterable[bytes],
        size: int,
        limits: Limits,
        stop: threading.Event,
    ) -> tuple[str, ...]:
        """What the target answered to each part, once it has all.  It is told now and then how far
        that has come."""
        news = _News(lambda sent: self._post(BackupMoved(name=command.name, sent=sent, size=size)))

        def go_on() -> None:
            if stop.is_set():
                raise UploadFailed("the upload was stopped")
            news.add(0)

        def watched() -> Iterator[bytes]:
            for block in blocks:
                go_on()
                yield block
                news.add(len(block))

        return send(watched(), size, command.way, limits, go_on=go_on, folder=self._sandbox)


class _News:
    """Tells now and then how far it has come."""

    def __init__(self, tell: Callable[[int], None]) -> None:
        self._tell = tell
        self._next = time.monotonic()
        self._sent = 0

    def add(self, sent: int) -> None:
        self._sent += sent
        if time.monotonic() >= self._next:
            self._next = time.monotonic() + NEWS_SECONDS
            self._tell(self._sent)
