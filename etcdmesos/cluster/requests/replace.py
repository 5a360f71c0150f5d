"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_OPERATOR
from etcdmesos.statemachine.context import event_of


def take_replace(context: Context) -> Context:
    """Record that another member is to take the place of this one, or that it stays."""
    event, record = event_of(context, e.ReplaceAsked), context.model.record
    if objection := request_blocker(context) or record.unknown(event.member):
        return refused(context, objection)
    member = record.member(event.member)
    assert member is not None
    leaving, said = ("", "will not be replaced") if event.undo else (BY_OPERATOR, REPLACING)
    context = context.update_member(evolve(member, leaving=leaving))
    return accepted(context, f"{member.name} {said}")


REPLACING = "will be removed once its replacement has joined"
