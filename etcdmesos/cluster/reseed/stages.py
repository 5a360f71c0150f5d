"""Begins a reseed when quorum is lost, and runs it stage by stage.

Each stage is saved before its commands are sent.  Every step examines the whole model: the saved
stage, the executors' reports, and whether the old quorum is back.  Another scheduler can therefore
resume the reseed at any point.  The decisions made here are the events of
`statecharts/reseed.yaml`.
"""

import math
from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster.queries.known_backups import restore_advice
from etcdmesos.cluster.queries.leftovers import former_survivors
from etcdmesos.cluster.queries.members import (
    ETCD_STOPPED_STATES,
    all_members_exited,
    only_learners_reason,
    reachable_members,
)
from etcdmesos.cluster.queries.missing_data import is_searching_for_data
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost, majority_reachable
from etcdmesos.cluster.queries.recovery_attempt import (
    command_failure,
    members_needing_snapshot,
    members_not_stopped,
    recovery_report,
    reports_state,
    reseed_pending,
    seed_of,
    seed_started,
    unreleased_members,
)
from etcdmesos.cluster.queries.seed_candidates import ranked_candidates
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import decisions as d
from etcdmesos.cluster.reseed import last_writes, undo
from etcdmesos.cluster.reseed.decisions import RESEED, Begun
from etcdmesos.cluster.reseed.former_members import recall_former_members
from etcdmesos.cluster.reseed.newer import (
    check_newer_backup,
    is_reading_newer_copy,
    publish_changes,
    retry_failed_reads,
    search_change_log,
)
from etcdmesos.cluster.reseed.orders import (
    command_timed_out,
    last_command_is,
    send_executor_commands,
)
from etcdmesos.cluster.reseed.quorum_watch import track_quorum_loss
from etcdmesos.cluster.reseed.seed import SeedFailure, check_seed, plan_verification
from etcdmesos.cluster.reseed.timeouts import copy_timeout, measure_timeout, seed_timeout
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.safety.acts import (
    BeginReseed,
    ChooseSeed,
    StopOldCluster,
    Wait,
)
from etcdmesos.cluster.state.model import Context, Model, ReseedView
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.steps.decisions import Decision, NotYet, decide
from etcdmesos.cluster.steps.snapshot_download import publish_snapshot, revoke_download_url
from etcdmesos.cluster.storage.missing_data import search_for_data_if_awaited
from etcdmesos.cluster.tasks.stopping import stop_tasks
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def plan_reseed(context: Context) -> Context:
    """Apply the next decision about the reseed, or else send the commands of its current stage."""
    context = _update_stage_timer(context)
    reseed = context.model.record.reseed
    if reseed is None:
        return context
    context = last_writes.await_final_revision(_kill_unconfirmed_members(context, reseed))
    outcome = _next_decision(context, reseed)
    if isinstance(outcome, Decision):
        return decide(RESEED, context, outcome).wake_by(context.now + NEXT_STEP_DELAY).check_again()
    context = context if outcome.until is None else context.wake_by(outcome.until)
    context = _prepare_seed_data(context, reseed, outcome.blocker)
    context = _verify_started_seed(context)
    return send_executor_commands(context)


def _prepare_seed_data(context: Context, reseed: Reseed, blocker: Reason | None) -> Context:
    """Upload, publish or search for the data that the reseed's current stage needs.

    `blocker` is what the stage is waiting for, if that is known.
    """
    if reseed.stage is ReseedStage.COPYING and reseed.undo_pending:
        # A restore over a running cluster first backs up the data that it will replace.
        context = undo.plan_upload(context, reseed)
    elif reseed.stage is ReseedStage.COPYING and reseed.restore_point is not None:
        # The reseed uses a backup, which the chosen member must be able to download.
        context = publish_snapshot(
            context,
            reseed.restore_point,
            _stage_deadline(context.model, copy_timeout(context.model)),
        )
    if reseed.stage is ReseedStage.HOLDING:
        # While etcd is kept stopped, look for data that is newer than the survivors'.
        context = search_for_data_if_awaited(context, blocker)
        context = search_change_log(context)
        context = check_newer_backup(context)
    if reseed.stage is ReseedStage.EXTENDING:
        # The chosen member downloads the change log's later writes, to add them to its snapshot.
        context = publish_changes(context)
    return context


def _update_stage_timer(context: Context) -> Context:
    """Track how long this scheduler has observed the reseed's current stage without interruption.

    The timer restarts when the stage changes, and after a gap in observation.
    """
    model = context.model
    now = context.now
    reseed = context.model.record.reseed
    stage = (reseed.generation, reseed.stage) if reseed is not None else None
    view = model.reseed_view
    if view.stage != stage:
        context = revoke_download_url(context)
        view = ReseedView(stage=stage, since=now)
    elif now - view.seen_at > model.settings.watch_gap:
        view = ReseedView(stage=stage, since=now)
    context = context.update(reseed_view=evolve(view, seen_at=now))
    # Wake up often enough that an idle period is not taken for a gap.
    return context.wake_by(now + model.settings.watch_gap / 2)


def reset_stage_timers(context: Context) -> Context:
    """Make the stage timers of a reseed or restore restart when the scheduler next plans.

    Time in which the scheduler is disconnected must not count towards a stage's timeout.
    """
    model = context.model
    if model.reseed_view.stage is None and model.restore_view.stage is None:
        return context
    # A `seen_at` of -inf looks like a gap in observation, which restarts a timer.
    return context.update(
        reseed_view=evolve(model.reseed_view, seen_at=-math.inf),
        restore_view=evolve(model.restore_view, seen_at=-math.inf),
    )


def _kill_unconfirmed_members(context: Context, reseed: Reseed) -> Context:
    """Kill at once the tasks whose executors did not confirm that etcd is stopped."""
    unconfirmed = (
        m for m in reachable_members(context.model) if m.name in reseed.unconfirmed_members
    )
    return stop_tasks(context, unconfirmed, force=True)


def _verify_started_seed(context: Context) -> Context:
    """Check that the first member of the new cluster serves, once that member has started."""
    seed = seed_of(context.model.record)
    if seed is None or not seed_started(context.model, seed):
        return context
    return plan_verification(context, seed)


def _finish_abandoned_reseed(context: Context) -> Context:
    """Remove an abandoned reseed from the record once all members may run etcd again."""
    reseed = context.model.record.reseed
    if (
        reseed is None
        or reseed.stage is not ReseedStage.RELEASING
        or unreleased_members(context.model)
    ):
        return context
    return decide(RESEED, context, d.Released())


# The next decision in each stage


def _next_decision(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Return the next decision about the reseed, or NotYet.

    The reasons to abandon the reseed are checked before the rules of its current stage.
    """
    model = context.model
    if all_members_exited(model) and reseed.stage is not ReseedStage.SEEDING:
        return d.AllMembersExited()
    still_preparing = reseed.stage not in (ReseedStage.SEEDING, ReseedStage.RELEASING)
    if still_preparing:
        early_end = _decide_to_end_early(context, reseed)
        if early_end is not None:
            return early_end
    return _DECIDE_BY_STAGE[reseed.stage](context, reseed)


def _decide_to_end_early(context: Context, reseed: Reseed) -> Decision | None:
    """Return the decision to end a reseed that has become needless or impossible, or None."""
    model = context.model
    # A reseed also serves to restore a backup over a serving cluster.  A quorum does not end that,
    # nor the reseed of a cluster that has lost revisions.
    replaces_quorum = reseed.cluster_was_serving or model.record.lost_revision
    if not replaces_quorum and not is_quorum_lost(model, context.now):
        return d.QuorumReturned(why="the cluster has regained quorum")
    # A returning majority ends an automatic reseed.  A reseed that the operator requested ends
    # only if lost data has also turned up, because the operator could not know of that data.
    lost_data_found_at, stage_began_at = model.member_returned_at, model.reseed_view.since
    data_returned = lost_data_found_at >= stage_began_at
    if (data_returned or not reseed.by_operator) and _majority_returned(model):
        return d.QuorumReturned(why="enough members have returned to form a quorum")
    if model.settings.artifacts.restorer is None:
        return d.Abandoned(why="this scheduler cannot restore snapshots")
    return None


def _majority_returned(model: Model) -> bool:
    """Return whether a majority is reachable now, but was not when the current reseed began."""
    watch = model.quorum_watch
    majority_was_missing = watch is not None and watch.majority_reachable_since is None
    return majority_was_missing and majority_reachable(model)


def _stage_deadline(model: Model, timeout: float) -> float:
    """Return the time at which the reseed's current stage will have lasted `timeout` seconds."""
    return model.reseed_view.since + timeout


def _confirmation_timeout(model: Model) -> float:
    """Return how many seconds an executor may take to confirm a command, such as to stop etcd."""
    return model.settings.grace + model.settings.hold_patience


def _decide_in_measuring(context: Context, _: Reseed) -> Decision | NotYet:
    """Continue the reseed once each responding member saved a snapshot, failed or timed out."""
    deadline = _stage_deadline(context.model, measure_timeout(context.model))
    if members_needing_snapshot(context.model) and context.now < deadline:
        return NotYet(deadline)
    return d.Measured()


def _decide_in_holding(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Decide the reseed's next step in the stage that stops (holds) etcd on all reachable members.

    The reseed is abandoned if no member may start the new cluster in time.
    """
    model = context.model
    timeout = _confirmation_timeout(context.model)
    reachable = reachable_members(model)
    running = members_not_stopped(model)
    # The unconfirmed members have already timed out, and are being killed.
    unconfirmed = [m for m in running if m.name not in reseed.unconfirmed_members]
    if not all(command_timed_out(context, member, timeout) for member in unconfirmed):
        return NotYet()  # `send_executor_commands` sets the timer
    # If no executor has confirmed, the commands probably do not arrive at all.  Killing the
    # unconfirmed members would then stop the whole cluster.
    if unconfirmed and len(running) == len(reachable):
        return d.Abandoned(why="no executor confirmed that etcd is stopped")
    if unconfirmed:
        return d.HoldUnconfirmed(members=tuple(member.name for member in unconfirmed))
    outcome = decide_after_stop(model, reseed, context.now)
    if isinstance(outcome, Decision):
        return outcome
    return _wait_or_abandon(context, reseed, outcome)


def _wait_or_abandon(context: Context, reseed: Reseed, wait: Wait) -> Decision | NotYet:
    """Wait until a stopped member may start the new cluster, or abandon the reseed.

    `wait` says why none may start it yet.  If it has a deadline, only that one counts.  Otherwise
    the stage's timeout applies, but a download or a search for data may finish first.
    """
    model = context.model
    if wait.until is None:
        if is_reading_newer_copy(model):
            return NotYet()  # a download has its own timeout
        if any(is_searching_for_data(model, member) for member in model.record.members):
            # The search needs no timeout, because the agent stops a task that does not start.
            return NotYet()
    # If a serving cluster was stopped to restore a backup, waiting prolongs a needless outage.
    extra_wait = 0.0 if reseed.cluster_was_serving else model.settings.reseed_timeout
    deadline = wait.until or _stage_deadline(model, _confirmation_timeout(model) + extra_wait)
    # Waiting does not remove these blockers.  If a newer copy of the data could not be used, the
    # next reseed tries it again.
    at_once = (Code.COPY_NEWER, Code.COPY_JUST_LOST, Code.COPY_AWAY, Code.AUTO_RESEED_DISABLED)
    if context.now < deadline and wait.reason.code not in at_once:
        return NotYet(deadline, wait.reason)
    return d.Abandoned(why=f"no seed member could start: {wait.reason}")


def decide_after_stop(model: Model, reseed: Reseed, now: float) -> Decision | Wait:
    """Return the reseed's next step, or what to wait for, once the reachable members are stopped.

    The best surviving member is chosen to start the new cluster.  Before that, it gets a snapshot
    if it has none, and any newer revisions from the change log are added to the snapshot.
    """
    # Unreachable members may still run.  Ask whether the old cluster may be treated as stopped.
    stop_verdict = gate.permit(model, StopOldCluster(), now)
    if isinstance(stop_verdict, Wait):
        intact = stop_verdict.reason.code is Code.MAJORITY_INTACT
        return d.MajorityIntact(why=str(stop_verdict.reason)) if intact else stop_verdict
    if not reachable_members(model):
        # It may, but there is no member to start from.  Meanwhile, show why it was permitted.
        return Wait(stop_verdict.reason or Reason(Code.NO_SECOND_CLUSTER))
    proven = not stop_verdict.unproven  # whether it is certain that the old cluster cannot serve
    if reseed.undo_pending:
        # A restore over a running cluster first backs up the data that it will replace.
        return undo.choose_undo_source(model, reseed, now, proven=proven)
    return _choose_best_survivor(model, reseed, now, proven=proven)


def _choose_best_survivor(
    model: Model, reseed: Reseed, now: float, *, proven: bool
) -> Decision | Wait:
    """Choose the member that starts the new cluster, or first have its snapshot made or extended.

    `proven` says whether it is certain that the old cluster cannot serve.
    """
    best = next(iter(ranked_candidates(model)), None)
    if best is None:
        corrupt = tuple(member.name for member in reachable_members(model) if member.corrupt)
        if corrupt and not reseed.failures:
            return d.Abandoned(
                why=str(Reason(Code.ONLY_CORRUPT_LEFT, members=corrupt, **restore_advice(model)))
            )
        return d.Abandoned(why=_no_candidate_reason(reseed))
    if all(candidate.learner for candidate in ranked_candidates(model)) and not reseed.by_operator:
        return d.Abandoned(why=str(only_learners_reason([best.member])))
    if best.snapshot is None:
        return d.CopyNeeded(member=best.member.name, proven=proven)
    verdict = gate.permit(model, ChooseSeed(best.member, best.snapshot, best.log_position), now)
    if not isinstance(verdict, Wait):
        return d.SeedChosen(candidate=best, proven=proven)
    if verdict.reason.code is Code.LOG_NEWER:
        return d.ExtensionNeeded(member=best.member.name)
    return verdict


def _no_candidate_reason(reseed: Reseed) -> str:
    """Return a text that says why none of the members can start the reseed's new cluster."""
    failures = "; ".join(f"{name} {why}" for name, why in reseed.failures.items())
    return f"no candidate was left ({failures or 'no member could be stopped'})"


def _decide_in_copying(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Wait until the member chosen for the reseed has a snapshot, or rule it out if that fails."""
    if reseed.undo_pending:
        # This snapshot only backs up the data that a restore will replace.
        return undo.decide_during_undo_backup(context, reseed)
    model = context.model
    member = context.model.record.member(reseed.seed)
    timeout = copy_timeout(model)
    # The member either snapshots its own data, or downloads a backup.
    uses_own_data = reseed.restore_point is None
    command_type = orders.MeasureCopy if uses_own_data else orders.FetchBackup
    deadline = _stage_deadline(model, timeout)
    if member is None or model.has_exited(member):
        why = "exited while its data was being copied"
    elif not _is_stopped_or_reachable(model, member):
        why = "became unreachable while its data was being copied"
    elif reports_state(model, member, ExecutorState.HELD) and _has_snapshot(model, member):
        return d.Copied()
    elif error := command_failure(recovery_report(model, member), command_type):
        why = f"could not be copied: {error}" if uses_own_data else f"has no backup: {error}"
    elif context.now < deadline:
        return NotYet(deadline)
    else:
        why = f"had no snapshot after {timeout:g} s"
    if member is not None and _was_last_chance_for_change_log(model, reseed, member):
        # Give up the backup instead of the only member that is left to reseed from.
        return d.BackupDropped(why=f"did not reach {member.name}, which {why}")
    return d.CandidateFailed(member=reseed.seed, why=why)


def _is_stopped_or_reachable(model: Model, member: Member) -> bool:
    """Return whether `member` has reported that its etcd is stopped, or can be reached."""
    return reports_state(model, member, *ETCD_STOPPED_STATES) or member in reachable_members(model)


def _was_last_chance_for_change_log(model: Model, reseed: Reseed, member: Member) -> bool:
    """Return whether a failed download by `member` was the last way to use the change log.

    The log can be replayed into a member's snapshot, or else into a backup that a member downloads.
    No way is left if the first has failed, and no other member can try the second.
    """
    # `choose_backup` sets `survivor_revision` only if the log was replayed into the backup.
    backup_uses_change_log = bool(reseed.survivor_revision)
    is_fallback = change_log.SNAPSHOT_REPLAY_FAILED in reseed.failures and backup_uses_change_log
    candidate_members = [candidate.member for candidate in ranked_candidates(model)]
    only_candidate = candidate_members == [member] and member in reachable_members(model)
    return is_fallback and only_candidate and last_command_is(model, member, orders.FetchBackup)


def _decide_in_extending(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Wait until the chosen member has added the change log to its snapshot, or has failed to.

    `Extended` only ends this stage, even if nothing was added.  After a failover, the new scheduler
    lets the member finish, and then searches the change log itself.
    """
    model = context.model
    member = context.model.record.member(reseed.seed)
    if member is None or model.has_exited(member):
        return d.CandidateFailed(
            member=reseed.seed, why="exited while its snapshot was being extended"
        )
    if member not in reachable_members(model):
        return d.Extended()  # leave this stage, and compare the remaining candidates
    # `search.continuation` is the range of revisions to add to the snapshot.
    search = change_log.search_result_for(model, member)
    report = recovery_report(model, member)
    idle = reports_state(model, member, ExecutorState.HELD)
    deadline = _stage_deadline(model, copy_timeout(model))
    if search is None:  # an earlier scheduler began this stage
        return d.Extended() if idle or context.now >= deadline else NotYet(deadline)
    extended_snapshot = report.extended if report is not None else None
    if extended_snapshot and extended_snapshot.committed_revision >= search.continuation.last:
        return d.Extended()
    if error := command_failure(report, orders.ExtendSnapshot):
        why = error
    elif idle and command_timed_out(context, member, _confirmation_timeout(model)):
        why = "its executor does not answer"
    elif context.now < deadline:
        return NotYet(deadline)
    else:
        why = f"it took longer than {copy_timeout(model):g} s"
    why = f"could not be added to the snapshot of {member.name}: {why}"
    # `member` may name any source of data.  Rule out the replay of the log, and keep the member.
    return d.CandidateFailed(member=change_log.SNAPSHOT_REPLAY_FAILED, why=why)


def _has_snapshot(model: Model, member: Member) -> bool:
    """Return whether `member` is eligible to start the new cluster, and has a snapshot for that."""
    return any(
        candidate.member == member and candidate.snapshot for candidate in ranked_candidates(model)
    )


def _decide_in_seeding(context: Context, _: Reseed) -> Decision | NotYet:
    """Finish the reseed once the new cluster's first member serves, or give that member up."""
    model = context.model
    seed = seed_of(context.model.record)
    assert seed is not None
    outcome = check_seed(model, seed, model.reseed_view.since, seed_timeout(model), context.now)
    if isinstance(outcome, SeedFailure):
        return d.SeedFailed(why=outcome.why)
    # None means that the member has passed all checks.
    return outcome or d.SeedVerified()


def _decide_in_releasing(context: Context, _: Reseed) -> Decision | NotYet:
    """End an abandoned reseed once each member has confirmed that etcd may run, or has timed out.

    A member that never confirms is later replaced as usual.
    """
    model = context.model
    timeout = _confirmation_timeout(context.model)
    unreleased = unreleased_members(model)
    reachable = reachable_members(model)
    timed_out = [
        m.name for m in unreleased if m in reachable and command_timed_out(context, m, timeout)
    ]
    if len(timed_out) == len(unreleased):
        return d.Released()
    # Stop waiting for the members that have timed out, but keep waiting for the others.
    return d.ReleaseUnconfirmed(members=tuple(timed_out)) if timed_out else NotYet()


_DECIDE_BY_STAGE: Mapping[ReseedStage, Callable[[Context, Reseed], Decision | NotYet]] = {
    ReseedStage.MEASURING: _decide_in_measuring,
    ReseedStage.HOLDING: _decide_in_holding,
    ReseedStage.COPYING: _decide_in_copying,
    ReseedStage.EXTENDING: _decide_in_extending,
    ReseedStage.SEEDING: _decide_in_seeding,
    ReseedStage.RELEASING: _decide_in_releasing,
}


def watch_quorum(context: Context) -> Context:
    """Track a loss of quorum, and begin a reseed when the safety rules (`gate`) allow it."""
    context = track_quorum_loss(_finish_abandoned_reseed(context))
    if context.model.reseed_view.stage is not None:
        context = context.update(reseed_view=ReseedView())  # forget the last reseed's timers
    model = context.model
    quorum_known_lost = model.quorum_watch is not None
    if not quorum_known_lost or reseed_pending(model):
        return context
    verdict = gate.permit(model, BeginReseed(), context.now)
    if isinstance(verdict, Wait):
        # The obstacle may be a backup or change log that the last reseed could not read.
        context = retry_failed_reads(context)
        return context if verdict.until is None else context.wake_by(verdict.until)
    return begin_reseed(context, str(verdict.reason), unproven=verdict.unproven)


def begin_reseed(
    context: Context, why: str, *, unproven: bool, by_operator: bool = False, member: str = ""
) -> Context:
    """Add a new reseed to the record.  `plan_reseed` carries it out.

    With `unproven`, it proceeds even if unreachable members could still serve.  `member` names the
    member to reseed from, or is "" for the best one.  If only former members are left, they are
    recalled first, and the reseed begins in a later step.
    """
    if former_survivors(context.model):
        context = recall_former_members(context, BeginReseed(by_operator=by_operator))
    else:
        begun = Begun(
            why=why, allow_unproven=unproven, by_operator=by_operator, requested_seed=member
        )
        context = decide(RESEED, context, begun)
    return context.wake_by(context.now + NEXT_STEP_DELAY).check_again()


def seed_exited_or_timed_out(model: Model, seed: Member, now: float) -> bool:
    """Return whether `seed`, the member that starts the new cluster, has exited or timed out."""
    return model.has_exited(seed) or now >= _stage_deadline(model, seed_timeout(model))
