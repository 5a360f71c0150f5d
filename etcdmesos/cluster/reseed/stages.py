"""A reseed, stage by stage: each stage is recorded first, and then its orders are sent.

Every turn looks at the whole model: the recorded stage, the executors' reports, and whether the old
quorum is back.  So another scheduler can continue at any point.  The decisions made here are the
events of `statecharts/reseed.yaml`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster.decisions import Decision, NotYet, decide
from etcdmesos.cluster.missing_data import look_if_required
from etcdmesos.cluster.queries.members import (
    STOPPED,
    all_ended,
    only_learners_reason,
    reachable_members,
)
from etcdmesos.cluster.queries.missing_data import is_looking
from etcdmesos.cluster.queries.protections import reseed_timeout
from etcdmesos.cluster.queries.quorum_loss import majority_reachable, quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import (
    awaiting_snapshot,
    command_failure,
    not_held,
    not_released,
    report_of,
    reports_state,
    reseed_pending,
    seed_of,
    seed_started,
)
from etcdmesos.cluster.queries.revisions import raises_revisions
from etcdmesos.cluster.queries.seed_candidates import candidates
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import decisions as d
from etcdmesos.cluster.reseed import undo
from etcdmesos.cluster.reseed.decisions import RESEED, Begun
from etcdmesos.cluster.reseed.newer import (
    check_backup,
    is_reading,
    publish_changes,
    retry_failed_reads,
    search_log,
)
from etcdmesos.cluster.reseed.orders import send_orders, unanswered, was_sent
from etcdmesos.cluster.reseed.quorum_watch import watch
from etcdmesos.cluster.reseed.seed import Failed, judge, plan_verification
from etcdmesos.cluster.reseed.timeouts import copy_limit, measure_limit, seed_limit
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.safety.acts import (
    BeginReseed,
    ChooseSeed,
    StopOldCluster,
    Wait,
)
from etcdmesos.cluster.snapshot_download import end_loan, lend
from etcdmesos.cluster.state.model import Context, Model, ReseedView
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
from etcdmesos.cluster.tasks.stopping import stop_tasks
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState
from etcdmesos.statemachine.context import SOON


def plan_reseed(context: Context) -> Context:
    """Go on to the next stage, or send the orders of the present one."""
    context = _enter(context)
    reseed = context.model.record.reseed
    if reseed is None:
        return context
    context = _end_the_disobedient(context, reseed)
    due = _due(context, reseed)
    if isinstance(due, Decision):
        return decide(RESEED, context, due).wake_by(context.now + SOON).check_again()
    context = context if due.until is None else context.wake_by(due.until)
    if reseed.stage is ReseedStage.COPYING and reseed.undo_pending:
        context = undo.plan_upload(context, reseed)
    elif reseed.stage is ReseedStage.COPYING and reseed.point is not None:
        context = lend(context, reseed.point, _ends_at(context.model, copy_limit(context.model)))
    if reseed.stage is ReseedStage.HOLDING:
        context = check_backup(search_log(look_if_required(context, due.blocker)))
    if reseed.stage is ReseedStage.EXTENDING:
        context = publish_changes(context)
    return send_orders(_verify_the_seed(context))


def _enter(context: Context) -> Context:
    """Measure for how long this scheduler has watched the present stage without a break."""
    model, now, reseed = context.model, context.now, context.model.record.reseed
    stage = (reseed.generation, reseed.stage) if reseed is not None else None
    view = model.reseeding
    if view.stage != stage:
        context, view = end_loan(context), ReseedView(stage=stage, since=now)
    elif now - view.seen_at > model.settings.watch_gap:
        view = ReseedView(stage=stage, since=now)
    context = context.update(reseeding=evolve(view, seen_at=now))
    return context.wake_by(now + model.settings.watch_gap / 2)


def stop_timers(context: Context) -> Context:
    """Time in which this scheduler is not connected counts towards no timeout of a stage."""
    model = context.model
    if model.reseeding.stage is None and model.restoring.stage is None:
        return context
    return context.update(
        reseeding=evolve(model.reseeding, seen_at=-math.inf),
        restoring=evolve(model.restoring, seen_at=-math.inf),
    )


def _end_the_disobedient(context: Context, reseed: Reseed) -> Context:
    """Shut down at once the executors that did not confirm that etcd is stopped."""
    unconfirmed = (m for m in reachable_members(context.model) if m.name in reseed.disobedient)
    return stop_tasks(context, unconfirmed, force=True)


def _verify_the_seed(context: Context) -> Context:
    """Verify a seed that has started."""
    seed = seed_of(context.model.record)
    started = seed is not None and seed_started(context.model, seed)
    return plan_verification(context, seed) if seed is not None and started else context


def forget_the_released(context: Context) -> Context:
    """Take the attempt off the record once no member is held any more."""
    reseed = context.model.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.RELEASING or not_released(context.model):
        return context
    return decide(RESEED, context, d.Released())


# What is due


def _due(context: Context, reseed: Reseed) -> Decision | NotYet:
    model = context.model
    if all_ended(model) and reseed.stage is not ReseedStage.SEEDING:
        return d.NobodyLeft()
    if reseed.stage not in (ReseedStage.SEEDING, ReseedStage.RELEASING):
        if not reseed.living and not quorum_gone(model, context.now):
            return d.QuorumReturned(why="the cluster has regained quorum")
        # The operator's request cannot have covered data that turned up afterwards.
        turned_up = model.turned_up_at >= model.reseeding.since
        if (turned_up or not reseed.by_operator) and _majority_returned(model):
            return d.QuorumReturned(why="enough members have returned to form a quorum")
        if model.settings.artifacts.restorer is None:
            return d.GivenUp(why="this scheduler cannot restore snapshots")
        if reseed.living and not raises_revisions(model):
            return d.GivenUp(why="this scheduler's restore tool cannot bump revisions")
    return _DUE[reseed.stage](context, reseed)


def _majority_returned(model: Model) -> bool:
    """Whether a majority is reachable that was not when the attempt began."""
    before = model.quorum_watch
    return before is not None and before.majority_since is None and majority_reachable(model)


def _ends_at(model: Model, limit: float) -> float:
    """The time at which the present stage will have lasted for `limit` seconds."""
    return model.reseeding.since + limit


def _hold_limit(model: Model) -> float:
    return model.settings.grace + model.settings.hold_patience


def _measuring(context: Context, _: Reseed) -> Decision | NotYet:
    """Go on to the hold once every member that answers has given a snapshot or failed to."""
    ends_at = _ends_at(context.model, measure_limit(context.model))
    return (
        NotYet(ends_at)
        if awaiting_snapshot(context.model) and context.now < ends_at
        else d.Measured()
    )


def _holding(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Go on to the best candidate once all members in reach are held and a seed may start."""
    model, limit = context.model, _hold_limit(context.model)
    reach = reachable_members(model)
    running = not_held(model)
    asked = [m for m in running if m.name not in reseed.disobedient]
    if not all(unanswered(context, member, limit) for member in asked):
        return NotYet()  # `send_orders` sets the timer
    # No order arrives at all, it seems, and killing every member would end the cluster.
    if asked and len(running) == len(reach):
        return d.GivenUp(why="no executor confirmed that etcd is stopped")
    if asked:
        return d.HoldUnconfirmed(members=tuple(member.name for member in asked))
    due = next_in_hold(model, reseed, context.now)
    if isinstance(due, Decision):
        return due
    if due.until is None and is_reading(model):
        return NotYet()  # a download has its own timeout
    if due.until is None and any(is_looking(model, member) for member in model.record.members):
        return NotYet()  # the agent ends a task that does not start
    # A living cluster is out of service for this: then there is nothing to wait for.
    patience = 0.0 if reseed.living else reseed_timeout(model)
    ends_at = due.until or _ends_at(model, limit + patience)
    # Another attempt tries the newer copy again.
    final = (Code.COPY_NEWER, Code.COPY_JUST_LOST, Code.AUTO_RESEED_DISABLED)
    if context.now < ends_at and due.reason.code not in final:
        return NotYet(ends_at, due.reason)
    return d.GivenUp(why=f"no seed member could start: {due.reason}")


def next_in_hold(model: Model, reseed: Reseed, now: float) -> Decision | Wait:
    """Once all are held: choose the best candidate as the seed.  First its data is copied if it
    gave no snapshot, and its snapshot is extended if the change log has more."""
    stopped = gate.permit(model, StopOldCluster(), now)
    if isinstance(stopped, Wait):
        intact = stopped.reason.code is Code.MAJORITY_INTACT
        return d.MajorityIntact(why=str(stopped.reason)) if intact else stopped
    if not reachable_members(model):
        return Wait(stopped.reason or Reason(Code.NO_SECOND_CLUSTER))
    proven = not stopped.unproven
    if reseed.undo_pending:
        return undo.choose_source(model, reseed, proven=proven)
    best = next(iter(candidates(model)), None)
    if best is None:
        corrupt = tuple(member.name for member in reachable_members(model) if member.corrupt)
        only_corrupt = Reason(Code.ONLY_CORRUPT_LEFT, members=corrupt)
        return d.GivenUp(
            why=str(only_corrupt) if corrupt and not reseed.failures else _nobody(reseed)
        )
    if all(candidate.learner for candidate in candidates(model)) and not reseed.by_operator:
        return d.GivenUp(why=str(only_learners_reason([best.member])))
    if best.snapshot is not None:
        verdict = gate.permit(model, ChooseSeed(best.member, best.snapshot, best.position), now)
        if isinstance(verdict, Wait) and verdict.reason.code is Code.LOG_NEWER:
            return d.ExtensionNeeded(member=best.member.name)
        return verdict if isinstance(verdict, Wait) else d.SeedChosen(candidate=best, proven=proven)
    return d.CopyNeeded(member=best.member.name, proven=proven)


def _nobody(reseed: Reseed) -> str:
    said = "; ".join(f"{name} {why}" for name, why in reseed.failures.items())
    return f"no candidate was left ({said or 'no member could be stopped'})"


def _copying(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Choose again once the candidate has a snapshot, or rule it out if it gets none."""
    if reseed.undo_pending:
        return undo.next_for_source(context, reseed)
    model, member = context.model, context.model.record.member(reseed.seed)
    limit = copy_limit(model)
    order = orders.MeasureCopy if reseed.point is None else orders.FetchBackup
    ends_at, why = _ends_at(model, limit), ""
    if member is None or model.ended(member):
        why = "exited while its data was being copied"
    elif not reports_state(model, member, *STOPPED) and member not in reachable_members(model):
        why = "became unreachable while its data was being copied"
    elif reports_state(model, member, ExecutorState.HELD) and _has_snapshot(model, member):
        return d.Copied()
    elif said := command_failure(report_of(model, member), order):
        why = f"{'could not be copied' if reseed.point is None else 'has no backup'}: {said}"
    elif context.now < ends_at:
        return NotYet(ends_at)
    why = why or f"had no snapshot after {limit:g} s"
    if member is not None and _last_way_to_the_log(model, reseed, member):
        return d.BackupDropped(why=f"did not reach {member.name}, which {why}")
    return d.CandidateFailed(member=reseed.seed, why=why)


def _last_way_to_the_log(model: Model, reseed: Reseed, member: Member) -> bool:
    """Whether the backup was to replace a failed extension, and no other member can fetch it.  The
    operator can then still accept the member's own snapshot."""
    instead = change_log.NOT_EXTENDED in reseed.failures and bool(reseed.survivor_revision)
    alone = [one.member for one in candidates(model)] == [member] and member in reachable_members(
        model
    )
    return instead and alone and was_sent(model, member, orders.FetchBackup)


def _extending(context: Context, reseed: Reseed) -> Decision | NotYet:
    """Choose again once the candidate has extended its snapshot, or cannot.  A scheduler that has
    taken over lets it finish, and then looks for the change log itself."""
    model, member = context.model, context.model.record.member(reseed.seed)
    if member is None or model.ended(member):
        return d.CandidateFailed(
            member=reseed.seed, why="exited while its snapshot was being extended"
        )
    if member not in reachable_members(model):
        return d.Extended()
    search, report = change_log.search_for(model, member), report_of(model, member)
    idle, ends_at = (
        reports_state(model, member, ExecutorState.HELD),
        _ends_at(model, copy_limit(model)),
    )
    if search is None:
        return d.Extended() if idle or context.now >= ends_at else NotYet(ends_at)
    if report is not None and report.extended and report.extended.committed >= search.found.last:
        return d.Extended()
    why = command_failure(report, orders.ExtendSnapshot)
    if not why and idle and unanswered(context, member, _hold_limit(model)):
        why = "its executor does not answer, and may be an older version"
    if not why and context.now < ends_at:
        return NotYet(ends_at)
    why = why or f"it took longer than {copy_limit(model):g} s"
    why = f"could not be added to the snapshot of {member.name}: {why}"
    return d.CandidateFailed(member=change_log.NOT_EXTENDED, why=why)


def _has_snapshot(model: Model, member: Member) -> bool:
    return any(one.member == member and one.snapshot for one in candidates(model))


def _seeding(context: Context, _: Reseed) -> Decision | NotYet:
    """Finish once the new cluster is verified, or try the next candidate."""
    model, seed = context.model, seed_of(context.model.record)
    assert seed is not None
    outcome = judge(model, seed, model.reseeding.since, seed_limit(model), context.now)
    if isinstance(outcome, Failed):
        return d.SeedFailed(why=outcome.why)
    return outcome or d.SeedVerified()


def _releasing(context: Context, _: Reseed) -> Decision | NotYet:
    """Finish once no member is held any more; one that never confirms it is replaced as usual."""
    model, limit = context.model, _hold_limit(context.model)
    left, reach = not_released(model), reachable_members(model)
    deaf = [m.name for m in left if m in reach and unanswered(context, m, limit)]
    if len(deaf) == len(left):
        return d.Released()
    return d.ReleaseUnconfirmed(members=tuple(deaf)) if deaf else NotYet()


_DUE: Mapping[ReseedStage, Callable[[Context, Reseed], Decision | NotYet]] = {
    ReseedStage.MEASURING: _measuring,
    ReseedStage.HOLDING: _holding,
    ReseedStage.COPYING: _copying,
    ReseedStage.EXTENDING: _extending,
    ReseedStage.SEEDING: _seeding,
    ReseedStage.RELEASING: _releasing,
}


# Notices that quorum is lost, and begins a reseed when that is allowed.
#
# Only the attempt is recorded here; `stages.py` carries it out.


def watch_quorum(context: Context) -> Context:
    """Notice that quorum is lost, and begin a reseed when that is allowed."""
    context = watch(forget_the_released(context))
    if context.model.reseeding.stage is not None:
        context = context.update(reseeding=ReseedView())
    model = context.model
    if model.quorum_watch is None or reseed_pending(model):
        return context
    verdict = gate.permit(model, BeginReseed(), context.now)
    if isinstance(verdict, Wait):
        context = retry_failed_reads(context)
        return context if verdict.until is None else context.wake_by(verdict.until)
    return begin(context, str(verdict.reason), unproven=verdict.unproven)


def begin(
    context: Context, why: str, *, unproven: bool, by_operator: bool = False, member: str = ""
) -> Context:
    """Put an attempt on record."""
    begun = Begun(why=why, unproven=unproven, by_operator=by_operator, member=member)
    return decide(RESEED, context, begun).wake_by(context.now + SOON).check_again()


def overdue(model: Model, seed: Member, now: float) -> bool:
    """Whether only the gate keeps the seed of the reseed from being abandoned."""
    return model.ended(seed) or now >= _ends_at(model, seed_limit(model))
