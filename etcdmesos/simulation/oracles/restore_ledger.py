"""The parts of the ledger that track restores, backups and the change log."""

from attrs import define, field, frozen

from etcdmesos.backups.manifest import Manifest, generation_in, origin_in, origin_of
from etcdmesos.backups.source import Source
from etcdmesos.cluster.leftovers import export
from etcdmesos.cluster.state.commands import AbandonBackup, Command, PrepareUpload, SendMessage
from etcdmesos.cluster.state.events import BackupChecked, RestoreAsked
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import CommandSent, DataRestored, SnapshotBuilt, Stepped

RESTORE_EVENTS = (BackupChecked, RestoreAsked)


@frozen
class Ancestry:
    """The origin of the data of a cluster that a reseed or restore has created."""

    source_generation: int
    """The generation that the data came from, or 0 for another framework's backup."""


@frozen
class RestoreAttempt:
    """A saved restore, and the member on which it runs."""

    restore: Restore
    member: str


@define
class RestoreLedger:
    """The restores of all scheduler processes."""

    verified_backups: dict[str, Manifest] = field(factory=dict)
    """The backups that were intact when their manifest was written, by name."""
    checked_sha256s: dict[int, set[str]] = field(factory=dict)
    """The SHA-256 of the snapshots that each scheduler process has read back intact."""
    processes_with_request: set[int] = field(factory=set)
    """The scheduler processes that have received a restore request."""
    later_restore_sources: set[Source] = field(factory=set)
    """The operator has restarted the schedulers with these values of -restore-from."""
    rollback_requests: dict[int, int] = field(factory=dict)
    """The highest acknowledged revision at each scheduler's last rollback request."""
    rollbacks: set[int] = field(factory=set)
    """The generations that were made from a backup while old members were still running."""
    lost_members: tuple[Member, ...] = ()
    """The members of the cluster that was lost, as they were when the last restore began."""
    attempts: dict[int, RestoreAttempt] = field(factory=dict)
    """The attempts by generation."""
    restored: dict[int, DataRestored] = field(factory=dict)
    """The snapshot that an executor really restored for each generation."""
    ancestry: dict[int, Ancestry] = field(factory=dict)
    """The ancestry of each generation that did not start empty."""
    ever_current: set[int] = field(factory=set)
    """The generations that have been current at some time."""

    def note_event(self, process: int, fact: Stepped, acknowledged_revision: int) -> None:
        """Note a checked backup or a restore request that a scheduler process has received.

        For a rollback, which is a restore over a running cluster (`over_living`), also note the
        highest revision that has been acknowledged to a client so far.
        """
        event = fact.event
        if isinstance(event, BackupChecked):
            self.checked_sha256s.setdefault(process, set()).add(event.point.sha256)
        elif isinstance(event, RestoreAsked):
            self.processes_with_request.add(process)
            # The scheduler rejects a second request while it prepares the first.
            if event.over_living and fact.before.pending_rollback() is None:
                self.rollback_requests[process] = acknowledged_revision

    def note_save(self, before: Record | None, after: Record) -> None:
        """Note a saved restore, and where the data of a newly current cluster came from."""
        self.ever_current.add(after.generation)
        restore = after.restore
        if restore is not None and restore_in_progress(before) is None:
            self.lost_members = after.lost_members
        if restore is not None and restore.stage in (RestoreStage.FETCHING, RestoreStage.SEEDING):
            member = after.members[0].name if after.members else ""
            self.attempts.setdefault(restore.generation, RestoreAttempt(restore, member))
        if before is not None and before.generation != after.generation:
            self._note_ancestry(before, after)

    def _note_ancestry(self, before: Record, after: Record) -> None:
        """Note which generation's data is in the new cluster that has replaced the old one."""
        point = before.restore.point if before.restore else None
        if before.reseed is not None:
            point = before.reseed.restore_point
        if point is not None:  # the new cluster was made from a backup
            if before.reseed is not None:
                self.rollbacks.add(after.generation)  # it replaced members that were still running
            own_backup = origin_in(point.name) == origin_of(after.installation_id)
            base = generation_in(point.name) if own_backup else 0  # 0: another framework's data
            self.ancestry[after.generation] = Ancestry(base)
        elif before.reseed is not None and after.reseeds:
            self.ancestry[after.generation] = Ancestry(before.generation)

    def inherit(self, other: RestoreLedger) -> None:
        """Copy the backups and requests from `other`, since they outlive a Mesos framework."""
        self.verified_backups = other.verified_backups
        self.checked_sha256s = other.checked_sha256s
        self.processes_with_request = other.processes_with_request

    def is_from_backup(self, generation: int) -> bool:
        """Return whether the cluster of that generation was made from a backup."""
        return generation in self.attempts or generation in self.rollbacks

    def restored_since(self, generation: int) -> bool:
        """Return whether the cluster of a later generation was made from a backup."""
        return any(other > generation for other in self.ancestry if self.is_from_backup(other))


def restore_in_progress(record: Record | None) -> Restore | None:
    """Return the record's restore, or None if it has none or has abandoned it."""
    restore = record.restore if record is not None else None
    return None if restore is None or restore.stage is RestoreStage.FAILED else restore


@define
class BackupLedger:
    """The backups of all scheduler processes."""

    min_revision_by_process: dict[int, int] = field(factory=dict)
    """The highest published revision when each scheduler process last prepared an upload."""
    min_revision_by_backup: dict[str, int] = field(factory=dict)
    """That revision for each backup that was requested from an executor, by name."""
    from_kept_snapshots: set[str] = field(factory=set)
    """The names of the backups that upload an existing snapshot from a sandbox."""
    in_progress: dict[int, str] = field(factory=dict)
    """The backup that each scheduler has requested, and neither verified nor abandoned."""
    taken_without_quorum: set[str] = field(factory=set)
    """The names of the verified backups that are marked as taken without a quorum."""

    def note_command(self, fact: CommandSent, record: Record | None) -> None:
        """Note a command that prepares, starts or abandons a backup.  `record` is its sender's."""
        process = fact.process
        command = fact.command
        if isinstance(command, PrepareUpload):
            # The backup has no name yet, so keep the revision that it must reach by process.
            self.min_revision_by_process[process] = _min_backup_revision(record)
        elif isinstance(command, AbandonBackup):
            self.note_finished(process, command.name)
        elif (backup := decode_backup_command(command)) is not None:
            self.min_revision_by_backup.setdefault(
                backup.name, self.min_revision_by_process.get(process, 0)
            )
            self.in_progress[process] = backup.name
            if isinstance(backup, orders.BackupKept):
                # It uploads a snapshot that was saved for a reseed, instead of taking a new one.
                self.from_kept_snapshots.add(backup.name)

    def note_finished(self, process: int, name: str) -> None:
        """Note that the backup is no longer in progress."""
        if self.in_progress.get(process) == name:
            del self.in_progress[process]


@define
class ChangeLogLedger:
    """The history of the change log."""

    empty_segment_times: dict[str, list[float]] = field(factory=dict)
    """The times at which empty segments arrived in each backup's folder."""
    backup_times: list[float] = field(factory=list)
    forced_open: bool = False
    built_snapshots: dict[str, SnapshotBuilt] = field(factory=dict)
    """The snapshots that were built for restores, by SHA-256."""


def is_regular_backup(backup: Manifest) -> bool:
    """Return whether the backup is of a serving cluster.  The change log follows only those."""
    return not (backup.survivor or backup.leftover)


def decode_backup_command(command: Command) -> orders.Backup | None:
    """Return the executor's backup command inside `command`, or None.  Exports do not count."""
    if not isinstance(command, SendMessage):
        return None
    message = orders.decode(command.data)
    if isinstance(message, orders.Backup) and message.name != export.EXPORT_FILE_NAME:
        return message
    return None


def _min_backup_revision(record: Record | None) -> int:
    """Return the revision that a new backup must have."""
    return 0 if record is None else record.highest_revision
