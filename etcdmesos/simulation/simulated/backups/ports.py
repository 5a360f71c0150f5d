"""A scheduler's ports to the backup target, in the simulation.

The real `carry_out`, `checked` and `Following` do the work: one command after the other, each at
one moment of the time that it takes, so a process that dies has done all or nothing.
"""

from __future__ import annotations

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
from etcdmesos.adapters.backups.target import SHORT, TargetFailed
from etcdmesos.adapters.restore.changes import found_at_target, found_in_memory, published_revisions
from etcdmesos.backups.changes import Revision, Segment
from etcdmesos.backups.manifest import origin_of
from etcdmesos.backups.source import NoSuchBackup, Source
from etcdmesos.change_log.model import DiscardChanges, OpenLog, ReadChanges, StoreSegment
from etcdmesos.cluster.state.commands import (
    CheckBackup,
    FindChanges,
    FindStoredChanges,
    PublishChanges,
    PublishSnapshot,
    UnpublishSnapshot,
    VerifyBackup,
)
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
from etcdmesos.simulation.simulated.backups.rebuild import find_moment
from etcdmesos.simulation.simulated.backups.storage import CLUSTER, Loan, TargetFrom
from etcdmesos.simulation.simulated.backups.watch import Watch, is_silent
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World

__all__ = ["BackupPort", "ChangeLogPort", "ChangesPort", "CheckPort", "Process", "RestorePort"]

_TALKING = (0.01, 0.3)
_READING = (0.1, 3.0)
"""Seconds that a call, and reading a snapshot back, take."""
_LOOKS_EVERY = 1.0
_MEMBER_TIMEOUT = 5.0
"""Seconds until a look at a silent member fails."""
_KEY_BITS = 64


@define
class Process:
    """The scheduler process that a port belongs to.  It lends one thing at a time."""

    world: World
    clock: ProcessClock
    party: str
    post: Post[Event]
    framework_id: Callable[[], str]
    cache: CatalogueCache = field(factory=CatalogueCache)
    _lent: str = ""

    def lend(self, name: str, seconds: float, **content: Any) -> str:
        """The address of a Loan with this content."""
        storage = self.world.storage
        assert storage is not None
        self.end_loan()
        key = storage.random.getrandbits(_KEY_BITS)
        self._lent = f"http://{self.party}:12300/restore/{key:016x}"
        until = storage.clock.now + seconds
        loan = Loan(name=name, lender=self.party, until=until, clock=self.clock, **content)
        storage.loans[self._lent] = loan
        return self._lent

    def end_loan(self) -> None:
        """Make the last address invalid."""
        assert self.world.storage is not None
        self.world.storage.loans.pop(self._lent, None)


class _TargetPort:
    """A CommandPort that carries out one command after the other."""

    reads: tuple[type, ...] = ()
    """Commands for which a snapshot is read."""

    def __init__(self, process: Process) -> None:
        assert process.world.storage is not None
        self._process = process
        self._storage = storage = process.world.storage
        self._clock = process.clock
        self._target = TargetFrom(storage, process.party)
        self._repository = BackupRepository(
            self._target, CLUSTER, lambda: storage.unix_time, cache=process.cache
        )
        self._waiting: deque[Command] = deque()
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Begin it when what came before is done."""
        self._waiting.append(command)
        if len(self._waiting) == 1:
            self._begin()

    def close(self) -> None:
        """The process ends; what it has not done is not done any more."""
        self._closed = True

    def _answer(self, command: Command) -> Event:
        """What comes of it.  Raises EtcdMesosError."""
        raise NotImplementedError

    def _seconds(self, least: float, most: float) -> float:
        return self._storage.random.uniform(least, most)

    def _begin(self) -> None:
        reads = isinstance(self._waiting[0], self.reads)
        seconds = self._seconds(*(_READING if reads else _TALKING))
        self._clock.call_after(seconds, self._carry_out, 0.0)

    def _carry_out(self, waited: float) -> None:
        if self._closed:
            return
        if self._storage.stalled and waited < SHORT.idle:
            self._clock.call_after(_LOOKS_EVERY, self._carry_out, waited + _LOOKS_EVERY)
            return
        command = self._waiting[0]
        # Backups that pose as the cluster's own past would block its bootstrap.
        if (framework_id := self._process.framework_id()) or self._storage.inherited:
            self._storage.begin(origin_of(framework_id))
        try:
            if self._storage.stalled:
                raise TargetFailed("does not answer")
            event = self._answer(command)
        except (Violation, ImpossibleWorld):
            raise
        except EtcdMesosError as error:
            self._process.world.observer.log.disturbed()
            event = CommandFailed(command=command, reason=str(error), error_type=type(error))
        self._clock.call_after(self._seconds(*_TALKING), self._answered, event)

    def _answered(self, event: Event) -> None:
        if self._closed:
            return
        self._waiting.popleft()
        self._process.post(event)
        if self._waiting:
            self._begin()


class BackupPort(_TargetPort):
    """For everything that is asked of the target while backups are taken."""

    carries_out = RealPort.carries_out
    reads = (VerifyBackup,)

    def _answer(self, command: Command) -> Event:
        event = carry_out(command, self._target, self._repository)
        if isinstance(event, CatalogueRead):
            self._repository.save_index()
        return event


class CheckPort(_TargetPort):
    """For the commands that find out what the target really has."""

    carries_out = RealCheckPort.carries_out

    def __init__(self, process: Process) -> None:
        super().__init__(process)
        self._checker = Checker(
            self._target, CLUSTER, process.cache, lambda: self._storage.unix_time
        )

    def _seconds(self, least: float, most: float) -> float:
        """Slow, so that other commands overtake these."""
        return 2 * most

    def _answer(self, command: Command) -> Event:
        return self._checker.carry_out(command)


class ChangeLogPort(_TargetPort):
    """For the follower's commands.  Its watch does not wait for the target."""

    carries_out: tuple[type, ...] = (ReadChanges, DiscardChanges, OpenLog, StoreSegment)

    def __init__(self, process: Process) -> None:
        super().__init__(process)
        world = process.world
        self.following = world.cores.following(
            partial(Watch, world, process.clock, process.party),
            lambda: self._target,
            LogClock(lambda: self._storage.unix_time, lambda: world.clock.now),
            tail_bytes=world.options.tail_bytes,
        )

    def submit(self, command: Command, /) -> None:
        """Begin it.  A look at a member takes up to a probe interval, which keeps long worlds
        cheap."""
        if isinstance(command, DiscardChanges):
            self._clock.call_after(0.0, self._process.post, self.following.carry_out(command))
            return
        if not isinstance(command, ReadChanges):
            super().submit(command)
            return
        world = self._process.world
        seconds = world.observer.log.random.uniform(0.0, world.initial_settings.probe_interval)
        self._clock.call_after(0.0 if command.restart_at else seconds, self._look, command, 0.0)

    def close(self) -> None:
        super().close()
        self.following.stop_watch()

    def _look(self, command: ReadChanges, waited: float) -> None:
        process = self._process
        if self._closed:
            return
        if waited < _MEMBER_TIMEOUT and is_silent(process.world, process.party, command.client_url):
            self._clock.call_after(_LOOKS_EVERY, self._look, command, waited + _LOOKS_EVERY)
            return
        seconds = process.world.observer.log.random.uniform(*_TALKING)
        self._clock.call_after(seconds, process.post, self.following.carry_out(command))

    def _answer(self, command: Command) -> Event:
        return self.following.carry_out(command)


class ChangesPort(_TargetPort):
    """For the revisions that a reseed adds to a survivor.  Only a search at the target waits for
    the target."""

    carries_out: tuple[type, ...] = (FindChanges, FindStoredChanges, PublishChanges)
    reads = (FindStoredChanges,)

    def __init__(self, process: Process, recent: Callable[[], Segment | None]) -> None:
        """`recent` gives the part of the change log that is in memory."""
        super().__init__(process)
        self._recent = recent

    def submit(self, command: Command, /) -> None:
        """Begin it."""
        event: Event
        if isinstance(command, FindChanges):
            event = found_in_memory(command, self._recent())
        elif isinstance(command, PublishChanges):
            url = self._process.lend("", command.seconds, revisions=partial(self._read, command))
            event = ChangesPublished(after=command.after, last=command.last, url=url)
        else:
            super().submit(command)
            return
        self._clock.call_after(_TALKING[0], self._process.post, event)

    def _answer(self, command: Command) -> Event:
        assert isinstance(command, FindStoredChanges)
        return found_at_target(command, self._open(), self._recent())

    def _read(self, command: PublishChanges) -> Iterable[Revision]:
        return published_revisions(command, self._open, self._recent())

    def _open(self) -> BackupRepository:
        if self._storage.stalled or self._storage.cutting:
            raise TargetFailed("the connection was cut")
        return self._repository


class RestorePort(_TargetPort):
    """For the backup that is restored: found, read back, and lent, one at a time."""

    carries_out: tuple[type, ...] = (CheckBackup, PublishSnapshot, UnpublishSnapshot)
    reads = (CheckBackup,)

    def __init__(self, process: Process, recent: Callable[[], Segment | None]) -> None:
        """`recent` gives the part of the change log that is in memory."""
        super().__init__(process)
        self._recent = recent
        self._made: tuple[RestorePoint, Snapshot] | None = None

    def submit(self, command: Command, /) -> None:
        """An address is made invalid at once."""
        if isinstance(command, UnpublishSnapshot):
            self._process.end_loan()
        super().submit(command)

    def close(self) -> None:
        super().close()
        self._process.end_loan()

    def _answer(self, command: Command) -> Event:
        if isinstance(command, PublishSnapshot):
            return self._lend(command)
        if isinstance(command, UnpublishSnapshot):
            return CommandDone(command=command)
        assert isinstance(command, CheckBackup)
        return self._check(command)

    def _check(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        self._made = None
        if self._storage.cutting:
            raise TargetFailed("the connection was cut")
        answer, made = find_moment(self._process.world, command, self._repository, self._recent())
        if made is not None and isinstance(answer, BackupChecked):
            self._made = answer.point, made
        return answer

    def _lend(self, command: PublishSnapshot) -> Event:
        point, made = self._moved(command) if command.point.moment else (command.point, None)
        url = self._process.lend(point.name, command.seconds, made=made)
        return SnapshotPublished(point=point, url=url)

    def _moved(self, command: PublishSnapshot) -> tuple[RestorePoint, Snapshot]:
        """The snapshot of a moment.  If another scheduler has checked it, it is made again."""
        point, known = command.point, self._made[0] if self._made is not None else None
        if known is None or (known.name, known.moment) != (point.name, point.moment):
            source = Source(name=point.name, at=point.moment)
            again = CheckBackup(source=source, origin="", refused=(), seconds=command.seconds)
            if isinstance(answer := self._check(again), BackupDamaged):
                raise NoSuchBackup(f"{answer.name} {answer.reason}".strip())
        assert self._made is not None
        return evolve(self._made[0], closed=point.closed), self._made[1]
