"""The operator's requests: each is accepted or refused at once, in one line.

An accepted request is saved if it has to outlive this process; the plans carry it out.  A new
kind of request needs an event (a subclass of OperatorAsked), transitions in the chart that say when
it is allowed, with its action, and a row in `etcdmesos.adapters.admin.operations`.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.cluster.backups.schedule import trouble
from etcdmesos.cluster.membership.expiry import certificate_blocker
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.rollout.running import (
    begin as begin_rollout,
)
from etcdmesos.cluster.rollout.running import (
    end,
    outdated,
    rollout_blocker,
    take_back,
)
from etcdmesos.cluster.rollout.undo import UNDONE, undo_blocker
from etcdmesos.cluster.state.events import RolloutAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.cluster.status.rollout import of_the_rollout
from etcdmesos.statemachine.context import event_of

# The operator's requests about a rollout: start, pause, resume, stop, undo.


ACTIONS = ("start", "pause", "resume", "stop", "undo")


def take_rollout(context: Context) -> Context:
    """Start, pause, resume, stop or undo the rollout."""
    event, rollout = event_of(context, RolloutAsked), context.model.record.rollout
    action = event.action
    if objection := request_blocker(context):
        return refused(context, objection)
    if action not in ACTIONS:
        return refused(context, f"'{action:.80}' must be one of {', '.join(ACTIONS)}")
    if action == "start":
        return _start(context, without_backup=event.without_backup)
    if action == "undo":
        return _undo(context)
    if rollout is None:
        return refused(context, "there is no rollout")
    if action == "stop" and context.model.settings.rolling_update is RollingUpdate.AUTO:
        again = "-rolling-update=auto would restart the rollout: use rollout pause or rollout undo"
        return refused(context, again)
    if action == "stop":
        return accepted(end(context), "stopped the rollout; updated members are not rolled back")
    if rollout.stopped:
        return refused(
            context,
            "the rollout has stopped: run etcd-mesos-ctl rollout start to retry, or rollout undo",
        )
    paused = action == "pause"
    said = "paused the rollout until you resume it" if paused else "resumed the rollout"
    return accepted(context.update_record(rollout=evolve(rollout, paused=paused)), said)


def _start(context: Context, *, without_backup: bool) -> Context:
    model, rollout = context.model, context.model.record.rollout
    if (blocker := certificate_blocker(model, context.now)) is not None:
        return refused(context, str(blocker))
    if rollout is not None and not rollout.stopped:
        if rollout.undone:
            return refused(context, "the current rollout is being undone")
        if rollout.paused:
            return refused(
                context, "the rollout is paused: run etcd-mesos-ctl rollout resume to continue"
            )
        names = ", ".join(outdated(model))
        if without_backup and not rollout.without_backup:
            context = context.update_record(rollout=evolve(rollout, without_backup=True))
            return accepted(context, f"continuing to update {names}, even if backups fail")
        return accepted(context, f"already updating {names}")
    if blocker := rollout_blocker(model):
        if blocker.code is Code.UP_TO_DATE:
            return accepted(end(context), f"nothing to do: {blocker}")
        return refused(context, blocker)
    if model.backups.failures and not without_backup:
        failed = trouble(model)
        return refused(
            context, f"{failed}: fix the backups, or continue with rollout start -without-backup"
        )
    names = ", ".join(outdated(model))
    begun = begin_rollout(context, without_backup=without_backup)
    return accepted(begun, f"updating {names} one by one")


def _undo(context: Context) -> Context:
    rollout = context.model.record.rollout
    if rollout is not None and rollout.undone and rollout.stopped in ("", UNDONE):
        over = "has been undone" if rollout.stopped else "is already being undone"
        return accepted(context, f"the rollout {over}")
    if objection := undo_blocker(context.model):
        return refused(context, objection)
    context = take_back(context)
    names = ", ".join(outdated(context.model)) or "no member"
    return accepted(context, f"rolling back {names} one by one")


def dry_run_of_rollout(model: Model, now: float) -> dict[str, Any]:
    """Which members differ from the present flags, and how; nothing is changed by asking."""
    under_way = model.record.rollout is not None and not model.record.rollout.stopped
    lines = [f"{name}: {', '.join(changes)}" for name, changes in outdated(model).items()]
    lines += [str(reason) for reason in of_the_rollout(model, now)]
    refused = phase_blocker(model.phase, RolloutAsked) or str(rollout_blocker(model) or "")
    refused = "a rollout is already in progress" if under_way else refused
    if refused and not under_way:
        lines.append(f"nothing would be done: {refused}")
    return {"refused": refused, "lines": lines}
