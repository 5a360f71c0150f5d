"""This planner asks an agent whether the sandbox of an exited member still has its data.

That saves a launch which would only find that the data is gone.  The answer decides between a
restart and a replacement while the other members serve.  It is never saved, and a reseed or restore
never relies on it.  Without a clear and prompt answer, the member is launched to look for itself.

A listing can also show that a bootstrap has run, when neither the record nor the master knows that.
"""

from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import leader_ended
from etcdmesos.cluster.queries.missing_data import sandbox_check_of
from etcdmesos.cluster.queries.own_data import lacks_usable_quorum
from etcdmesos.cluster.state.commands import Command, ListSandbox
from etcdmesos.cluster.state.events import SandboxListed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import SandboxCheck
from etcdmesos.cluster.state.record import Member, RecordedTask
from etcdmesos.mesos.master_state import virtual_sandbox_path
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.sandbox import lacks_data
from etcdmesos.statemachine.context import event_of

TIMEOUT_SECONDS = 1.0
"""A check delays a restart by at most this long."""
BOOTSTRAP_TIMEOUT_SECONDS = 30.0
"""The retry of a bootstrap waits longer, because it would abandon any data that was not seen."""


def check_sandbox(context: Context, member: Member) -> Context:
    """Ask the agent whether the sandbox of `member` still has data, once per unplanned exit."""
    model = context.model
    now = context.now
    if sandbox_check_of(model, member) is None and _should_check(model, member, now):
        context = _request_listing(context, member.tasks[-1], member.sandbox, TIMEOUT_SECONDS)
    deadline = sandbox_check_deadline(context.model, member, now)
    return context if deadline is None else context.wake_by(deadline)


def check_sandboxes_of_gone_tasks(context: Context) -> tuple[Context, bool]:
    """Ask the agents whether the sandboxes of a bootstrap's TASK_GONE tasks have etcd data.

    Also return whether an answer is still awaited.
    """
    model = context.model
    tasks = (task for m in model.record.members if not m.volume_size for task in m.tasks)
    must_wait = False
    for task in tasks:
        status = model.tasks.get(task.id)
        if status is None or status.state is not TaskState.GONE:
            continue
        if model.task_view(task.id).sandbox_check is None:
            path = virtual_sandbox_path(model.record.framework_id, task.executor_id)
            context = _request_listing(context, task, path, BOOTSTRAP_TIMEOUT_SECONDS)
        check = context.model.task_view(task.id).sandbox_check
        # `missed_at` is set once a listing has shown that there is no data.
        if check and check.missed_at is None and context.now < check.wait_until:
            context = context.wake_by(check.wait_until)
            must_wait = True
    return context, must_wait


def _request_listing(context: Context, task: RecordedTask, path: str, timeout: float) -> Context:
    """Ask the agent of `task` to list the sandbox `path`, to see whether it has etcd's data.

    The answer is awaited for `timeout` seconds.
    """
    check = SandboxCheck(asked_at=context.now, wait_until=context.now + timeout)
    return context.update_task_view(task.id, sandbox_check=check).emit(
        ListSandbox(task_id=task.id, agent_id=task.agent_id, path=path)
    )


def _should_check(model: Model, member: Member, now: float) -> bool:
    """Return whether to ask the agent if the sandbox of the exited `member` still has its data.

    That helps only while a quorum serves, because the member could then be replaced at once.
    """
    if member.restart_reason:
        return False  # it was stopped for a planned restart, so its exit suggests no loss of data
    if member.volume_size or not member.sandbox.startswith("/"):
        return False  # a sandbox listing shows no volume, and needs an absolute path
    # `serving` comes from probes, which may not yet show that the quorum or the leader is gone.
    state = assess(model, now)
    return state.serving and not (
        lacks_usable_quorum(model, now) or leader_ended(model, state.leader)
    )


def sandbox_check_deadline(model: Model, member: Member, now: float) -> float | None:
    """Return until when the restart of `member` waits for the check of its sandbox, or None."""
    check = sandbox_check_of(model, member)
    if check is None or now >= check.wait_until or lacks_usable_quorum(model, now):
        return None
    return check.wait_until


def handle_sandbox_listed(context: Context) -> Context:
    """Handle the listing of an exited member's sandbox.

    If the data is missing, test the quorum at once, so that the member can be replaced.  Otherwise
    let the member restart.
    """
    event = event_of(context, SandboxListed)
    if not lacks_data(event.entries):
        # An empty listing proves nothing: the agent also sends it for an unreadable folder.
        found = bool(event.entries)
        return _update_check(context, event.task_id, wait_until=context.now, found=found)
    # `missed_at` is when the data was found to be missing.
    context = _update_check(context, event.task_id, missed_at=context.now)
    return context.update(write_probe=evolve(context.model.write_probe, next_probe_at=context.now))


def handle_sandbox_not_listed(context: Context, command: Command) -> Context:
    """Let an exited member restart without further waiting, as its sandbox could not be listed."""
    assert isinstance(command, ListSandbox)
    return _update_check(context, command.task_id, wait_until=context.now)


def _update_check(context: Context, task_id: str, **changes: Any) -> Context:
    """Apply `changes` to the check for data in the task's sandbox, if that check still exists."""
    check = context.model.task_view(task_id).sandbox_check
    if check is None:
        return context
    return context.update_task_view(task_id, sandbox_check=evolve(check, **changes))
