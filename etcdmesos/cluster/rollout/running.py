"""This planner runs a rollout, which updates the members to the current flags one by one.

A bad flag must cost at most one member, and never the quorum.  So the next member is updated only
after the whole cluster has been healthy for a while, and the rollout stops at the first member that
does not come back.

A member is restarted with its data, or replaced if it cannot stay where it is.  `membership/` does
both.  This file only marks the next member in the record, and decides when to stop.
"""

from attrs import evolve

from etcdmesos.backups.purpose import BEFORE_ROLLOUT_STEP
from etcdmesos.cluster.backups.before_changes import ask_for_backup, is_backed_up, wait_for_backup
from etcdmesos.cluster.configuration import select_settings, with_settings
from etcdmesos.cluster.membership.client_drain import drain_in_advance
from etcdmesos.cluster.membership.departure import member_in_planned_removal
from etcdmesos.cluster.membership.planned_restart import in_restart_order, planned_restart_blocker
from etcdmesos.cluster.queries.configured import configured_settings
from etcdmesos.cluster.queries.former_settings import (
    STOPPED_BY_OTHER_FLAGS,
    UNDONE,
    most_common_launch_config,
    rollout_goal,
    undo_blocker,
)
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import (
    config_differences,
    current_launch_config,
    lacking_resources,
    needs_replacement,
    pending_options,
)
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.versions import unsafe_update_blocker
from etcdmesos.cluster.reason import Code, Reason, join_reasons, member_death_reason, refusal
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.placement import AddAttempts
from etcdmesos.cluster.state.record import BY_ROLLOUT, Member, Rollout, Step
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.mesos.resources import resource_totals, with_claim_usable

MAX_FAILED_NEW_MEMBERS = 2
"""The rollout stops after this many new members have failed in a row.  A single one may fail only
because the scheduler was restarted while the agent fetched programs from it."""


def outdated_voters(model: Model) -> dict[str, tuple[str, ...]]:
    """Return the names of the voters that a rollout would update, each with its differences."""
    model = _with_rollout_settings(model)
    wanted = current_launch_config(model.record, model.settings)
    changes_by_name = {m.name: config_differences(model, m, wanted) for m in voters(model.record)}
    return {name: changes for name, changes in changes_by_name.items() if changes}


def _with_rollout_settings(model: Model) -> Model:
    """Return `model` with the settings that the current rollout, or else a new one, would use.

    A rollout that has stopped or was undone leaves the former settings in effect.
    """
    rollout = model.record.rollout
    if rollout is not None and not rollout.stop_reason:
        return model
    return with_settings(model, configured_settings(model))


def rollout_blocker(model: Model) -> Reason | None:
    """Return why no rollout can begin, or None."""
    if model.settings.rolling_update is RollingUpdate.OFF:
        return refusal("-rolling-update=off is set")
    updated = _with_rollout_settings(model)
    if (reason := launch_blocker(updated) or unsafe_update_blocker(updated)) is not None:
        return reason
    return None if outdated_voters(model) else Reason(Code.UP_TO_DATE)


def start_rollout(context: Context, *, without_backup: bool = False) -> Context:
    """Save a new rollout in the record, and launch members with the current flags from now on."""
    model = context.model
    goal = rollout_goal(model.record, configured_settings(model))
    previous = model.record.rollout
    # Remember the members' present config for an undo.  An earlier rollout with the same flags may
    # have updated some members already, so prefer the config that it saved.
    former_config = most_common_launch_config(model.record)
    if previous is not None and previous.goal == goal and previous.former_config:
        former_config = previous.former_config
    began = model.unix_time(context.now)
    # The failures that stopped an earlier rollout must not stop this one.
    context = context.update(add_attempts=AddAttempts())
    rollout = Rollout(
        began=began, goal=goal, former_config=former_config, without_backup=without_backup
    )
    return select_settings(context.update_record(rollout=rollout))


def start_rollout_undo(context: Context) -> Context:
    """Start to undo the rollout, so that members get their former settings again."""
    rollout = context.model.record.rollout
    assert rollout is not None
    began = context.model.unix_time(context.now)
    undone = evolve(rollout, began=began, undone=True, paused=False, stop_reason="")
    return select_settings(_clear_update_marks(context).update_record(rollout=undone))


def remove_rollout(context: Context) -> Context:
    """Remove the rollout from the record.  Members that were not updated stay as they are."""
    return _clear_update_marks(context).update_record(rollout=None)


def plan_rollout(context: Context) -> Context:
    """Mark the next member for its update when that is due, or stop or finish the rollout."""
    context = _start_automatically(select_settings(context))
    model, rollout = context.model, context.model.record.rollout
    if rollout is None or rollout.paused:
        return context
    if rollout.stop_reason:
        return context.update_record(rollout=None) if _is_obsolete(model, rollout) else context
    is_being_undone = rollout.undone
    if _goal_has_changed(model, rollout):
        # A scheduler with other flags has taken over, perhaps a standby that was forgotten.
        return _stop_rollout(context, rollout, STOPPED_BY_OTHER_FLAGS)
    if not is_being_undone:
        rollout = evolve(rollout, goal=rollout_goal(model.record, model.settings))
        context = context.update_record(rollout=rollout)
    if stop_reason := _reason_to_stop(model):
        return _stop_rollout(context, rollout, stop_reason)
    if _update_in_progress(model):
        if not _update_still_needed(model):
            return _clear_update_marks(context)
        return _restart_if_agent_has_room(context, rollout)
    if model.phase != "healthy" or launch_blocker(model) is not None:
        return context
    member = _next_member(model, context.now)
    if member is None:
        # All members are updated.  An undo stays in the record, so that new members still get the
        # settings from before the rollout.
        finished = evolve(rollout, stop_reason=UNDONE) if is_being_undone else None
        return context.update_record(rollout=finished)
    return _mark_when_ready(context, model, member)


def stop_rollout_of_other_settings(context: Context) -> Context:
    """Stop a rollout that would now give members other settings than it was started for."""
    rollout = context.model.record.rollout
    if rollout is None or not has_rollout_of_other_settings(context.model):
        return context
    return _stop_rollout(context, rollout, "the settings were changed")


def has_rollout_of_other_settings(model: Model) -> bool:
    """Return whether a rollout is in progress that was started for other settings."""
    rollout = model.record.rollout
    return rollout is not None and not rollout.stop_reason and _goal_has_changed(model, rollout)


def _goal_has_changed(model: Model, rollout: Rollout) -> bool:
    """Return whether the launch config has changed since an operator started `rollout`."""
    if rollout.undone or model.settings.rolling_update is RollingUpdate.AUTO:
        return False
    return rollout.goal != rollout_goal(model.record, model.settings)


def _stop_rollout(context: Context, rollout: Rollout, reason: str) -> Context:
    """Save why `rollout` has stopped, and cancel the member updates that it requested."""
    return _clear_update_marks(context).update_record(rollout=evolve(rollout, stop_reason=reason))


def _mark_when_ready(context: Context, model: Model, member: Member) -> Context:
    """Mark `member` for its update once the cluster has settled and is backed up.

    `model` is the state in which `member` was chosen.  It differs from `context.model` only in the
    rollout's goal.
    """
    settled_at = next_step_at(model, context.now)
    if context.now < settled_at:
        return drain_in_advance(context, member).wake_by(settled_at)
    lacks_required_backup = rollout_backup_blocker(model, context.now) is not None
    if lacks_required_backup:
        return ask_for_backup(context, BEFORE_ROLLOUT_STEP)
    if is_backed_up(model, context.now):
        return _mark_for_update(context, member)
    # The backup is missing but optional: this is an undo, or the operator has waived it.  Try to
    # take one, but with a timeout.
    health = assess(model, context.now)
    context, must_wait = wait_for_backup(context, member, health, BEFORE_ROLLOUT_STEP)
    return context if must_wait else _mark_for_update(context, member)


def next_step_at(model: Model, now: float) -> float:
    """Return when the cluster will have been healthy for long enough to update the next member."""
    healthy_since = model.phase_since if model.phase == "healthy" else now
    return healthy_since + model.settings.rollout_settle


def _update_in_progress(model: Model) -> bool:
    """Return whether the rollout has marked a member for a restart or a replacement."""
    return any(_is_marked_for_update(member) for member in model.record.members)


def _is_marked_for_update(member: Member) -> bool:
    """Return whether the rollout is the reason to restart or replace the member."""
    return BY_ROLLOUT in (member.restart_reason, member.replace_reason)


def _update_still_needed(model: Model) -> bool:
    """Return whether the member being updated still differs from the flags, or is being removed.

    It no longer differs if the operator has reverted the scheduler's flags.
    """
    outdated_names = outdated_voters(model)
    marked = [m for m in model.record.members if _is_marked_for_update(m)]
    return any(m.name in outdated_names or m.step is Step.REMOVING for m in marked)


def _next_member(model: Model, now: float) -> Member | None:
    """Return the member to update next, or None if all are up to date."""
    outdated_names = outdated_voters(model)
    waiting = [member for member in voters(model.record) if member.name in outdated_names]
    return in_restart_order(waiting, assess(model, now))[0] if waiting else None


def rollout_backup_blocker(model: Model, now: float) -> Reason | None:
    """Return a reason if the rollout waits for a backup before its next member, or else None.

    Undoing a rollout needs no backup, because the rollout may be what made backups fail.
    """
    rollout = model.record.rollout
    if rollout is None or rollout.paused or rollout.stop_reason or model.phase != "healthy":
        return None
    if (
        rollout.undone
        or rollout.without_backup
        or _update_in_progress(model)
        or is_backed_up(model, now)
    ):
        return None
    if (member := _next_member(model, now)) is None:
        return None
    code = Code.ROLLOUT_NEEDS_BACKUP if model.backups.failures else Code.WAITING_FOR_BACKUP
    return Reason(code, member=member.name)


def _is_obsolete(model: Model, rollout: Rollout) -> bool:
    """Return whether a stopped `rollout` can be forgotten: the flags changed, and members match.

    A rollout that stopped because a scheduler with other flags took over is never obsolete.  That
    scheduler may be a standby that the operator forgot to update, so the operator has to decide.
    """
    current_goal = rollout_goal(model.record, configured_settings(model))
    return (
        rollout.stop_reason != STOPPED_BY_OTHER_FLAGS
        and rollout.goal != current_goal
        and not outdated_voters(model)
    )


def _mark_for_update(context: Context, member: Member) -> Context:
    """Save that `member` is the next to be restarted or replaced.

    If it is already marked for another reason, such as maintenance, that reason is kept.  A rollout
    that stops clears its own marks, and would otherwise cancel that other request too.
    """
    model = context.model
    wanted = current_launch_config(model.record, model.settings)
    # A member that needs more resources is replaced, unless the offers then show room on its agent.
    if not _can_restart(model, member) or lacking_resources(model, member, wanted):
        leaving_reason = member.replace_reason if member.leaves_individually else BY_ROLLOUT
        return context.update_member(evolve(member, replace_reason=leaving_reason))
    restart_reason = member.restart_reason or BY_ROLLOUT
    return context.update_member(evolve(member, restart_reason=restart_reason))


def _can_restart(model: Model, member: Member) -> bool:
    """Return whether a restart with its data would update `member`, given enough resources."""
    wanted = current_launch_config(model.record, model.settings)
    blocker = planned_restart_blocker(model.record, member)
    return blocker is None and not needs_replacement(model, member, wanted)


def _restart_if_agent_has_room(context: Context, rollout: Rollout) -> Context:
    """Turn a replacement that has not begun into a restart, if the member fits on its own agent."""
    model = context.model
    if model.phase != "healthy" or len(model.record.members) > model.record.target_size:
        return context
    for member in model.record.members:
        if member.replace_reason != BY_ROLLOUT or not _agent_offers_enough(model, member):
            continue
        # Another framework may take the room during the restart, and may do so every time.
        was_tried = member.tasks[-1].launched_at >= rollout.began
        if not was_tried and _can_restart(model, member):
            reason = member.restart_reason or BY_ROLLOUT
            return context.update_member(evolve(member, replace_reason="", restart_reason=reason))
    return context


def _agent_offers_enough(model: Model, member: Member) -> bool:
    """Return whether the running `member` lacks resources, and its agent offers all of them."""
    offers = (h.offer for h in model.offers.values() if h.offer.agent_id == member.agent_id)
    resources = [resource for offer in offers for resource in offer.resources]
    free = resource_totals(with_claim_usable(resources, model.record.claim_of(member.name)))
    thousandths = {"cpus": free.cpus, "mem": free.mem, "disk": free.disk}
    lacking = lacking_resources(model, member, current_launch_config(model.record, model.settings))
    return bool(lacking) and all(
        thousandths[name] >= round(amount * 1000) for name, amount in lacking.items()
    )


def _clear_update_marks(context: Context) -> Context:
    """Cancel the replacements and restarts that the rollout requested."""
    for member in context.model.record.members:
        if context.model.is_being_killed(member):
            continue  # it is too late to cancel this one
        if member.replace_reason == BY_ROLLOUT:
            context = context.update_member(evolve(member, replace_reason=""))
        elif member.restart_reason == BY_ROLLOUT:
            context = context.update_member(evolve(member, restart_reason=""))
    return context


def _reason_to_stop(model: Model) -> str:
    """Return why the rollout must stop, or "" if it may continue.

    A rollout stops when new or restarted members fail.  One that is being undone stops only if the
    earlier settings can no longer be used.
    """
    rollout = model.record.rollout
    is_being_undone = rollout is not None and rollout.undone
    if is_being_undone:
        return str(undo_blocker(model) or "")
    if unsafe := unsafe_update_blocker(model):
        return str(unsafe)  # an earlier version has begun this rollout
    if model.add_attempts.failures >= MAX_FAILED_NEW_MEMBERS and model.add_attempts.last_failure:
        return join_reasons([model.add_attempts.last_failure[0]])
    for member in model.record.members:
        # Stop if a member was restarted with its data, and has exited again.
        is_leaving = member.name == member_in_planned_removal(model.record)
        if model.member_view(member.name).restart and model.has_exited(member) and not is_leaving:
            if pending_options(model, member):
                continue  # it has kept its old options, which may be what the rollout corrects
            last_status = model.tasks[member.tasks[-1].id]
            return join_reasons([member_death_reason(member.name, last_status)])
    return ""


def _start_automatically(context: Context) -> Context:
    """With -rolling-update=auto, start to update the outdated members of a healthy cluster."""
    model = context.model
    rollout = model.record.rollout
    if model.settings.rolling_update is not RollingUpdate.AUTO or model.phase != "healthy":
        return context
    if model.record.settings_unknown_before:
        return context  # After a rebuild, the members may have better settings than the flags.
    if rollout is not None:
        # Leave a running rollout alone, and do not repeat a stopped one with the same flags.
        current_goal = rollout_goal(model.record, configured_settings(model))
        if not rollout.stop_reason or rollout.goal == current_goal:
            return context
    return context if rollout_blocker(model) else start_rollout(context)
