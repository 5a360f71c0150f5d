"""Uploads a snapshot, from the running etcd or from the sandbox, to an UploadTarget.

It is compressed, and sent by HTTP, in one stream or in parts, or written to a shared folder.
Memory use is constant.  This module runs in the executor, so it may use only the standard library
and h2.  The upload's URLs and headers are secrets, and never appear in a log or an error.
"""

import base64
import contextlib
import hashlib
import os
import pwd
import queue
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO

from attrs import evolve, field, frozen

from etcdmesos.adapters.backups.compressed import compress
from etcdmesos.adapters.backups.targets.refusals import (
    advice_for_status,
    error_message,
    is_retryable,
)
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot, SnapshotFailed
from etcdmesos.adapters.http.client import BLOCK_BYTES, Limits, RequestFailed, request
from etcdmesos.adapters.http.pinned import parse_pinned_url
from etcdmesos.adapters.os_errors import os_error_text
from etcdmesos.adapters.sandbox.files import SandboxError, stream_verified
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.commands import SendBackup, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent
from etcdmesos.protocol.orders import ANY_SIZE, COPY_BYTES_PER_SECOND, Kept, Means, UploadTarget
from etcdmesos.statemachine.file_sync import sync_if_possible
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

IN_MEMORY_BYTES = 8 * 1024 * 1024
"""Parts up to this size are buffered in memory instead of on disk."""
RETRY_DELAYS = (1.0, 2.0, 4.0, 8.0, 16.0)
"""The seconds to wait before each retry of a part.  AWS recommends exponential backoff."""
_POLL_SECONDS = 0.2
_MAX_RESPONSE_BYTES = 64 * 1024


class UploadFailed(EtcdMesosError):
    """The upload failed.  The message is one line, without the upload's URLs or headers."""


class _TargetBusy(UploadFailed):
    """The target rejected the upload for now, so a retry may succeed."""


def send(
    blocks: Iterator[bytes],
    size: int,
    upload_target: UploadTarget,
    limits: Limits,
    *,
    exact: bool = True,
    raise_if_cancelled: Callable[[], None] = lambda: None,
    folder: Path | None = None,
) -> tuple[str, ...]:
    """Upload `blocks`, which have `size` bytes in total, and return the ETag of each part.

    Without `exact`, `size` is about the most that they have, and the target must take that.
    `raise_if_cancelled` is called regularly while a buffered part is sent.  Parts are buffered in
    `folder`.  Raises UploadFailed, RequestFailed, and whatever `blocks` raises.  The upload is then
    incomplete, and is never reported to the target as complete.
    """
    if exact and size > upload_target.part_bytes * len(upload_target.parts):
        raise UploadFailed(f"the snapshot has {size} bytes, more than the target accepts")
    source = _BlockReader(_of_exact_size(blocks, size) if exact else blocks)
    part_bytes = upload_target.part_bytes
    if upload_target.means is Means.FILE:
        _write_file(Path(upload_target.parts[0]), source.take(ANY_SIZE), limits)
        return ()
    # Some servers copy all of a file before they answer.
    limits = evolve(limits, idle=limits.idle + min(size, part_bytes) // COPY_BYTES_PER_SECOND)
    uploader = _PartUploader(
        upload_target.headers, limits, time.monotonic() + limits.total, raise_if_cancelled
    )
    if upload_target.is_buffered:
        with contextlib.closing(_prefetch(_buffered_parts(source, upload_target, folder))) as parts:
            return tuple(uploader.put_with_retries(part) for part in parts)
    # These parts are too large to buffer, so they are streamed and cannot be retried.
    lengths = [min(part_bytes, size - start) for start in range(0, size, part_bytes)]
    return tuple(
        uploader.put(url, source.take(part_bytes), length if exact else None)
        for url, length in zip(upload_target.parts, lengths, strict=False)
    )


def _of_exact_size(blocks: Iterator[bytes], size: int) -> Iterator[bytes]:
    """Yield `blocks`.  The last one follows only if they end without error, after `size` bytes."""
    for block in blocks:
        size -= len(block)
        if size < 0 or (size == 0 and any(blocks)):
            raise UploadFailed("the snapshot is longer than etcd reported")
        yield block
    if size:
        raise UploadFailed("the snapshot is shorter than etcd reported")


@frozen
class _Part:
    """A part of an upload, buffered in an anonymous temporary file."""

    url: str = field(repr=False)
    length: int
    content: IO[bytes]
    md5: str


def _buffered_parts(
    source: _BlockReader, upload_target: UploadTarget, folder: Path | None
) -> Iterator[_Part]:
    """Buffer and yield each part.  The last one is yielded only if `source` ends without error."""
    directory = str(folder) if folder else None
    for url in upload_target.parts:
        with contextlib.ExitStack() as close_on_error:
            file = close_on_error.enter_context(
                tempfile.SpooledTemporaryFile(IN_MEMORY_BYTES, dir=directory)
            )
            md5 = _copy_with_md5(source.take(upload_target.part_bytes), file)
            is_last = source.has_ended()
            if not is_last and url == upload_target.parts[-1]:
                raise UploadFailed("the snapshot is more than the target accepts")
            close_on_error.pop_all()
        yield _Part(url, file.tell(), file, md5)
        if is_last:
            return


def _copy_with_md5(blocks: Iterator[bytes], file: IO[bytes]) -> str:
    """Write `blocks` to `file`, and return their MD5 in base64, for the Content-MD5 header."""
    md5 = hashlib.md5(usedforsecurity=False)
    for block in blocks:
        md5.update(block)
        try:
            file.write(block)
        except OSError as error:
            reason = os_error_text(error)
            raise UploadFailed(f"buffering part of the upload in the sandbox: {reason}") from error
    return base64.b64encode(md5.digest()).decode()


def _prefetch(parts: Iterator[_Part]) -> Generator[_Part]:
    """Yield `parts`.  While the caller uses one, another thread buffers the next."""
    ready: queue.SimpleQueue[_Part | BaseException | None] = queue.SimpleQueue()

    def buffer_next() -> None:
        try:
            ready.put(next(parts, None))
        except BaseException as error:
            ready.put(error)

    def start_buffering() -> None:
        threading.Thread(target=buffer_next, name="backup-ahead", daemon=True).start()

    start_buffering()
    while (part := ready.get()) is not None:
        if isinstance(part, BaseException):
            raise part
        start_buffering()
        try:
            yield part
        except GeneratorExit:
            # Wait for the thread, or the caller would close the source while it is being read.
            if isinstance(unused := ready.get(), _Part):
                unused.content.close()
            raise


@frozen
class _PartUploader:
    """Sends the parts of one upload with HTTP PUT, all before a common deadline."""

    headers: Mapping[str, str] = field(repr=False)
    limits: Limits
    deadline: float
    raise_if_cancelled: Callable[[], None]

    def put_with_retries(self, part: _Part) -> str:
        """Send a buffered part and return its ETag.  Retry if the target is busy or unreachable."""
        with part.content:
            for pause in RETRY_DELAYS:
                try:
                    return self._put_buffered(part)
                except _TargetBusy, RequestFailed:
                    if time.monotonic() + pause > self.deadline:
                        raise
                self._wait(pause)
            return self._put_buffered(part)

    def _put_buffered(self, part: _Part) -> str:
        return self.put(
            part.url, self._blocks(part.content), part.length, {"Content-MD5": part.md5}
        )

    def put(
        self,
        url: str,
        blocks: Iterator[bytes],
        length: int | None,
        extra_headers: Mapping[str, str] | None = None,
    ) -> str:
        """Send one part without retries, and return its ETag."""
        headers = {
            **self.headers,
            "Content-Type": "application/octet-stream",
            **(extra_headers or {}),
        }
        limits = evolve(self.limits, total=self.deadline - time.monotonic())
        url, tls_identity = parse_pinned_url(url)
        with request(
            "PUT",
            url,
            headers=headers,
            body=blocks,
            length=length,
            limits=limits,
            proxied=tls_identity is None,  # the scheduler is reached directly
            tls_identity=tls_identity,
        ) as response:
            if response.status in (200, 201, 204):
                response.body(_MAX_RESPONSE_BYTES)
                return response.headers.get("etag", "")
            error_body = response.body(_MAX_RESPONSE_BYTES)
            reason = error_message(error_body) or advice_for_status(response.status)
            message = f"the target rejected the upload with {response.status}"
            if reason:
                message += f" ({reason})"
            raise (_TargetBusy if is_retryable(response.status, reason) else UploadFailed)(message)

    def _blocks(self, part: IO[bytes]) -> Iterator[bytes]:
        part.seek(0)
        while block := part.read(BLOCK_BYTES):
            self.raise_if_cancelled()
            yield block

    def _wait(self, seconds: float) -> None:
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            self.raise_if_cancelled()
            time.sleep(_POLL_SECONDS)


def _write_file(path: Path, blocks: Iterator[bytes], limits: Limits) -> None:
    """Write `blocks` to a file that appears at `path` only once it is complete and synced.

    The folder is not created, because the scheduler has done so.  If it is missing, this agent sees
    a different disk, which would fill up with snapshots that the scheduler never finds.
    """
    deadline = time.monotonic() + limits.total
    partial = path.with_name(f".{path.name}.partial")
    try:
        with partial.open("wb") as stream:
            for block in blocks:
                stream.write(block)
                if time.monotonic() > deadline:
                    raise UploadFailed("the upload took too long")
            stream.flush()
            os.fsync(stream.fileno())
        partial.replace(path)
        sync_if_possible(path.parent)
    except OSError as error:
        raise UploadFailed(f"writing to {path.parent}: {_describe_write_error(error)}") from error
    finally:
        with contextlib.suppress(OSError):
            partial.unlink(missing_ok=True)


def _describe_write_error(error: OSError) -> str:
    """Return why a snapshot could not be written to the backup folder, with the likely cause."""
    reason = os_error_text(error)
    if isinstance(error, PermissionError):
        reason += f" for user {_user_name()} on {socket.gethostname()}"
    if isinstance(error, FileNotFoundError):
        reason += ": do this agent and the scheduler share this folder?"
    return reason


def _user_name() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


class _BlockReader:
    """Splits a stream of blocks into parts of the requested lengths."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = filter(None, blocks)
        self._leftover = b""

    def take(self, length: int) -> Iterator[bytes]:
        """Yield the next `length` bytes, or as many as remain."""
        while length and not self.has_ended():
            block, self._leftover = self._leftover[:length], self._leftover[length:]
            length -= len(block)
            yield block

    def has_ended(self) -> bool:
        """Return whether no data remains.  This also runs the stream's own final checks."""
        self._leftover = self._leftover or next(self._blocks, b"")
        return not self._leftover


# The port


PROGRESS_SECONDS = 5.0
"""The interval between progress reports."""
CLOSE_SECONDS = 3.0
CATCH_UP_SECONDS = 10.0
"""How long a member may take to catch up.  The scheduler tolerates 30 s without a report."""


class BackupUpload(Port):
    """A CommandPort for SendBackup and StopBackup, one snapshot at a time.

    SendBackup reports its progress with BackupMoved, and results in BackupSent or CommandFailed
    within its timeout.  StopBackup cancels it at once.
    """

    carries_out = (SendBackup, StopBackup)
    harmless = carries_out
    expected = (SnapshotFailed, RequestFailed, UploadFailed, GatewayError, SandboxError)
    knows_secrets = True
    process = "executor"
    close_seconds = CLOSE_SECONDS

    def __init__(
        self, post: Post[Event], *, sandbox: Path, tls_identity: IdentityProvider | None = None
    ) -> None:
        """Snapshot files are below `sandbox`.  `tls_identity` is for an etcd that uses TLS."""
        super().__init__(post, OrderedWorker("backup"))
        self._tls_identity = tls_identity
        self._sandbox = sandbox
        self._current_backup = ""
        """The name of the backup in progress, or "" if there is none."""
        self._stop = threading.Event()
        """Setting this event cancels the backup in progress."""

    def submit(self, command: Command, /) -> None:
        """Start or cancel an upload, without blocking."""
        if isinstance(command, StopBackup):
            if self._current_backup == command.name:
                self._stop.set()
            self._post(CommandDone(command=command))
            return
        assert isinstance(command, SendBackup)
        if self._current_backup:
            reason = "an earlier backup is still being stopped"
            self._post(CommandFailed(command=command, reason=reason))
            return
        self._current_backup = command.name
        self._stop = threading.Event()
        super().submit(command)

    def _interrupt_commands(self) -> None:
        self._stop.set()

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, SendBackup)
        try:
            return self._send(command, self._stop)
        finally:
            self._current_backup = ""

    def _send(self, command: SendBackup, stop: threading.Event) -> Event:
        """Upload the existing snapshot file `command.kept`, or else a new snapshot of etcd."""
        limits = Limits(idle=command.idle_seconds, total=command.seconds)
        if command.kept is not None:
            return self._send_snapshot_file(command, command.kept, limits, stop)
        gateway = Gateway(command.client_url, limits.idle, tls_identity=self._tls_identity)
        if not gateway.status().is_serving_voter:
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
            etags = self._send_with_progress(command, snapshot, snapshot.size, limits, stop)
        return BackupSent(
            name=command.name,
            size=snapshot.size,
            sha256=snapshot.sha256,
            tags=etags,
            revision=health.revision,
            term=health.term,
        )

    def _send_snapshot_file(
        self, command: SendBackup, kept: Kept, limits: Limits, stop: threading.Event
    ) -> Event:
        """Upload an existing snapshot file (`kept`) from the sandbox, checking its hash."""
        with stream_verified(self._sandbox / kept.path, kept.sha256) as (blocks, size):
            etags = self._send_with_progress(command, blocks, size, limits, stop)
        return BackupSent(
            name=command.name,
            size=size,
            sha256=kept.sha256,
            tags=etags,
            revision=kept.revision,
            term=kept.term,
        )

    def _send_with_progress(
        self,
        command: SendBackup,
        blocks: Iterable[bytes],
        size: int,
        limits: Limits,
        stop: threading.Event,
    ) -> tuple[str, ...]:
        """Upload `blocks`, post the progress regularly, and return the ETag of each part."""
        progress = _ProgressReporter(
            lambda sent: self._post(BackupMoved(name=command.name, sent=sent, size=size))
        )

        def raise_if_cancelled() -> None:
            if stop.is_set():
                raise UploadFailed("the upload was stopped")
            # Keep reporting while a part is sent or retried, when no new blocks are read.
            progress.add(0)

        def counted_blocks() -> Iterator[bytes]:
            for block in blocks:
                raise_if_cancelled()
                yield block
                progress.add(len(block))

        compresses = command.way.takes_unknown_size
        return send(
            compress(counted_blocks()) if compresses else counted_blocks(),
            size,
            command.way,
            limits,
            exact=not compresses,
            raise_if_cancelled=raise_if_cancelled,
            folder=self._sandbox,
        )


class _ProgressReporter:
    """Reports the total of bytes sent, at most once per PROGRESS_SECONDS."""

    def __init__(self, report: Callable[[int], None]) -> None:
        self._report = report
        self._next_report_at = time.monotonic()
        self._sent = 0

    def add(self, sent: int) -> None:
        self._sent += sent
        if time.monotonic() >= self._next_report_at:
            self._next_report_at = time.monotonic() + PROGRESS_SECONDS
            self._report(self._sent)
