"""This planner kills tasks that are no longer needed.  The gate must allow each kill.

A stray is a running task that belongs to no member and no leftover in the record.
"""

from collections.abc import Iterable, Iterator

from etcdmesos.cluster.queries.damage import is_given_up, keeps_last_copy_aside
from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.queries.members import down_reason, statuses
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Step


def plan_kills(context: Context) -> Context:
    """Kill the tasks that are no longer needed, and repeat each kill until the task has exited.

    A task that the record does not list (a stray) is killed.  A member's task is killed if the
    member is being removed or given up, its etcd keeps failing, or the task only read its data.
    """
    model = context.model
    if not model.mesos.subscribed:
        return context  # the framework was removed, and its tasks with it
    kills_in_progress = (
        StopTask(i, kill.agent_id, kill.executor_id) for i, kill in model.pending_kills.items()
    )
    members_to_stop = (
        m
        for m in model.record.members
        if m.step is Step.REMOVING
        or down_reason(model, m)
        or is_given_up(m)
        or READS_ONLY_KEY in m.launch_config
    )
    proposed = (
        *_kill_proposals(model, members_to_stop),
        *map(StopTask.of, model.stray_tasks().values()),
        *kills_in_progress,
    )
    one_kill_per_task = {act.task_id: act for act in proposed}
    for task_id in sorted(one_kill_per_task):
        context = gate.stop_task(context, one_kill_per_task[task_id])
    return context


def stop_tasks(context: Context, members: Iterable[Member], *, force: bool = False) -> Context:
    """Kill those tasks of `members` that the safety rules (`gate`) allow to be killed.

    With `force`, their executors are shut down at once, instead of only after an ignored KILL.
    """
    for act in _kill_proposals(context.model, members, force=force):
        context = gate.stop_task(context, act)
    return context


def _kill_proposals(
    model: Model, members: Iterable[Member], *, force: bool = False
) -> Iterator[StopTask]:
    """Return a `StopTask` for each task of `members` that is not known to be dead."""
    tasks = (task for member in members for task in member.tasks)
    return (StopTask.of(task, force=force) for task in tasks if not model.known_dead(task.id))


def stray_kill_blockers(model: Model, now: float) -> Iterator[Reason]:
    """Yield a reason for each task that runs no member, but that may not be killed."""
    for member in model.record.members:
        if keeps_last_copy_aside(model, member):
            yield Reason(
                Code.COPY_SET_ASIDE,
                member=member.name,
                path=member.sandbox,
                hostname=member.hostname,
            )
    for status in model.stray_tasks().values():
        if (reason := gate.blocker(model, StopTask.of(status), now)) is not None:
            yield reason


def unstopped_member_warnings(model: Model) -> Iterator[Reason]:
    """Yield a warning about the members that an uninstall could not stop.

    Mesos kills their tasks if their agents return, but an agent with a new ID never does.
    """
    members = [
        m
        for m in model.record.members
        if any(status.unreachable and not status.dead for status in statuses(model, m))
    ]
    if members:
        hosts = tuple(dict.fromkeys(member.hostname for member in members))
        yield Reason(Code.MEMBERS_NOT_STOPPED, members=tuple(m.name for m in members), hosts=hosts)
