"""Oracles on what a reseed reports as lost, on liveness, and on backups."""

from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.commands import PrepareUpload
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Origin, Record, Role, Step
from etcdmesos.cluster.status.restore import abandoned_restore_reason
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import (
    BackupCompleted,
    BackupRemoved,
    CommandSent,
    Settled,
    Stepped,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import readdressed_members
from etcdmesos.simulation.oracles.restore_ledger import decode_backup_command
from etcdmesos.simulation.simulated.advised_steps import advised_steps


@oracle(Invariant.RESEED, Settled)
def losses_are_admitted(ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that a reseed loses no write that its source member had committed, and none up to the
    revision that it reports as preserved."""
    if fact.keys is None:
        return  # no cluster serves, so there are no keys to check
    # `generation` is that of the cluster which the reseed replaced.
    for generation, reseed in ledger.committed_reseeds.items():
        if ledger.restores.restored_since(reseed.generation):
            continue  # a later restore from a backup may have lost the writes
        chosen = reseed.attempt.seed_snapshot
        for key, write in ledger.acknowledged.items():
            if key in fact.keys or ledger.generation_of_token.get(write.token) != generation:
                continue
            if chosen is not None and 0 < write.index <= chosen.commit_index:
                yield f"{key} is lost, at index {write.index}: the seed had {chosen.commit_index}"
            elif write.revision <= reseed.report.revision:
                claim = f"losses were reported only above revision {reseed.report.revision}"
                yield f"{key} of revision {write.revision} is missing, but {claim}"


# Oracles on liveness.  Once faults stop, the cluster becomes healthy or the status says what it
# waits for.  Only this section defines which unhealthy final states are acceptable.


@oracle(Invariant.LIVENESS, Stepped)
def it_does_not_spin(_ledger: Ledger, fact: Stepped) -> Iterator[str]:
    """Check that timers are set in the future.  Otherwise the scheduler would spin."""
    wake_at = fact.step.wake_at
    if wake_at is not None and wake_at <= fact.now:
        yield f"a timer is set for {wake_at:.3f}, but the time is already {fact.now:.3f}"


@oracle(Invariant.LIVENESS, Settled)
def it_ends_well(ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that a run ends in an acceptable state.

    The cluster is healthy and etcd lists exactly its voters, or no usable copy is left, or it waits
    for an absent operator.  In the last two cases, why() must name the lost members.  After
    more than one disaster, a cluster that is not reported as healthy is only counted.
    """
    if fact.model is None:
        yield "no scheduler is running"
    elif ledger.data.several_disasters and fact.model.phase != "healthy":
        return
    elif problem := liveness_problem(fact, fact.model):
        yield f"{problem}; why() says: {why(fact.model, fact.now)}"


def liveness_problem(fact: Settled, model: Model) -> str:
    """Describe why a run must not end in this state, or return "".

    Each branch is one state in which the scheduler can end, with the excuses that apply to it.
    """
    record = model.record
    if model.phase == "healthy":
        return _healthy_cluster_problem(fact, model)
    if record.has_moved_out:
        if fact.lost_majority:
            return ""  # the cluster has left Mesos, so the scheduler cannot repair it
        serves = fact.keys is not None
        return "" if serves else "the cluster has moved out, but is not serving"
    if problem := _dead_end_problem(fact, model):
        return problem
    if Code.REBUILDING_RECORD in _reason_codes(fact, model):
        return "the record is not rebuilt, although etcd has a leader" if fact.commits else ""
    if _has_reason_to_wait(fact, model):
        return ""
    if model.phase == "restoring":
        # Only an operator can start a scheduler with a newer etcd.
        codes = _reason_codes(fact, model)
        return "" if Code.BACKUP_TOO_NEW in codes else "still restoring"
    if model.phase == "lost" or abandoned_restore_reason(model):
        if problem := _missed_restore_problem(fact, model):
            return problem
        cannot_recover = not fact.rebuildable or _waits_for_absent_operator(fact, model)
        if Code.DATA_DAMAGED in _reason_codes(fact, model) and cannot_recover:
            return ""  # tasks run, but none can start etcd on its data
        if not record.members:
            return ""  # a new cluster has failed to restore its backup, and reports why
    return _lost_members_problem(fact, model)


def _dead_end_problem(fact: Settled, model: Model) -> str:
    """Describe the usable copy beside which the cluster stays down, or return ""."""
    if fact.commits or _waits_for_absent_operator(fact, model):
        return ""
    if fact.rebuildable:
        return f"still {model.phase}, although a member's data is usable"
    return f"still {model.phase}, although a backup is usable" if fact.restorable else ""


def _waits_for_absent_operator(fact: Settled, model: Model) -> bool:
    """Return whether the status advises a step, in a run without an operator to take it."""
    return not fact.operator and bool(advised_steps(model, fact.now))


def _healthy_cluster_problem(fact: Settled, model: Model) -> str:
    """Describe what is wrong with a run that ends in the phase "healthy", or return ""."""
    if blocked_by_data_mismatch(fact, model):
        return ""  # no member may be added or removed
    record = model.record
    listed = (fact.voters, fact.listed)
    expected = record.target_size + _allowed_extra_members(record)
    if None not in listed and listed != (expected, expected):
        return f"reported healthy while etcd lists {fact.voters} voters, {fact.listed} members"
    return _adoption_problem(record)


def _has_reason_to_wait(fact: Settled, model: Model) -> bool:
    """Return whether an unhealthy cluster is blocked by something that the scheduler cannot fix."""
    other_framework_has_same_name = fact.namesake
    if other_framework_has_same_name and Code.CLUSTER_EXISTED in _reason_codes(fact, model):
        return True  # only the operator knows whose data the other framework had
    if _blocked_by_volumes(fact, model) or blocked_by_data_mismatch(fact, model):
        return True
    cannot_start_empty = fact.target_refuses and model.record.origin is Origin.EMPTY
    if cannot_start_empty and Code.CHECKING_FOR_BACKUPS in _reason_codes(fact, model):
        return True  # the target may have an earlier cluster's backups
    # The scheduler refuses to start beside an earlier cluster's backups, even if none is usable.
    needs_restore = {Code.EARLIER_CLUSTER_HAS_BACKUPS, Code.ORIGIN_FLAG_USED}
    return not fact.commits and bool(needs_restore & _reason_codes(fact, model))


def _lost_members_problem(fact: Settled, model: Model) -> str:
    """Describe what is wrong with a run that ends with an unhealthy cluster, or return "".

    Such an end is acceptable if so many members are lost that the scheduler cannot recover by
    itself, and its status names each of them.
    """
    record = model.record
    # A member that is being added has no task to lose yet.  An external member gets a task only
    # when it is declared dead.
    members = [m for m in record.members if m.step is not Step.ADDING and m.tasks]
    lost = [m for m in members if not any(task.id in fact.alive for task in m.tasks)]
    # A member whose IP address has changed cannot vote, but its data allows a reseed.
    readdressed = readdressed_members(record)
    if not (lost or readdressed):
        if fact.lost_majority and _waits_for_absent_operator(fact, model):
            return ""
        return f"still {model.phase}, although no member is lost"
    # A cluster that has served clients must recover if a majority or a usable survivor is left.
    if record.served and not fact.lost_majority:
        return f"still {model.phase}, although a majority of the {fact.voters} voters is left"
    if record.served and len(lost) < len(members) and not _reseed_is_blocked(fact, model):
        return f"still {model.phase}, although a survivor's data allows a reseed"
    if model.phase not in _waiting_phases(fact, model):
        return f"{model.phase} with {len(lost)} of {len(members)} members lost"
    return _unreported_loss_problem(fact, model, lost, readdressed)


def _unreported_loss_problem(
    fact: Settled, model: Model, lost: list[Member], readdressed: set[str]
) -> str:
    """Name the lost or readdressed members that the scheduler's status omits, or return ""."""
    sentence = why(model, fact.now)
    unnamed = [m.name for m in lost if not _mentions_lost_member(model, m, sentence)]
    unnamed += sorted(name for name in readdressed if name not in sentence)
    return f"why() does not say that {', '.join(unnamed)} is lost" if unnamed else ""


def _blocked_by_volumes(fact: Settled, model: Model) -> bool:
    """Return whether old volumes leave no room for a member, and the status says so."""
    # A new cluster may be blocked by the volumes of an earlier framework whose record was lost.
    if model.phase == "bootstrapping":
        waits_for_offers = Code.WAITING_FOR_OFFERS in _reason_codes(fact, model)
        return waits_for_offers and _blames_other_framework(fact, model)
    if model.phase == "restoring" and not model.record.served:
        # So may one that starts from a backup.
        return _blames_other_framework(fact, model)
    # An existing cluster may be blocked by its former members' volumes, if the run has no operator
    # to release them.  Its restore must not wait for that.
    may_stay_blocked = model.phase != "restoring" and not fact.operator
    return may_stay_blocked and Code.DATA_TAKES_ROOM in _reason_codes(fact, model)


def _blames_other_framework(fact: Settled, model: Model) -> bool:
    """Return whether the status says that another framework has reserved what a member needs."""
    return "has reserved" in why(model, fact.now)


def blocked_by_data_mismatch(fact: Settled, model: Model) -> bool:
    """Return whether the voters' data differs, the status says so, and no operator steps in."""
    return (
        fact.split and not fact.operator and Code.NO_MAJORITY_AGREES in _reason_codes(fact, model)
    )


def _reason_codes(fact: Settled, model: Model) -> set[Code]:
    """Return the codes of the reasons that the scheduler's status gives at the end of a run."""
    return {reason.code for reason in reasons(model, fact.now)}


def _allowed_extra_members(record: Record) -> int:
    """Return how many members above the target size are acceptable.

    That is 1 while an adopted cluster of size 1 still has its last member outside Mesos.
    """
    moves_in = record.move is not None and record.move.stage is MoveStage.IN
    return int(moves_in and record.target_size == 1 and len(record.members) > 1)


def _adoption_problem(record: Record) -> str:
    """Describe the members that an adoption has failed to move into Mesos, or return "".

    A move out of Mesos is exempt, because it may wait for the operator for ever.
    """
    if record.move is None or record.move.stage is MoveStage.OUT:
        return ""
    external = len(external_members(record))
    # In the stage IN, the last external member stays until the operator confirms the move.
    allowed = 1 if record.move.stage is MoveStage.IN else 0
    return f"{external} external members remain" if external > allowed else ""


def _missed_restore_problem(fact: Settled, model: Model) -> str:
    """Describe why a cluster without data should have been restored by now, or return ""."""
    abandoned = bool(abandoned_restore_reason(model))
    if model.settings.restore.automatic and not abandoned:
        return f"still {model.phase}, although an automatic restore is due"
    if fact.restored_on_demand and fact.restorable:
        return f"still {model.phase}, although the operator has a backup to restore"
    return ""


def _reseed_is_blocked(fact: Settled, model: Model) -> bool:
    """Return whether no survivor has usable data, or a reseed waits for an absent operator."""
    return not fact.sound or _waits_for_absent_operator(fact, model)


def _waiting_phases(fact: Settled, model: Model) -> tuple[str, ...]:
    """Return the phases in which a cluster that has lost members may wait."""
    if not model.record.served:
        # The scheduler must retry the bootstrap, or mark the cluster as having served.
        return ()
    members = [m for m in model.record.members if m.step is not Step.ADDING]
    if all(model.has_exited(m) or m.name in fact.never_joined for m in members):
        return ("lost",)
    # A change that was in progress when the quorum was lost cannot finish.
    return ("degraded", "reconfiguring")


def _mentions_lost_member(model: Model, member: Member, sentence: str) -> bool:
    """Return whether `sentence` names the member and, unless the cluster is lost, its state."""
    if member.name not in sentence:
        return False
    states = [model.tasks[task.id].state.value for task in member.tasks if task.id in model.tasks]
    return model.phase == "lost" or any(state in sentence for state in states)


# Oracles on backups: their verification, source, retention and schedule.


MIN_RETENTION_SECONDS = 3600.0
SLACK_SECONDS = 30.0
"""The time by which a backup's start or end may be late."""


@oracle(Invariant.BACKUPS, BackupCompleted)
def only_the_sound_count(ledger: Ledger, fact: BackupCompleted) -> Iterator[str]:
    """Check that a verified backup is stored intact, and has every revision published before it
    started."""
    backup = fact.manifest
    stored_intact = fact.sound
    if not stored_intact:
        yield f"{backup.name} is accepted, but the stored file differs from the upload"
        return
    # A `survivor` backup was taken without quorum, so it may be from any member, and out of date.
    if fact.learner and not backup.survivor:
        yield f"{backup.name} is accepted, but was taken from a learner"
    if fact.revision < backup.revision:
        yield f"{backup.name} states revision {backup.revision}, but has {fact.revision}"
    required = ledger.backups.min_revision_by_backup.get(backup.name, 0)
    if not backup.survivor and backup.revision < required:
        yield f"{backup.name} has revision {backup.revision}, but {required} had been published"


@oracle(Invariant.BACKUPS, BackupCompleted)
def survivors_are_marked(ledger: Ledger, fact: BackupCompleted) -> Iterator[str]:
    """Check that exactly the snapshots that were taken without a quorum are marked as such."""
    # Without a quorum, a backup uploads a snapshot that a survivor has kept in its sandbox.
    kept = fact.manifest.name in ledger.backups.from_kept_snapshots
    if kept is not fact.manifest.survivor:
        yield (
            f"{fact.manifest.name} is {'' if kept else 'not '}a survivor's snapshot, "
            "but says otherwise"
        )


@oracle(Invariant.BACKUPS, CommandSent)
def backups_are_of_voters(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that a backup is taken from a recorded voter that has reported every published
    revision."""
    backup = decode_backup_command(fact.command)
    record = ledger.record_of(fact.process)
    if backup is None or isinstance(backup, orders.BackupKept) or record is None:
        return
    if backup.name in ledger.backups.min_revision_by_backup:
        return  # the command is a retry
    member = record.member_of_task(backup.task_id)
    if member is None:
        yield f"{backup.name} is requested from {backup.task_id}, which is not in the record"
        return
    if member.role is not Role.VOTER:
        yield f"{backup.name} is requested from {member.name}, which is a {member.role.value}"
    probe = ledger.knowledge_of(fact.process).last_probes.get(member.name)
    revision = probe.health.revision if probe else -1
    required = ledger.backups.min_revision_by_process.get(fact.process, 0)
    if revision < required:
        yield (
            f"{backup.name} is requested from {member.name}, "
            f"which has revision {revision} of {required}"
        )


@oracle(Invariant.BACKUPS, CommandSent)
def one_backup_at_a_time(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that no backup starts until the previous one is verified or abandoned."""
    in_progress = ledger.backups.in_progress.get(fact.process, "")
    backup = decode_backup_command(fact.command)
    starts_another = backup is not None and backup.name != in_progress
    if in_progress and (starts_another or isinstance(fact.command, PrepareUpload)):
        yield f"another backup starts while {in_progress} is in progress"


@oracle(Invariant.BACKUPS, BackupRemoved)
def old_ones_go_after_newer_ones_count(ledger: Ledger, fact: BackupRemoved) -> Iterator[str]:
    """Check that retention deletes only backups that are over an hour old, and only if a newer one
    is verified and intact.

    It keeps the newest backup that was taken with a quorum, because one that was taken without (a
    survivor's snapshot) may lack acknowledged writes.
    """
    if fact.abandoned:  # this is not retention: the scheduler has given up an unfinished backup
        if fact.was_verified:
            yield f"{fact.name} is abandoned after it was verified"
        return
    # Names begin with the time to the second.
    newer = [
        backup
        for backup in fact.remaining_backups
        if origin_in(backup.name) == origin_in(fact.name) and backup.name > fact.name
    ]
    if not newer:
        yield f"{fact.name} is deleted, but no newer backup is verified and intact"
    had_quorum = fact.was_verified and fact.name not in ledger.backups.taken_without_quorum
    if newer and had_quorum and all(backup.survivor for backup in newer):
        yield f"{fact.name} is deleted, but all newer backups are survivors' snapshots"
    if fact.age <= MIN_RETENTION_SECONDS:
        yield f"{fact.name} is deleted, but is less than an hour old"


@oracle(Invariant.BACKUPS, Settled)
def backups_go_on(ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that, at the end of a run, no backup is stuck and the next is due within an
    interval."""
    settings = ledger.settings.backups
    if settings is None or fact.model is None or fact.model.phase != "healthy":
        return
    view = fact.model.backups
    if view.run is not None and fact.now > view.run.deadline + SLACK_SECONDS:
        yield f"a backup of {view.run.member} never finishes"
    if view.run is None and view.due_at > fact.now + settings.interval + SLACK_SECONDS:
        yield f"the next backup is {view.due_at - fact.now:.0f} s away"
