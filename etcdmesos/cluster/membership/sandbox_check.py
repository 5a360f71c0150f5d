"""This planner asks an agent whether the sandbox of an exited member still has its data.

That saves a launch which would only find that the data is gone.  The answer decides only between a
restart and a replacement while the other members serve.  It is never saved, and a reseed or restore
never relies on it.  Without a clear and prompt answer, the member is launched to look for itself.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import leader_ended
from etcdmesos.cluster.queries.missing_data import sandbox_check_of
from etcdmesos.cluster.queries.own_data import quorum_missing
from etcdmesos.cluster.state.commands import Command, ListSandbox
from etcdmesos.cluster.state.events import SandboxListed
from etcdmesos.cluster.state.model import Context, Model, SandboxCheck
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.sandbox import lacks_data
from etcdmesos.statemachine.context import event_of

TIMEOUT_SECONDS = 1.0
"""A check delays a restart by at most this long."""


def check_sandbox(context: Context, member: Member) -> Context:
    """Request a listing of the sandbox of `member`, once after each unplanned exit."""
    model = context.model
    now = context.now
    if sandbox_check_of(model, member) is None and _should_check(model, member, now):
        task = member.tasks[-1]
        checks = {
            task_id: check
            for task_id, check in model.sandbox_checks.items()
            if model.record.member_of_task(task_id) is not None
        }
        checks[task.id] = SandboxCheck(asked_at=now, wait_until=now + TIMEOUT_SECONDS)
        context = context.update(sandbox_checks=checks).emit(
            ListSandbox(task_id=task.id, agent_id=task.agent_id, path=member.sandbox)
        )
    deadline = sandbox_check_deadline(context.model, member, now)
    return context if deadline is None else context.wake_by(deadline)


def _should_check(model: Model, member: Member, now: float) -> bool:
    """Return whether a listing could lead to the immediate replacement of `member`."""
    # An exited task's sandbox does not show its volume, and agents do not accept relative paths.
    if member.volume or member.renewal or not member.sandbox.startswith("/"):
        return False
    state = assess(model, now)
    return state.serving and not (quorum_missing(model, now) or leader_ended(model, state.leader))


def sandbox_check_deadline(model: Model, member: Member, now: float) -> float | None:
    """Return until when the restart of `member` waits for the check of its sandbox, or None."""
    check = sandbox_check_of(model, member)
    if check is None or now >= check.wait_until or quorum_missing(model, now):
        return None
    return check.wait_until


def handle_sandbox_listed(context: Context) -> Context:
    """Allow the restart, or else note that the data is missing and test the quorum at once."""
    event = event_of(context, SandboxListed)
    if not lacks_data(event.entries):
        return _update_check(context, event.task_id, wait_until=context.now)
    context = _update_check(context, event.task_id, missed_at=context.now)
    return context.update(write_probe=evolve(context.model.write_probe, next_probe_at=context.now))


def handle_sandbox_not_listed(context: Context, command: Command) -> Context:
    """Allow the restart, because the command has ended without a listing."""
    assert isinstance(command, ListSandbox)
    return _update_check(context, command.task_id, wait_until=context.now)


def _update_check(context: Context, task_id: str, **changes: float) -> Context:
    """Replace these fields of the task's check, unless it has been dropped."""
    checks = context.model.sandbox_checks
    if task_id not in checks:
        return context
    return context.update(sandbox_checks={**checks, task_id: evolve(checks[task_id], **changes)})
