"""The agent: the subscription there, and what it is told of the member.

What to say follows from the model alone: after every event the state and health that hold now are
compared with those last said.
"""

from __future__ import annotations

import hashlib
import json
import math

from attrs import evolve

from etcdmesos.executor.commands import SendUpdate, Subscribe
from etcdmesos.executor.model import Context, Ending, Model, Process, Update
from etcdmesos.executor.settings import (
    BACKOFF_FIRST,
    FIRST_SUBSCRIBE_WITHIN,
    REPORT_WITHIN,
    UNHEALTHY_AFTER,
    UPDATE_AGAIN_AFTER,
    Settings,
)
from etcdmesos.protocol.member_spec import DOWN, DRAINING, LOADING
from etcdmesos.statemachine.asking import doubling


def given_up(model: Model, now: float) -> bool:
    """Whether the agent has been away for longer than it may."""
    return not model.link.subscribed and now >= _until(model)


def _until(model: Model) -> float:
    """Until when to wait for the agent.

    An executor with a task outlives any absence: the agent would delete its sandbox on its return.
    An agent that has forgotten this executor deletes the sandbox whether or not it runs.  Then a
    member that does not serve exits, so that a new task can take its data over.
    """
    settings, link = model.settings, model.link
    expected = model.task is not None and not link.rejected
    if settings.checkpoint and (expected or model.etcd.serving_since is not None):
        return math.inf
    if settings.checkpoint:
        return max(link.down_since, model.served_at) + settings.recovery_timeout
    # Nobody expects us back: the master has given our task up already.
    return link.down_since + (0.0 if link.ever else FIRST_SUBSCRIBE_WITHIN)


def pause_before_subscribing(settings: Settings, failures: int) -> float:
    """Seconds to wait after so many failed attempts in a row: some part of what grows with them.

    An agent that was restarted kills whoever is not back within `backoff_max`.  The pause is at
    most half of that, so that the agent has the other half to answer.  The part is another one for
    each executor and attempt, or all that an agent has would come at once.
    """
    drawn = hashlib.sha256(f"{settings.identity}/{failures}".encode()).digest()
    part = int.from_bytes(drawn[:4], "big") / 2**32
    return part * doubling(BACKOFF_FIRST, settings.backoff_max / 2, failures)


def keep_subscribed(context: Context) -> Context:
    """Subscribe when we are not, naming what the agent has taken and not acknowledged."""
    model, link = context.model, context.model.link
    if link.subscribed:
        return context
    if context.now < (until := _until(model)) < math.inf:
        context = context.wake_by(until)
    if model.under_way(Subscribe):
        return context
    if context.now < link.again_at:
        return context.wake_by(link.again_at)
    task = model.task
    taken = tuple(update for update in model.updates if update.taken_at is not None)
    tasks = (task.info,) if task is not None and not task.acknowledged else ()
    return context.ask(Subscribe(tasks=tasks, updates=taken))


# What is to be said: which update is due, and which is to be sent

STARTING = "TASK_STARTING"
RUNNING = "TASK_RUNNING"


def plan_report(context: Context) -> Context:
    """Say STARTING or RUNNING, and whether it is healthy, whenever that is news.

    A crash after RUNNING is RUNNING and unhealthy: Mesos knows no way back to STARTING, and this is
    how schedulers and operators hear of it by another path than the member itself.
    """
    model = context.model
    state = RUNNING if model.served else STARTING
    healthy = _healthy(context)
    if healthy and model.etcd.unwell_since is not None:
        context = context.wake_by(model.etcd.unwell_since + UNHEALTHY_AFTER)
    news = (state, healthy, model.record.held, model.draining, _starts_again(model), _down(model))
    if news == model.said:
        return context
    message = _unhealthy_because(model) if healthy is False else ""
    context = queue_update(context, Ending(state=state, message=message), healthy=healthy)
    return context.update(said=news)


def _healthy(context: Context) -> bool | None:
    """Whether it serves; None as long as it never did and nothing has gone wrong."""
    model, etcd = context.model, context.model.etcd
    if model.record.held is not None or model.outage is not None:
        return False
    if not model.served:
        return None if model.crashes.count == 0 else False
    if etcd.process is not Process.ALIVE:
        return False
    if etcd.serving_since is not None:
        return True
    # Summed as where the timer is set: a difference may fall short by a rounding, and for ever.
    if etcd.unwell_since is None or context.now >= etcd.unwell_since + UNHEALTHY_AFTER:
        return False
    # A lost leader is usually replaced within an election or two: no news yet.
    return model.said[:2] != (RUNNING, False)


def _unhealthy_because(model: Model) -> str:
    etcd = model.etcd
    if model.record.held is not None:
        return str(model.record.held)
    if model.outage is not None:
        return model.outage.reason
    if etcd.process is not Process.ALIVE:
        return model.remark or "etcd is restarting"
    if etcd.health is None:
        return "etcd has not answered yet"
    if etcd.health.learner:
        return "etcd is a learner"
    return "etcd does not answer" if etcd.health.leader else "etcd has no leader"


def plan_last_word(context: Context) -> Context:
    """Say how it ended, now that etcd is reaped, and wait for that to be acknowledged."""
    model = context.model
    assert model.ending is not None
    leave_at = model.leave_at
    if leave_at is None:
        leave_at = context.now + REPORT_WITHIN
        context = queue_update(context, model.ending, last=True).update(leave_at=leave_at)
    return context.wake_by(leave_at)


def plan_sending(context: Context) -> Context:
    """Send the oldest update that is due; a later one waits for it."""
    model = context.model
    if not model.link.subscribed or model.under_way(SendUpdate):
        return context
    for update in model.updates:
        due_at = update.again_at
        if update.taken_at is not None:
            due_at = update.taken_at + UPDATE_AGAIN_AFTER
        if context.now >= due_at:
            return context.ask(SendUpdate(update=update))
        context = context.wake_by(due_at)
        if update.taken_at is None:
            return context
    return context


def queue_update(
    context: Context,
    what: Ending,
    task_id: str | None = None,
    *,
    healthy: bool | None = None,
    last: bool = False,
) -> Context:
    """Make an update and keep it until it is acknowledged."""
    model = context.model
    if task_id is None:
        assert model.task is not None
        task_id = model.task.id
    number = model.updates_made + 1
    update = Update(
        task_id=task_id,
        uuid=_uuid(model, task_id, number),
        state=what.state,
        message=what.message,
        reason=what.reason,
        healthy=healthy,
        data=_data(model, for_good=what.for_good),
        last=last,
    )
    # Among updates the agent has not taken, none waits behind one that failed a moment ago.
    updates = (*(evolve(u, again_at=0.0) for u in model.updates), update)
    return context.update(updates=updates, updates_made=number)


def _uuid(model: Model, task_id: str, number: int) -> str:
    """A UUID that no other update has, without drawing one: a name-based one (RFC 9562, 5.5).

    Mesos takes versions 1 to 5 and refuses every other.
    """
    text = f"{model.settings.identity}/{task_id}/{number}"
    digest = bytearray(hashlib.sha1(text.encode(), usedforsecurity=False).digest()[:16])
    digest[6] = digest[6] & 0x0F | 0x50
    digest[8] = digest[8] & 0x3F | 0x80
    return digest.hex()


def _starts_again(model: Model) -> bool:
    """Whether etcd has served, and the present process, or the next one, has yet to answer."""
    stopped = model.record.held or model.ending or model.outage
    return model.served and model.etcd.health is None and not stopped


def _down(model: Model) -> str:
    outage = model.outage_to_report
    return outage.down.value if outage is not None else ""


def _data(model: Model, *, for_good: bool) -> str:
    """What the scheduler learns about the member with every update; all values are texts."""
    known = {
        "member_id": model.member_id,
        "cluster_id": model.cluster_id,
        "etcd_version": model.etcd_version,
        "sandbox": model.settings.sandbox,
        "pid": str(model.etcd.pid or ""),
        "ended": "for good" if for_good else "",
        DRAINING: "yes" if model.draining else "",
        DOWN: _down(model),
        LOADING: "yes" if _starts_again(model) else "",
    }
    return json.dumps({key: value for key, value in known.items() if value}, sort_keys=True)
