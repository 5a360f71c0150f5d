"""A scheduler's ports to the backup target, in the simulation.

The real adapters' code does the work, one command at a time.  A command takes simulated time but
acts at a single instant, so a process that dies has done all of it or nothing.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any

from attrs import define, evolve, field

from etcdmesos.adapters.backups.backup_port import BackupPort as RealPort
from etcdmesos.adapters.backups.backup_port import carry_out
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.checking import Checker
from etcdmesos.adapters.backups.checking import CheckPort as RealCheckPort
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import SHORT_LIMITS, TargetFailed
from etcdmesos.adapters.restore.changes import (
    find_changes_at_target,
    find_changes_in_memory,
    published_revisions,
)
from etcdmesos.backups.changes import Revision, Segment
from etcdmesos.backups.manifest import origin_of
from etcdmesos.backups.source import NoSuchBackup, Source
from etcdmesos.change_log.model import DiscardChanges, OpenLog, ReadChanges, StoreSegment
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import (
    BackupChecked,
    BackupDamaged,
    CatalogueRead,
    ChangesPublished,
    SnapshotPublished,
)
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.invariants import ImpossibleWorld, Violation
from etcdmesos.simulation.simulated.backups.rebuild import check_and_rebuild
from etcdmesos.simulation.simulated.backups.storage import (
    CLUSTER,
    PublishedDownload,
    SimulatedTarget,
)
from etcdmesos.simulation.simulated.backups.watch import Watch, is_unresponsive
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event

# Not lazy: defining a class with fields would import it, in a cycle.
if TYPE_CHECKING:
    from etcdmesos.simulation.world import World


_REQUEST_SECONDS = (0.01, 0.3)
_SNAPSHOT_READ_SECONDS = (0.1, 3.0)
"""The ranges of the time that a request and the reading of a snapshot take."""
_POLL_SECONDS = 1.0
_MEMBER_TIMEOUT = 5.0
"""The seconds until a request to an unresponsive member fails."""
_KEY_BITS = 64


@define
class SchedulerProcess:
    """The scheduler process that a port belongs to.  It publishes one download at a time."""

    world: World
    clock: ProcessClock
    endpoint: str
    post: Post[Event]
    framework_id: Callable[[], str]
    cache: CatalogueCache = field(factory=CatalogueCache)
    _published_url: str = ""

    def publish(self, name: str, seconds: float, **content: Any) -> str:
        """Publish a download for `seconds` in place of the previous one, and return its URL."""
        storage = self.world.storage
        assert storage is not None
        self.unpublish()
        key = storage.random.getrandbits(_KEY_BITS)
        self._published_url = f"http://{self.endpoint}:12300/restore/{key:016x}"
        until = storage.clock.now + seconds
        download = PublishedDownload(
            name=name, scheduler_host=self.endpoint, expires_at=until, clock=self.clock, **content
        )
        storage.downloads[self._published_url] = download
        return self._published_url

    def unpublish(self) -> None:
        """Invalidate the last published URL."""
        assert self.world.storage is not None
        self.world.storage.downloads.pop(self._published_url, None)


class _TargetPort:
    """A CommandPort that carries out one command after the other."""

    slow_commands: tuple[type, ...] = ()
    """The commands that take longer because they read a snapshot or the change log."""

    def __init__(self, process: SchedulerProcess) -> None:
        assert process.world.storage is not None
        self._process = process
        self._storage = storage = process.world.storage
        self._clock = process.clock
        self._target = SimulatedTarget(storage, process.endpoint)
        self._repository = BackupRepository(
            self._target, CLUSTER, lambda: storage.unix_time, cache=process.cache
        )
        self._queue: deque[Command] = deque()
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Queue `command`, and start it if the port is idle."""
        self._queue.append(command)
        if len(self._queue) == 1:
            self._start_next()

    def close(self) -> None:
        """Drop all unfinished commands, because the process exits."""
        self._closed = True

    def _execute(self, command: Command) -> Event:
        """Execute `command` and return its result.  Raises EtcdMesosError."""
        raise NotImplementedError

    def _duration(self, minimum: float, maximum: float) -> float:
        """Draw the simulated seconds that an operation on the backup target takes."""
        return self._storage.random.uniform(minimum, maximum)

    def _start_next(self) -> None:
        """Schedule the first queued command after the simulated time that it takes."""
        reads = isinstance(self._queue[0], self.slow_commands)
        seconds = self._duration(*(_SNAPSHOT_READ_SECONDS if reads else _REQUEST_SECONDS))
        self._clock.call_after(seconds, self._carry_out, 0.0)

    def _carry_out(self, waited: float) -> None:
        """Execute the first queued command.  Wait for a stalled target until the idle timeout."""
        if self._closed:
            return
        if self._storage.stalled and waited < SHORT_LIMITS.idle:
            self._clock.call_after(_POLL_SECONDS, self._carry_out, waited + _POLL_SECONDS)
            return
        command = self._queue[0]
        # Create the backups that predate the simulation; only the first call has an effect.  This
        # cluster's own would block its bootstrap, so they wait for `framework_id`, which returns
        # "" until the cluster has served clients.
        if (framework_id := self._process.framework_id()) or self._storage.from_earlier_cluster:
            self._storage.add_initial_files(origin_of(framework_id))
        try:
            if self._storage.stalled:
                raise TargetFailed("does not answer")
            event = self._execute(command)
        except Violation, ImpossibleWorld:
            raise
        except EtcdMesosError as error:
            self._process.world.observer.log.note_disturbance()
            event = CommandFailed(command=command, reason=str(error), error_type=type(error))
        self._clock.call_after(self._duration(*_REQUEST_SECONDS), self._post_result, event)

    def _post_result(self, event: Event) -> None:
        """Post the first queued command's result to the scheduler, and start the next command."""
        if self._closed:
            return
        self._queue.popleft()
        self._process.post(event)
        if self._queue:
            self._start_next()


class BackupPort(_TargetPort):
    """The port for the commands that take and manage backups."""

    carries_out = RealPort.carries_out
    slow_commands = (c.VerifyBackup,)

    def _execute(self, command: Command) -> Event:
        """Run the real adapter's code.  After listing the backups, also save their index."""
        event = carry_out(command, self._target, self._repository)
        if isinstance(event, CatalogueRead):
            self._repository.save_index()
        return event


class CheckPort(_TargetPort):
    """The port for the commands that check the files at the target."""

    carries_out = RealCheckPort.carries_out

    def __init__(self, process: SchedulerProcess) -> None:
        super().__init__(process)
        self._checker = Checker(
            self._target, CLUSTER, process.cache, lambda: self._storage.unix_time
        )

    def _duration(self, minimum: float, maximum: float) -> float:
        """Return a long duration, so that the other ports' commands overtake these."""
        return 2 * maximum

    def _execute(self, command: Command) -> Event:
        return self._checker.carry_out(command)


class ChangeLogPort(_TargetPort):
    """The port for the change log's commands.  The watch does not wait for the target."""

    carries_out: tuple[type, ...] = (ReadChanges, DiscardChanges, OpenLog, StoreSegment)

    def __init__(self, process: SchedulerProcess) -> None:
        """Connect the real change recorder to a simulated etcd watch, backup target and clock."""
        super().__init__(process)
        world = process.world
        self.recorder = world.cores.following(
            partial(Watch, world, process.clock, process.endpoint),
            lambda: self._target,
            LogClock(wall_clock=lambda: self._storage.unix_time, monotonic=lambda: world.clock.now),
            tail_bytes=world.options.tail_bytes,
        )

    def submit(self, command: Command, /) -> None:
        """Start `command`.  Only commands that access the backup target are queued.

        ReadChanges is delayed by up to a probe interval, which keeps long simulations cheap, unless
        it restarts the etcd watch.
        """
        if isinstance(command, DiscardChanges):
            self._clock.call_after(0.0, self._process.post, self.recorder.carry_out(command))
            return
        if not isinstance(command, ReadChanges):
            super().submit(command)
            return
        world = self._process.world
        seconds = world.observer.log.random.uniform(0.0, world.initial_settings.probe_interval)
        self._clock.call_after(
            0.0 if command.restart_at else seconds, self._read_changes, command, 0.0
        )

    def close(self) -> None:
        super().close()
        self.recorder.stop_watch()

    def _read_changes(self, command: ReadChanges, waited: float) -> None:
        """Read etcd's new writes, once the member responds or `waited` reaches the timeout."""
        process = self._process
        if self._closed:
            return
        if waited < _MEMBER_TIMEOUT and is_unresponsive(
            process.world, process.endpoint, command.client_url
        ):
            self._clock.call_after(
                _POLL_SECONDS, self._read_changes, command, waited + _POLL_SECONDS
            )
            return
        seconds = process.world.observer.log.random.uniform(*_REQUEST_SECONDS)
        self._clock.call_after(seconds, process.post, self.recorder.carry_out(command))

    def _execute(self, command: Command) -> Event:
        """Pass `command` to the real adapter that follows etcd's writes into the change log."""
        return self.recorder.carry_out(command)


class ChangesPort(_TargetPort):
    """The port for the change log revisions that a reseed adds to a survivor's data."""

    carries_out: tuple[type, ...] = (c.FindChanges, c.FindStoredChanges, c.PublishChanges)
    slow_commands = (c.FindStoredChanges,)

    def __init__(self, process: SchedulerProcess, recent: Callable[[], Segment | None]) -> None:
        """Create the port.  `recent` returns the part of the change log that is in memory."""
        super().__init__(process)
        self._log_in_memory = recent

    def submit(self, command: Command, /) -> None:
        """Start `command`.  Only FindStoredChanges waits for the target."""
        event: Event
        if isinstance(command, c.FindChanges):
            event = find_changes_in_memory(command, self._log_in_memory())
        elif isinstance(command, c.PublishChanges):
            url = self._process.publish("", command.seconds, revisions=partial(self._read, command))
            event = ChangesPublished(after=command.after, last=command.last, url=url)
        else:
            super().submit(command)
            return
        self._clock.call_after(_REQUEST_SECONDS[0], self._process.post, event)

    def _execute(self, command: Command) -> Event:
        assert isinstance(command, c.FindStoredChanges)
        return find_changes_at_target(command, self._open_repository(), self._log_in_memory())

    def _read(self, command: c.PublishChanges) -> Iterable[Revision]:
        """Read the change log revisions that `command` published, when an executor fetches them."""
        return published_revisions(command, self._open_repository, self._log_in_memory())

    def _open_repository(self) -> BackupRepository:
        """Return the backup repository.  Raises TargetFailed while connections hang or break."""
        if self._storage.stalled or self._storage.cutting:
            raise TargetFailed("the connection was cut")
        return self._repository


class RestorePort(_TargetPort):
    """The port that finds, verifies and publishes the backup for a restore."""

    carries_out: tuple[type, ...] = (c.CheckBackup, c.PublishSnapshot, c.UnpublishSnapshot)
    slow_commands = (c.CheckBackup,)

    def __init__(self, process: SchedulerProcess, recent: Callable[[], Segment | None]) -> None:
        """Create the port.  `recent` returns the part of the change log that is in memory."""
        super().__init__(process)
        self._log_in_memory = recent
        self._rebuilt: tuple[RestorePoint, Snapshot] | None = None

    def submit(self, command: Command, /) -> None:
        """Queue `command`.  UnpublishSnapshot invalidates the URL at once."""
        if isinstance(command, c.UnpublishSnapshot):
            self._process.unpublish()
        super().submit(command)

    def close(self) -> None:
        super().close()
        self._process.unpublish()

    def _execute(self, command: Command) -> Event:
        if isinstance(command, c.PublishSnapshot):
            return self._publish_snapshot(command)
        if isinstance(command, c.UnpublishSnapshot):
            return CommandDone(command=command)
        assert isinstance(command, c.CheckBackup)
        return self._check(command)

    def _check(self, command: c.CheckBackup) -> BackupChecked | BackupDamaged:
        """Verify a backup for a restore, and cache the point-in-time snapshot if one was built."""
        self._rebuilt = None
        if self._storage.cutting:
            raise TargetFailed("the connection was cut")
        answer, snapshot = check_and_rebuild(
            self._process.world, command, self._repository, self._log_in_memory()
        )
        if snapshot is not None and isinstance(answer, BackupChecked):
            self._rebuilt = answer.point, snapshot
        return answer

    def _publish_snapshot(self, command: c.PublishSnapshot) -> Event:
        """Serve the backup, or its point-in-time snapshot, at a temporary URL for an executor."""
        point, snapshot = (
            self._point_in_time_snapshot(command) if command.point.moment else (command.point, None)
        )
        url = self._process.publish(point.name, command.seconds, rebuilt_snapshot=snapshot)
        return SnapshotPublished(point=point, url=url)

    def _point_in_time_snapshot(self, command: c.PublishSnapshot) -> tuple[RestorePoint, Snapshot]:
        """Return the restore point and its snapshot.  Build it unless this process already has."""
        point = command.point
        cached_point = self._rebuilt[0] if self._rebuilt is not None else None
        wanted = (point.name, point.moment)
        if cached_point is None or (cached_point.name, cached_point.moment) != wanted:
            source = Source(name=point.name, at=point.moment)
            # An empty `origin` accepts a backup with any framework ID.
            check = c.CheckBackup(source=source, origin="", refused=(), seconds=command.seconds)
            # A successful check builds the snapshot, and leaves it in `_rebuilt`.
            if isinstance(answer := self._check(check), BackupDamaged):
                raise NoSuchBackup(f"{answer.name} {answer.reason}".strip())
        assert self._rebuilt is not None
        rebuilt_point, snapshot = self._rebuilt
        # Keep the scheduler's note on whether the cluster was closed to writes at this revision.
        return evolve(rebuilt_point, closed=point.closed), snapshot
