"""The plan for killing tasks that nothing needs any more.  The gate decides about each."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from etcdmesos.cluster.queries.launch_config import READS_ONLY
from etcdmesos.cluster.queries.members import down_reason
from etcdmesos.cluster.reason import Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Step


def plan_kills(context: Context) -> Context:
    """Kill strays, and the tasks of abandoned attempts and of members whose etcd keeps failing;
    repeat that until they have ended."""
    model = context.model
    if not model.mesos.subscribed:
        return context  # the framework is over, and its tasks with it
    begun = (StopTask(i, kill.agent_id, kill.executor_id) for i, kill in model.kills.items())
    failed = (
        m
        for m in model.record.members
        if m.step is Step.REMOVING or down_reason(model, m) or READS_ONLY in m.given
    )
    proposed = (*_of_members(model, failed), *map(StopTask.of, model.strays().values()), *begun)
    for _, act in sorted({act.task_id: act for act in proposed}.items()):
        context = gate.stop_task(context, act)
    return context


def stop_tasks(context: Context, members: Iterable[Member], *, force: bool = False) -> Context:
    """Kill the tasks of `members`."""
    for act in _of_members(context.model, members, force=force):
        context = gate.stop_task(context, act)
    return context


def _of_members(
    model: Model, members: Iterable[Member], *, force: bool = False
) -> Iterator[StopTask]:
    tasks = (task for member in members for task in member.tasks)
    return (StopTask.of(task, force=force) for task in tasks if not model.known_dead(task.id))


def strays_kept(model: Model, now: float) -> Iterator[Reason]:
    """Why strays are not killed."""
    for status in model.strays().values():
        if (reason := gate.blocker(model, StopTask.of(status), now)) is not None:
            yield reason
