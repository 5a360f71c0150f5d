"""This planner has a leftover's executor stop etcd and measure the data, and handles its reports.

The etcd must stop because it could serve as a second cluster.  To "hold" is to stop etcd and keep
its data.  To "measure" is to take a snapshot of that data and report its revision.
"""

from attrs import evolve

from etcdmesos.cluster.leftovers import export
from etcdmesos.cluster.leftovers.known import update_leftover_view
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leftovers import (
    leftover_view_of,
    snapshot_of,
    stop_confirmation,
    stop_is_overdue,
)
from etcdmesos.cluster.queries.recovery_attempt import command_failure
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import HoldLeftover, StopTask
from etcdmesos.cluster.state.events import ExecutorSaid
from etcdmesos.cluster.state.model import Context, with_leftovers
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.etcd.raft_log import shared_revision
from etcdmesos.protocol import orders
from etcdmesos.statemachine.context import event_of

MEASURE_RETRY_SECONDS = 600.0
"""A failed measurement is repeated after this long, because the disk may have room by then."""


def handle_leftover_report(context: Context) -> Context:
    """Store a report from the executor that keeps a former member's data."""
    event = event_of(context, ExecutorSaid)
    record = context.model.record
    leftover = next(
        (kept for kept in record.leftovers if kept.task.executor_id == event.executor_id), None
    )
    if leftover is None:
        return context
    try:
        report = orders.decode(event.data)
    except orders.BadMessage:
        return context
    if isinstance(report, orders.BackupReport) and report.name == export.EXPORT_FILE_NAME:
        # An export copies the data's snapshot into the sandbox.  `sending` is its progress.
        return update_leftover_view(context, leftover, export=report.sending)
    if not isinstance(report, orders.Report) or report.task_id != leftover.task.id:
        return context
    etcd_was_stopped = stop_confirmation(context.model, leftover) is not None
    if report != leftover_view_of(context.model, leftover).report:
        # Try a write at once: the data is dropped only if the cluster is seen serving afterwards.
        write_probe = evolve(context.model.write_probe, next_probe_at=context.now)
        context = context.update(write_probe=write_probe)
        context = update_leftover_view(context, leftover, report=report, reported_at=context.now)
    etcd_is_stopped = stop_confirmation(context.model, leftover) is not None
    if etcd_is_stopped and not etcd_was_stopped:
        # The command to stop etcd (a hold) is now confirmed.  Clear its retry count and its resend
        # timer, so that the next command, which asks for a snapshot, is sent at once.
        return update_leftover_view(context, leftover, unconfirmed_holds=0, sent_at=None)
    return context


def stop_etcd_and_read_revision(context: Context, leftover: Leftover) -> Context:
    """Have a former member's etcd stopped and a snapshot taken, and save the snapshot's revision.

    A snapshot above `shared_revision` has writes that the cluster lacks.
    """
    model = context.model
    record = context.model.record
    stopped_report = stop_confirmation(model, leftover)
    snapshot = snapshot_of(model, leftover)
    if stopped_report is None:
        return _stop_etcd(context, leftover)
    if snapshot is None:
        return _ask_for_snapshot(context, leftover, stopped_report)
    if not leftover.cluster_id:
        # The record did not know this data, so only the report shows which cluster wrote it.
        if not assess(model, context.now).serving:
            return context  # only a serving quorum is sure to have all of its cluster's writes
        # So the current cluster's data is shared entirely, and another cluster's not at all.  But
        # if members differ and no majority agrees, this may be the last correct copy of a value.
        is_disputed = model.comparison.last_result.differs_without_majority
        is_shared = stopped_report.cluster_id == record.cluster_id and not is_disputed
        shared_up_to = snapshot.revision if is_shared else 0
        leftover = evolve(
            leftover, cluster_id=stopped_report.cluster_id, shared_revision=shared_up_to
        )
    measured = evolve(
        leftover,
        cluster_id=stopped_report.cluster_id or leftover.cluster_id,  # a failed seed has its own
        shared_revision=_certainly_shared_revision(leftover, stopped_report),
        revision=snapshot.revision,
        failure="",
        launches=0,  # this counts the tasks launched since the revision was last read
    )
    return with_leftovers(context, measured)


def _certainly_shared_revision(leftover: Leftover, report: orders.Report) -> int:
    """Return up to which revision a former member's data certainly equals the cluster's.

    The cluster was reseeded at revision `base`, whose last writes (`tail`) were perhaps not
    committed.  If the former member saw a later raft term, it may have other writes in their place.
    """
    # The last log entry's term is 0 if the executor could not read it.  Then use the current term.
    last_term = report.last_term or report.term
    return shared_revision(leftover.shared_revision, leftover.tail, last_term)


def _ask_for_snapshot(
    context: Context, leftover: Leftover, stopped_report: orders.Report
) -> Context:
    """Ask for a snapshot of a former member's stopped etcd, and save why the last try failed.

    The command `MeasureCopy` makes the executor save that snapshot and report its revision.
    """
    model = context.model
    record = model.record
    resend_after = model.settings.order_again  # the usual seconds to wait for an executor's answer
    if failure := command_failure(stopped_report, orders.MeasureCopy):
        context = with_leftovers(context, evolve(leftover, failure=failure))
        resend_after = MEASURE_RETRY_SECONDS
    measure = orders.MeasureCopy(
        task_id=leftover.task.id, epoch=record.epoch, generation=record.generation
    )
    return _send_if_due(context, leftover, measure, resend_after)


def _stop_etcd(context: Context, leftover: Leftover) -> Context:
    """Ask a former member's executor to stop etcd, or kill its task if it keeps ignoring that."""
    model = context.model
    if stop_is_overdue(model, leftover):
        # Its etcd could serve as a second cluster.  The data stays, and a new task takes it over.
        return gate.stop_task(context, StopTask.of(leftover.task, force=True))
    command = gate.leftover_hold_command(model, HoldLeftover(leftover), context.now)
    if command is None:
        return context  # The safety gate does not allow the command now.
    updated = _send_if_due(context, leftover, command, resend_after=model.settings.order_again)
    if updated.commands == context.commands:
        return updated  # nothing was sent, so there is no attempt to count
    return update_leftover_view(
        updated, leftover, unconfirmed_holds=leftover_view_of(model, leftover).unconfirmed_holds + 1
    )


def _send_if_due(
    context: Context, leftover: Leftover, command: orders.Order, resend_after: float
) -> Context:
    """Send `command` to a former member's executor, at most once every `resend_after` seconds.

    Commands are repeated because Mesos may lose a message.
    """
    sent_at = leftover_view_of(context.model, leftover).sent_at
    if sent_at is not None and context.now < sent_at + resend_after:
        return context.wake_by(sent_at + resend_after)
    context = update_leftover_view(context, leftover, sent_at=context.now)
    return context.wake_by(context.now + resend_after).emit(
        executor_message(leftover.member, command)
    )
