"""Explains why a member has not started yet, with the best known cause, also between attempts."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.launch_config import RAISED_MEMORY_KEY
from etcdmesos.cluster.queries.members import probe_failure_details
from etcdmesos.cluster.queries.own_data import is_down_with_data
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.restart_config import withheld_options
from etcdmesos.cluster.queries.stale_record import member_name
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.mesos.tasks import TaskState, TaskStatus

SLOW_START_SECONDS = 60.0
"""A member that does not serve this long after its launch is reported as slow."""


def not_started_reason(
    model: Model, member: Member, status: TaskStatus | None, now: float
) -> Reason:
    """Return how far the member's start has got, and what delays it.

    `status` belongs to the member's task, which is staging or starting.  It is None if Mesos has
    not reported on the task.
    """
    task_problem = status.health_problem if status is not None else ""
    details: dict[str, tuple[Reason, ...]] = {}
    if not task_problem:  # a problem that the task itself reports is better than a guess
        likeliest_cause = next(_delay_causes(model, member, status, now), None)
        if likeliest_cause is not None:
            details["because"] = (likeliest_cause,)
    if status is None:
        return Reason(Code.MEMBER_NOT_REPORTED, member=member.name, **details)
    if status.state is TaskState.STAGING:
        return Reason(Code.MEMBER_LAUNCHING, member=member.name, **details)
    return Reason(Code.MEMBER_STARTING, member=member.name, said=task_problem, **details)


def has_delay_cause(reason: Reason) -> bool:
    """Return whether a result of `not_started_reason` names a cause for the delay."""
    reported_problem = reason.about.get("said")
    likely_cause = reason.about.get("because")
    return bool(reported_problem or likely_cause)


def _delay_causes(
    model: Model, member: Member, status: TaskStatus | None, now: float
) -> Iterator[Reason]:
    """Yield the possible causes of a member's slow start, the most specific first."""
    if not member.tasks or member.tasks[-1].id in model.mesos.unreconciled_tasks:
        return  # launched by an earlier scheduler, so it may be running
    if cause := _previous_task_failure(model, member):
        yield Reason(Code.PREVIOUS_TASK_FAILED, said=cause)
    launched_at = member.tasks[-1].launched_at
    is_slow = launched_at and model.unix_time(now) - launched_at >= SLOW_START_SECONDS
    if is_slow and status is not None and status.state is TaskState.STARTING:
        yield Reason(Code.ETCD_SLOW, member=member.name, **probe_failure_details(model, member))
    attempts = model.add_attempts
    if attempts.last_failure and attempts.failures and member.role is Role.LEARNER:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=attempts.last_failure)
    if is_slow:
        yield Reason(Code.EXECUTOR_SLOW, member=member.name)


def _previous_task_failure(model: Model, member: Member) -> str:
    """Return why the member's most recent dead task failed, according to its agent, or ""."""
    for status in reversed(list(model.tasks.values())):
        if member_name(status.task_id) == member.name and status.dead:
            reported_by_agent = bool(status.uuid)  # the master's own updates have no UUID
            return status.cause if status.state is TaskState.FAILED and reported_by_agent else ""
    return ""


def kept_options_reasons(model: Model) -> Iterator[Reason]:
    """Yield advice for the voters that are down, and that get the current options only on request.

    The scheduler cannot tell whether the old options are the cause, or the current ones would work.
    """
    names_by_change: dict[str, list[str]] = {}
    for member in voters(model.record):
        if is_down_with_data(model, member) and (change := withheld_options(model, member)):
            names_by_change.setdefault(change, []).append(member.name)
    for change, (first, *rest) in names_by_change.items():
        yield Reason(
            Code.OPTIONS_KEPT, members=(first, *rest), said=change, member=first, others=tuple(rest)
        )


def raised_memory_warnings(model: Model) -> Iterator[tuple[str, Reason]]:
    """Yield the name and a warning for each member whose memory was raised after an OOM kill."""
    for member in model.record.members:
        raised = float(member.launch_config.get(RAISED_MEMORY_KEY, 0))
        if raised > model.settings.memory:
            amounts = {"raised": f"{raised:g}", "limit": f"{model.settings.memory:g}"}
            yield member.name, Reason(Code.MEMORY_RAISED, member=member.name, **amounts)
