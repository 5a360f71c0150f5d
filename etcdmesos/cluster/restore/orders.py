"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.recovery_attempt import report_of
from etcdmesos.cluster.reseed.orders import fetching
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol.orders import Order


def fetched(model: Model, member: Member, restore: Restore) -> bool:
    """Whether the member has fetched and checked the snapshot to restore."""
    report, point = report_of(model, member), restore.point
    return (
        report is not None
        and report.snapshot is not None
        and point is not None
        and report.snapshot.sha256 == point.sha256
    )


def send_order(context: Context, member: Member, restore: Restore, ends_at: float) -> Context:
    """Send the member its order, if that is due; it has to be carried out by `ends_at`."""
    view = context.model.restoring
    order = _order(context, member, restore, ends_at)
    if order is None:
        return context
    if context.now < view.order_at:
        return context.wake_by(view.order_at)
    again = context.now + context.model.settings.order_again
    told = context.update(restoring=evolve(view, order_at=again)).wake_by(again)
    return told.emit(message(member, order))


def _order(context: Context, member: Member, restore: Restore, ends_at: float) -> Order | None:
    model, point = context.model, restore.point
    assert point is not None
    if restore.stage is RestoreStage.FETCHING:
        return fetching(model, member, point, ends_at - context.now)
    return gate.seed_order(model, member, point.sha256, restore.bump, context.now)
