"""Watches what each cluster really committed, and what the change log can really restore.

It never reads the follower's state.  Nothing is judged here: see `oracles/change_log.py`.
"""

import math
from collections import defaultdict
from collections.abc import Iterable

from etcdmesos.backups.changes import Segment
from etcdmesos.backups.manifest import LOG_SUFFIX, Manifest, origin_in, origin_of
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import Source
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.simulated.backups.segments import StoredSegment, keys_by_revision
from etcdmesos.simulation.simulated.backups.storage import UNIX_START, Storage
from etcdmesos.simulation.simulated.backups.watch import Watch
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import hex_id
lazy from etcdmesos.simulation.world import World

MAX_LAG_SECONDS = 1.0
"""A watched member lags if it lacks a write this long after the commit."""


def writes_following(revision: int, segments: Iterable[Segment], cluster: str) -> dict[int, str]:
    """Return the cluster's keys in `segments` that follow `revision` without a gap, by revision."""
    relevant = (
        segment
        for segment in segments
        if segment.cluster_id == cluster and segment.extent.last > revision
    )
    logged = keys_by_revision(write for segment in relevant for write in segment.revisions)
    following = {}
    next_revision = revision + 1
    while next_revision in logged:
        following[next_revision] = logged[next_revision]
        next_revision += 1
    return following


class LogWatch:
    """The change log of one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.random = world.apart("change log")
        """A separate generator, whose draws do not affect the run's other random choices."""
        self.watches: list[Watch] = []
        self.corrupt_writes: set[tuple[int, str]] = set()
        """The (revision, key) pairs that a watch got from a corrupt member.  A scheduler may store
        them unknowingly, but must not restore them once it has detected the corruption."""
        self._history: defaultdict[str, dict[int, str]] = defaultdict(dict)
        """The written keys, by cluster and revision."""
        self._first_revision: dict[str, int] = {}
        """The first revision of each cluster."""
        self._committed_at: dict[str, float] = {}
        self._late_keys: set[str] = set()
        """The keys that a watched member still lacked `MAX_LAG_SECONDS` after their commit."""
        self._delivered_at: dict[str, float] = {}
        """The time at which a watch last delivered each key to a scheduler."""
        self._only_in_memory: dict[str, int] = {}
        """The delivered keys that no segment has yet, each with that scheduler's process."""
        self._disturbed_at = 0.0
        """The time of the last event that justifies an early segment or an extra backup."""
        self._fault_count = 0
        self._stored_segments: list[Segment] = []
        self._suspect_logs: list[SuspectLog] = []

    @property
    def _storage(self) -> Storage:
        assert self._world.storage is not None
        return self._world.storage

    # What members and watches do

    def on_entry_applied(self, process: EtcdProcess, entry: Entry) -> None:
        """Add an applied raft entry to the cluster's history, and notify the watches."""
        if not self._world.initial_settings.change_log_interval:
            return
        state = process.raft.state
        history = self._history[hex_id(process.cluster_id)]
        # A new cluster's history begins with the keys that it already has.
        if hex_id(process.cluster_id) not in self._first_revision:
            self._first_revision[hex_id(process.cluster_id)] = state.revision
            history.update(state.written_after(0))
        # Ignore a corrupt member that has lost a write: its revisions differ from the cluster's.
        if entry.kind is Kind.PUT and entry.data[0] in state.keys and not state.lacks_writes:
            key = entry.data[0]
            # `state.keys` maps each key to its revision.
            history[state.keys[key]] = key
            self._committed_at.setdefault(key, self._world.clock.now)
        elif entry.kind in (Kind.USERS, Kind.PASSWORD):
            # The log has only keys, so a change to etcd's users justifies an extra backup.
            self.note_disturbance()
        for watch in self.watches:
            watch.on_entry_applied(process)

    def on_watch_response(self, process: EtcdProcess) -> None:
        """Note the committed writes that a watched member still lacks when it responds."""
        revision = process.raft.state.revision
        history = self._history[hex_id(process.cluster_id)]
        cutoff = self._world.clock.now - MAX_LAG_SECONDS
        while (revision := revision + 1) in history:
            if self._committed_at.get(history[revision], math.inf) < cutoff:
                self._late_keys.add(history[revision])

    def on_delivered(self, keys: Iterable[str]) -> None:
        """Note that a watch delivers these writes to the scheduler."""
        for key in keys:
            self._delivered_at[key] = self._world.clock.now
            self._only_in_memory[key] = self._world.scheduler.process

    def _known_delivery_times(self) -> dict[str, float]:
        """Return when each key reached a scheduler, omitting keys lost with a former one."""
        active = self._world.scheduler.process
        lost = {key for key, process in self._only_in_memory.items() if process != active}
        return {key: at for key, at in self._delivered_at.items() if key not in lost}

    def on_suspect_logs(self, parts: Iterable[SuspectLog]) -> None:
        """Note the parts of the change log that the scheduler suspects of corruption.

        A restore may lack their writes, but only if a member of that cluster really was corrupt.
        """
        damaged = self._world.ledger.damage.current_by_cluster
        self._suspect_logs = [part for part in parts if part.cluster_id in damaged]
        for part in self._suspect_logs:
            stored = (file.segment for file in self._storage.segments.stored())
            starts = (segment.extent.after for segment in stored if self._is_suspect(segment))
            last_trusted_revision = min([part.after, *starts])
            # Stop expecting the writes from the first suspect revision onwards.
            for revision, key in self._history[part.cluster_id].items():
                if revision > last_trusted_revision:
                    self._delivered_at.pop(key, None)

    def _is_suspect(self, segment: Segment) -> bool:
        """Return whether the scheduler suspects that `segment` came from a corrupt member."""
        return any(part.covers(segment.cluster_id, segment.extent) for part in self._suspect_logs)

    def note_disturbance(self) -> None:
        """Note an event that justifies an early change log segment, or an extra backup."""
        self._disturbed_at = self._world.clock.now

    def last_disturbance_time(self) -> float:
        """Return when an event, such as a new fault, last justified extra segments or backups."""
        faults = sum(self._world.faults_injected.values())
        if faults != self._fault_count:
            self._fault_count = faults
            self.note_disturbance()
        return self._disturbed_at

    # What happens at the target

    def on_segment_stored(self, stored: StoredSegment) -> None:
        """Report a stored segment, with what its cluster really committed at those revisions."""
        backup = stored.folder.removesuffix(LOG_SUFFIX)
        segment = stored.segment
        manifest = next((m for m in self._storage.manifests() if m.name == backup), None)
        history = self._history[segment.cluster_id]
        written = keys_by_revision(segment.revisions)
        committed = {number: history[number] for number in written if number in history}
        # The scheduler cannot know yet that a write came from a corrupt member, so accept those.
        committed |= dict(self.corrupt_writes & written.items())
        self._stored_segments.append(segment)
        for key in written.values():
            self._only_in_memory.pop(key, None)
        self._world.say("backups", f"{stored.folder}/{stored.file} is stored")
        self._world.see(
            f.SegmentArrived(
                backup=backup,
                backup_cluster=manifest.cluster_id if manifest is not None else "",
                cluster=segment.cluster_id,
                written=written,
                committed=committed,
                now=self._world.clock.now,
                calm_since=self.last_disturbance_time(),
            )
        )

    def before_folder_removed(self, folder: str) -> None:
        """Report the keys that become unrestorable when this change log folder is deleted."""
        stored = self._storage.segments.stored()
        remaining = [file for file in stored if file.folder != folder]
        before, after = self._restorable_keys(stored), self._restorable_keys(remaining)
        self._world.see(f.SegmentsRemoved(folder=folder, lost=tuple(sorted(before - after))))

    def _newest_backup(self) -> tuple[Manifest, Snapshot] | None:
        """Return the newest cluster's backup with the highest revision, even if it is damaged."""
        backups = self._storage.committed_backups()
        start_order = self._world.ledger.data.position
        # Skip the backups of clusters that never ran in this simulation, and of former members.
        candidates = [
            (manifest, snapshot)
            for manifest, snapshot in backups
            if manifest.cluster_id in self._first_revision and not manifest.leftover
        ]
        # Each pair is (manifest, snapshot).  A change of users raises only the applied index.
        return max(
            candidates,
            key=lambda pair: (
                start_order(pair[0].cluster_id),
                pair[1].revision,
                pair[1].state.applied,
            ),
            default=None,
        )

    def _restorable_keys(self, files: Iterable[StoredSegment]) -> set[str]:
        """Return the keys in the newest backup, and in the segment `files` that continue it."""
        if (newest := self._newest_backup()) is None:
            return set()
        manifest, snapshot = newest
        logged = writes_following(
            snapshot.revision, (file.segment for file in files), manifest.cluster_id
        )
        return {*snapshot.state.keys, *logged.values()}

    def _readable_segments(self) -> list[Segment]:
        """Return the intact, trusted segments that belong to intact, verified backups."""
        folders = {backup.name + LOG_SUFFIX for backup in self._storage.intact_backups()}
        sound = (file.segment for file in self._storage.segments.intact() if file.folder in folders)
        return [segment for segment in sound if not self._is_suspect(segment)]

    def extend_keys(
        self, keys: frozenset[str], cluster: str, *, stored: bool, in_memory: bool = True
    ) -> frozenset[str]:
        """Return the `keys` of a data directory or backup, plus the logged writes that follow.

        `stored` includes the change log at the backup target, and `in_memory` the log that the
        active scheduler has in memory.
        """
        port = self._world.scheduler.change_log if in_memory else None
        recent = port.recorder.recent() if port is not None else None
        segments = self._readable_segments() if stored else []
        if recent:
            segments.append(recent)
        # Find the revision at which the data with these `keys` ends.
        revision = max((at for at, key in self._history[cluster].items() if key in keys), default=0)
        revision = max(revision, self._first_revision.get(cluster, 0))
        return keys.union(writes_following(revision, segments, cluster).values())

    def keys_saved_with(self, backup: str) -> frozenset[str]:
        """Return the keys that were stored in `backup` and in the log that continues it, even if a
        fault has damaged them since."""
        for manifest, snapshot in self._storage.committed_backups():
            if manifest.name == backup:
                segments = () if manifest.leftover else self._stored_segments
                logged = writes_following(snapshot.revision, segments, manifest.cluster_id)
                return frozenset({*snapshot.state.keys, *logged.values()})
        return frozenset()

    # Restores from the log

    def on_backup_checked(
        self, command: CheckBackup, answer: BackupChecked | BackupDamaged, built: Snapshot | None
    ) -> None:
        """Report the snapshot that a scheduler or an operator has chosen for a restore.

        `built` is the snapshot with the change log applied, or None if the backup is used as is.
        """
        has_change_log = bool(self._world.initial_settings.change_log_interval)
        if not has_change_log or isinstance(answer, BackupDamaged):
            return
        point = answer.point
        source = command.source
        base, base_snapshot = next(
            pair for pair in self._storage.committed_backups() if pair[0].name == point.name
        )
        snapshot = built or base_snapshot
        history = self._history[base.cluster_id]
        sent_at = self._world.workload.sent_at
        moment = source.at  # the requested revision or time, if any
        wants_whole_log = moment == END or (
            moment is None and source.is_latest and command.with_log
        )
        # Collect the logged writes after the backup.  A former member's (`leftover`) has no log.
        logged: dict[int, str] = {}
        if wants_whole_log and not base.leftover:
            segments = self._readable_segments()
            logged = writes_following(base_snapshot.revision, segments, base.cluster_id)
        self._world.see(
            f.SnapshotBuilt(
                backup=base.name,
                cluster=base.cluster_id,
                sha256=snapshot.sha256,
                revision=snapshot.revision,
                keys=frozenset(snapshot.state.keys),
                committed_keys=frozenset(
                    key for revision, key in history.items() if revision <= snapshot.revision
                ),
                asked_revision=moment.revision if moment is not None else 0,
                asked_time=_to_world_time(moment.time) if moment is not None else None,
                # The time that the restore claims to have reached by applying the log.
                stated_time=_to_world_time(point.taken_at) if point.moment is not None else None,
                sent_at={key: sent_at[key] for key in snapshot.state.keys if key in sent_at},
                delivered_at=self._known_delivery_times(),
                closed=point.closed,  # the cluster was made read-only at this revision
                late_keys=frozenset(self._late_keys),
                logged=logged,
            )
        )

    def latest_backup_check(self, at: Moment | None) -> CheckBackup:
        """Return the command that finds the backup for `backup fetch latest`, with optional -at."""
        record = self._world.ledger.saved_record
        # A backup's origin identifies the framework ID under which it was taken.
        origin = origin_of(record.installation_id) if record is not None else ""
        has_own_backups = any(
            origin_in(backup.name) == origin for backup in self._storage.manifests()
        )
        source = Source(at=at)
        return CheckBackup(
            source=source, origin=origin if has_own_backups else "", refused=(), seconds=math.inf
        )

    # At rest

    def final_state(self) -> f.LogAtRest | None:
        """Return what the newest backup and the change log could restore at the end of a run.

        Return None if the log is disabled, or cannot be expected to be up to date.
        """
        world = self._world
        model = self._world.scheduler.model
        if not world.initial_settings.change_log_interval or self._storage.refusing:
            return None
        voters = world.observer.damage.voters()
        # Only executors take backups, and a log needs one to follow.
        has_managed_voter = any(executor.etcd in voters for executor in world.executors.running)
        if model is None or model.phase != "healthy" or not has_managed_voter:
            return None
        state = max((voter.raft.state for voter in voters), key=lambda state: state.applied)
        # With authentication enabled, a scheduler without credentials cannot watch the keys.
        if state.users and not world.has_etcd_user:
            return None
        newest = self._newest_backup()
        saved_auth = None
        if newest is not None:
            _manifest, snapshot = newest
            saved_auth = (snapshot.state.users_revision, snapshot.state.users)
        return f.LogAtRest(
            served=frozenset(state.keys),
            restorable=frozenset(self._restorable_keys(self._storage.segments.stored())),
            has_users=saved_auth == (state.users_revision, state.users),
            now=world.clock.now,
            healed_at=world.healed_at,
        )


def _to_world_time(unix_time: float) -> float | None:
    """Convert a Unix time to the simulation's clock.  0 means no time, and gives None."""
    return unix_time - UNIX_START if unix_time else None
