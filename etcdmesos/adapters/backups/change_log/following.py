"""Carries out the follower's commands.  The watch and the target never wait for each other."""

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
from etcdmesos.backups.restorable import encryption_fault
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


class MemberWatch(Protocol):
    """A watch on all keys of one member, as in `adapters/etcd/watch.py`."""

    def poll(self) -> tuple[int, Users]:
        """Return the member's current revision and users.

        Raises RevisionCompacted and other EtcdMesosErrors.
        """
        ...

    def close(self) -> None:
        """Stop delivering revisions."""
        ...


StartWatch = Callable[
    [ReadChanges, int, Callable[[Sequence[Revision]], None], TtlQueue], MemberWatch
]
"""A function that starts a watch on the command's member.

The watch passes all revisions after the specified one to the callback, and looks up the TTLs in the
queue.
"""


class ChangeRecorder:
    """Reads a cluster's changes into memory, and stores them as segments at the target.

    One thread may carry out ReadChanges and DiscardChanges, and another one the rest.
    """

    def __init__(
        self,
        start_watch: StartWatch,
        opener: Callable[[], Target],
        clock: LogClock | None = None,
        *,
        tail_bytes: int = TAIL_BYTES,
    ) -> None:
        """Start idle.  `opener` opens the backup target, and `tail_bytes` limits the buffer."""
        self._start_watch = start_watch
        self._opener = opener
        self._clock = clock or LogClock()
        self._tail_bytes = tail_bytes
        self._tail: Tail | None = None
        """The buffer of recent revisions in memory."""
        self._watch: MemberWatch | None = None
        self._watched_url = ""
        self._log: ChangeLog | None = None
        self._base_backup: Manifest | None = None
        """The backup whose change log receives the new segments."""
        self._public_keys: tuple[str, ...] = ()
        """The keys for which new segments are encrypted."""
        self._written_extents: set[Extent] = set()
        """The segments that this scheduler has added to the log of `_base_backup`."""
        self._newest_revision = 0
        """The newest revision in `_base_backup` or in its log."""

    def recent(self) -> Segment | None:
        """Return the revisions in memory, stored or not.  May be called from any thread."""
        tail = self._tail
        return None if tail is None else tail.as_segment()

    def carry_out(self, command: Command) -> Event:
        """Read, discard or store the cluster's changes, as `command` says.

        Raises EtcdMesosError.
        """
        if isinstance(command, ReadChanges):
            return self._read(command)
        if isinstance(command, DiscardChanges):
            self.stop_watch()
            self._tail = None
            return ChangesDiscarded(cluster_id=command.cluster_id)
        self._log = self._log or ChangeLog(self._opener())
        if isinstance(command, OpenLog):
            return self._open_log(command, self._log)
        assert isinstance(command, StoreSegment)
        return self._store(command, self._log)

    def store_remaining(self) -> None:
        """Store the unsaved revisions when the scheduler exits, as the cluster may stop with it."""
        tail, backup = self._tail, self._base_backup
        if tail is None or backup is None:
            return
        command = StoreSegment(cluster_id=backup.cluster_id, backup=backup.name)
        with contextlib.suppress(EtcdMesosError):
            while tail.state().has_unstored_changes:
                self.carry_out(command)

    def stop_watch(self) -> None:
        watch, self._watch = self._watch, None
        if watch is not None:
            watch.close()

    def _read(self, command: ReadChanges) -> Event:
        """Watch the command's member, poll its revision, and report the revisions in memory."""
        tail = self._tail_for(command)
        cluster_id = command.cluster_id
        if self._watch is None or self._watched_url != command.client_url:
            self.stop_watch()
            self._watch = self._start_watch(command, tail.state().last, tail.add, tail.ttls)
            self._watched_url = command.client_url
        asked_at = self._clock.now()
        try:
            revision, users = self._watch.poll()
        except EtcdMesosError as error:
            self.stop_watch()
            if isinstance(error, RevisionCompacted):
                return ChangesMissed(cluster_id=cluster_id, tail=tail.state())
            return ReadingFailed(cluster_id=cluster_id, tail=tail.state(), reason=str(error))
        tail.record_poll(revision, users, asked_at)
        return ChangesRead(cluster_id=cluster_id, tail=tail.state())

    def _tail_for(self, command: ReadChanges) -> Tail:
        """Return the buffer of recent revisions, after replacing it if it belongs to another
        cluster or cannot continue from the revision `command.restart_at`."""
        tail = self._tail
        restart_at = command.restart_at
        if tail is not None and tail.cluster_id == command.cluster_id:
            state = tail.state()
            # A requested restart is needless if the watch has reached that revision meanwhile.
            if not restart_at or state.stored <= restart_at <= state.last:
                return tail
        self.stop_watch()
        self._tail = Tail(command.cluster_id, restart_at, self._clock, self._tail_bytes)
        return self._tail

    def _open_log(self, command: OpenLog, log: ChangeLog) -> Event:
        """Continue the log in the folder of the backup `command.base`.

        Segments with later revisions are copied from the previous backup's folder, to leave no gap.
        """
        base, previous = command.base, command.previous
        extents = list(log.extents(base.name))
        ranges_by_backup = {}
        if previous is not None:
            previous_extents = log.extents(previous.name)
            ranges_by_backup[previous.name] = merge_extents(previous_extents)
            reached = last_reachable_revision(extents, base.revision)
            present = set(extents)
            for extent in self._copyable(previous, previous_extents, command.public_keys):
                if extent.last > reached and extent not in present:
                    with contextlib.suppress(NotThere):
                        log.copy(extent, previous.name, base.name)
                        extents.append(extent)
        self._base_backup = base
        self._public_keys = command.public_keys
        self._written_extents = set()
        self._newest_revision = max([base.revision, *(extent.last for extent in extents)])
        ranges_by_backup[base.name] = merge_extents(extents)
        return LogOpened(
            cluster_id=command.cluster_id,
            backup=base.name,
            logs=ranges_by_backup,
            segments=len(extents),
        )

    def _copyable(
        self, backup: Manifest, extents: Sequence[Extent], public_keys: tuple[str, ...]
    ) -> Sequence[Extent]:
        """Return the segments of `backup` that may be copied to the next backup's change log.

        They must be encrypted for `public_keys`.  The others' revisions are read from etcd again.
        """
        # The same setting encrypts a backup and its log.  Copying needs no private key.
        if encryption_fault(backup, public_keys, own_keys=None) is None:
            return extents
        if self._public_keys == public_keys:
            # This recorder has used these keys for the segments that it wrote.
            return sorted(self._written_extents & set(extents))
        return ()

    def _store(self, command: StoreSegment, log: ChangeLog) -> Event:
        """Upload the oldest unstored revisions in memory as one segment of the change log."""
        tail = self._tail
        if tail is None or tail.cluster_id != command.cluster_id:
            raise EtcdMesosError("the changes of that cluster are no longer in memory")
        segment = tail.next_segment(closed=command.closed)
        if 0 < self._newest_revision < segment.extent.after:
            # Flag the gap before this segment, or a restore would take it for a lost segment.
            segment = evolve(segment, extent=evolve(segment.extent, resumed=True))
        log.write(command.backup, segment, self._public_keys)
        tail.mark_stored(segment)
        self._written_extents.add(segment.extent)
        self._newest_revision = max(self._newest_revision, segment.extent.last)
        return SegmentStored(
            cluster_id=command.cluster_id,
            backup=command.backup,
            extent=segment.extent,
            # The reading thread may have replaced or dropped the buffer during the upload.
            tail=(self._tail or tail).state(),
        )
