"""An executor's backup transfers: the counterparts of `adapters.backups.upload` and `download`.

A snapshot is taken at one instant, but its transfer takes seconds, during which faults can occur.
"""

import hashlib
from collections.abc import Callable, Generator
from typing import Any

from attrs import define, evolve

from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.executor.commands import FetchSnapshot, SendBackup, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent
from etcdmesos.protocol.orders import ExtendSnapshot
from etcdmesos.simulation.simulated.backups.segments import keys_by_revision
from etcdmesos.simulation.simulated.backups.storage import (
    BACKUP_ENDPOINT,
    PublishedDownload,
    Storage,
    UploadedSnapshot,
)
from etcdmesos.simulation.simulated.etcd.data_directory import OfflineFailure, Snapshot
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.etcd.world import EtcdClient
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
lazy from etcdmesos.simulation.simulated.executor.host import ExecutorHosts

SNAPSHOT_TIMEOUT = 20.0
_TRANSFER_SECONDS = (0.3, 9.0)
"""The range of the time that a transfer takes."""
_STEP_SECONDS = 0.5
"""The interval at which a transfer advances and checks for faults."""


@define(eq=False)
class _Upload:
    """An upload in progress."""

    command: SendBackup
    started_at: float
    stopped: bool = False
    content: bytes = b""
    revision: int = 0
    term: int = 0
    etcd: EtcdProcess | None = None
    """The process that streams the snapshot, or None if a saved file is uploaded."""
    remaining_seconds: float = 0.0
    idle_seconds: float = 0.0
    """The time since the last progress."""

    @property
    def file(self) -> str:
        return f"{self.command.name}.db"


@define
class NoUploadPort:
    """A CommandPort for worlds without a backup target.  A snapshot is only ever copied into the
    sandbox there, for operators, whose commands do not read it in the simulation."""

    _post: Post[Event]
    carries_out: tuple[type, ...] = (SendBackup, StopBackup)

    def submit(self, command: Command, /) -> None:
        """Fail `command` at once, because this simulation has no backup target."""
        self._post(CommandFailed(command=command, reason="this is not simulated"))

    def close(self) -> None:
        """Do nothing: no resources are held."""


class UploadPort:
    """A CommandPort for SendBackup and StopBackup."""

    carries_out: tuple[type, ...] = (SendBackup, StopBackup)

    def __init__(
        self, storage: Storage, hosts: ExecutorHosts, container: Container, post: Post[Event]
    ) -> None:
        self._storage = storage
        self._etcds = hosts.etcd.processes
        self._bulk_data = hosts.etcd.bulk_data
        self._host = container.host
        self._sandbox = container.sandbox
        self._post = post
        self._client = EtcdClient(container.host.network, container.host.name, SNAPSHOT_TIMEOUT)
        self._current_upload: _Upload | None = None
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Start or stop an upload.  Only one runs at a time."""
        if isinstance(command, StopBackup):
            if (
                self._current_upload is not None
                and self._current_upload.command.name == command.name
            ):
                self._current_upload.stopped = True
            self._post(CommandDone(command=command))
        elif isinstance(command, SendBackup):
            if self._current_upload is not None:
                reason = "another backup is being ended still"
                self._post(CommandFailed(command=command, reason=reason))
                return
            self._current_upload = upload = _Upload(command, self._storage.clock.now)
            self._begin(upload)

    def close(self) -> None:
        """Abort the upload in progress, because the executor exits."""
        self._closed = True
        if self._current_upload is not None and self._current_upload.content:
            self._storage.abort_upload(self._current_upload.file, self._current_upload.content)

    def _begin(self, upload: _Upload) -> None:
        """Upload the snapshot file `command.kept`, or else start taking a snapshot from etcd."""
        command = upload.command
        if command.kept is not None:
            snapshot = self._host.disk.read(f"{self._sandbox}/{command.kept.path}")
            if not isinstance(snapshot, Snapshot) or snapshot.sha256 != command.kept.sha256:
                self._fail(upload, "it is not what was kept")
                return
            upload.revision, upload.term = command.kept.revision, command.kept.term
            self._start_transfer(upload, snapshot)
            return
        client = evolve(self._client, timeout=command.idle_seconds)
        client.status(command.client_url, self._or_fail(upload, self._request_snapshot))

    def _or_fail(
        self, upload: _Upload, on_success: Callable[[_Upload, Any], None]
    ) -> Callable[[Any], None]:
        """Return a callback that fails `upload` on an error, and otherwise calls `on_success`."""

        def answered(answer: Any) -> None:
            if isinstance(answer, GatewayError):
                self._fail(upload, str(answer))
            else:
                on_success(upload, answer)

        return answered

    def _request_snapshot(self, upload: _Upload, health: MemberHealth) -> None:
        """Ask etcd for a snapshot, provided that its status shows a voter with a leader."""
        if not health.is_serving_voter:
            self._fail(upload, "etcd is no voter that knows a leader")
            return
        upload.revision, upload.term = health.revision, health.term
        url = upload.command.client_url
        upload.etcd = next((p for p in self._etcds if p.options.client_url == url), None)
        client = evolve(self._client, user=bool(upload.command.user_token))
        client.snapshot(url, self._or_fail(upload, self._start_transfer))

    def _start_transfer(self, upload: _Upload, snapshot: Snapshot) -> None:
        """Record `snapshot` for the simulation's checks, and start an upload of random duration."""
        upload.content = snapshot.content
        learner = snapshot.member_id in snapshot.state.learners
        self._storage.register_upload(
            UploadedSnapshot(snapshot=snapshot, learner=learner, taken_at=self._storage.clock.now)
        )
        upload.remaining_seconds = self._storage.random.uniform(*_TRANSFER_SECONDS)
        upload.remaining_seconds += self._bulk_data.transfer_seconds
        self._advance(upload)

    def _advance(self, upload: _Upload) -> None:
        """Advance the upload by one step: abort it, wait, finish it, or report progress."""
        if self._closed:
            return
        storage = self._storage
        command = upload.command
        if reason := self._abort_reason(upload):
            storage.abort_upload(upload.file, upload.content)
            self._fail(upload, reason)
            return
        connected = storage.network.connected(self._host.name, BACKUP_ENDPOINT)
        if storage.stalled or not connected:
            upload.idle_seconds += _STEP_SECONDS
        elif upload.remaining_seconds <= 0.0:
            self._finish(upload)
            return
        else:
            upload.idle_seconds = 0.0
            upload.remaining_seconds -= _STEP_SECONDS
            size = len(upload.content)
            # Bytes are not simulated, so every progress report says that half were sent.
            self._post(BackupMoved(name=command.name, sent=size // 2, size=size))
        storage.clock.call_after(_STEP_SECONDS, self._advance, upload)

    def _abort_reason(self, upload: _Upload) -> str:
        """Return why the upload fails now, or "" if it continues."""
        storage = self._storage
        command = upload.command
        if upload.stopped:
            return "it was stopped"
        if storage.clock.now >= upload.started_at + command.seconds:
            return "it took too long altogether"
        if upload.idle_seconds >= command.idle_seconds:
            return "the target takes no more"
        if storage.bare:  # the target's file system is unmounted
            return "no such file or directory"
        if storage.refusing:
            return "the target refuses it with 503"
        # `cutting` is a fault that breaks the connection before the transfer ends.
        if storage.cutting and upload.remaining_seconds < _TRANSFER_SECONDS[1] / 2:
            return "the connection was cut"
        if upload.etcd is not None and not upload.etcd.running:
            return "no snapshot from etcd: the connection was cut"
        return ""

    def _finish(self, upload: _Upload) -> None:
        """Store the snapshot at the backup target, and post BackupSent with a dummy ETag."""
        try:
            self._storage.put_snapshot(upload.file, upload.content)
        except TargetFailed as error:
            self._fail(upload, str(error))
            return
        self._current_upload = None
        self._post(
            BackupSent(
                name=upload.command.name,
                size=len(upload.content),
                sha256=hashlib.sha256(upload.content).hexdigest(),
                tags=("tag",),
                revision=upload.revision,
                term=upload.term,
            )
        )

    def _fail(self, upload: _Upload, reason: str) -> None:
        self._current_upload = None
        if not self._closed:
            self._post(CommandFailed(command=upload.command, reason=reason))


# Downloads.  An executor fetches from the temporary URL that a scheduler has published.


def download(
    command: FetchSnapshot,
    storage: Storage,
    endpoint: str,
    raise_if_cancelled: Callable[[], None],
    extra_seconds: float,
) -> Generator[float, None, Snapshot]:
    """Download a snapshot.  Yield the seconds that each step takes, and return the snapshot.

    A large database takes `extra_seconds` longer.  Raises OfflineFailure.
    """
    published = yield from _transfer(command, storage, endpoint, raise_if_cancelled, extra_seconds)
    return _verified_snapshot(command, storage, published)


def download_changes(
    command: ExtendSnapshot, storage: Storage, endpoint: str, raise_if_cancelled: Callable[[], None]
) -> Generator[float, None, dict[int, str]]:
    """Download change log revisions, and return the key that each one wrote.

    Yields the seconds that each step takes.
    """
    published = yield from _transfer(command, storage, endpoint, raise_if_cancelled)
    assert published.revisions is not None
    try:
        return keys_by_revision(published.revisions())
    except EtcdMesosError as error:
        raise OfflineFailure(f"the scheduler answered 502: {error}") from error


def _transfer(
    command: FetchSnapshot | ExtendSnapshot,
    storage: Storage,
    endpoint: str,
    raise_if_cancelled: Callable[[], None],
    extra_seconds: float = 0.0,
) -> Generator[float, None, PublishedDownload]:
    """Simulate a download from a scheduler's temporary URL, and return what the URL serves.

    Yields the seconds that each step takes.  Raises OfflineFailure.
    """
    deadline = storage.clock.now + command.seconds
    idle = 0.0
    remaining = extra_seconds + storage.random.uniform(*_TRANSFER_SECONDS)
    started = False
    while True:
        yield _STEP_SECONDS
        raise_if_cancelled()
        published = storage.downloads.get(command.url)
        if published is None:
            raise OfflineFailure(_CONNECTION_CUT if started else _NOT_PUBLISHED)
        if not started and storage.clock.now > published.expires_at:
            raise OfflineFailure(_NOT_PUBLISHED)
        if storage.clock.now >= deadline:
            raise OfflineFailure("fetching the backup: it took too long altogether")
        if _is_download_progressing(storage, published, endpoint):
            idle = 0.0
            started = True
            remaining -= _STEP_SECONDS
            if remaining <= 0.0:
                storage.downloads.pop(command.url, None)  # a URL serves one full download
                return published
        else:
            idle += _STEP_SECONDS
            if idle >= command.idle_seconds:
                raise OfflineFailure(f"fetching the backup: nothing came for {idle:g} s")


_NOT_PUBLISHED = "the scheduler answered 404: there is no such backup"
_CONNECTION_CUT = "fetching the backup: the connection was cut"


def _is_download_progressing(storage: Storage, published: PublishedDownload, endpoint: str) -> bool:
    """Return whether the download makes progress now.  Raises OfflineFailure if it has failed."""
    connected = storage.network.connected(endpoint, published.scheduler_host)
    # Revisions in the scheduler's memory need no backup target.
    if published.revisions is not None:
        return connected and not published.clock.paused
    # Injected faults: the target refuses requests, or breaks connections during a transfer.
    if storage.refusing or storage.cutting:
        raise OfflineFailure("the scheduler answered 502: the target refuses it")
    try:
        storage.check_access(published.scheduler_host)
    except TargetFailed:
        return False
    return connected and not storage.stalled and not published.clock.paused


def _verified_snapshot(
    command: FetchSnapshot, storage: Storage, published: PublishedDownload
) -> Snapshot:
    """Return the downloaded snapshot.  Raises OfflineFailure unless its size and hash match."""
    try:
        content = (
            published.rebuilt_snapshot.content
            if published.rebuilt_snapshot
            else storage.content(published.name + SNAPSHOT_SUFFIX)
        )
    except TargetFailed as error:
        raise OfflineFailure(f"the scheduler answered 502: {error}") from error
    if len(content) != command.size:
        raise OfflineFailure(f"the backup ends after {len(content)} of {command.size} bytes")
    sha256 = hashlib.sha256(content).hexdigest()
    if sha256 != command.sha256:
        raise OfflineFailure(f"the backup came with another SHA-256: {sha256}")
    return published.rebuilt_snapshot or storage.snapshot(content)
