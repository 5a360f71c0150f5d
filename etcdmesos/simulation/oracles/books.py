"""The oracles' ledger tracks what each scheduler process has received, saved and sent.

Every entry comes from a fact, never from the controller's plans.  This module checks nothing, but
its `oracle` decorator registers the functions that do.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from attrs import define, field, frozen

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import ReadCatalogue
from etcdmesos.cluster.state.record import Record, Role
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.judging import Fact, Oracle, Verdict
from etcdmesos.simulation.oracles import lost_saves
from etcdmesos.simulation.oracles.damage_books import DamageBooks
from etcdmesos.simulation.oracles.data_books import DataBooks
from etcdmesos.simulation.oracles.proxy_books import ProxyBooks
from etcdmesos.simulation.oracles.restore_books import (
    TOLD_OF_RESTORES,
    BackupBooks,
    LogBooks,
    RestoreBooks,
    is_regular,
)
from etcdmesos.simulation.oracles.told import RECONFIGURES, Told, hear

USES = (c.Launch, c.DestroyVolumes, c.Decline)
"""These commands use up the offers that they name."""


@frozen
class Running:
    """An etcd process that runs."""

    host: str
    member: str
    generation: int
    volume: str = ""
    """The host and folder of its persistent volume, or ""."""


@frozen
class Flip:
    """A reseed whose new cluster has replaced the old one in the saved record."""

    generation: int
    """The new cluster's generation."""
    seed: Reseed
    """The last saved state of the attempt."""
    told: CompletedReseed
    """The summary that operators see."""


def most_members(record: Record, before: Record | None = None) -> int:
    """Return how many members `record` may have.

    That is the cluster size, plus one while a running member is replaced.  It may also keep as many
    as the previous record, `before`: during a shrink, or when an abandoned restore puts the lost
    members back.
    """
    joining = any(m.outside is not None and m.role is Role.LEARNER for m in record.members)
    replacing = joining or any(member.leaving for member in record.members)
    previous_members = (before.members or before.lost_members) if before is not None else ()
    return max(record.target_size + replacing, len(previous_members))


@define
class Books:
    """The history that the oracles of one world compare new facts with."""

    settings: Settings
    told: dict[int, Told] = field(factory=dict)
    durable: Record | None = None
    record_replaced: bool = False
    """A fault has lost the record, or rolled it back."""
    forgotten_names: set[str] = field(factory=set)
    """Members and tasks that only lost saves had.  A scheduler may use each name once more."""
    forgotten_generations: set[int] = field(factory=set)
    """The same for the generations of reseeds and restores."""
    renumbered: dict[int, int] = field(factory=dict)
    """The generation in which a cluster began, by the generation of its rebuilt record."""
    generation_of_cluster: dict[str, int] = field(factory=dict)
    """The generation in which each cluster began, by cluster ID."""
    framework_id: str = ""
    """The framework that the fields in `lost_saves.PER_FRAMEWORK` describe."""
    other_frameworks: dict[str, dict[str, Any]] = field(factory=dict)
    """The values of those fields for each framework whose record was lost, by its ID."""
    most_members: int = 0
    """The highest `member_limit` of any saved record.  A request may reach etcd much later."""
    writer: int = 0
    """The scheduler process that wrote the saved record."""
    written: dict[int, Record] = field(factory=dict)
    writer_of_epoch: dict[int, int] = field(factory=dict)
    launched: dict[str, int] = field(factory=dict)
    """The generation in which each task ID was launched."""
    agent_of: dict[str, str] = field(factory=dict)
    agents: dict[str, Offer] = field(factory=dict)
    """The last offer of each agent.  It shows the true attributes, whatever the record says."""
    generation_of: dict[str, int] = field(factory=dict)
    """The generation of every member that was ever saved, by name."""
    directory_of: dict[str, str] = field(factory=dict)
    member_of: dict[str, str] = field(factory=dict)
    """The member that owns each data directory."""
    with_data: set[str] = field(factory=set)
    """Members whose etcd has run long enough to have data."""
    collected: set[str] = field(factory=set)
    """Sandboxes that agents have deleted, as "host:path"."""
    generation_of_token: dict[str, int] = field(factory=dict)
    caught_up: set[str] = field(factory=set)
    """Ids of learners that once had caught up with their leader."""
    left: set[str] = field(factory=set)
    """The names of members that have left the saved record."""
    last_members: dict[str, set[str]] = field(factory=dict)
    """The members that left only because a reseed or restore replaced their cluster, by its ID."""
    running: dict[str, Running] = field(factory=dict)
    """etcd processes by executor."""
    started: set[str] = field(factory=set)
    """Executors that have ever started an etcd."""
    acknowledged: dict[str, f.WriteAcknowledged] = field(factory=dict)
    """Acknowledged writes by key."""
    seeds: dict[int, Reseed] = field(factory=dict)
    """Every reseed attempt that was saved in the seeding stage, by generation."""
    flips: dict[int, Flip] = field(factory=dict)
    """The reseeds that took effect, by the generation that they replaced."""
    ended_by_force: set[str] = field(factory=set)
    """Executors that the record has listed as not confirming a hold.  They may be killed."""
    failing: set[str] = field(factory=set)
    """Executors that have said that their etcd keeps failing: a new task may cure that."""
    readers: set[str] = field(factory=set)
    """Tasks that were launched to keep or read a copy, and that never start etcd on it."""
    aside: dict[str, object] = field(factory=dict)
    """The contents of the data directories that were set aside, by "host:path"."""
    certified_by: dict[str, int] = field(factory=dict)
    """The highest epoch in which each executor was sent a certificate."""
    data: DataBooks = field(factory=DataBooks)
    damage: DamageBooks = field(factory=DamageBooks)
    backups: BackupBooks = field(factory=BackupBooks)
    restores: RestoreBooks = field(factory=RestoreBooks)
    log: LogBooks = field(factory=LogBooks)
    proxy: ProxyBooks = field(factory=ProxyBooks)
    checks: dict[str, int] = field(factory=dict)
    """The number of facts that each oracle has checked."""
    phases: dict[str, int] = field(factory=dict)
    """The number of times that a scheduler has entered each phase."""

    def to(self, process: int) -> Told:
        """Return what the scheduler process knows.  A new process knows nothing."""
        knowledge = self.told.get(process)
        if knowledge is None:
            knowledge = self.told[process] = Told(leads=not self.settings.elected)
        return knowledge

    def record_of(self, process: int) -> Record | None:
        """Return the record on which a scheduler process may base its commands.

        That is the last record it wrote, even if another scheduler has taken over since.  If it has
        written none, it is the saved record.
        """
        return self.written.get(process, self.durable)

    def first_generation(self, generation: int) -> int:
        """Return the generation in which a cluster began.  A rebuild gives it a higher number."""
        return self.renumbered.get(generation, generation)

    def is_attempt(self, generation: int) -> bool:
        """Return whether `generation` is above the current one, and has never been current."""
        current = self.durable.generation if self.durable is not None else 0
        return generation > current and generation not in self.restores.in_force

    def is_rebuild(self, fact: f.Stored) -> bool:
        """Return whether this is the first save of a rebuilt record."""
        rebuilt_epoch = self.to(fact.process).rebuilt_epoch
        return 0 < rebuilt_epoch == fact.record.epoch and rebuilt_epoch not in self.writer_of_epoch

    def may_be_killed(self, task_id: str) -> bool:
        """Return whether a member's task may be killed without a saved removal or restart."""
        return task_id in self.ended_by_force | self.failing | self.readers

    def hear(self, fact: f.Fact) -> None:
        """Note what a scheduler has learned from `fact`.  This runs before the oracles."""
        if isinstance(fact, f.Stepped):
            hear(self.to(fact.process), fact, self.settings)
            if isinstance(fact.event, TOLD_OF_RESTORES):
                self.restores.heard(fact.process, fact, self._last_acknowledged_revision())
            if isinstance(fact.event, e.OffersReceived):
                self.agents |= {offer.agent_id: offer for offer in fact.event.offers}
            if any(isinstance(command, ReadCatalogue) for command in fact.step.commands):
                knowledge = self.to(fact.process)
                knowledge.listing_asked_at = min(knowledge.listing_asked_at, fact.now)
            if fact.step.model.phase != fact.before.phase:
                phase = fact.step.model.phase
                self.phases[phase] = self.phases.get(phase, 0) + 1
        elif isinstance(fact, f.Stored):
            lost_saves.before_save(self, fact)

    def _last_acknowledged_revision(self) -> int:
        """Return the highest revision that the current cluster has acknowledged to a client."""
        current = self.first_generation(self.durable.generation) if self.durable is not None else 0
        writes = self.acknowledged.values()
        revisions = [w.revision for w in writes if self.generation_of_token.get(w.token) == current]
        return max(revisions, default=0)

    def note(self, fact: f.Fact) -> None:
        """Note the effects of `fact`.  This runs after the oracles."""
        handler = _FACT_HANDLERS.get(type(fact))
        if handler is not None:
            handler(self, fact)


def _note_step(ledger: Books, fact: f.Stepped) -> None:
    """Note the backups that a step finishes, the offers it uses and the kills it requests."""
    knowledge = ledger.to(fact.process)
    ledger.damage.stepped(fact)
    if isinstance(fact.event, e.BackupVerified):
        ledger.backups.over(fact.process, fact.event.manifest.name)
    elif isinstance(fact.event, e.CommandFailed) and isinstance(
        fact.event.command, c.AbandonBackup
    ):
        # The backup is abandoned even so.  Its files at the target are deleted later.
        ledger.backups.over(fact.process, fact.event.command.name)
    for command in fact.step.commands:
        if isinstance(command, USES):
            knowledge.offered -= set(command.offer_ids)
        elif isinstance(command, c.Kill):
            knowledge.asked[command.task_id] = fact.now
            knowledge.asked_first.setdefault(command.task_id, fact.now)


def _note_command(ledger: Books, fact: f.Released) -> None:
    """Note a command that a scheduler has sent, such as a membership change or a launch."""
    knowledge = ledger.to(fact.process)
    ledger.damage.released(fact, knowledge)
    ledger.backups.released(fact, ledger.record_of(fact.process))
    if isinstance(fact.command, RECONFIGURES):
        knowledge.changing = fact.command
        knowledge.listing_stands = False
        knowledge.asked_since_write = True
        if isinstance(fact.command, c.AddLearner):
            knowledge.added.add(fact.command.member)
    elif isinstance(fact.command, c.Launch):
        generation = ledger.durable.generation if ledger.durable else 0
        for task in fact.command.tasks:
            knowledge.launched.add(task.id)
            ledger.launched[task.id] = generation
            ledger.agent_of[task.id] = task.agent_id
            spec = MemberSpec.from_json(task.data)
            if spec.restores and spec.data_from:
                ledger.readers.add(task.id)


def _note_save(ledger: Books, fact: f.Stored) -> None:
    """Note a newly saved record, and how it differs from the previous one."""
    ledger.proxy.note_save(fact.record.cluster_id, rebuilt=ledger.is_rebuild(fact))
    before = ledger.durable
    if before is not None:
        kept = {m.name for m in (*fact.record.members, *fact.record.lost_members)}
        removed = {m.name for m in before.members} - kept
        ledger.left |= removed
        if before.served and before.generation != fact.record.generation:
            ledger.last_members[before.cluster_id] = removed
    ledger.most_members = max(ledger.most_members, most_members(fact.record))
    ledger.durable = fact.record
    ledger.writer = fact.process
    ledger.written[fact.process] = fact.record
    ledger.to(fact.process).asked_since_write = False
    ledger.generation_of_cluster.setdefault(fact.record.cluster_id, fact.record.generation)
    ledger.writer_of_epoch.setdefault(fact.record.epoch, fact.process)
    for member in fact.record.members:
        ledger.generation_of[member.name] = member.generation
    if fact.record.move is not None:
        ledger.generation_of_token.setdefault(fact.record.cluster_token, fact.record.generation)
    ledger.damage.stored(fact.record)
    _note_reseed(ledger, before, fact.record)
    _note_restore(ledger, before, fact.record)


def _note_reseed(ledger: Books, before: Record | None, after: Record) -> None:
    """Note a reseed's progress between two saved records."""
    if before is not None and before.reseed is not None and before.generation != after.generation:
        report = after.reseeds[-1] if after.reseeds else None
        if report is not None and report.generation == after.generation:
            committed = Flip(after.generation, before.reseed, report)
            ledger.flips[ledger.first_generation(before.generation)] = committed
    reseed = after.reseed
    if reseed is None:
        return
    if reseed.stage is ReseedStage.SEEDING:
        if reseed.generation not in ledger.seeds:
            writer = ledger.to(ledger.writer)
            writer.seeding_at = writer.now
        ledger.seeds[reseed.generation] = reseed
    for member in after.members:
        if member.name in reseed.disobedient:
            ledger.ended_by_force |= {task.executor_id for task in member.tasks}


def _note_restore(ledger: Books, before: Record | None, after: Record) -> None:
    """Note a restore's progress between two saved records."""
    restore = after.restore
    if restore is not None and restore.stage is RestoreStage.SEEDING:
        previous = before.restore if before is not None else None
        if previous is None or previous.stage is not RestoreStage.SEEDING:
            writer = ledger.to(ledger.writer)
            writer.seeding_at = writer.now
    ledger.restores.stored(before, after)


def _note_record_erased(ledger: Books, _: f.Erased) -> None:
    ledger.durable = None


def _note_etcd_start(ledger: Books, fact: f.EtcdStarted) -> None:
    ledger.running[fact.executor] = Running(
        fact.directory.partition(":")[0], fact.member, fact.generation, fact.volume
    )
    ledger.started.add(fact.executor)
    if fact.cluster_id:
        ledger.with_data.add(fact.member)
        ledger.generation_of_cluster.setdefault(fact.cluster_id, fact.generation)
    ledger.directory_of.setdefault(fact.member, fact.directory)
    ledger.member_of.setdefault(fact.directory, fact.member)
    ledger.generation_of_token.setdefault(fact.token, fact.generation)


def _note_etcd_exit(ledger: Books, fact: f.EtcdEnded) -> None:
    etcd = ledger.running.pop(fact.executor, None)
    if etcd is not None:
        ledger.with_data.add(etcd.member)


def _note_status_update(ledger: Books, fact: f.UpdateSent) -> None:
    if fact.failing:
        ledger.failing.add(fact.executor)


def _note_learner_caught_up(ledger: Books, fact: f.LearnerCaughtUp) -> None:
    ledger.caught_up.add(fact.member)


def _note_acknowledged_write(ledger: Books, fact: f.WriteAcknowledged) -> None:
    ledger.acknowledged[fact.key] = ledger.data.revisions[fact.revision] = fact
    ledger.data.written_to.add(fact.cluster)


def _note_accepted_loss(ledger: Books, fact: f.LossAccepted) -> None:
    ledger.data.accept(fact)


def _note_certificate(ledger: Books, fact: f.OrderHeard) -> None:
    if fact.certifies:
        highest_epoch = ledger.certified_by.get(fact.executor, 0)
        ledger.certified_by[fact.executor] = max(highest_epoch, fact.epoch)


def sandbox_of(path: str) -> str:
    """Return the sandbox that contains a data directory, whether in use or set aside."""
    return path.partition("/data/")[0].partition("/aside/")[0]


def _note_sandbox_deleted(ledger: Books, fact: f.SandboxCollected) -> None:
    ledger.collected.add(fact.path)
    ledger.aside = {k: v for k, v in ledger.aside.items() if sandbox_of(k) != fact.path}


def _note_data_moved(ledger: Books, fact: f.DataMoved) -> None:
    source, target = f"{fact.host}:{fact.source}", f"{fact.host}:{fact.target}"
    if sandbox_of(source) != sandbox_of(target):
        # Another task takes the data over.
        member = fact.target.rpartition("/")[2]
        ledger.directory_of[member] = target
        ledger.member_of[target] = member
    ledger.aside.pop(f"{fact.host}:{fact.source}", None)
    if "/aside/" in fact.target:
        ledger.aside[f"{fact.host}:{fact.target}"] = fact.content


def _note_backup_completed(ledger: Books, fact: f.BackupCounts) -> None:
    if is_regular(fact.manifest):
        ledger.log.backed_up_at.append(fact.now)
    if fact.sound:
        ledger.restores.counting[fact.manifest.name] = fact.manifest
    if fact.manifest.survivor:
        ledger.backups.survivors.add(fact.manifest.name)


def _note_existing_backup(ledger: Books, fact: f.BackupFound) -> None:
    ledger.restores.counting[fact.manifest.name] = fact.manifest


def _note_backup_removed(ledger: Books, fact: f.BackupRemoved) -> None:
    ledger.restores.counting.pop(fact.name, None)


def _note_empty_segment(ledger: Books, fact: f.SegmentArrived) -> None:
    if not fact.written:
        ledger.log.empty_at.setdefault(fact.backup, []).append(fact.now)


def _note_forced_reopen(ledger: Books, _: f.ReopenForced) -> None:
    ledger.log.forced_open = True


def _note_snapshot_built(ledger: Books, fact: f.MomentBuilt) -> None:
    ledger.log.built[fact.sha256] = fact


def _note_data_restored(ledger: Books, fact: f.DataRestored) -> None:
    ledger.restores.restored[fact.generation] = fact


_FACT_HANDLERS: dict[type[f.Fact], Callable[[Books, Any], None]] = {
    f.Stepped: _note_step,
    f.Released: _note_command,
    f.Stored: _note_save,
    f.Erased: _note_record_erased,
    f.RecordReplaced: lost_saves.record_replaced,
    f.EtcdStarted: _note_etcd_start,
    f.EtcdEnded: _note_etcd_exit,
    f.UpdateSent: _note_status_update,
    f.LearnerCaughtUp: _note_learner_caught_up,
    f.WriteAcknowledged: _note_acknowledged_write,
    f.ClusterBegan: lambda ledger, fact: ledger.data.began(fact),
    f.ClusterAnnounced: lambda ledger, fact: ledger.data.announce(fact),
    f.DamageChanged: lambda ledger, fact: ledger.damage.changed(fact),
    f.ProxyServed: lambda ledger, fact: ledger.proxy.note_write(fact),
    f.LossAccepted: _note_accepted_loss,
    f.OrderHeard: _note_certificate,
    f.DataMoved: _note_data_moved,
    f.SandboxCollected: _note_sandbox_deleted,
    f.BackupCounts: _note_backup_completed,
    f.BackupFound: _note_existing_backup,
    f.BackupRemoved: _note_backup_removed,
    f.DataRestored: _note_data_restored,
    f.SegmentArrived: _note_empty_segment,
    f.ReopenForced: _note_forced_reopen,
    f.MomentBuilt: _note_snapshot_built,
}


# An oracle is a function of (ledger, fact) that yields a message for each violation.  It runs after
# `Ledger.hear` and before `Ledger.note`, so the ledger already has the event that a scheduler
# received, but not yet the fact's effects.

Judgement = TypeVar("Judgement", bound=Callable[[Books, Any], Verdict])

_registered: dict[str, Oracle] = {}


def oracle(invariant: Invariant, *kinds: type[Fact]) -> Callable[[Judgement], Judgement]:
    """Register a function as an oracle of `invariant` for these kinds of facts, by default all."""
    if callable(invariant):
        raise TypeError("@oracle needs an invariant first, as in @oracle(Invariant.STRAYS)")

    def register(function: Judgement) -> Judgement:
        name = function.__name__
        assert name not in _registered, f"two oracles called {name}"
        _registered[name] = Oracle(name, invariant, kinds, function)
        return function

    return register


def registered() -> tuple[Oracle, ...]:
    """Return all oracles, in the order in which they were defined."""
    return tuple(_registered.values())
