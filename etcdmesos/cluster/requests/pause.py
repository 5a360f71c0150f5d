"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.migration.failures import forget_failures, stopped
from etcdmesos.cluster.pause import end_pause
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Pause
from etcdmesos.statemachine.context import event_of
from etcdmesos.units import iso
from etcdmesos.untrusted_text import cut


def take_pause(context: Context) -> Context:
    """Record the pause, or another end for it; without a reason it keeps the one it has."""
    event, model = event_of(context, e.PauseAsked), context.model
    if objection := request_blocker(context):
        return refused(context, objection)
    if not model.record.served:
        return refused(context, "not now: the cluster has not served yet")
    if event.seconds < 0:
        return refused(context, f"seconds must be 0 (until resumed) or more, not {event.seconds}")
    since = model.unix_time(context.now)
    until = since + event.seconds if event.seconds else 0.0
    before = model.pause(context.now)
    reason = cut(event.reason) or (before.reason if before is not None else "")
    pause = Pause(since=since, until=until, reason=reason)
    how_long = f"until {iso(until)}" if until else "until you resume it"
    pending = "; work in progress will finish first" if model.phase != "paused" else ""
    said = f"pausing the scheduler {how_long}{pending}"
    return accepted(context.update_record(pause=pause), said)


def take_resume(context: Context) -> Context:
    """End the pause, and continue an adoption that has stopped."""
    if objection := request_blocker(context):
        return refused(context, objection)
    was_stopped, context = stopped(context.model) is not None, forget_failures(context)
    if context.model.pause(context.now) is None:
        if was_stopped:
            return accepted(context, "resuming the adoption")
        return accepted(context, "the scheduler is not paused")
    return accepted(end_pause(context), "the scheduler has resumed")
