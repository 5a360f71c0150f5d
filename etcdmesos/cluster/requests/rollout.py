"""The command `rollout`, which controls the update of members to the settings.

The preconditions that the planner also uses, `rollout_blocker` and `undo_blocker`, are in
`cluster/rollout/`.
"""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.backups.schedule import backup_problem
from etcdmesos.cluster.membership.expiry import certificate_blocker
from etcdmesos.cluster.queries.former_settings import UNDONE, undo_blocker
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, failed, succeeded
from etcdmesos.cluster.rollout.running import (
    outdated_voters,
    remove_rollout,
    rollout_blocker,
    start_rollout,
    start_rollout_undo,
)
from etcdmesos.cluster.state.events import RolloutAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.cluster.status.rollout import lockout_warnings, rollout_reasons, rollout_state
from etcdmesos.statemachine.context import event_of

ACTIONS = ("start", "pause", "resume", "stop", "undo")


def handle_rollout(context: Context) -> Context:
    """Start, pause, resume, stop or undo the rollout."""
    model = context.model
    event = event_of(context, RolloutAsked)
    if blocker := request_blocker(model):
        return reply_refused(context, blocker)
    if event.action == "start":
        return _start(context, without_backup=event.without_backup)
    if event.action == "undo":
        return _undo(context)
    if blocker := _control_blocker(model, event.action):
        return reply_refused(context, blocker)
    if event.action == "stop":
        return reply_accepted(
            remove_rollout(context), "stopped the rollout; updated members are not rolled back"
        )
    assert model.record.rollout is not None
    paused = event.action == "pause"
    answer = "paused the rollout until you resume it" if paused else "resumed the rollout"
    rollout = evolve(model.record.rollout, paused=paused)
    changed = rollout != model.record.rollout
    return reply_accepted(context.update_record(rollout=rollout), answer, changed=changed)


def _control_blocker(model: Model, action: str) -> Reason | None:
    """Return why `action` cannot pause, resume or stop the current rollout, or None."""
    rollout = model.record.rollout
    if action not in ACTIONS:
        return refusal(f"'{action:.80}' must be one of {', '.join(ACTIONS)}")
    if rollout is None:
        return refusal("there is no rollout")
    if action == "stop" and model.settings.rolling_update is RollingUpdate.AUTO:
        return refusal(
            "-rolling-update=auto would restart the rollout: use rollout pause or rollout undo"
        )
    if action != "stop" and rollout.stop_reason:
        return refusal(
            "the rollout has stopped: run etcd-mesos-ctl rollout start to retry, or rollout undo"
        )
    return None


def _start_blocker(model: Model, now: float, *, without_backup: bool) -> Reason | None:
    """Return why `rollout start` can neither begin a rollout nor join the current one, or None."""
    if blocker := certificate_blocker(model, now):
        return blocker
    rollout = model.record.rollout
    if rollout is not None and not rollout.stop_reason:
        if rollout.undone:
            return refusal("the current rollout is being undone")
        if rollout.paused:
            return refusal("the rollout is paused: run etcd-mesos-ctl rollout resume to continue")
        return None
    if blocker := rollout_blocker(model):
        return blocker
    if model.backups.failures and not without_backup:
        return refusal(
            f"{backup_problem(model)}: fix the backups, "
            "or continue with rollout start -without-backup"
        )
    return None


def _start(context: Context, *, without_backup: bool) -> Context:
    """Handle `rollout start`: begin to update the members, unless that is already in progress.

    With `without_backup`, the rollout continues even if backups fail.
    """
    model = context.model
    if blocker := _start_blocker(model, context.now, without_backup=without_backup):
        if blocker.code is Code.UP_TO_DATE:
            answer = f"nothing to do: {blocker}"
            return reply_accepted(remove_rollout(context), answer, changed=False)
        return reply_refused(context, blocker)
    names = ", ".join(outdated_voters(model)) or "the last member"
    rollout = model.record.rollout
    if rollout is None or rollout.stop_reason:
        context = start_rollout(context, without_backup=without_backup)
        answer = f"updating {names} one by one"
    elif without_backup and not rollout.without_backup:
        context = context.update_record(rollout=evolve(rollout, without_backup=True))
        answer = f"continuing to update {names}, even if backups fail"
    else:
        answer = f"already updating {names}"
    answer = "; ".join([answer, *map(str, lockout_warnings(model))])
    return reply_accepted(context, answer, changed=context.model.record.rollout != rollout)


def _undo(context: Context) -> Context:
    """Begin to give the members the launch config that they had before the rollout."""
    rollout = context.model.record.rollout
    if rollout is not None and rollout.undone and rollout.stop_reason in ("", UNDONE):
        # An undo was requested before: it is still running (""), or is complete (UNDONE).
        state = "has been undone" if rollout.stop_reason else "is already being undone"
        return reply_accepted(context, f"the rollout {state}", changed=False)
    if blocker := undo_blocker(context.model):
        return reply_refused(context, blocker)
    context = start_rollout_undo(context)
    names = ", ".join(outdated_voters(context.model)) or "no member"
    return reply_accepted(context, f"rolling back {names} one by one")


def dry_run_of_rollout(model: Model, now: float) -> dict[str, Any]:
    """Describe which members differ from the settings, and how."""
    outdated = outdated_voters(model)
    lines = [f"{name}: {', '.join(changes)}" for name, changes in outdated.items()]
    lines += [str(reason) for reason in (*lockout_warnings(model), *rollout_reasons(model, now))]
    members = [{"name": name, "changes": list(changes)} for name, changes in outdated.items()]
    return {"refused": "", "lines": lines, "state": rollout_state(model), "members": members}


def rollout_result(
    order: PendingRequest, _before: Model, after: Model, _now: float
) -> Result | None:
    """Return the result of `rollout start`, `resume` or `undo`, or None while the rollout runs.

    The stop reason is UNDONE after a complete undo.  A rollout that
    has completed, or that an operator has stopped, is removed from the record.
    """
    rollout = after.record.rollout
    if rollout is not None and not rollout.stop_reason:
        return None
    if rollout is not None and rollout.stop_reason != UNDONE:
        return failed(str(Reason(Code.ROLLOUT_STOPPED, said=rollout.stop_reason)))
    if order.arguments["action"] == "undo":
        if rollout is None:
            return failed("an operator stopped the rollout before it was undone")
        return succeeded("all members have been rolled back")
    if rollout is not None or outdated_voters(after):
        return failed("an operator stopped the rollout: members still differ from the flags")
    return succeeded("all members match the settings")
