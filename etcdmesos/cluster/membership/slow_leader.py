"""Moves etcd's leadership away from a member with a slow disk.

A leader that waits for its disk sends heartbeats late, and so causes elections.  A slow follower
does not delay a quorum of the others.
"""

from __future__ import annotations

from etcdmesos.cluster.membership.leader_transfer import (
    hand_over,
    leader_transfer_blocker,
    successors,
)
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.model import Context, Model

AGAIN = 600.0
"""Seconds after a handover, or a failed attempt here, until a slow leader is relieved.  If the
leader's load is what makes disks slow, leadership must not circle."""


def relieve_slow_leader(context: Context) -> Context:
    """Hand leadership to a member with a fast disk, if the leader's disk is slow."""
    model, now = context.model, context.now
    state = assess(model, now)
    slow = (m for m in model.record.members if model.view(m.name).disk.still_slow)
    if not any(member.id == state.leader for member in slow) or _has_to_wait(model, now):
        return context
    for member in successors(model, state, now):
        if model.view(member.name).disk.fast and not (member.leaving or member.renewal):
            return hand_over(context.update(slow_leader_relieved_at=now), state, member)
    return context


def _has_to_wait(model: Model, now: float) -> bool:
    earlier = (model.handover.done_at, model.slow_leader_relieved_at)
    return (
        any(at is not None and now < at + AGAIN for at in earlier)
        or any(in_progress(model, operation, now) for operation in Operation)
        or leader_transfer_blocker(model, now, "") is not None
    )
