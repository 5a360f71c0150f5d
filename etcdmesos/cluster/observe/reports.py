"""This action applies the reports that executors send in answer to the scheduler's commands."""

from attrs import evolve

from etcdmesos.cluster.health.replication import apply_snapshot_report
from etcdmesos.cluster.observe.copies import handle_copy_report
from etcdmesos.cluster.observe.expiry import handle_certificate_report
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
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


def handle_executor_report(context: Context) -> Context:
    """Decode an executor's message, and apply it if it is a report on the executor's own task.

    Invalid messages are ignored.  Other kinds of message have their own handlers.
    """
    event = event_of(context, e.ExecutorSaid)
    try:
        report = orders.decode(event.data)
    except BadMessage:
        return context
    if isinstance(report, CopyReport) and not report.incoming_bytes:
        return handle_copy_report(context, report, event.executor_id)
    if not isinstance(report, Report | LogReport | CertificateReport | CopyReport):
        return context
    member = context.model.record.member_of_task(report.task_id)
    if member is None or member.tasks[-1].executor_id != event.executor_id:
        return context
    if isinstance(report, CopyReport):
        return apply_snapshot_report(context, member, report)
    if isinstance(report, CertificateReport):
        return handle_certificate_report(context, member, report)
    if isinstance(report, LogReport):
        # `obstacle` says why a newer etcd could not start on this member's data, or is empty.
        return context.update_task_view(report.task_id, raft_log_problem=report.obstacle)
    return _handle_recovery_report(context, member, report)


def _handle_recovery_report(context: Context, member: Member, report: Report) -> Context:
    """Keep and apply an executor's answer to a reseed or restore command."""
    context = context.update_task_view(report.task_id, recovery_report=report)
    context = context.update_member_view(member.name, lost_at=None)
    context = _learn_cluster_id(context, report)
    context = _raise_epoch_above(context, report.epoch)
    return _probe_if_seeded(context, member, report)


def _learn_cluster_id(context: Context, report: Report) -> Context:
    """Save the cluster ID from an executor's report, if the record has none.

    That happens if quorum was lost before any probe reached a member.  A seed's report is ignored,
    because a seed is the first member of a new cluster, with another ID.
    """
    record = context.model.record
    id_missing = record.served and not record.cluster_id and record.restore is None
    is_seed = report.standing in (ExecutorState.SEEDING, ExecutorState.SEEDED)
    if id_missing and report.cluster_id and context.model.may_change_record and not is_seed:
        return context.update_record(cluster_id=report.cluster_id)
    return context


def _raise_epoch_above(context: Context, epoch: int) -> Context:
    """Raise this scheduler's epoch above `epoch`, which an executor has seen.

    An executor ignores commands whose epoch is below the highest it has seen.  This scheduler's
    epoch can be too low after the record was lost and rebuilt.  Raising it is safe even if another
    scheduler has taken over: the successor has written the record, so saving the new epoch fails,
    and this scheduler exits.
    """
    model = context.model
    if epoch <= model.record.epoch or not model.may_change_record:
        return context
    leadership = evolve(model.leadership, epoch=epoch + 1)
    return context.update_record(epoch=epoch + 1).update(leadership=leadership)


def _probe_if_seeded(context: Context, member: Member, report: Report) -> Context:
    """Probe the member at once if it has started the new cluster of a reseed or restore."""
    if report.standing is not ExecutorState.SEEDED:
        return context
    return context.update_member_view(member.name, next_probe_at=context.now)
