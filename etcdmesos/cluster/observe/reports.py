"""TODO."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from attrs import evolve

from etcdmesos.cluster.observe.copies import take_description
from etcdmesos.cluster.observe.expiry import take_expiry
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, without
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import (
    BadMessage,
    CertificateReport,
    CopyReport,
    ExecutorState,
    LogReport,
    Report,
)
from etcdmesos.statemachine.context import event_of

T = TypeVar("T")


def take_message(context: Context) -> Context:
    """Keep what a member's executor says of itself; what nobody understands is left alone."""
    event = event_of(context, e.ExecutorSaid)
    try:
        report = orders.decode(event.data)
    except BadMessage:
        return context
    if isinstance(report, CopyReport):
        return take_description(context, report, event.executor_id)
    if not isinstance(report, Report | LogReport | CertificateReport):
        return context
    member = context.model.record.owner(report.task_id)
    if member is None or member.tasks[-1].executor_id != event.executor_id:
        return context
    if isinstance(report, CertificateReport):
        return take_expiry(context, member, report)
    if isinstance(report, LogReport):
        logs = _of_members(context, context.model.logs)
        return context.update(logs={**logs, report.task_id: report.obstacle})
    reports = _of_members(context, context.model.reports)
    lost_at = without(context.model.lost_at, member.name)
    context = context.update(reports={**reports, report.task_id: report}, lost_at=lost_at)
    return _look_soon(_above(_note_cluster(context, report), report.epoch), member, report)


def _of_members(context: Context, said: Mapping[str, T]) -> dict[str, T]:
    """Without what the executors of former members said."""
    return {task: one for task, one in said.items() if context.model.record.owner(task)}


def _note_cluster(context: Context, report: Report) -> Context:
    """Which cluster it is, if no probe ever reached a member before the quorum was lost."""
    record = context.model.record
    wanted = record.served and not record.cluster_id and record.restore is None
    seeded = report.standing in (ExecutorState.SEEDING, ExecutorState.SEEDED)
    if not (wanted and report.cluster_id and context.model.in_charge) or seeded:
        return context
    return context.update_record(cluster_id=report.cluster_id)


def _above(context: Context, epoch: int) -> Context:
    """An executor has obeyed a higher epoch: ours has to be above that, or it obeys us no more.

    Whoever gave orders in it has written the record, unless that was lost and made anew; if it was
    not, saving this fails, and we are not to act any more.
    """
    model = context.model
    if epoch <= model.record.epoch or not model.in_charge:
        return context
    leadership = evolve(model.leadership, epoch=epoch + 1)
    return context.update_record(epoch=epoch + 1).update(leadership=leadership)


def _look_soon(context: Context, member: Member, report: Report) -> Context:
    """One that just started to serve as a seed is probed at once, not at the next interval."""
    if report.standing is not ExecutorState.SEEDED:
        return context
    view = evolve(context.model.view(member.name), probe_at=context.now)
    return context.update(views={**context.model.views, member.name: view})
