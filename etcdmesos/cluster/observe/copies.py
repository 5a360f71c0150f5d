"""Asks executors which data they hold, and takes in their answers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TypeVar

from attrs import evolve

from etcdmesos.cluster.missing_data import note_missed
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.recovery_attempt import reports_state, seed_of
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import TAKES_ORDERS, Context, Model, Questioned, without
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskStatus
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import Down
from etcdmesos.protocol.orders import CopyReport, DescribeCopy, ExecutorState

T = TypeVar("T")


def plan_descriptions(context: Context) -> Context:
    """Ask the executors whose data this scheduler knows too little about."""
    for status in _to_ask(context.model, context.now):
        model, task_id = context.model, status.task_id
        asked = model.questioned.get(task_id, Questioned())
        if context.now >= asked.again_at:
            asked = Questioned(
                times=asked.times + 1, again_at=context.now + model.settings.order_again
            )
            order = DescribeCopy(task_id=task_id, epoch=model.record.epoch)
            context = context.update(
                questioned={**_running(model, model.questioned), task_id: asked}
            )
            context = context.emit(
                SendMessage(
                    executor_id=status.executor_id or task_id,
                    agent_id=status.agent_id,
                    data=orders.encode(order),
                )
            )
        context = context.wake_by(asked.again_at)
    return context


def _to_ask(model: Model, now: float) -> Iterator[TaskStatus]:
    """Members that an earlier scheduler launched or made a seed; and, while there is no quorum,
    silent members and strays."""
    doubtful = model.record.served and not assess(model, now).serving
    for task_id, status in model.tasks.items():
        if status.state not in TAKES_ORDERS or task_id in model.kills:
            continue
        member = model.record.owner(task_id)
        if model.record.leftover_of(task_id) is not None:
            continue
        if member is None:
            wanted = doubtful and model.awaits_description(task_id, now)
        elif model.view(member.name).failing_since is not None and doubtful:
            wanted = bool(
                model.record.quorum_lost_at or model.record.reseed or model.record.restore
            )
        else:
            inherited = not (status.uuid or status.data) or _other_seed(model, member)
            wanted = inherited and model.awaits_description(task_id, now)
        if wanted:
            yield status


def _other_seed(model: Model, member: Member) -> bool:
    """Whether it answers the reseed in progress as a seed, which the record has not chosen."""
    seeded = reports_state(model, member, ExecutorState.SEEDING, ExecutorState.SEEDED)
    return model.record.reseed is not None and seeded and member != seed_of(model.record)


def take_description(context: Context, report: CopyReport, executor_id: str) -> Context:
    """Keep it, and save where the member's data is."""
    model, status = context.model, context.model.tasks.get(report.task_id)
    if status is None or status.over or (status.executor_id or status.task_id) != executor_id:
        return context
    context = context.update(copies={**_running(model, model.copies), report.task_id: report})
    context = with_down(context, report.task_id, report.down)
    member = context.model.record.owner(report.task_id)
    if member is None or member.tasks[-1].id != report.task_id or not report.cluster_id:
        return context
    if report.revision and status.state in TAKES_ORDERS:
        # Its data is back, although its etcd cannot answer without a quorum.
        context = context.update(lost_at=without(model.lost_at, member.name))
    return context.update_member(evolve(member, sandbox=report.sandbox or member.sandbox))


def with_down(context: Context, task_id: str, said: str) -> Context:
    """Note why etcd of that task does not run, or ("") that it may."""
    model, down = context.model, next((one for one in Down if one == said), None)
    if model.down.get(task_id, (None,))[0] is down:
        return context
    others = without(_running(model, model.down), task_id)
    if down is None:
        return context.update(down=others)
    # The gate needs to know whether the others still commit writes.
    progress = evolve(model.progress, probe_at=context.now)
    context = context.update(down={**others, task_id: (down, context.now)}, progress=progress)
    member = model.record.owner(task_id)
    if member is None or not (
        down is Down.DATA_GONE or (down is Down.REMOVED and not member.corrupt)
    ):
        return context
    return note_missed(context, member).update_member(evolve(member, data_gone=True))


def _running(model: Model, by_task: Mapping[str, T]) -> dict[str, T]:
    """Without the tasks that are forgotten."""
    return {task_id: one for task_id, one in by_task.items() if task_id in model.tasks}
