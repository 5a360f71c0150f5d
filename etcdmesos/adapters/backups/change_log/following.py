"""Carries out the follower's commands.  The watch and the target never wait for each other."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import Protocol

from attrs import evolve

from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.change_log.tail import TAIL_BYTES, Tail
from etcdmesos.adapters.backups.target import NotThere, Target
from etcdmesos.adapters.etcd.ttl_queue import TtlQueue
from etcdmesos.backups.changes import Extent, Revision, RevisionCompacted, Segment, Users
from etcdmesos.backups.history import last_reachable_revision, merge_extents
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.restorable import key_fault
from etcdmesos.change_log.model import (
    ChangesDiscarded,
    ChangesMissed,
    ChangesRead,
    DiscardChanges,
    LogOpened,
    OpenLog,
    ReadChanges,
    ReadingFailed,
    SegmentStored,
    StoreSegment,
)
from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.step import Command, Event


class Watching(Protocol):
    """A watch on all keys of one member, as in `adapters/etcd/watch.py`."""

    def look(self) -> tuple[int, Users]:
        """The member's revision and users.  Raises RevisionCompacted and other EtcdMesosErrors."""
        ...

    def close(self) -> None:
        """Hand over no more revisions."""
        ...


StartWatch = Callable[[ReadChanges, int, Callable[[Sequence[Revision]], None], TtlQueue], Watching]
"""Starts a watch on the command's member that hands over the revisions above this one, and asks
for the TTLs in the queue."""


class Following:
    """One thread may carry out ReadChanges and DiscardChanges, and another one the rest."""

    def __init__(
        self,
        start_watch: StartWatch,
        opener: Callable[[], Target],
        clock: LogClock | None = None,
        *,
        tail_bytes: int = TAIL_BYTES,
    ) -> None:
        """`opener` opens the cluster's folder."""
        self._start_watch = start_watch
        self._opener = opener
        self._clock = clock or LogClock()
        self._tail_bytes = tail_bytes
        self._tail: Tail | None = None
        self._watch: tuple[str, Watching] | None = None
        """With the member's URL."""
        self._log: ChangeLog | None = None
        self._opened: Manifest | None = None
        self._public_keys: tuple[str, ...] = ()
        """The keys for the segments in the open folder."""
        self._written: set[Extent] = set()
        """The segments that this scheduler has put into the open folder."""
        self._newest = 0
        """The newest revision in the backup whose folder is open, or in its log."""

    def recent(self) -> Segment | None:
        """The newest revisions, stored or not.  May be called from any thread."""
        tail = self._tail
        return None if tail is None else tail.whole()

    def carry_out(self, command: Command) -> Event:
        """Raises EtcdMesosError."""
        if isinstance(command, ReadChanges):
            return self._read(command)
        if isinstance(command, DiscardChanges):
            self.stop_watch()
            self._tail = None
            return ChangesDiscarded(cluster_id=command.cluster_id)
        self._log = self._log or ChangeLog(self._opener())
        if isinstance(command, OpenLog):
            return self._open(command, self._log)
        assert isinstance(command, StoreSegment)
        return self._store(command, self._log)

    def store_rest(self) -> None:
        """Store what is left, as the scheduler ends; the cluster may end with it."""
        tail, last = self._tail, self._opened
        if tail is None or last is None:
            return
        storing = StoreSegment(cluster_id=last.cluster_id, backup=last.name)
        with contextlib.suppress(EtcdMesosError):
            while tail.state().unstored:
                self.carry_out(storing)

    def stop_watch(self) -> None:
        watch, self._watch = self._watch, None
        if watch is not None:
            watch[1].close()

    def _read(self, command: ReadChanges) -> Event:
        tail, cluster_id = self._tail_for(command), command.cluster_id
        if self._watch is None or self._watch[0] != command.client_url:
            self.stop_watch()
            watch = self._start_watch(command, tail.state().last, tail.add, tail.ttls)
            self._watch = command.client_url, watch
        asked_at = self._clock.now()
        try:
            revision, users = self._watch[1].look()
        except EtcdMesosError as error:
            self.stop_watch()
            if isinstance(error, RevisionCompacted):
                return ChangesMissed(cluster_id=cluster_id, tail=tail.state())
            return ReadingFailed(cluster_id=cluster_id, tail=tail.state(), reason=str(error))
        tail.confirm(revision, users, asked_at)
        return ChangesRead(cluster_id=cluster_id, tail=tail.state())

    def _tail_for(self, command: ReadChanges) -> Tail:
        tail, at = self._tail, command.restart_at
        if tail is not None and tail.cluster_id == command.cluster_id:
            state = tail.state()
            if not at or state.stored <= at <= state.last:  # the watch has caught up meanwhile
                return tail
        self.stop_watch()
        self._tail = Tail(command.cluster_id, at, self._clock, self._tail_bytes)
        return self._tail

    def _open(self, command: OpenLog, log: ChangeLog) -> Event:
        base, previous = command.base, command.previous
        own, logs = list(log.extents(base.name)), {}
        if previous is not None:
            theirs = log.extents(previous.name)
            logs[previous.name] = merge_extents(theirs)
            reached, have = last_reachable_revision(own, base.revision), set(own)
            # Segments for other keys are not copied: the follower reads their revisions again.
            same_keys = key_fault(previous, command.public_keys, None) is None
            written = self._written if self._public_keys == command.public_keys else set()
            for extent in theirs if same_keys else sorted(written.intersection(theirs)):
                if extent.last > reached and extent not in have:
                    with contextlib.suppress(NotThere):
                        log.copy(extent, previous.name, base.name)
                        own.append(extent)
        self._opened, self._public_keys, self._written = base, command.public_keys, set()
        self._newest = max([base.revision, *(extent.last for extent in own)])
        logs[base.name] = merge_extents(own)
        return LogOpened(
            cluster_id=command.cluster_id, backup=base.name, logs=logs, segments=len(own)
        )

    def _store(self, command: StoreSegment, log: ChangeLog) -> Event:
        tail = self._tail
        if tail is None or tail.cluster_id != command.cluster_id:
            raise EtcdMesosError("the changes of that cluster are no longer in memory")
        segment = tail.next_segment(closed=command.closed)
        if 0 < self._newest < segment.extent.after:
            segment = evolve(segment, extent=evolve(segment.extent, resumed=True))
        log.write(command.backup, segment, self._public_keys)
        tail.mark_stored(segment)
        self._written.add(segment.extent)
        self._newest = max(self._newest, segment.extent.last)
        return SegmentStored(
            cluster_id=command.cluster_id,
            backup=command.backup,
            extent=segment.extent,
            tail=(self._tail or tail).state(),
        )
