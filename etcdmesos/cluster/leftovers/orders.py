"""Has the executor of a leftover stop etcd and measure the data, and takes in its reports."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.leftovers import export
from etcdmesos.cluster.leftovers.known import with_view
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leftovers import hold_report, ignores_hold, snapshot_of, view_of
from etcdmesos.cluster.queries.recovery_attempt import command_failure
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import HoldLeftover, StopTask
from etcdmesos.cluster.state.events import ExecutorSaid
from etcdmesos.cluster.state.model import Context, with_leftovers
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.etcd.raft_log import shared_revision
from etcdmesos.protocol import orders
from etcdmesos.statemachine.context import event_of

MEASURE_AGAIN = 600.0
"""Seconds until a failed measurement is repeated: the disk may have room by then."""


def take_leftover_report(context: Context) -> Context:
    """Keep what the executor of a leftover reports."""
    event, record = event_of(context, ExecutorSaid), context.model.record
    leftover = next((x for x in record.leftovers if x.task.executor_id == event.executor_id), None)
    if leftover is None:
        return context
    try:
        report = orders.decode(event.data)
    except orders.BadMessage:
        return context
    if isinstance(report, orders.BackupReport) and report.name == export.FILE:
        return with_view(context, leftover, export=report.sending)
    if not isinstance(report, orders.Report) or report.task_id != leftover.task.id:
        return context
    was_held = hold_report(context.model, leftover) is not None
    context = with_view(context, leftover, report=report)
    if not was_held and hold_report(context.model, leftover) is not None:
        return with_view(context, leftover, holds=0, sent_at=None)
    return context


def hold_and_measure(context: Context, leftover: Leftover) -> Context:
    """Send the order that is due, and save the result of the measurement."""
    model, record = context.model, context.model.record
    report, snapshot = hold_report(model, leftover), snapshot_of(model, leftover)
    if report is None:
        return _hold(context, leftover)
    if snapshot is not None and not leftover.cluster_id:
        if not assess(model, context.now).serving:
            return context
        # A quorum has every write that its own cluster ever committed.
        shared = snapshot.revision if report.cluster_id == record.cluster_id else 0
        leftover = evolve(leftover, cluster_id=report.cluster_id, base=shared)
    if snapshot is not None:
        base = shared_revision(leftover.base, leftover.tail, report.last_term or report.term)
        measured = evolve(leftover, base=base, revision=snapshot.revision, failure="", launches=0)
        return with_leftovers(context, measured)
    pause = model.settings.order_again
    if failure := command_failure(report, orders.MeasureCopy):
        context, pause = with_leftovers(context, evolve(leftover, failure=failure)), MEASURE_AGAIN
    measure = orders.MeasureCopy(
        task_id=leftover.task.id, epoch=record.epoch, generation=record.generation
    )
    return _send(context, leftover, measure, pause)


def _hold(context: Context, leftover: Leftover) -> Context:
    model = context.model
    if ignores_hold(model, leftover):
        # It could serve as a second cluster.  Its data stays, and another task takes that over.
        return gate.stop_task(context, StopTask.of(leftover.task, force=True))
    order = gate.leftover_hold_order(model, HoldLeftover(leftover), context.now)
    if order is None:
        return context
    after = _send(context, leftover, order, model.settings.order_again)
    if after.commands == context.commands:
        return after
    return with_view(after, leftover, holds=view_of(model, leftover).holds + 1)


def _send(context: Context, leftover: Leftover, order: orders.Order, pause: float) -> Context:
    """Mesos may lose a message, so an order is repeated after `pause` seconds."""
    sent_at = view_of(context.model, leftover).sent_at
    if sent_at is not None and context.now < sent_at + pause:
        return context.wake_by(sent_at + pause)
    context = with_view(context, leftover, sent_at=context.now)
    return context.wake_by(context.now + pause).emit(message(leftover.member, order))
