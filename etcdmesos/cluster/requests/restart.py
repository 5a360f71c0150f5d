"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.membership.expiry import allow_interruption, certificate_blocker
from etcdmesos.cluster.membership.planned_restart import planned_restart_blocker
from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_OPERATOR
from etcdmesos.statemachine.context import event_of


def take_restart(context: Context) -> Context:
    """Record that this member is to be restarted in a new task."""
    name, record = event_of(context, e.RestartAsked).member, context.model.record
    if objection := request_blocker(context) or record.unknown(name):
        return refused(context, objection)
    member = record.member(name)
    assert member is not None
    if (blocker := certificate_blocker(context.model, context.now)) is not None:
        return refused(context, str(blocker))
    if member in expired_voters(context.model, context.now):
        context = allow_interruption(context, member)
        return accepted(context, f"{name} has expired certificates, and is being recovered")
    if blocker := planned_restart_blocker(record, member):
        return refused(context, blocker)
    context = context.update_member(evolve(member, renewal=BY_OPERATOR))
    return accepted(context, f"{name} will be restarted with its data once all members are serving")
