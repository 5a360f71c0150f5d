"""The commands `pause` and `resume`.  A paused scheduler only monitors the cluster."""

from etcdmesos.cluster.lifecycle.pause import end_pause
from etcdmesos.cluster.migration.failures import adoption_retry_blocker, reset_failed_learners
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import PendingRequest, Result, succeeded
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.cluster_config import TEN_YEARS
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Pause
from etcdmesos.statemachine.context import event_of
from etcdmesos.units import iso
from etcdmesos.untrusted_text import truncate_text


def pause_request_blocker(model: Model, seconds: float) -> Reason | None:
    """Return why the scheduler cannot be paused for `seconds`, or None."""
    if not model.record.served:
        return refusal("not now: the cluster has not served yet")
    if not 0 <= seconds <= TEN_YEARS:
        return refusal("seconds must be 0 (until resumed), or else at most ten years")
    return None


def handle_pause(context: Context) -> Context:
    """Save a pause, or change when the current one ends.  Without a new reason, keep the old."""
    model = context.model
    event = event_of(context, e.PauseAsked)
    if blocker := request_blocker(model) or pause_request_blocker(model, event.seconds):
        return reply_refused(context, blocker)
    since = model.unix_time(context.now)
    until = since + event.seconds if event.seconds else 0.0
    current = model.active_pause(context.now)
    reason = truncate_text(event.reason) or (current.reason if current is not None else "")
    pause = Pause(since=since, until=until, reason=reason)
    how_long = f"until {iso(until)}" if until else "until you resume it"
    note = "; work in progress will finish first" if model.phase != "paused" else ""
    answer = f"pausing the scheduler {how_long}{note}"
    if current is not None and (current.until, current.reason) == (until, reason):
        return reply_accepted(context, answer, changed=False)
    return reply_accepted(context.update_record(pause=pause), answer)


def pause_result(_order: PendingRequest, _before: Model, after: Model, now: float) -> Result | None:
    """Return the result of `pause` for the history, or None until the scheduler has resumed.

    `pause -wait` does not wait for this result: it returns as soon as the pause begins.
    """
    return None if after.active_pause(now) else succeeded("the scheduler has resumed")


def handle_resume(context: Context) -> Context:
    """End the pause, and continue the adoption of an external cluster if failures stopped it."""
    if blocker := request_blocker(context.model):
        return reply_refused(context, blocker)
    adoption_stopped = adoption_retry_blocker(context.model) is not None
    context = reset_failed_learners(context)
    if context.model.active_pause(context.now) is not None:
        return reply_accepted(end_pause(context), "the scheduler has resumed")
    if adoption_stopped:
        return reply_accepted(context, "resuming the adoption")
    return reply_accepted(context, "the scheduler is not paused", changed=False)
