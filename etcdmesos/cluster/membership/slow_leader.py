"""This planner moves etcd's leadership away from a member with a slow disk.

A leader that waits for its disk sends heartbeats late, and so causes elections.  A slow follower
does not delay a quorum of the others.
"""

from __future__ import annotations

from etcdmesos.cluster.membership.leader_transfer import (
    leader_transfer_blocker,
    ranked_successors,
    transfer_leadership,
)
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.model import Context, Model

COOLDOWN_SECONDS = 600.0
"""A slow leader is left alone for this long after any transfer, or a failed attempt here.

If the leader's load is what makes its disk slow, the leadership must not go round in circles.
"""


def move_leadership_from_slow_disk(context: Context) -> Context:
    """Transfer the leadership to a member with a fast disk, if the leader's disk is slow."""
    model = context.model
    now = context.now
    state = assess(model, now)
    slow_members = (m for m in model.record.members if model.member_view(m.name).disk.still_slow)
    leader_is_slow = any(member.id == state.leader for member in slow_members)
    if not leader_is_slow or _transfer_must_wait(model, now):
        return context
    for member in ranked_successors(model, state, now):
        will_be_stopped = member.leaving or member.renewal  # for a replacement or a restart
        if model.member_view(member.name).disk.fast and not will_be_stopped:
            return transfer_leadership(context.update(slow_leader_transfer_at=now), state, member)
    return context


def _transfer_must_wait(model: Model, now: float) -> bool:
    """Return whether a transfer was tried recently, is blocked, or would disturb an operation."""
    last_attempts = (model.leader_transfer.done_at, model.slow_leader_transfer_at)
    return (
        any(at is not None and now < at + COOLDOWN_SECONDS for at in last_attempts)
        or any(in_progress(model, operation, now) for operation in Operation)
        or leader_transfer_blocker(model, now, name="") is not None  # "" means any follower
    )
