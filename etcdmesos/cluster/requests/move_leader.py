"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.membership.leader_transfer import (
    hand_over,
    leader_transfer_blocker,
    successor,
)
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.replies import accepted, refused, request_blocker
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


def take_move_leader(context: Context) -> Context:
    """Transfer etcd's leadership to another member."""
    name, model = event_of(context, e.MoveLeaderAsked).member, context.model
    if objection := request_blocker(context) or leader_transfer_blocker(model, context.now, name):
        return refused(context, objection)
    state = assess(model, context.now)
    member = model.record.member(name) or successor(model, state, context.now)
    assert member is not None
    context = hand_over(context, state, member)
    return accepted(context, f"moving leadership to {member.name}")
