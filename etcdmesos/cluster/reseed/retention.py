"""What reseeds leave in members' sandboxes: it is listed for the operator, and later deleted.

The remains of the two newest attempts always stay.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.members import last_report, reachable_members
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DeleteSetAside
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.protocol.member_spec import oldest_to_keep
from etcdmesos.protocol.orders import ExecutorState


def plan_retention(context: Context) -> Context:
    """Now and then, ask executors what they keep, or have them delete what is old."""
    model = context.model
    if not _tried(model.record) or model.record.reseed is not None or model.quorum_watch:
        return context
    if context.now < model.ask_kept_at:
        return context.wake_by(model.ask_kept_at)
    again = context.now + model.settings.ask_kept_again
    asked = [_asked(model, member, context.now) for member in reachable_members(model)]
    return (
        context.update(ask_kept_at=again)
        .wake_by(again)
        .emit(*(command for command in asked if command is not None))
    )


def _tried(record: Record) -> bool:
    """Whether an attempt to reseed may have left anything."""
    return bool(record.reseeds) or record.attempted_generation > record.generation


def _asked(model: Model, member: Member, now: float) -> SendMessage | None:
    report = last_report(model, member)
    before = oldest_to_keep(report.kept) if report is not None else 0
    order = gate.discard_order(model, DeleteSetAside(member, before), now) if before else None
    # A seed is told that it has become the cluster: until then it keeps everything needed to undo
    # that.
    if order is None and (report is None or report.standing is ExecutorState.SEEDED):
        order = gate.discard_order(model, DeleteSetAside(member, 0), now)
    return None if order is None else message(member, order)
