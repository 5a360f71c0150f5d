"""The oracles' ledger tracks what each scheduler process has received, saved and sent.

Every entry comes from a fact, never from the controller's plans.  This module checks nothing, but
its `oracle` decorator registers the functions that do.
"""

from collections.abc import Callable
from typing import Any

from attrs import define, field, frozen

from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import ReadCatalogue
from etcdmesos.cluster.state.record import Record, Role
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import AdviceFollowed, LatestRequested
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.judging import Fact, Oracle, Verdict
from etcdmesos.simulation.oracles import lost_saves
from etcdmesos.simulation.oracles.damage_ledger import DamageLedger
from etcdmesos.simulation.oracles.data_ledger import DataLedger
from etcdmesos.simulation.oracles.knowledge import (
    MEMBERSHIP_COMMANDS,
    SchedulerKnowledge,
    learn_from_step,
)
from etcdmesos.simulation.oracles.proxy_ledger import ProxyLedger
from etcdmesos.simulation.oracles.restore_ledger import (
    RESTORE_EVENTS,
    BackupLedger,
    ChangeLogLedger,
    RestoreLedger,
    is_regular_backup,
)

OFFER_CONSUMING_COMMANDS = (c.Launch, c.DestroyVolumes, c.Decline)
"""These commands use up the offers that they name."""


@frozen
class RunningEtcd:
    """An etcd process that runs."""

    host: str
    member: str
    generation: int
    volume: str = ""
    """The host and folder of its persistent volume, or ""."""


@frozen
class CommittedReseed:
    """A reseed whose new cluster has replaced the old one in the saved record."""

    generation: int
    """The new cluster's generation."""
    attempt: Reseed
    """The last saved state of the attempt."""
    report: CompletedReseed
    """The summary that operators see."""


def member_limit(record: Record, before: Record | None = None) -> int:
    """Return how many members `record` may have.

    That is the cluster size, plus one while a running member is replaced.  It may also keep as many
    as the previous record, `before`: during a shrink, or when an abandoned restore puts the lost
    members back.
    """
    external_joins = any(m.is_external and m.role is Role.LEARNER for m in record.members)
    replacing = external_joins or any(member.replace_reason for member in record.members)
    previous_members = (before.members or before.lost_members) if before is not None else ()
    return max(record.target_size + int(replacing), len(previous_members))


@define
class Ledger:
    """The history that the oracles of one world compare new facts with."""

    settings: Settings
    knowledge_by_process: dict[int, SchedulerKnowledge] = field(factory=dict)
    saved_record: Record | None = None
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
    highest_member_limit: int = 0
    """The highest `member_limit` of any saved record.  A request may reach etcd much later."""
    writer: int = 0
    """The scheduler process that wrote the saved record."""
    last_record_by_process: dict[int, Record] = field(factory=dict)
    writer_of_epoch: dict[int, int] = field(factory=dict)
    launched: dict[str, int] = field(factory=dict)
    """The generation in which each task ID was launched."""
    agent_of_task: dict[str, str] = field(factory=dict)
    agents: dict[str, Offer] = field(factory=dict)
    """The last offer of each agent.  It shows the true attributes, whatever the record says."""
    generation_of: dict[str, int] = field(factory=dict)
    """The generation of every member that was ever saved, by name."""
    directory_of: dict[str, str] = field(factory=dict)
    member_of_directory: dict[str, str] = field(factory=dict)
    """The member that owns each data directory."""
    with_data: set[str] = field(factory=set)
    """Members whose etcd has run long enough to have data."""
    deleted_sandboxes: set[str] = field(factory=set)
    """Sandboxes that agents have deleted, as "host:path"."""
    generation_of_token: dict[str, int] = field(factory=dict)
    caught_up_learners: set[str] = field(factory=set)
    """Ids of learners that once had caught up with their leader."""
    removed_members: set[str] = field(factory=set)
    """The names of members that have left the saved record."""
    members_of_replaced_cluster: dict[str, set[str]] = field(factory=dict)
    """The members that left only because a reseed or restore replaced their cluster, by its ID."""
    running_etcds: dict[str, RunningEtcd] = field(factory=dict)
    """etcd processes by executor."""
    started: set[str] = field(factory=set)
    """Executors that have ever started an etcd."""
    acknowledged: dict[str, f.WriteAcknowledged] = field(factory=dict)
    """Acknowledged writes by key."""
    seeds: dict[int, Reseed] = field(factory=dict)
    """Every reseed attempt that was saved in the seeding stage, by generation."""
    committed_reseeds: dict[int, CommittedReseed] = field(factory=dict)
    """The reseeds that took effect, by the generation that they replaced."""
    unconfirmed_holds: set[str] = field(factory=set)
    """Executors that the record has listed as not confirming a hold.  They may be killed."""
    failing: set[str] = field(factory=set)
    """Executors that have said that their etcd keeps failing: a new task may cure that."""
    readers: set[str] = field(factory=set)
    """Members' tasks that, by the record, only read a copy and never start etcd on it."""
    given_up: set[str] = field(factory=set)
    """Tasks of learners and corrupt members, to whose data the operator has preferred a backup."""
    set_aside_data: dict[str, object] = field(factory=dict)
    """The contents of the data directories that were set aside, by "host:path"."""
    certificate_epochs: dict[str, int] = field(factory=dict)
    """The highest epoch in which each executor was sent a certificate."""
    data: DataLedger = field(factory=DataLedger)
    damage: DamageLedger = field(factory=DamageLedger)
    backups: BackupLedger = field(factory=BackupLedger)
    restores: RestoreLedger = field(factory=RestoreLedger)
    log: ChangeLogLedger = field(factory=ChangeLogLedger)
    proxy: ProxyLedger = field(factory=ProxyLedger)
    checks: dict[str, int] = field(factory=dict)
    """The number of facts that each oracle has checked."""
    phases: dict[str, int] = field(factory=dict)
    """The number of times that a scheduler has entered each phase."""

    def knowledge_of(self, process: int) -> SchedulerKnowledge:
        """Return what the scheduler process knows.  A new process knows nothing."""
        knowledge = self.knowledge_by_process.get(process)
        if knowledge is None:
            knowledge = self.knowledge_by_process[process] = SchedulerKnowledge(
                is_active=not self.settings.elected
            )
        return knowledge

    def record_of(self, process: int) -> Record | None:
        """Return the record on which a scheduler process may base its commands.

        That is the last record it wrote, even if another scheduler has taken over since.  If it has
        written none, it is the saved record.
        """
        return self.last_record_by_process.get(process, self.saved_record)

    def original_generation(self, generation: int) -> int:
        """Return a cluster's original generation, which rebuilding a lost record renumbers."""
        return self.renumbered.get(generation, generation)

    def is_pending_generation(self, generation: int) -> bool:
        """Return whether `generation` is that of a reseed or restore that has not taken effect."""
        current = self.saved_record.generation if self.saved_record is not None else 0
        return generation > current and generation not in self.restores.ever_current

    def is_rebuild(self, fact: f.Stored) -> bool:
        """Return whether this is the first save of a record that was rebuilt after its loss."""
        rebuilt_epoch = self.knowledge_of(fact.process).rebuilt_epoch
        return 0 < rebuilt_epoch == fact.record.epoch and rebuilt_epoch not in self.writer_of_epoch

    def may_be_killed(self, task_id: str) -> bool:
        """Return whether a member's task may be killed without a saved removal or restart."""
        return task_id in self.unconfirmed_holds | self.failing | self.readers | self.given_up

    def hear(self, fact: f.Fact) -> None:
        """Update the parts of the ledger that must be current before oracles check `fact`.

        For a step, these are what the scheduler has learned, and the count of phases entered.  For
        a save, the history is adjusted if an earlier record was lost or rolled back.
        """
        if isinstance(fact, f.Stepped):
            learn_from_step(self.knowledge_of(fact.process), fact, self.settings)
            if isinstance(fact.event, RESTORE_EVENTS):
                self.restores.note_event(fact.process, fact, self._last_acknowledged_revision())
            if isinstance(fact.event, e.RestoreAsked):
                _note_restore_request(self, fact)
            if isinstance(fact.event, e.OffersReceived):
                self.agents |= {offer.agent_id: offer for offer in fact.event.offers}
            if any(isinstance(command, ReadCatalogue) for command in fact.step.commands):
                knowledge = self.knowledge_of(fact.process)
                # The wait for the list of backups counts from the first request.
                knowledge.catalogue_requested_at = min(knowledge.catalogue_requested_at, fact.now)
            if fact.step.model.phase != fact.before.phase:
                phase = fact.step.model.phase
                self.phases[phase] = self.phases.get(phase, 0) + 1
        elif isinstance(fact, f.Stored):
            lost_saves.before_save(self, fact)

    def _last_acknowledged_revision(self) -> int:
        """Return the highest revision that the current cluster has acknowledged to a client."""
        # A write names its cluster by etcd's cluster token, which maps to the generation in which
        # the cluster began.  A record that was lost and rebuilt has a new number for that cluster.
        current = (
            self.original_generation(self.saved_record.generation)
            if self.saved_record is not None
            else 0
        )
        writes = self.acknowledged.values()
        revisions = [w.revision for w in writes if self.generation_of_token.get(w.token) == current]
        return max(revisions, default=0)

    def note(self, fact: f.Fact) -> None:
        """Record the effects of the event `fact`, after the oracles have checked it."""
        handler = _FACT_HANDLERS.get(type(fact))
        if handler is not None:
            handler(self, fact)


def _note_restore_request(ledger: Ledger, fact: f.Stepped) -> None:
    """Note the learners and corrupt members that an operator's restore has to stop first."""
    answers = (command for command in fact.step.commands if isinstance(command, c.AnswerOperator))
    if fact.before.record.quorum_lost_at and any(answer.accepted for answer in answers):
        doubtful = (m for m in fact.before.record.members if m.role is Role.LEARNER or m.corrupt)
        ledger.given_up |= {task.id for member in doubtful for task in member.tasks}


def _note_cluster(ledger: Ledger, fact: f.ClusterBegan) -> None:
    """Note a new cluster.  After a lost record, only backups show which revisions were issued."""
    data, record = ledger.data, ledger.saved_record
    data.note_cluster(fact)
    if ledger.record_replaced and record is not None and not record.served:
        backed_up = {backup.cluster_id for backup in ledger.restores.verified_backups.values()}
        data.write_by_revision = {
            revision: write
            for revision, write in data.write_by_revision.items()
            if write.cluster in backed_up or record.installation_id in write.token
        }


def _note_step(ledger: Ledger, fact: f.Stepped) -> None:
    """Note the backups that a step finishes, the offers it uses and the kills it requests."""
    knowledge = ledger.knowledge_of(fact.process)
    ledger.damage.note_step(fact)
    if isinstance(fact.event, e.BackupVerified):
        ledger.backups.note_finished(fact.process, fact.event.manifest.name)
    elif isinstance(fact.event, e.CommandFailed) and isinstance(
        fact.event.command, c.AbandonBackup
    ):
        # The backup is abandoned even so.  Its files at the target are deleted later.
        ledger.backups.note_finished(fact.process, fact.event.command.name)
    for command in fact.step.commands:
        if isinstance(command, OFFER_CONSUMING_COMMANDS):
            knowledge.held_offers -= set(command.offer_ids)
        elif isinstance(command, c.Kill):
            knowledge.last_kill_at[command.task_id] = fact.now
            knowledge.first_kill_at.setdefault(command.task_id, fact.now)


def _note_command(ledger: Ledger, fact: f.CommandSent) -> None:
    """Note a command that a scheduler has sent, such as a membership change or a launch."""
    knowledge = ledger.knowledge_of(fact.process)
    ledger.damage.note_command(fact, knowledge)
    ledger.backups.note_command(fact, ledger.record_of(fact.process))
    if isinstance(fact.command, MEMBERSHIP_COMMANDS):
        knowledge.pending_change = fact.command
        knowledge.member_list_current = False
        knowledge.change_sent_since_save = True
        if isinstance(fact.command, c.AddLearner):
            knowledge.requested_learners.add(fact.command.member)
    elif isinstance(fact.command, c.Launch):
        generation = ledger.saved_record.generation if ledger.saved_record else 0
        for task in fact.command.tasks:
            knowledge.launched_tasks.add(task.id)
            ledger.launched[task.id] = generation
            ledger.agent_of_task[task.id] = task.agent_id


def _note_save(ledger: Ledger, fact: f.Stored) -> None:
    """Note a newly saved record, and how it differs from the previous one."""
    ledger.proxy.note_save(fact.record.cluster_id, rebuilt=ledger.is_rebuild(fact))
    before = ledger.saved_record
    if before is not None:
        _note_removed_members(ledger, before, fact.record)
    # An addition may reach etcd much later, so it is judged by the largest size ever allowed.
    ledger.highest_member_limit = max(ledger.highest_member_limit, member_limit(fact.record))
    ledger.saved_record = fact.record
    ledger.writer = fact.process
    ledger.last_record_by_process[fact.process] = fact.record
    ledger.knowledge_of(fact.process).change_sent_since_save = False
    ledger.writer_of_epoch.setdefault(fact.record.epoch, fact.process)
    readers = (m for m in fact.record.members if READS_ONLY_KEY in m.launch_config)
    ledger.readers.update(task.id for member in readers for task in member.tasks)
    _note_generations(ledger, fact.record)
    ledger.damage.note_save(fact.record)
    _note_reseed(ledger, before, fact.record)
    _note_restore(ledger, before, fact.record)


def _note_removed_members(ledger: Ledger, before: Record, after: Record) -> None:
    """Note the members that a save drops, and whether a new cluster has replaced theirs."""
    kept = {m.name for m in (*after.members, *after.lost_members)}
    removed = {m.name for m in before.members} - kept
    ledger.removed_members |= removed
    if before.served and before.generation != after.generation:
        ledger.members_of_replaced_cluster[before.cluster_id] = removed


def _note_generations(ledger: Ledger, record: Record) -> None:
    """Note the generation of the record's cluster ID, members and cluster token."""
    ledger.generation_of_cluster.setdefault(record.cluster_id, record.generation)
    for member in record.members:
        ledger.generation_of[member.name] = member.generation
    # A token is normally noted when an executor starts etcd, but a cluster that moves into Mesos
    # is running before that.
    if record.move is not None:
        ledger.generation_of_token.setdefault(record.cluster_token, record.generation)


def _note_reseed(ledger: Ledger, before: Record | None, after: Record) -> None:
    """Note in the ledger how far a reseed has come between two successively saved records."""
    if before is not None and before.generation != after.generation:
        _note_finished_reseed(ledger, before, after)
    reseed = after.reseed
    if reseed is None:
        return
    if reseed.stage is ReseedStage.SEEDING:  # the new cluster's first member is being started
        if reseed.generation not in ledger.seeds:
            # Only commits that the saving scheduler sees from now on verify the new cluster.
            writer = ledger.knowledge_of(ledger.writer)
            writer.seeding_at = writer.now
        ledger.seeds[reseed.generation] = reseed
    # Oracles allow killing a member that has not confirmed that its etcd stopped.
    for member in after.members:
        if member.name in reseed.unconfirmed_members:
            ledger.unconfirmed_holds |= {task.executor_id for task in member.tasks}


def _note_finished_reseed(ledger: Ledger, before: Record, after: Record) -> None:
    """Note the reseed that has created the generation of `after`, if that record reports one."""
    if before.reseed is None or not after.reseeds:
        return
    report = after.reseeds[-1]
    if report.generation == after.generation:
        committed = CommittedReseed(after.generation, before.reseed, report)
        ledger.committed_reseeds[ledger.original_generation(before.generation)] = committed


def _note_restore(ledger: Ledger, before: Record | None, after: Record) -> None:
    """Note a restore's progress, and when its new cluster starts: only later commits verify it."""
    restore = after.restore
    if restore is not None and restore.stage is RestoreStage.SEEDING:
        previous = before.restore if before is not None else None
        if previous is None or previous.stage is not RestoreStage.SEEDING:
            writer = ledger.knowledge_of(ledger.writer)
            writer.seeding_at = writer.now
    ledger.restores.note_save(before, after)


def _note_record_erased(ledger: Ledger, _: f.Erased) -> None:
    lost_saves.note_record_replaced(ledger, f.RecordReplaced(record=None))


def _note_etcd_start(ledger: Ledger, fact: f.EtcdStarted) -> None:
    """Note a running etcd, and the first use of its data directory, cluster ID and token."""
    ledger.running_etcds[fact.executor] = RunningEtcd(
        fact.directory.partition(":")[0], fact.member, fact.generation, fact.volume
    )
    ledger.started.add(fact.executor)
    if fact.cluster_id:
        ledger.with_data.add(fact.member)
        ledger.generation_of_cluster.setdefault(fact.cluster_id, fact.generation)
    ledger.directory_of.setdefault(fact.member, fact.directory)
    ledger.member_of_directory.setdefault(fact.directory, fact.member)
    ledger.generation_of_token.setdefault(fact.token, fact.generation)


def _note_etcd_exit(ledger: Ledger, fact: f.EtcdEnded) -> None:
    """Note that an etcd has stopped, and that its member has data from now on."""
    etcd = ledger.running_etcds.pop(fact.executor, None)
    if etcd is not None:
        ledger.with_data.add(etcd.member)


def _note_status_update(ledger: Ledger, fact: f.UpdateSent) -> None:
    """Note an executor whose status update says that its etcd keeps failing."""
    if fact.failing:
        ledger.failing.add(fact.executor)


def _note_learner_caught_up(ledger: Ledger, fact: f.LearnerCaughtUp) -> None:
    ledger.caught_up_learners.add(fact.member)


def _note_acknowledged_write(ledger: Ledger, fact: f.WriteAcknowledged) -> None:
    """Remember a write, so that oracles can detect its loss or a reuse of its revision."""
    ledger.acknowledged[fact.key] = ledger.data.write_by_revision[fact.revision] = fact
    ledger.data.clusters_with_writes.add(fact.cluster)


def _note_accepted_loss(ledger: Ledger, fact: f.LossAccepted) -> None:
    """Note an operator's request, such as a restore, that excuses the loss of some writes."""
    ledger.data.note_consent(fact)


def _note_certificate(ledger: Ledger, fact: f.ExecutorCommandReceived) -> None:
    """Track the highest scheduler epoch in which each executor was sent a TLS certificate."""
    if fact.certifies:
        highest_epoch = ledger.certificate_epochs.get(fact.executor, 0)
        ledger.certificate_epochs[fact.executor] = max(highest_epoch, fact.epoch)


def sandbox_of(path: str) -> str:
    """Return the sandbox that contains a data directory, whether in use or set aside."""
    return path.partition("/data/")[0].partition("/aside/")[0]


def _note_sandbox_deleted(ledger: Ledger, fact: f.SandboxCollected) -> None:
    """Stop expecting the data in a sandbox that its agent has garbage-collected."""
    ledger.deleted_sandboxes.add(fact.path)
    ledger.set_aside_data = {
        k: v for k, v in ledger.set_aside_data.items() if sandbox_of(k) != fact.path
    }


def _note_data_moved(ledger: Ledger, fact: f.DataMoved) -> None:
    """Track a data directory that moves to another sandbox, or into or out of "aside/"."""
    source, target = f"{fact.host}:{fact.source}", f"{fact.host}:{fact.target}"
    if sandbox_of(source) != sandbox_of(target):
        # Another task takes the data over.
        member = fact.target.rpartition("/")[2]
        ledger.directory_of[member] = target
        ledger.member_of_directory[target] = member
    ledger.set_aside_data.pop(source, None)
    if "/aside/" in fact.target:
        ledger.set_aside_data[target] = fact.content


def _note_backup_completed(ledger: Ledger, fact: f.BackupCompleted) -> None:
    """Note a finished backup: its time, whether it is intact, and whether quorum was lost."""
    if is_regular_backup(fact.manifest):
        ledger.log.backup_times.append(fact.now)
    if fact.sound:
        ledger.restores.verified_backups[fact.manifest.name] = fact.manifest
    if fact.manifest.survivor:
        ledger.backups.taken_without_quorum.add(fact.manifest.name)


def _note_existing_backup(ledger: Ledger, fact: f.BackupFound) -> None:
    """Count a backup that was at the target before the run as one that may be restored."""
    ledger.restores.verified_backups[fact.manifest.name] = fact.manifest


def _note_backup_removed(ledger: Ledger, fact: f.BackupRemoved) -> None:
    ledger.restores.verified_backups.pop(fact.name, None)


def _note_empty_segment(ledger: Ledger, fact: f.SegmentArrived) -> None:
    """Note when a change log segment without writes is stored, to check that this stays rare."""
    if not fact.written:
        ledger.log.empty_segment_times.setdefault(fact.backup, []).append(fact.now)


def _note_forced_reopen(ledger: Ledger, _: f.ReopenForced) -> None:
    """Note that the operator forced writes back on in a cluster that was read-only for a move."""
    ledger.log.forced_open = True


def _note_snapshot_built(ledger: Ledger, fact: f.SnapshotBuilt) -> None:
    """Remember a snapshot that was built for a restore, to check later what is restored."""
    ledger.log.built_snapshots[fact.sha256] = fact


def _note_data_restored(ledger: Ledger, fact: f.DataRestored) -> None:
    """Remember what an executor really restored, to compare it with the scheduler's report."""
    ledger.restores.restored[fact.generation] = fact


_FACT_HANDLERS: dict[type[f.Fact], Callable[[Ledger, Any], None]] = {
    f.Stepped: _note_step,
    f.CommandSent: _note_command,
    f.Stored: _note_save,
    f.Erased: _note_record_erased,
    f.RecordReplaced: lost_saves.note_record_replaced,
    f.EtcdStarted: _note_etcd_start,
    f.EtcdEnded: _note_etcd_exit,
    f.UpdateSent: _note_status_update,
    f.LearnerCaughtUp: _note_learner_caught_up,
    f.WriteAcknowledged: _note_acknowledged_write,
    f.ClusterBegan: _note_cluster,
    f.ClusterAnnounced: lambda ledger, fact: ledger.data.note_announcement(fact),
    f.DamageChanged: lambda ledger, fact: ledger.damage.note_damage(fact),
    f.ProxyServed: lambda ledger, fact: ledger.proxy.note_write(fact),
    f.StatusRead: lambda ledger, fact: ledger.data.note_status(fact, ledger.acknowledged.values()),
    f.LossAccepted: _note_accepted_loss,
    LatestRequested: _note_accepted_loss,
    AdviceFollowed: lambda ledger, fact: ledger.data.note_advice(fact, ledger.acknowledged),
    f.ExecutorCommandReceived: _note_certificate,
    f.DataMoved: _note_data_moved,
    f.SandboxCollected: _note_sandbox_deleted,
    f.BackupCompleted: _note_backup_completed,
    f.BackupFound: _note_existing_backup,
    f.BackupRemoved: _note_backup_removed,
    f.DataRestored: _note_data_restored,
    f.SegmentArrived: _note_empty_segment,
    f.ReopenForced: _note_forced_reopen,
    f.SnapshotBuilt: _note_snapshot_built,
}


# An oracle is a function of (ledger, fact) that yields a message for each violation.  It runs after
# `Ledger.hear` and before `Ledger.note`, so the ledger already has the event that a scheduler
# received, but not yet the fact's effects.


_registered: dict[str, Oracle] = {}


def oracle[OracleFunction: Callable[[Ledger, Any], Verdict]](
    invariant: Invariant, *kinds: type[Fact]
) -> Callable[[OracleFunction], OracleFunction]:
    """Register a function as a check of `invariant` on these event classes, by default all."""
    if callable(invariant):
        raise TypeError("@oracle needs an invariant first, as in @oracle(Invariant.STRAYS)")

    def register(function: OracleFunction) -> OracleFunction:
        name = function.__name__
        assert name not in _registered, f"two oracles called {name}"
        _registered[name] = Oracle(name, invariant, kinds, function)
        return function

    return register


def registered() -> tuple[Oracle, ...]:
    """Return all oracles, in the order in which they were defined."""
    return tuple(_registered.values())
