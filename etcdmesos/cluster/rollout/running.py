"""A rollout brings members up to date with the present flags, one by one.

The next member is changed only after the whole cluster has been healthy for a while, and the
rollout stops at the first one that does not come back.  So a bad flag costs one member at most, and
never the quorum.

A member is restarted on its data (`relaunch`), or replaced if it can't stay where it is
(`departure`).  This file decides which one is next, and when to stop.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.purpose import BEFORE_ROLLOUT_STEP
from etcdmesos.cluster.backups.before_changes import ask_for_backup, backed_up, wait_for_backup
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.membership.planned_restart import in_turn, planned_restart_blocker
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import (
    current_launch_config,
    differences,
    needs_replacement,
)
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason, of_an_end, refusal, sentence
from etcdmesos.cluster.rollout.undo import (
    OTHER_FLAGS,
    UNDONE,
    by_flags,
    follow,
    goal_of,
    undo_blocker,
    usual,
)
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.placement import Attempts
from etcdmesos.cluster.state.record import BY_ROLLOUT, Member, Rollout, Step
from etcdmesos.cluster.state.settings import RollingUpdate

# Undoing a rollout: members get what most of them had when it began.
#
# While a rollout is undone, the model's `settings` are the former ones, for every launch.  They
# stay in force afterwards, and after a rollout that stopped by itself, until there is another
# rollout or the schedulers get other flags: otherwise the next member to be launched would fail by
# the same flags again.  Which members differ, and which is next, is decided as in any rollout.


TRIES = 2
"""New members in a row that have to fail before the rollout stops: one may fail only because the
scheduler was restarted while agents fetched programs from it."""


def outdated(model: Model) -> dict[str, tuple[str, ...]]:
    """By name, the voters that a rollout would change, each with its differences."""
    model = by_flags(model)
    wanted = current_launch_config(model.record, model.settings)
    found = {m.name: differences(model, m, wanted) for m in voters(model.record)}
    return {name: changes for name, changes in found.items() if changes}


def rollout_blocker(model: Model) -> Reason | None:
    """Return why no rollout can begin, or None."""
    if model.settings.rolling_update is RollingUpdate.OFF:
        return refusal("this scheduler was started with -rolling-update=off")
    if (reason := launch_blocker(by_flags(model))) is not None:
        return reason
    return None if outdated(model) else Reason(Code.UP_TO_DATE)


def begin(context: Context, *, without_backup: bool = False) -> Context:
    """Record a new rollout."""
    model = by_flags(context.model)
    goal, before = goal_of(model.record, model.settings), model.record.rollout
    former = usual(model.record)
    if before is not None and before.goal == goal and before.former:
        former = before.former  # this one was tried before, and some members have been updated
    began = model.unix_time(context.now)
    context = context.update(settings=model.settings, flags=model.flags)
    # What made an earlier one stop says nothing of this one.
    context = context.update(attempts=Attempts())
    return context.update_record(
        rollout=Rollout(began=began, goal=goal, former=former, without_backup=without_backup)
    )


def take_back(context: Context) -> Context:
    """Undo the rollout: members get what they had before."""
    rollout = context.model.record.rollout
    assert rollout is not None
    back = evolve(rollout, undone=True, paused=False, stopped="")
    return follow(_without_marks(context).update_record(rollout=back))


def end(context: Context) -> Context:
    """Take the rollout off the record; members not changed yet stay as they are."""
    return _without_marks(context).update_record(rollout=None)


def plan_rollout(context: Context) -> Context:
    """Update the next member, if it is time, or stop the rollout."""
    context = _begin_by_itself(follow(context))
    model, rollout = context.model, context.model.record.rollout
    if rollout is None or rollout.paused:
        return context
    if rollout.stopped:
        return context.update_record(rollout=None) if _overtaken(model, rollout) else context
    if not rollout.undone:
        before, goal = rollout.goal, goal_of(model.record, model.settings)
        rollout = evolve(rollout, goal=goal)
        manual = model.settings.rolling_update is not RollingUpdate.AUTO
        if manual and goal != before:
            stopped = evolve(rollout, goal=before, stopped=OTHER_FLAGS)
            return _without_marks(context).update_record(rollout=stopped)
        context = context.update_record(rollout=rollout)
    if trouble := _trouble(model):
        stopped = evolve(rollout, stopped=trouble)
        return _without_marks(context).update_record(rollout=stopped)
    if _changing(model):
        return context if _still_differs(model) else _without_marks(context)
    if model.phase != "healthy" or launch_blocker(model) is not None:
        return context
    member = _next(model, context.now)
    if member is None:
        over = evolve(rollout, stopped=UNDONE) if rollout.undone else None
        return context.update_record(rollout=over)
    settled = next_step_at(model, context.now)
    if context.now < settled:
        return context.wake_by(settled)
    if missing_backup(model, context.now) is not None:
        return ask_for_backup(context, BEFORE_ROLLOUT_STEP)
    if backed_up(model, context.now):
        return _mark(context, member)
    state = assess(model, context.now)
    context, waits = wait_for_backup(context, member, state, BEFORE_ROLLOUT_STEP)
    return context if waits else _mark(context, member)


def next_step_at(model: Model, now: float) -> float:
    """The earliest time for the next step: the cluster must have been healthy for a while."""
    healthy_since = model.phase_since if model.phase == "healthy" else now
    return healthy_since + model.settings.rollout_settle


def _changing(model: Model) -> bool:
    """Whether a member is being updated."""
    return any(BY_ROLLOUT in (m.renewal, m.leaving) for m in model.record.members)


def _still_differs(model: Model) -> bool:
    """Whether a member being updated differs from the flags, which may have been taken back, or is
    on its way out already."""
    left = outdated(model)
    marked = [m for m in model.record.members if BY_ROLLOUT in (m.renewal, m.leaving)]
    return any(m.name in left or m.step is Step.REMOVING for m in marked)


def _next(model: Model, now: float) -> Member | None:
    """The member to update next; None if all are up to date."""
    left = outdated(model)
    waiting = [member for member in voters(model.record) if member.name in left]
    return in_turn(waiting, assess(model, now))[0] if waiting else None


def missing_backup(model: Model, now: float) -> Reason | None:
    """Why the next member is not updated, if that is for want of a backup.  Undoing a rollout does
    not depend on one: it may be what made them fail."""
    rollout = model.record.rollout
    if rollout is None or rollout.paused or rollout.stopped or model.phase != "healthy":
        return None
    if rollout.undone or rollout.without_backup or _changing(model) or backed_up(model, now):
        return None
    if (member := _next(model, now)) is None:
        return None
    code = Code.ROLLOUT_NEEDS_BACKUP if model.backups.failures else Code.WAITING_FOR_BACKUP
    return Reason(code, member=member.name)


def _overtaken(model: Model, stopped: Rollout) -> bool:
    """Whether the flags have changed since the rollout stopped, and all members match them."""
    wanted = goal_of(model.record, model.flags or model.settings)
    return stopped.stopped != OTHER_FLAGS and stopped.goal != wanted and not outdated(model)


def _mark(context: Context, member: Member) -> Context:
    """Record that `member` is the next to be restarted or replaced.

    If it is for another reason already, that stays on record: it outlives a rollout that stops.
    """
    model = context.model
    wanted = current_launch_config(model.record, model.settings)
    elsewhere = needs_replacement(model, member, wanted) or planned_restart_blocker(
        model.record, member
    )
    if elsewhere:
        why = member.leaving if member.leaves_alone else BY_ROLLOUT
        return context.update_member(evolve(member, leaving=why))
    return context.update_member(evolve(member, renewal=member.renewal or BY_ROLLOUT))


def _without_marks(context: Context) -> Context:
    """Leave all members as they are from now on."""
    for member in context.model.record.members:
        if context.model.ending(member):
            continue  # its task is already being killed
        if member.leaving == BY_ROLLOUT:
            context = context.update_member(evolve(member, leaving=""))
        elif member.renewal == BY_ROLLOUT:
            context = context.update_member(evolve(member, renewal=""))
    return context


def _trouble(model: Model) -> str:
    """Why the rollout has to stop: a member did not come back, and undoing the rollout may help; or
    the rollout being undone can't be.  "" when all is well."""
    rollout = model.record.rollout
    if rollout is not None and rollout.undone:
        return str(undo_blocker(model) or "")
    if model.attempts.failures >= TRIES and model.attempts.last_failure:
        return sentence([model.attempts.last_failure[0]])
    for member in model.record.members:
        # It was restarted on its data, and has ended again.
        leaves = member.name == departing(model.record)
        if member.name in model.restarts and model.ended(member) and not leaves:
            return sentence([of_an_end(member.name, model.tasks[member.tasks[-1].id])])
    return ""


def _begin_by_itself(context: Context) -> Context:
    """With -rolling-update=auto, unless the same rollout has failed before."""
    model = context.model
    rollout = model.record.rollout
    if model.settings.rolling_update is not RollingUpdate.AUTO or model.phase != "healthy":
        return context
    if rollout is not None:
        wanted = goal_of(model.record, model.flags or model.settings)
        if not rollout.stopped or rollout.goal == wanted:
            return context
    return context if rollout_blocker(model) else begin(context)
