"""The events, conditions and actions of `statecharts/reseed.yaml`.

Each event is a decision about a reseed.  The actions change the model and its record, and `decide`
then saves the new stage.  `stages.py` sends the commands of that stage.
"""

from collections.abc import Iterable

from attrs import evolve, frozen

from etcdmesos.backups.source import Source
from etcdmesos.cluster.backups.survivor import queue_survivor_backup
from etcdmesos.cluster.queries.addresses import names_at_new_address
from etcdmesos.cluster.queries.busy_members import copy_seconds, is_loading
from etcdmesos.cluster.queries.recovery_attempt import recovery_report, seed_of, stopped_names
from etcdmesos.cluster.queries.revisions import highest_revision, revision_bump
from etcdmesos.cluster.queries.seed_candidates import Candidate, ranked_candidates
from etcdmesos.cluster.reseed.cutover import cut_over
from etcdmesos.cluster.reseed.quorum_watch import clear_quorum_loss, reset_quorum_loss_timer
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.state.model import Context, Model, WriteProbeView
from etcdmesos.cluster.state.observations import NEVER_PROBED
from etcdmesos.cluster.state.record import MAX_RECOVERY_HISTORY
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage, SeedSnapshot
from etcdmesos.cluster.state.restore import (
    NO_DETAILS,
    RestoreDetails,
    RestorePoint,
    Rollback,
)
from etcdmesos.cluster.steps.decisions import Decision, Machine
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class Begun(Decision):
    """Quorum is lost and a reseed is allowed, or a rollback is ready to stop the members.

    The fields become those of the `Reseed`.
    """

    why: str
    allow_unproven: bool
    by_operator: bool
    requested_seed: str = ""
    restore_point: RestorePoint | None = None
    undo_backup: str = ""
    details: RestoreDetails = NO_DETAILS


@frozen(kw_only=True)
class OperatorRequested(Decision):
    """The operator asks to continue the attempt, although unreachable members may still serve."""

    why: str
    member: str


@frozen(kw_only=True)
class Measured(Decision):
    """Every member that responds has saved a snapshot, failed, or timed out."""


@frozen(kw_only=True)
class HoldUnconfirmed(Decision):
    """These executors have not confirmed in time that etcd is stopped."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class CopyNeeded(Decision):
    """The best candidate has no snapshot yet, so it must copy its data or fetch the backup."""

    member: str
    proven: bool


@frozen(kw_only=True)
class Copied(Decision):
    """The candidate now has a snapshot."""


@frozen(kw_only=True)
class UndoSaved(Decision):
    """This backup undoes the rollback."""

    backup: str
    warning: str = ""
    """This text says which acknowledged writes the backup may lack, or is "" if it has all."""


@frozen(kw_only=True)
class ExtensionNeeded(Decision):
    """The change log has revisions that the best candidate's snapshot lacks."""

    member: str


@frozen(kw_only=True)
class Extended(Decision):
    """The candidate has extended its snapshot, or has stopped trying."""


@frozen(kw_only=True)
class BackupDropped(Decision):
    """The candidate cannot fetch the snapshot that was built from a backup and the change log."""

    why: str = ""
    """If set, this text says why no other such snapshot will be built."""


@frozen(kw_only=True)
class CandidateFailed(Decision):
    """A member, a backup, or a part of the change log cannot be used for the seed."""

    member: str
    why: str


@frozen(kw_only=True)
class BackupPreferred(Decision):
    """A verified backup is newer than every survivor."""

    point: RestorePoint


@frozen(kw_only=True)
class SeedChosen(Decision):
    """The best candidate has a snapshot, and may become the cluster."""

    candidate: Candidate
    proven: bool
    """No second cluster can serve."""


@frozen(kw_only=True)
class SeedFailed(Decision):
    """The seed did not become a cluster."""

    why: str


@frozen(kw_only=True)
class SeedVerified(Decision):
    """The seed is the only member and the leader of a new cluster, and commits writes."""


@frozen(kw_only=True)
class ReleaseNeeded(Decision):
    """The attempt stops without a new cluster, so the members restart with their own data."""

    why: str


@frozen(kw_only=True)
class QuorumReturned(ReleaseNeeded):
    """The old quorum is back."""


@frozen(kw_only=True)
class MajorityIntact(ReleaseNeeded):
    """The held members may form a quorum once they are restarted."""


@frozen(kw_only=True)
class Abandoned(ReleaseNeeded):
    """No member can become the seed."""


@frozen(kw_only=True)
class ReleaseUnconfirmed(Decision):
    """These executors have not confirmed in time that etcd may run again."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class Released(Decision):
    """No member is held any more."""


@frozen(kw_only=True)
class AllMembersExited(Decision):
    """Every member has exited.  No survivor is left, so they are better restarted on their data."""


@frozen(kw_only=True)
class ClusterRestored(Decision):
    """Every member has exited, and the cluster is restored from a backup instead."""


def record_attempt(context: Context) -> Context:
    """Save a new reseed in the record, before any command is sent to an executor."""
    begun = event_of(context, Begun)
    model = context.model
    generation = model.record.next_generation
    reseed = Reseed(
        generation=generation,
        stage=ReseedStage.MEASURING,
        began=model.unix_time(context.now),
        why=begun.why,
        by_operator=begun.by_operator,
        allow_unproven=begun.allow_unproven,
        requested_seed=begun.requested_seed,
        restore_point=begun.restore_point,
        undo_backup=begun.undo_backup,
        undo_pending=bool(begun.undo_backup),
        details=begun.details,
    )
    highest = highest_revision(model)
    # If this reseed finds a majority with intact data, it first tries to restart them, once.  That
    # would not help an etcd that is still loading, so count it as already restarted.
    context = _mark_restarted(
        context, (m.name for m in model.record.members if is_loading(model, m))
    )
    # Forget which backup the last attempt could not read, so that this one tries it again.
    return context.update(unread_backup=None).update_record(
        reseed=reseed, attempted_generation=generation, highest_revision=highest
    )


def record_operator_request(context: Context) -> Context:
    """Save the operator's request to continue the reseed, even if unreachable members may serve."""
    request = event_of(context, OperatorRequested)
    if request.member and not _current_reseed(context).cluster_was_serving:
        # The operator wants that member's own data, so forget any backup that was chosen instead.
        context = context.update_reseed(restore_point=None, survivor_revision=0)
    return context.update_reseed(
        why=request.why, by_operator=True, allow_unproven=True, requested_seed=request.member
    )


def rule_out_unconfirmed(context: Context) -> Context:
    """Exclude from the reseed the members that did not confirm that their etcd has stopped.

    They may still vote, so they are listed as unconfirmed, which gets their tasks killed.
    """
    reseed = _current_reseed(context)
    names = event_of(context, HoldUnconfirmed).members
    return context.update_reseed(
        failures={
            **reseed.failures,
            **dict.fromkeys(names, "did not confirm that etcd is stopped"),
        },
        unconfirmed_members=(*reseed.unconfirmed_members, *names),
    )


def rule_out_candidate(context: Context) -> Context:
    """Record why the reseed cannot use a member, a backup or a part of the change log."""
    failed = event_of(context, CandidateFailed)
    failures = {**_current_reseed(context).failures, failed.member: failed.why}
    # Clear the choice of the member that starts the new cluster.
    return context.update_reseed(failures=failures, seed="")


def choose_member_to_copy(context: Context) -> Context:
    """Record which member prepares the reseed's snapshot, from its own data or from a backup."""
    needed = event_of(context, CopyNeeded)
    return context.update_reseed(seed=needed.member, proven_stopped=needed.proven)


def record_undo(context: Context) -> Context:
    """Save which backup can undo a restore over the running cluster, and any warning about it.

    Such a restore runs as a reseed, which has an undo backup of the replaced data.
    """
    saved = event_of(context, UndoSaved)
    details = _current_reseed(context).details
    caveat = "; ".join(filter(None, [details.caveat, saved.warning]))
    # `seed` is whichever member the reseed is working on.  The one to restore is not yet chosen.
    return context.update_reseed(
        undo_backup=saved.backup,
        undo_pending=False,
        seed="",
        details=evolve(details, caveat=caveat),
    )


def choose_backup(context: Context) -> Context:
    """Have the reseed start from a backup that is newer than any surviving member's data."""
    point = event_of(context, BackupPreferred).point
    best_survivor = ranked_candidates(context.model)[0]
    # `moment` is how far the change log was replayed into the backup.  If it was, save where the
    # members' data ended, so that the history can show how many revisions were recovered.
    uses_change_log = point.moment is not None
    survivor_revision = best_survivor.own_revision if uses_change_log else 0
    return context.update_reseed(restore_point=point, survivor_revision=survivor_revision)


def drop_backup(context: Context) -> Context:
    """Forget the backup that the reseed was to start from, so that it chooses its data again.

    If the event gives a reason, it is saved as a failure.  That keeps this reseed from trying again
    to replay the change log into a backup.
    """
    why = event_of(context, BackupDropped).why
    failures = _current_reseed(context).failures
    if why:
        failures = {**failures, change_log.BACKUP_REPLAY_FAILED: why}
    return context.update_reseed(
        restore_point=None, survivor_revision=0, seed="", failures=failures
    )


def choose_member_to_extend(context: Context) -> Context:
    """Record which member must add the change log's newer writes to its snapshot for the reseed."""
    return context.update_reseed(seed=event_of(context, ExtensionNeeded).member)


def clear_choice(context: Context) -> Context:
    """Forget which member was to start the new cluster, so that the reseed chooses again."""
    return context.update_reseed(seed="")


def choose_seed(context: Context) -> Context:
    """Record the member that will start the new cluster (the seed), and the snapshot it will use.

    A snapshot of its own data is also queued for upload as a backup.
    """
    event = event_of(context, SeedChosen)
    context = _record_change_log_result(context, event.candidate)
    model = context.model
    best = event.candidate
    snapshot = event.candidate.snapshot
    assert snapshot is not None
    has_uncommitted_writes = snapshot.committed_revision < snapshot.revision
    chosen = SeedSnapshot(
        sha256=snapshot.sha256,
        revision=snapshot.revision,
        commit_index=best.log_position.commit_index,
        last_index=best.log_position.last_index,
        last_term=best.log_position.last_term,
        tail=snapshot.tail if has_uncommitted_writes else None,
        bump=revision_bump(model, snapshot.revision, _current_reseed(context).generation),
    )
    report = recovery_report(model, best.member)
    uses_own_data = _current_reseed(context).restore_point is None
    # A backup must have only committed writes, as the change log may continue it.  It must also
    # continue the backups of its generation.
    continues_backups = not (best.member.is_recalled or model.record.lost_revision)
    if uses_own_data and chosen.tail is None and continues_backups:
        term = report.term if report else 0
        context = queue_survivor_backup(context, best.member, snapshot, term)
    context = context.update_reseed(
        seed=best.member.name, proven_stopped=event.proven, seed_snapshot=chosen
    )
    return _reset_write_probe(context)


def _record_change_log_result(context: Context, best: Candidate) -> Context:
    """Save, for the operator, which revisions the change log recovered, and why any are missing.

    `best` is the surviving member that the reseed has chosen to start the new cluster.
    """
    model = context.model
    reseed = _current_reseed(context)
    assert best.snapshot is not None
    if reseed.cluster_was_serving:
        return context  # this is a restore over a running cluster, which recovers no newer writes
    uses_own_data = reseed.restore_point is None
    if uses_own_data:
        context = context.update_reseed(survivor_revision=_revision_before_extension(model, best))
    highest = max(model.record.highest_revision, change_log.last_revision(model))
    fault = change_log.describe_log_faults(model, best.member)
    return context.update_record(highest_revision=highest).update_reseed(log_fault=fault)


def _revision_before_extension(model: Model, best: Candidate) -> int:
    """Return the revision of a survivor's snapshot before the change log was replayed into it.

    Return 0 if there was no replay, or if it did not change the revision.
    """
    report = recovery_report(model, best.member)
    original, extended = (report.snapshot, report.extended) if report else (None, None)
    if original is None or extended is None or extended.revision == original.revision:
        return 0
    if extended.revision > original.revision:
        return original.revision
    # The change log has replaced the snapshot's uncommitted revisions with fewer committed ones.
    return original.committed_revision


def make_seed_the_cluster(context: Context) -> Context:
    """Finish the reseed: replace the old cluster with the one that the chosen member started."""
    reseed = _current_reseed(context)
    seed = context.model.record.member(reseed.seed)
    assert seed is not None
    return cut_over(context, reseed, seed)


def discard_failed_seed(context: Context) -> Context:
    """Rule out the member that failed to start the new cluster (the seed), and prepare to retry."""
    reseed = _current_reseed(context)
    why = event_of(context, SeedFailed).why
    failure = {reseed.seed: why}  # the key is the source of data that must not be tried again
    chosen_by_operator = bool(reseed.requested_seed)
    used_change_log = bool(reseed.survivor_revision)
    if chosen_by_operator and used_change_log:
        # No other member will be tried.  Blame the change log, as the snapshot may work without it.
        failure = {
            change_log.SNAPSHOT_REPLAY_FAILED: (
                f"produced a seed member that failed: {reseed.seed} {why}"
            )
        }
    if reseed.restarted and reseed.seed in names_at_new_address(context.model):
        # This task would go back to the old cluster's data, and run etcd at the wrong address.
        # Unconfirmed members are killed, and this one's next task will keep etcd stopped.
        context = context.update_reseed(
            unconfirmed_members=(*reseed.unconfirmed_members, reseed.seed)
        )
    context = _start_new_generation(_note_abandoned_seed(context, reseed)).update_reseed(
        failures={**reseed.failures, **failure},
        failed_seeds=(*reseed.failed_seeds, reseed.seed),
        seed="",
        seed_snapshot=None,
        restarted=False,
    )
    return _reset_write_probe(context)


def _note_abandoned_seed(context: Context, reseed: Reseed) -> Context:
    """Save that the seed was given up, and forget whose data its member had when last seen."""
    record = context.model.record
    generations = (*record.abandoned_seeds, reseed.generation)[-MAX_RECOVERY_HISTORY:]
    if seed := seed_of(record):
        context = context.update_task_view(
            seed.tasks[-1].id, copy_report=None, recovery_report=None
        )
    context = context.update_member_view(reseed.seed, latest=None)
    return context.update_record(abandoned_seeds=generations)


def release_members(context: Context) -> Context:
    """Abandon the reseed, and let all members start etcd on their own data again.

    This only updates the state.  It begins a new generation, so that executors ignore the reseed's
    earlier commands if they arrive late.
    """
    why = event_of(context, ReleaseNeeded).why
    point = _current_reseed(context).restore_point
    if point is not None and _current_reseed(context).cluster_was_serving:
        # This reseed was a restore over a running cluster, so report that restore as failed.
        failed_rollback = Rollback(source=Source(name=point.name), since=context.now, failure=why)
        context = context.update(rollback=failed_rollback)
    if stopped := stopped_names(context.model):
        # Probes and writes from before the members were stopped do not show that they serve again.
        context = _reset_write_probe(context)
        for name in sorted(stopped):
            context = context.update_member_view(name, **NEVER_PROBED)
    context = _start_new_generation(reset_quorum_loss_timer(context))
    return context.update_reseed(
        unconfirmed_members=(),
        seed="",
        seed_snapshot=None,
        why=why,
        details=NO_DETAILS,
        undo_pending=False,
    )


def remember_restarts(context: Context) -> Context:
    """Remember that the stopped members are being restarted, in the hope that they form a quorum.

    If they do not, the next reseed goes ahead instead of restarting them again.
    """
    return _mark_restarted(context, stopped_names(context.model))


def _mark_restarted(context: Context, names: Iterable[str]) -> Context:
    """Remember that these members' etcd was restarted during the current loss of quorum.

    The time to copy the data serves as the estimate for loading it.  An earlier estimate is kept.
    """
    seconds = copy_seconds(context.model)
    for name in names:
        if context.model.member_view(name).intact_restart_seconds is None:
            context = context.update_member_view(name, intact_restart_seconds=seconds)
    return context


def count_failure(context: Context) -> Context:
    """Count an abandoned reseed and save why it failed, so that the next reseed waits longer."""
    why = event_of(context, Abandoned).why
    failures = context.model.record.reseed_failures + 1
    return context.update_record(
        reseed_failures=failures, last_reseed_failure=f"an attempt in which {why}"
    )


def stop_awaiting_release(context: Context) -> Context:
    """Stop waiting for the executors that have not confirmed that etcd may run again."""
    names = event_of(context, ReleaseUnconfirmed).members
    # The reseed waits for no member that is listed as unconfirmed.
    return context.update_reseed(
        unconfirmed_members=(*_current_reseed(context).unconfirmed_members, *names)
    )


def reset_failure_timers(context: Context) -> Context:
    """Treat all members as just started, so that none is replaced for having been stopped."""
    return context.update_member_views(
        failing_since=None, next_probe_at=context.now, disconnected_since=None
    )


def _current_reseed(context: Context) -> Reseed:
    reseed = context.model.record.reseed
    assert reseed is not None
    return reseed


def _start_new_generation(context: Context) -> Context:
    """Give the reseed a new generation number, so that executors ignore its earlier commands."""
    generation = context.model.record.next_generation
    context = context.update_record(attempted_generation=generation)
    return context.update_reseed(generation=generation)


def _reset_write_probe(context: Context) -> Context:
    """Forget the last test write: a write from before etcd stopped does not show that it serves."""
    return context.update(write_probe=WriteProbeView())


def is_rollback(context: Context) -> bool:
    """Return whether the reseed that is beginning restores a backup over a running cluster."""
    return event_of(context, Begun).restore_point is not None


RESEED: Machine[Context] = Machine(
    "reseed",
    conditions={"is_rollback": is_rollback},
    actions={
        action.__name__: action
        for action in (
            record_attempt,
            record_operator_request,
            rule_out_unconfirmed,
            rule_out_candidate,
            choose_member_to_copy,
            record_undo,
            choose_backup,
            drop_backup,
            choose_member_to_extend,
            clear_choice,
            choose_seed,
            make_seed_the_cluster,
            discard_failed_seed,
            release_members,
            clear_quorum_loss,
            remember_restarts,
            count_failure,
            stop_awaiting_release,
            reset_failure_timers,
        )
    },
)
