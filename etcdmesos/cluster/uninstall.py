"""These planners uninstall a cluster, or put its record aside, when an operator asks for it."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.backups.endings import end_own_timeline
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import StopTask
from etcdmesos.cluster.snapshot_download import end_loan
from etcdmesos.cluster.state.commands import Teardown
from etcdmesos.cluster.state.events import UninstallAsked
from etcdmesos.cluster.state.model import (
    Context,
    Model,
)
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.volumes import SETTLED, leave_volumes
from etcdmesos.statemachine.context import SOON

# The plan for uninstalling a cluster: end its tasks, then its framework, then delete its record.
#
# The operator's request is on record before the first task is killed, and each step's result can be
# seen from outside (tasks, the master's answer, the record).  So another scheduler can continue at
# any point.


def plan_uninstall(context: Context) -> Context:
    """End every task properly, then the framework with whatever is left, then delete the record.

    The record stays unless this process was started with -uninstall: without a record, a standby or
    a restarted scheduler would start a new cluster.
    """
    context = end_loan(context)
    model = context.model
    if model.under_way(Teardown):
        return context
    if isinstance(context.event, UninstallAsked):
        # Nothing is killed before the request is on record: kills that were decided on go on.
        return context.wake_by(context.now + SOON)
    context, marking = end_own_timeline(context)
    if model.framework_is_over:
        if marking or model.settings.run_mode is not RunMode.UNINSTALL:
            return context
        return gate.tear_down(context)
    left = tasks_left(model)
    limit = model.phase_since + 2 * (model.settings.grace + model.settings.kill_again)
    if left and context.now < limit:
        return _stop(context, left.values()).wake_by(limit)
    context = _leave_volumes(context)
    volumes = context.model.record.volumes_left
    patience = limit + model.settings.member_timeout
    if all(one.agent_id in model.gone_agents and not one.asked for one in volumes):
        # If their machines were back under other agent ids, they would be offered by then.
        patience = model.phase_since + SETTLED
    if volumes and context.now < patience:
        # A task that is back with its agent would keep its volume.
        return _stop(context, left.values()).wake_by(patience)
    return context if marking else gate.tear_down(context)


def _stop(context: Context, tasks: Iterable[StopTask]) -> Context:
    for task in tasks:
        context = gate.stop_task(context, task)
    return context


def _leave_volumes(context: Context) -> Context:
    """Have the members' volumes destroyed first, also those of members that a restore was to
    replace: that is not possible once the framework has ended."""
    record = context.model.record
    if not any(member.volume for member in (*record.members, *record.lost_members)):
        return context
    return leave_volumes(context, (*record.members, *record.lost_members)).update_record(
        members=tuple(evolve(member, volume=0.0) for member in record.members),
        lost_members=tuple(evolve(member, volume=0.0) for member in record.lost_members),
    )


def tasks_left(model: Model) -> dict[str, StopTask]:
    """Tasks that may still run, without those out of reach: these are killed when their agents come
    back, as the framework has ended by then."""
    recorded = {
        task.id: StopTask.of(task)
        for member in model.record.members
        for task in member.tasks
        if not model.known_dead(task.id) and task.id not in model.out_of_reach
    }
    return {**recorded, **{i: StopTask.of(status) for i, status in model.strays().items()}}
