"""Why a member has not started yet: the best known cause, also between two attempts."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.queries.launch_config import RAISED_MEMORY
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.mesos.tasks import TaskState, TaskStatus

SLOW_START = 60.0
"""Seconds after its launch from which a member that does not serve needs an explanation."""


def not_started(model: Model, member: Member, status: TaskStatus | None, now: float) -> Reason:
    """How far the start of `member` is, and what holds it up.  `status` is that of its task, which
    is staging or starting; None if Mesos has not reported on it."""
    said = status.complaint if status is not None else ""
    causes = () if said else tuple(_causes(model, member, status, now))[:1]
    about = {"because": causes} if causes else {}
    if status is None:
        return Reason(Code.MEMBER_NOT_REPORTED, member=member.name, **about)
    if status.state is TaskState.STAGING:
        return Reason(Code.MEMBER_LAUNCHING, member=member.name, **about)
    return Reason(Code.MEMBER_STARTING, member=member.name, said=said, **about)


def is_held_up(reason: Reason) -> bool:
    """Whether a result of `not_started` names a cause."""
    return bool(reason.about.get("said") or reason.about.get("because"))


def _causes(
    model: Model, member: Member, status: TaskStatus | None, now: float
) -> Iterator[Reason]:
    """Possible causes, the most specific first."""
    if not member.tasks or member.tasks[-1].id in model.mesos.unaccounted:
        return  # launched by an earlier scheduler, so it may be running
    for earlier in reversed(list(model.tasks.values())):
        if member_name(earlier.task_id) == member.name and earlier.dead:
            if earlier.state is TaskState.FAILED and earlier.uuid and earlier.cause:
                yield Reason(Code.PREVIOUS_TASK_FAILED, said=earlier.cause)
            break
    if model.attempts.last_failure and model.attempts.failures and member.role is Role.LEARNER:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=model.attempts.last_failure)
    launched_at = member.tasks[-1].launched_at
    if launched_at and model.unix_time(now) - launched_at >= SLOW_START:
        registered = status is not None and status.state is TaskState.STARTING
        yield Reason(Code.ETCD_SLOW if registered else Code.EXECUTOR_SLOW, member=member.name)


def more_memory(model: Model) -> Iterator[tuple[str, Reason]]:
    """By name, the members that run with more memory than the flag gives, after a kill."""
    for member in model.record.members:
        raised = float(member.given.get(RAISED_MEMORY, 0))
        if raised > model.settings.memory:
            amounts = {"raised": f"{raised:g}", "limit": f"{model.settings.memory:g}"}
            yield member.name, Reason(Code.MEMORY_RAISED, member=member.name, **amounts)
