"""What oracles remember of restores, and of which cluster grew from which.  Nothing is judged
here."""

from __future__ import annotations

from attrs import define, field, frozen

from etcdmesos.backups.manifest import Manifest, generation_in, origin_in, origin_of
from etcdmesos.backups.source import Source
from etcdmesos.cluster.leftovers import export
from etcdmesos.cluster.state.commands import AbandonBackup, Command, PrepareUpload, SendMessage
from etcdmesos.cluster.state.events import BackupChecked, RestoreAsked
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.cluster.state.restore import CompletedRestore, Restore, RestoreStage
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import DataRestored, MomentBuilt, Released, Stepped

__all__ = [
    "TOLD_OF_RESTORES",
    "Attempt",
    "BackupBooks",
    "Grown",
    "LogBooks",
    "RestoreBooks",
    "backup_order",
    "is_regular",
    "under_way",
]


TOLD_OF_RESTORES = (BackupChecked, RestoreAsked)
"""Events that say something of a restore."""


@frozen
class Grown:
    """Of what a cluster was made, by a reseed or a restore."""

    base: int
    """The generation that it goes on from; 0 for another framework's backup."""


@frozen
class Attempt:
    """One on record, and whose it is."""

    restore: Restore
    member: str


@define
class RestoreBooks:
    """Of all schedulers' restores."""

    counting: dict[str, Manifest] = field(factory=dict)
    """By name, the backups that count and were whole when they began to."""
    checked: dict[int, set[str]] = field(factory=dict)
    """By process, the snapshots (by SHA-256) that it was told to be sound."""
    asked: set[int] = field(factory=set)
    """Processes that the operator has ordered to restore."""
    later_flags: set[Source] = field(factory=set)
    """The operator has restarted the schedulers with these values of -restore-from."""
    asked_over_living: dict[int, int] = field(factory=dict)
    """Processes that he last ordered to set a living cluster back, and the newest revision that had
    been acknowledged to clients then."""
    set_back: set[int] = field(factory=set)
    """Generations of clusters that took the place of living ones out of a backup."""
    lost: tuple[Member, ...] = ()
    """The members of the cluster that was lost, as they were when the last restore began."""
    attempts: dict[int, Attempt] = field(factory=dict)
    """By generation."""
    restored: dict[int, DataRestored] = field(factory=dict)
    """By generation, what lies where the restored member's data is."""
    grown: dict[int, Grown] = field(factory=dict)
    """By generation, clusters that did not begin empty."""
    in_force: set[int] = field(factory=set)
    """Generations that ever were the cluster's."""

    def heard(self, process: int, fact: Stepped, acknowledged: int) -> None:
        """Take in what a scheduler process was told; `acknowledged`: the newest revision."""
        event = fact.event
        if isinstance(event, BackupChecked):
            self.checked.setdefault(process, set()).add(event.point.sha256)
        elif isinstance(event, RestoreAsked):
            self.asked.add(process)
            # A second order is refused while the first one is prepared.
            if event.over_living and fact.before.pending_rollback() is None:
                self.asked_over_living[process] = acknowledged

    def stored(self, before: Record | None, after: Record) -> None:
        """Take in what became durable."""
        self.in_force.add(after.generation)
        restore = after.restore
        if restore is not None and under_way(before) is None:
            self.lost = after.lost_members
        if restore is not None and restore.stage in (RestoreStage.FETCHING, RestoreStage.SEEDING):
            member = after.members[0].name if after.members else ""
            self.attempts.setdefault(restore.generation, Attempt(restore, member))
        if before is None or before.generation == after.generation:
            return
        attempt = before.reseed or before.restore
        if attempt is not None and attempt.point is not None:
            point = attempt.point
            if before.reseed is not None:
                self.set_back.add(after.generation)
            ours = origin_in(point.name) == origin_of(after.framework_id)
            base = generation_in(point.name) if ours else 0
            self.grown[after.generation] = Grown(base)
        elif before.reseed is not None and after.reseeds:
            self.grown[after.generation] = Grown(before.generation)

    def inherit(self, other: RestoreBooks) -> None:
        """Take over what another framework's books know of the target and of the schedulers."""
        self.counting = other.counting
        self.checked = other.checked
        self.asked = other.asked

    def from_a_backup(self, generation: int) -> bool:
        """Whether the cluster of that generation was made from one."""
        return generation in self.attempts or generation in self.set_back

    def restored_since(self, generation: int) -> bool:
        """Whether the cluster of a later generation was made from a backup."""
        return any(one > generation for one in self.grown if self.from_a_backup(one))


def under_way(record: Record | None) -> Restore | None:
    """The restore on record, unless it was given up."""
    restore = record.restore if record is not None else None
    return None if restore is None or restore.stage is RestoreStage.FAILED else restore


# What oracles remember of backups.  Nothing is judged here.


@define
class BackupBooks:
    """Of all schedulers' backups."""

    floors: dict[int, int] = field(factory=dict)
    """By process, what had been published when it last asked for a way in."""
    floor_of: dict[str, int] = field(factory=dict)
    """The same by the name of the backup, once it was ordered."""
    kept: set[str] = field(factory=set)
    """Names of those that were ordered of snapshots in sandboxes."""
    under_way: dict[int, str] = field(factory=dict)
    """By process, the one that was ordered and neither counts nor was given up."""
    survivors: set[str] = field(factory=set)
    """Names of those that count and say that no quorum stood behind them."""

    def released(self, fact: Released, record: Record | None) -> None:
        """Take in what a scheduler process let go of; `record`: the one it goes by."""
        process, command = fact.process, fact.command
        if isinstance(command, PrepareUpload):
            self.floors[process] = _published(record)
        elif isinstance(command, AbandonBackup):
            self.over(process, command.name)
        elif (order := backup_order(command)) is not None:
            self.floor_of.setdefault(order.name, self.floors.get(process, 0))
            self.under_way[process] = order.name
            if isinstance(order, orders.BackupKept):
                self.kept.add(order.name)

    def over(self, process: int, name: str) -> None:
        """This one is under way no more."""
        if self.under_way.get(process) == name:
            del self.under_way[process]


@define
class LogBooks:
    """Of the change log."""

    empty_at: dict[str, list[float]] = field(factory=dict)
    """By backup, when segments without a write arrived in its folder."""
    backed_up_at: list[float] = field(factory=list)
    forced_open: bool = False
    built: dict[str, MomentBuilt] = field(factory=dict)
    """By SHA-256, the snapshots that were made for restores."""


def is_regular(backup: Manifest) -> bool:
    """Whether it is of a serving cluster, as those are that the change log follows."""
    return not (backup.survivor or backup.leftover)


def backup_order(command: Command) -> orders.Backup | None:
    """The order of a backup that is sent by `command`, if it is one."""
    if not isinstance(command, SendMessage):
        return None
    order = orders.decode(command.data)
    return (
        order
        if isinstance(order, orders.Backup) and order.name != export.EXPORT_FILE_NAME
        else None
    )


def _published(record: Record | None) -> int:
    """The newest revision on record that a backup has to have; 0 where revisions began anew."""
    if record is None:
        return 0
    made: tuple[CompletedReseed | CompletedRestore, ...] = (*record.reseeds, *record.restores)
    began_anew = any(one.generation == record.generation and not one.bump for one in made)
    return 0 if began_anew else record.highest_revision
