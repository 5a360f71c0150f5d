"""Watches what each cluster really committed, and what the change log can really restore.

It never reads the follower's state.  Nothing is judged here: see `oracles/change_log.py`.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdmesos.backups.changes import Segment
from etcdmesos.backups.manifest import LOG_SUFFIX, Manifest, origin_in, origin_of
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import Source
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.simulated.backups.segments import Filed, keys_in
from etcdmesos.simulation.simulated.backups.storage import UNIX_START, Storage
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import hexadecimal

if TYPE_CHECKING:
    from etcdmesos.simulation.simulated.backups.watch import Watch
    from etcdmesos.simulation.world import World

__all__ = ["LogWatch"]

LAGS_AFTER = 1.0
"""Seconds."""


def continued(revision: int, segments: Iterable[Segment], cluster: str) -> dict[int, str]:
    """The writes of `cluster` in `segments` that follow `revision` without a gap, by revision."""
    ours = (one for one in segments if one.cluster_id == cluster and one.extent.last > revision)
    known = keys_in(write for one in ours for write in one.revisions)
    found = {}
    while (revision := revision + 1) in known:
        found[revision] = known[revision]
    return found


class LogWatch:
    """The change log of one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.random = world.apart("change log")
        self.watches: list[Watch] = []
        self.misread: set[tuple[int, str]] = set()
        """Revisions and keys from a member with another history.  No scheduler can know that when
        it stores them, but they must not be restored once the member is found."""
        self._history: defaultdict[str, dict[int, str]] = defaultdict(dict)
        """By cluster and revision, the key that was written."""
        self._began_at: dict[str, int] = {}
        """By cluster, its first revision."""
        self._committed_at: dict[str, float] = {}
        self._late: set[str] = set()
        self._delivered: dict[str, float] = {}
        """By key, when a watch last handed it to a scheduler."""
        self._only_in_memory: dict[str, int] = {}
        """The delivered keys that no segment has yet, each with that scheduler's process."""
        self._disturbed_at = 0.0
        self._faults = 0
        self._arrived: list[Segment] = []
        self._suspect: list[SuspectLog] = []

    @property
    def _storage(self) -> Storage:
        assert self._world.storage is not None
        return self._world.storage

    # What members and watches do

    def applied(self, process: EtcdProcess, entry: Entry) -> None:
        """A member has applied an entry."""
        if not self._world.initial_settings.change_log_interval:
            return
        state, history = process.raft.state, self._history[hexadecimal(process.cluster_id)]
        if hexadecimal(process.cluster_id) not in self._began_at:
            self._began_at[hexadecimal(process.cluster_id)] = state.revision
            history.update(state.written_after(0))
        if (
            entry.kind is Kind.PUT
            and (key := entry.data[0]) in state.keys
            and not state.lacks_writes
        ):
            history[state.keys[key]] = key
            self._committed_at.setdefault(key, self._world.clock.now)
        elif entry.kind in (Kind.USERS, Kind.PASSWORD):
            self.disturbed()
        for watch in self.watches:
            watch.applied(process)

    def watched(self, process: EtcdProcess) -> None:
        """A watch has heard from this member, which may lag."""
        revision, history = (
            process.raft.state.revision,
            self._history[hexadecimal(process.cluster_id)],
        )
        due = self._world.clock.now - LAGS_AFTER
        while (revision := revision + 1) in history:
            if self._committed_at.get(history[revision], math.inf) < due:
                self._late.add(history[revision])

    def delivered(self, keys: Iterable[str]) -> None:
        """A watch hands these writes to a scheduler."""
        for key in keys:
            self._delivered[key] = self._world.clock.now
            self._only_in_memory[key] = self._world.scheduler.process

    def _still_known(self) -> dict[str, float]:
        """When writes were delivered, unless only an earlier scheduler's memory had that."""
        acting, unstored = self._world.scheduler.process, self._only_in_memory
        return {k: at for k, at in self._delivered.items() if unstored.get(k, acting) == acting}

    def suspected(self, parts: Iterable[SuspectLog]) -> None:
        """A scheduler is taking these parts out of use.  That excuses their writes only in a
        cluster where a member has really been damaged."""
        damaged = self._world.books.damage.present
        self._suspect = [part for part in parts if part.cluster_id in damaged]
        for part in self._suspect:
            stored = (one.segment for one in self._storage.segments.stored())
            after = min([part.after, *(one.extent.after for one in stored if self._skipped(one))])
            for revision, key in self._history[part.cluster_id].items():
                if revision > after:
                    self._delivered.pop(key, None)

    def _skipped(self, segment: Segment) -> bool:
        return any(part.covers(segment.cluster_id, segment.extent) for part in self._suspect)

    def disturbed(self) -> None:
        """The follower has a reason to store a segment early, or to request a backup."""
        self._disturbed_at = self._world.clock.now

    def calm_since(self) -> float:
        """Since when it has had no such reason."""
        faults = sum(self._world.faults_injected.values())
        if faults != self._faults:
            self._faults = faults
            self.disturbed()
        return self._disturbed_at

    # What happens at the target

    def segment_stored(self, filed: Filed) -> None:
        """A complete segment has arrived."""
        backup, segment = filed.folder.removesuffix(LOG_SUFFIX), filed.segment
        manifest = next((one for one in self._storage.manifests() if one.name == backup), None)
        history, written = self._history[segment.cluster_id], keys_in(segment.revisions)
        self._arrived.append(segment)
        for key in written.values():
            self._only_in_memory.pop(key, None)
        self._world.say("backups", f"{filed.folder}/{filed.file} is stored")
        self._world.see(
            f.SegmentArrived(
                backup=backup,
                backup_cluster=manifest.cluster_id if manifest is not None else "",
                cluster=segment.cluster_id,
                written=written,
                committed={number: history[number] for number in written if number in history}
                | dict(self.misread & written.items()),
                now=self._world.clock.now,
                calm_since=self.calm_since(),
            )
        )

    def folder_removed(self, folder: str) -> None:
        """The product is about to delete a folder of segments."""
        stored = self._storage.segments.stored()
        left = [one for one in stored if one.folder != folder]
        before, after = self._restorable(stored), self._restorable(left)
        self._world.see(f.SegmentsRemoved(folder=folder, lost=tuple(sorted(before - after))))

    def _newest(self) -> tuple[Manifest, Snapshot] | None:
        """The backup of the newest cluster that has most, even if a fault has damaged it since."""
        taken = self._storage.counted()
        order = self._world.books.data.position
        ours = [one for one in taken if one[0].cluster_id in self._began_at and not one[0].leftover]
        return max(ours, key=lambda one: (order(one[0].cluster_id), one[1].revision), default=None)

    def _restorable(self, filed: Iterable[Filed]) -> set[str]:
        """The keys in the newest backup, and in those of these segments that continue it."""
        if (newest := self._newest()) is None:
            return set()
        manifest, snapshot = newest
        logged = continued(snapshot.revision, (one.segment for one in filed), manifest.cluster_id)
        return {*snapshot.state.keys, *logged.values()}

    def _readable(self) -> list[Segment]:
        """The undamaged segments beside backups that count and are whole."""
        folders = {one.name + LOG_SUFFIX for one in self._storage.sound_ones()}
        sound = (one.segment for one in self._storage.segments.sound() if one.folder in folders)
        return [segment for segment in sound if not self._skipped(segment)]

    def extended(
        self, keys: frozenset[str], cluster: str, *, stored: bool, in_memory: bool = True
    ) -> frozenset[str]:
        """The keys of a copy of that cluster's data, and those that continue them: if `stored`,
        at the target, and if `in_memory`, in the acting scheduler's memory."""
        port = self._world.scheduler.change_log if in_memory else None
        recent = port.following.recent() if port is not None else None
        segments = [*(self._readable() if stored else ()), *([recent] if recent else ())]
        revision = max((at for at, key in self._history[cluster].items() if key in keys), default=0)
        revision = max(revision, self._began_at.get(cluster, 0))
        return keys.union(continued(revision, segments, cluster).values())

    def saved_with(self, backup: str) -> frozenset[str]:
        """Return the keys that were stored in `backup` and in the log that continues it, even if a
        fault has damaged them since."""
        for manifest, snapshot in self._storage.counted():
            if manifest.name == backup:
                segments = () if manifest.leftover else self._arrived
                logged = continued(snapshot.revision, segments, manifest.cluster_id)
                return frozenset({*snapshot.state.keys, *logged.values()})
        return frozenset()

    # What is made of it

    def checked(
        self, command: CheckBackup, answer: BackupChecked | BackupDamaged, made: Snapshot | None
    ) -> None:
        """A scheduler or an operator has looked for what to restore; `made` is the snapshot that
        was built for it, if one was."""
        if not self._world.initial_settings.change_log_interval or isinstance(
            answer, BackupDamaged
        ):
            return
        point, source = answer.point, command.source
        base, taken = next(one for one in self._storage.counted() if one[0].name == point.name)
        snapshot, history = made or taken, self._history[base.cluster_id]
        sent_at = self._world.workload.sent_at
        to_the_end = source.at == END or (source.at is None and source.newest and command.with_log)
        self._world.see(
            f.MomentBuilt(
                backup=base.name,
                cluster=base.cluster_id,
                sha256=snapshot.sha256,
                revision=snapshot.revision,
                keys=frozenset(snapshot.state.keys),
                committed=frozenset(key for at, key in history.items() if at <= snapshot.revision),
                asked_revision=source.at.revision if source.at is not None else 0,
                asked_time=_virtual(source.at.time) if source.at is not None else None,
                stated_time=_virtual(point.taken_at) if point.moment is not None else None,
                begun_at={key: sent_at[key] for key in snapshot.state.keys if key in sent_at},
                delivered_at=self._still_known(),
                closed=point.closed,
                late=frozenset(self._late),
                logged=continued(taken.revision, self._readable(), base.cluster_id)
                if to_the_end and not base.leftover
                else {},
            )
        )

    def newest_wanted(self, at: Moment | None) -> CheckBackup:
        """What `backup fetch latest` looks for, with `-at` or without."""
        record = self._world.books.durable
        origin = origin_of(record.framework_id) if record is not None else ""
        ours = any(origin_in(one.name) == origin for one in self._storage.manifests())
        source = Source(at=at)
        return CheckBackup(
            source=source, origin=origin if ours else "", refused=(), seconds=math.inf
        )

    # At rest

    def at_rest(self) -> f.LogAtRest | None:
        """What could be restored now; None if no change log can be expected."""
        world, model = self._world, self._world.scheduler.model
        if not world.initial_settings.change_log_interval or self._storage.refusing:
            return None
        voters = world.observer.damage.voters()
        # Only executors take backups, and a log needs one to follow.
        ours = any(one.etcd in voters for one in world.executors.running)
        if model is None or model.phase != "healthy" or not ours:
            return None
        state = max((one.raft.state for one in voters), key=lambda one: one.applied)
        if state.users and not world.has_etcd_user:
            return None
        newest = self._newest()
        saved = newest[1].state if newest is not None else None
        return f.LogAtRest(
            served=frozenset(state.keys),
            restorable=frozenset(self._restorable(self._storage.segments.stored())),
            has_users=saved is not None
            and (saved.users_revision, saved.users) == (state.users_revision, state.users),
            now=world.clock.now,
            healed_at=world.healed_at,
        )


def _virtual(unix_time: float) -> float | None:
    return unix_time - UNIX_START if unix_time else None
