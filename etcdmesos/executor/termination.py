"""Actions that decide how it ends: what the last update will say, and how long etcd may take.

The last update itself is for `agent` to make, once etcd has been reaped.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.agent import queue_update
from etcdmesos.executor.crashes import DATA_GONE, crash_of, how_it_ended, no_process
from etcdmesos.executor.events import (
    CommandFailed,
    DataMissing,
    EtcdExited,
    KillAsked,
    ShutdownAsked,
    TaskLaunched,
)
from etcdmesos.executor.model import Context, Ending, Task
from etcdmesos.executor.settings import RESTARTS_MAX
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.context import event_of

FAILED = "TASK_FAILED"
KILLED = "TASK_KILLED"
INVALID = "REASON_TASK_INVALID"


def spec_problem(context: Context) -> str:
    """What is wrong with the member description of a task just launched, "" if nothing is."""
    try:
        spec = MemberSpec.from_json(event_of(context, TaskLaunched).data)
    except EtcdMesosError as error:
        return str(error)
    if spec.epoch < context.model.record.epoch:
        seen = context.model.record.epoch
        return f"launched by an old scheduler: its epoch is {spec.epoch}, but the newest is {seen}"
    return ""


def refuse_task(context: Context) -> Context:
    """Fail a task that does not describe a valid member."""
    event = event_of(context, TaskLaunched)
    return _fail(
        context.update(task=Task(id=event.task_id, info=event.task_info)),
        spec_problem(context),
        INVALID,
    )


def refuse_second_task(context: Context) -> Context:
    """Fail a second task without disturbing the first task's member."""
    event, task = event_of(context, TaskLaunched), context.model.task
    if task is not None and task.id == event.task_id:
        return context.update(remark="the agent sent the same task again")
    message = "an executor runs only one member, and this one already has its task"
    if task is not None:
        message += f": {task.id}"
    context = context.update(remark=f"refused task {event.task_id}: {message}")
    return queue_update(
        context, Ending(state=FAILED, message=message, reason=INVALID), event.task_id, last=False
    )


def fail_preparation(context: Context) -> Context:
    """etcd cannot be started here."""
    reason = event_of(context, CommandFailed).reason
    return _fail(context, f"etcd cannot be started here: {reason}")


def fail_data_gone(context: Context) -> Context:
    """A member never starts anew under its old name: it would have forgotten its votes."""
    return _fail(no_process(context), DATA_GONE, for_good=True)


def fail_data_missing(context: Context) -> Context:
    """There is nothing to go on from, and a member never starts anew under its old name."""
    reason = event_of(context, DataMissing).reason
    return _fail(context, f"{DATA_GONE}: {reason}", for_good=True)


def fail_crashes(context: Context) -> Context:
    """Restarting has not helped, and there is no data to keep."""
    message = f"{crash_of(context)}; gave up after {RESTARTS_MAX} restarts"
    return _fail(no_process(context), message)


def note_drain(context: Context) -> Context:
    """Go on, and have the scheduler told: it ends the task when another member serves."""
    remark = "the agent is being drained: this member runs until the scheduler has replaced it"
    return context.update(draining=True, remark=remark)


def stop_for_kill(context: Context) -> Context:
    """End etcd because the scheduler wants it so."""
    event = event_of(context, KillAsked)
    spec = context.model.spec
    assert spec is not None
    asked = spec.grace_seconds if event.grace_seconds is None else event.grace_seconds
    return _stop(context, "killed", asked)


def stop_for_shutdown(context: Context) -> Context:
    """End etcd before the agent, or whoever sent the signal, ends us."""
    by = event_of(context, ShutdownAsked).by
    return _stop(context, f"shut down: {by}", context.model.settings.stop_within)


def stop_without_agent(context: Context) -> Context:
    """Stop etcd, because the agent will never take this executor back."""
    model = context.model
    why = f" ({model.link.reason})" if model.link.reason else ""
    return _stop(context, f"the agent is permanently lost{why}", model.settings.stop_within)


def hasten_kill(context: Context) -> Context:
    """A further KILL may shorten the time etcd has left, never prolong it."""
    grace = event_of(context, KillAsked).grace_seconds
    return context if grace is None else _hasten(context, grace)


def hasten_shutdown(context: Context) -> Context:
    """The agent ends us after its grace period, whatever the kill allowed."""
    return _hasten(context, context.model.settings.stop_within)


def unknown_kill(context: Context) -> Context:
    """Say that a KILL named another task."""
    return context.update(
        remark=f"ignored a KILL for another task, {event_of(context, KillAsked).task_id}"
    )


def _fail(context: Context, message: str, reason: str = "", *, for_good: bool = False) -> Context:
    ending = Ending(state=FAILED, message=message, reason=reason, for_good=for_good)
    return context.update(ending=ending, remark=message)


def _stop(context: Context, message: str, grace: float) -> Context:
    grace = max(0.0, min(grace, context.model.settings.stop_within))
    return context.update(
        ending=Ending(state=KILLED, message=message),
        kill_at=context.now + grace,
        remark=f"stopping: {message}",
    )


def _hasten(context: Context, grace: float) -> Context:
    return context.update(kill_at=min(context.model.kill_at, context.now + max(0.0, grace)))


def add_how_it_ended(context: Context) -> Context:
    """Add to the last word how etcd ended."""
    ending = context.model.ending
    assert ending is not None
    exited = event_of(context, EtcdExited)
    how = how_it_ended(exited.wait_status, exited.log_tail)
    return context.update(ending=evolve(ending, message=f"{ending.message}; etcd {how}"))
