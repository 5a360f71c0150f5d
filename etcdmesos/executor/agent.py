"""The subscription to the agent, and the status updates that the executor sends through it.

Updates depend only on the model.  After every event, the current state and health are compared
with the last reported ones, and a difference causes an update.  An update is kept and resent until
the agent acknowledges it.
"""

import hashlib
import json
import math

from attrs import evolve

from etcdmesos.executor.commands import SendUpdate, Subscribe
from etcdmesos.executor.model import Context, Model, Process, ReportedStatus, StatusContent, Update
from etcdmesos.executor.settings import (
    BACKOFF_FIRST,
    FINAL_UPDATE_TIMEOUT,
    FIRST_SUBSCRIBE_TIMEOUT,
    UNHEALTHY_AFTER_SECONDS,
    UPDATE_RESEND_SECONDS,
    Settings,
)
from etcdmesos.protocol.member_spec import DOWN, DRAINING, LOADING, VOLUME
from etcdmesos.statemachine.asking import exponential_backoff


def subscription_timed_out(model: Model, now: float) -> bool:
    """Return whether the executor has been unsubscribed for too long to keep waiting."""
    return not model.link.subscribed and now >= _subscribe_deadline(model)


def _subscribe_deadline(model: Model) -> float:
    """Return until when an unsubscribed executor waits for its agent.

    With checkpointing, an executor that has a task waits indefinitely.  If it exited, the agent
    would delete the sandbox on its return.  An agent that has forgotten this executor deletes the
    sandbox anyway.  In that case the executor waits indefinitely only while etcd serves.  Otherwise
    it exits after a timeout, so that a new task can take over the data.
    """
    settings = model.settings
    link = model.link
    expected_by_agent = model.task is not None and not link.rejected
    is_serving = model.etcd.serving_since is not None
    if settings.checkpoint and (expected_by_agent or is_serving):
        return math.inf
    if settings.checkpoint:
        return max(link.down_since, model.served_at) + settings.recovery_timeout
    if link.ever_subscribed:
        # Without checkpointing an executor cannot reconnect: the master has declared its task lost.
        return link.down_since
    return link.down_since + FIRST_SUBSCRIBE_TIMEOUT


def subscribe_retry_delay(settings: Settings, failures: int) -> float:
    """Return the seconds to wait after `failures` failed subscriptions: a backoff with jitter.

    A restarted agent kills every executor that is not back within `backoff_max`.  The pause is at
    most half of that, so that the agent has the other half to answer.  The jitter (a hash, scaled
    to between 0 and 1) differs for each executor and attempt, or all would subscribe at once.
    """
    digest = hashlib.sha256(f"{settings.identity}/{failures}".encode()).digest()
    jitter = int.from_bytes(digest[:4], "big") / 2**32
    return jitter * exponential_backoff(BACKOFF_FIRST, settings.backoff_max / 2, failures)


def keep_subscribed(context: Context) -> Context:
    """Subscribe to the agent if necessary.  The call lists unacknowledged tasks and updates."""
    model = context.model
    link = model.link
    if link.subscribed:
        return context
    deadline = _subscribe_deadline(model)
    if context.now < deadline < math.inf:
        context = context.wake_by(deadline)
    if model.under_way(Subscribe):
        return context
    if context.now < link.retry_at:
        return context.wake_by(link.retry_at)
    task = model.task
    accepted_updates = tuple(update for update in model.updates if update.accepted_at is not None)
    unacknowledged_tasks = (task.info,) if task is not None and not task.acknowledged else ()
    return context.ask(Subscribe(tasks=unacknowledged_tasks, updates=accepted_updates))


# Status updates

STARTING = "TASK_STARTING"
RUNNING = "TASK_RUNNING"


def plan_status_update(context: Context) -> Context:
    """Queue a TASK_STARTING or TASK_RUNNING update whenever the member's status has changed.

    A crash after TASK_RUNNING is reported as running and unhealthy, because Mesos cannot go back
    to TASK_STARTING.  That informs schedulers and operators without a connection to the member.
    """
    model = context.model
    state = RUNNING if model.has_ever_served else STARTING
    healthy = _health_to_report(context)
    if healthy and model.etcd.not_serving_since is not None:
        # etcd has only just stopped serving.  Wake up when it must be reported as unhealthy.
        context = context.wake_by(model.etcd.not_serving_since + UNHEALTHY_AFTER_SECONDS)
    status = ReportedStatus(
        state=state,
        healthy=healthy,
        held=model.record.held,
        draining=model.draining,
        loading=_is_loading(model),
        down_cause=_down_cause(model),
    )
    if status == model.last_reported_status:
        return context
    message = _unhealthy_reason(model) if healthy is False else ""
    context = queue_update(context, StatusContent(state=state, message=message), healthy=healthy)
    return context.update(last_reported_status=status)


def _health_to_report(context: Context) -> bool | None:
    """Return whether the member is healthy, or None if it has neither served nor failed yet."""
    model = context.model
    etcd = model.etcd
    # `held` means that etcd is kept stopped for a reseed.
    if model.record.held is not None or model.outage is not None:
        return False
    if not model.has_ever_served:
        # etcd has never served.  It counts as unhealthy only once it has crashed.
        return None if model.crashes.count == 0 else False
    if etcd.process is not Process.ALIVE:
        return False
    if etcd.serving_since is not None:
        return True
    if etcd.not_serving_since is None:
        return False
    # Compare with the exact time for which the wake-up timer is set.  A subtraction could round to
    # just below the limit when the timer fires, and the same timer would then be set forever.
    if context.now >= etcd.not_serving_since + UNHEALTHY_AFTER_SECONDS:
        return False
    # A lost leader is usually replaced within an election or two, so keep the reported health.
    reported = model.last_reported_status
    already_reported_unhealthy = reported.state == RUNNING and reported.healthy is False
    return not already_reported_unhealthy


def _unhealthy_reason(model: Model) -> str:
    """Return the message for a status update that reports the member as unhealthy."""
    etcd = model.etcd
    # `held` is set while etcd is kept stopped for a reseed.
    if model.record.held is not None:
        return str(model.record.held)
    if model.outage is not None:
        return model.outage.reason
    if etcd.process is not Process.ALIVE:
        # In the step that handles a crash, the log message describes that crash.
        return model.log_message or "etcd is restarting"
    if etcd.health is None:
        return "etcd has not answered yet"
    if etcd.health.learner:
        return "etcd is a learner"
    if not etcd.health.leader:
        return "etcd has no leader"
    # Its last status was that of a serving voter, so the probes since then must have failed.
    return "etcd does not answer"


def plan_final_update(context: Context) -> Context:
    """Queue the final status update once, and wait a limited time for its acknowledgement."""
    model = context.model
    assert model.final_status is not None
    deadline = model.exit_deadline
    if deadline is None:
        deadline = context.now + FINAL_UPDATE_TIMEOUT
        context = queue_update(context, model.final_status, last=True).update(
            exit_deadline=deadline
        )
    return context.wake_by(deadline)


def send_due_update(context: Context) -> Context:
    """Send the oldest status update that is due, or resend one that was not acknowledged."""
    model = context.model
    if not model.link.subscribed or model.under_way(SendUpdate):
        return context
    for update in model.updates:
        accepted_at = update.accepted_at  # the agent has accepted it, but not acknowledged it yet
        due_at = update.retry_at if accepted_at is None else accepted_at + UPDATE_RESEND_SECONDS
        if context.now >= due_at:
            return context.ask(SendUpdate(update=update))
        context = context.wake_by(due_at)
        if accepted_at is None:
            return context  # later updates must not overtake one that the agent has not accepted
    return context


def queue_update(
    context: Context,
    status: StatusContent,
    task_id: str | None = None,
    *,
    healthy: bool | None = None,
    last: bool = False,
) -> Context:
    """Queue a status update, by default for the executor's own task, until it is acknowledged.

    `last` marks the terminal update of that task, after which the executor exits.
    """
    model = context.model
    if task_id is None:
        assert model.task is not None
        task_id = model.task.id
    number = model.update_count + 1
    update = Update(
        task_id=task_id,
        uuid=_update_uuid(model, task_id, number),
        state=status.state,
        message=status.message,
        reason=status.reason,
        healthy=healthy,
        data=_member_facts_json(model, data_is_gone=status.data_is_gone),
        last=last,
    )
    # Retry earlier updates now, so that the new one does not wait behind one that just failed.
    updates = (*(evolve(earlier, retry_at=0.0) for earlier in model.updates), update)
    return context.update(updates=updates, update_count=number)


def _update_uuid(model: Model, task_id: str, number: int) -> str:
    """Return a unique UUID for a status update without using randomness.

    It is name-based (version 5; RFC 9562, 5.5).  Mesos accepts only versions 1 to 5.
    """
    text = f"{model.settings.identity}/{task_id}/{number}"
    digest = bytearray(hashlib.sha1(text.encode(), usedforsecurity=False).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x50  # version 5
    digest[8] = digest[8] & 0x3F | 0x80  # the variant of RFC 9562
    return digest.hex()


def _is_loading(model: Model) -> bool:
    """Return whether an etcd that has served before is restarting and has not responded yet."""
    # etcd stays down while it is stopped for a reseed, the task is ending, or it cannot run.
    stays_down = model.record.held or model.final_status or model.outage
    has_responded = model.etcd.health is not None
    return model.has_ever_served and not has_responded and not stays_down


def _down_cause(model: Model) -> str:
    """Return why etcd stays down, such as "disk full", or "" if there is no outage to report."""
    outage = model.outage_to_report
    return outage.down.value if outage is not None else ""


def _member_facts_json(model: Model, *, data_is_gone: bool) -> str:
    """Return the facts about the member that every status update carries, as JSON strings.

    With `data_is_gone`, the scheduler learns that no other task can restart the member.
    """
    facts = {
        "member_id": model.member_id,
        "cluster_id": model.cluster_id,
        "etcd_version": model.etcd_version,
        "sandbox": model.settings.sandbox,
        "pid": str(model.etcd.pid or ""),
        "ended": "for good" if data_is_gone else "",
        DRAINING: "yes" if model.draining else "",
        VOLUME: model.settings.volume_content,
        DOWN: _down_cause(model),
        LOADING: "yes" if _is_loading(model) else "",
    }
    return json.dumps({key: value for key, value in facts.items() if value}, sort_keys=True)
