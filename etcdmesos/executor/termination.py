"""Actions that end the task: they choose its final status, and how long etcd may take to stop.

`agent.py` sends the final status update, but only after etcd has been reaped.
"""

from attrs import evolve

from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor import events as e
from etcdmesos.executor.agent import queue_update
from etcdmesos.executor.crashes import (
    DATA_GONE_MESSAGE,
    describe_crash,
    describe_exit,
    mark_etcd_exited,
)
from etcdmesos.executor.model import Context, StatusContent, Task
from etcdmesos.executor.settings import RESTARTS_MAX
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.statemachine.context import event_of

FAILED = "TASK_FAILED"
KILLED = "TASK_KILLED"
REASON_TASK_INVALID = "REASON_TASK_INVALID"


def launch_blocker(context: Context) -> str:
    """Return why the task that was just launched is invalid, or "" if it is valid."""
    try:
        spec = MemberSpec.from_json(event_of(context, e.TaskLaunched).data)
    except EtcdMesosError as error:
        return str(error)
    if spec.epoch < context.model.record.epoch:
        newest = context.model.record.epoch
        return (
            f"launched by an old scheduler: its epoch is {spec.epoch}, but the newest is {newest}"
        )
    return ""


def refuse_task(context: Context) -> Context:
    """Fail a task that does not describe a valid member."""
    event = event_of(context, e.TaskLaunched)
    return _fail_task(
        context.update(task=Task(id=event.task_id, info=event.task_info)),
        message=launch_blocker(context),
        reason=REASON_TASK_INVALID,
    )


def refuse_second_task(context: Context) -> Context:
    """Fail a second task, because an executor runs only one member.  The first task continues."""
    event = event_of(context, e.TaskLaunched)
    task = context.model.task
    if task is not None and task.id == event.task_id:
        return context.update(log_message="the agent sent the same task again")
    message = "an executor runs only one member, and this one already has its task"
    if task is not None:
        message += f": {task.id}"
    context = context.update(log_message=f"refused task {event.task_id}: {message}")
    return queue_update(
        context,
        StatusContent(state=FAILED, message=message, reason=REASON_TASK_INVALID),
        task_id=event.task_id,
        last=False,  # the executor keeps running for its first task
    )


def fail_preparation(context: Context) -> Context:
    """Fail the task, because etcd cannot be started on this agent."""
    reason = event_of(context, e.CommandFailed).reason
    return _fail_task(context, f"etcd cannot be started here: {reason}")


def fail_data_gone(context: Context) -> Context:
    """Fail the task permanently, because etcd has exited and its data is gone.

    A member never starts empty under its old name.  It would have forgotten its raft votes, and
    could vote twice in one term.
    """
    return _fail_task(mark_etcd_exited(context), DATA_GONE_MESSAGE, data_is_gone=True)


def fail_data_missing(context: Context) -> Context:
    """Fail the task permanently, because the data of the member's earlier task was not found.

    A member never starts empty under its old name.  It would have forgotten its raft votes, and
    could vote twice in one term.
    """
    reason = event_of(context, e.DataMissing).reason
    return _fail_task(context, f"{DATA_GONE_MESSAGE}: {reason}", data_is_gone=True)


def fail_after_crashes(context: Context) -> Context:
    """Fail the task, because etcd keeps crashing and there is no data to keep."""
    message = f"{describe_crash(context)}; gave up after {RESTARTS_MAX} restarts"
    return _fail_task(mark_etcd_exited(context), message)


def mark_draining(context: Context) -> Context:
    """Keep running on a draining agent.  The scheduler kills the task once a replacement serves."""
    message = "the agent is being drained: this member runs until the scheduler has replaced it"
    return context.update(draining=True, log_message=message)


def stop_for_kill(context: Context) -> Context:
    """Start to stop etcd after a KILL, with the KILL's grace period or else the task's."""
    event = event_of(context, e.KillAsked)
    spec = context.model.spec
    assert spec is not None
    grace = spec.grace_seconds if event.grace_seconds is None else event.grace_seconds
    return _stop_task(context, "killed", grace)


def stop_for_shutdown(context: Context) -> Context:
    """Start to stop etcd before the agent, or the sender of the signal, kills the executor."""
    sender = event_of(context, e.ShutdownAsked).by
    return _stop_task(context, f"shut down: {sender}", context.model.settings.max_stop_seconds)


def stop_without_agent(context: Context) -> Context:
    """Stop etcd, because the agent will never take this executor back."""
    model = context.model
    detail = f" ({model.link.reason})" if model.link.reason else ""
    return _stop_task(
        context, f"the agent is permanently lost{detail}", model.settings.max_stop_seconds
    )


def shorten_grace_for_kill(context: Context) -> Context:
    """Let a repeated KILL shorten etcd's remaining grace period, but never extend it."""
    grace = event_of(context, e.KillAsked).grace_seconds
    return context if grace is None else _shorten_grace(context, grace)


def shorten_grace_for_shutdown(context: Context) -> Context:
    """Shorten etcd's grace period when SHUTDOWN arrives while etcd is already being stopped.

    The agent kills the executor a fixed time after SHUTDOWN, whatever an earlier KILL has allowed.
    """
    return _shorten_grace(context, context.model.settings.max_stop_seconds)


def ignore_unknown_kill(context: Context) -> Context:
    """Log and ignore a KILL for another task."""
    return context.update(
        log_message=f"ignored a KILL for another task, {event_of(context, e.KillAsked).task_id}"
    )


def _fail_task(
    context: Context, message: str, reason: str = "", *, data_is_gone: bool = False
) -> Context:
    """Set the final status to TASK_FAILED.  `data_is_gone` means that the member's data is gone."""
    status = StatusContent(state=FAILED, message=message, reason=reason, data_is_gone=data_is_gone)
    return context.update(final_status=status, log_message=message)


def _stop_task(context: Context, message: str, grace: float) -> Context:
    """Set the final status to TASK_KILLED, and give etcd at most `grace` seconds to exit."""
    grace = max(0.0, min(grace, context.model.settings.max_stop_seconds))
    return context.update(
        final_status=StatusContent(state=KILLED, message=message),
        kill_at=context.now + grace,
        log_message=f"stopping: {message}",
    )


def _shorten_grace(context: Context, grace: float) -> Context:
    """Make sure that etcd is killed at most `grace` seconds from now."""
    return context.update(kill_at=min(context.model.kill_at, context.now + max(0.0, grace)))


def append_exit_status(context: Context) -> Context:
    """Append etcd's exit status to the message of the task's final status."""
    status = context.model.final_status
    assert status is not None
    exited = event_of(context, e.EtcdExited)
    exit_description = describe_exit(exited.wait_status, exited.log_tail)
    return context.update(
        final_status=evolve(status, message=f"{status.message}; etcd {exit_description}")
    )
