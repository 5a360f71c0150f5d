"""The orders to executors in each stage of a reseed, and when they are sent again.

Mesos delivers a message at most once, so an order is repeated until a report answers it.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.members import STOPPED, reachable_members
from etcdmesos.cluster.queries.recovery_attempt import (
    command_fields,
    is_released,
    needs_snapshot,
    reports_state,
    seed_started,
)
from etcdmesos.cluster.reseed.timeouts import copy_limit
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.snapshot_download import room
from etcdmesos.cluster.state.model import Context, Model, OrderSent
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Order


def send_orders(context: Context) -> Context:
    """Send every reachable member its order, if that is due."""
    view, reach = (
        context.model.reseeding,
        {m.tasks[-1].id for m in reachable_members(context.model)},
    )
    if not reach >= view.sent.keys():
        sent = {task_id: one for task_id, one in view.sent.items() if task_id in reach}
        context = context.update(reseeding=evolve(view, sent=sent))
    for member in reachable_members(context.model):
        order = order_for(context.model, member, context.now)
        if order is not None:
            context = _send(context, member, order)
    return context


def _send(context: Context, member: Member, order: Order) -> Context:
    view, task_id = context.model.reseeding, member.tasks[-1].id
    sent = view.sent.get(task_id)
    if sent is not None and sent.order == order and context.now < sent.again_at:
        return context.wake_by(sent.again_at)
    since = sent.since if sent is not None and sent.order == order else context.now
    again = context.now + context.model.settings.order_again
    noted = {**view.sent, task_id: OrderSent(order=order, since=since, again_at=again)}
    return (
        context.update(reseeding=evolve(view, sent=noted))
        .wake_by(again)
        .emit(message(member, order))
    )


def order_for(model: Model, member: Member, now: float) -> Order | None:
    """The present order for `member`'s executor; None if there is none, or it is carried out."""
    reseed, to = model.record.reseed, command_fields(model, member)
    assert reseed is not None
    if reseed.stage is ReseedStage.MEASURING:
        token = model.progress.user_token
        return (
            orders.TakeSnapshot(**to, user_token=token) if needs_snapshot(model, member) else None
        )
    if reseed.stage is ReseedStage.RELEASING:
        released = is_released(model, member)
        return None if released else orders.Release(**to, in_force=model.record.generation)
    if member.name == reseed.seed and reseed.stage is ReseedStage.COPYING:
        if reseed.to_fetch is None:
            return orders.MeasureCopy(**to)
        return fetching(model, member, reseed.to_fetch, copy_limit(model))
    if member.name == reseed.seed and reseed.stage is ReseedStage.EXTENDING:
        # Until there is an address, a hold asks for its report.
        return _extending(model, member) or gate.hold_order(model, member, now)
    if member.name == reseed.seed and reseed.stage is ReseedStage.SEEDING:
        if reseed.chosen is None or seed_started(model, member):
            return None
        return gate.seed_order(model, member, reseed.chosen.sha256, reseed.chosen.bump, now)
    return None if reports_state(model, member, *STOPPED) else gate.hold_order(model, member, now)


def fetching(
    model: Model, member: Member, point: RestorePoint, seconds: float
) -> orders.FetchBackup | None:
    """The order to fetch the snapshot of `point` within `seconds`; None until it has an address."""
    if not model.restoring.url:
        return None
    return orders.FetchBackup(
        **command_fields(model, member),
        url=model.restoring.url,
        size=point.size,
        sha256=point.sha256,
        revision=point.revision,
        seconds=seconds,
        idle_seconds=model.settings.restore.idle,
    )


def _extending(model: Model, member: Member) -> orders.ExtendSnapshot | None:
    search = change_log.search_for(model, member)
    if search is None or not model.restoring.url:
        return None
    return orders.ExtendSnapshot(
        **command_fields(model, member),
        url=model.restoring.url,
        cluster_id=model.record.cluster_id,
        revision=search.found.last,
        size=search.found.size,
        largest=room(model),
        seconds=copy_limit(model),
        idle_seconds=model.settings.restore.idle,
    )


def was_sent(model: Model, member: Member, kind: type[Order]) -> bool:
    """Whether the last order to `member` in the present stage is of that kind."""
    sent = model.reseeding.sent.get(member.tasks[-1].id)
    return sent is not None and isinstance(sent.order, kind)


def unanswered(context: Context, member: Member, limit: float) -> bool:
    """Whether the last order to `member` has been repeated for `limit` seconds."""
    sent = context.model.reseeding.sent.get(member.tasks[-1].id)
    return sent is not None and context.now >= sent.since + limit
