"""This module gives the proxies time to move their clients off a member that will stop answering.

etcd fails the requests in progress on a member that is removed, and blocks them on one that is
defragmented or hashed.  At a restart it sends gRPC clients away in time, but not HTTP/1 clients.
So /stats first shows the member as draining.  It keeps serving and voting meanwhile.

The wait does not depend on what proxies report, because the scheduler cannot trust that.  It is not
saved: a scheduler that takes over waits again.
"""

import math

from etcdmesos.cluster.membership.departure import member_in_planned_removal, next_to_leave
from etcdmesos.cluster.membership.notice import notice_ends_at
from etcdmesos.cluster.queries.busy_members import is_stalled_as_planned
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import ClientDrain, Context, Model
from etcdmesos.cluster.state.record import Member, Role


def wait_for_drain(context: Context, member: Member) -> tuple[Context, bool]:
    """Give clients time to move off `member` (drain it), and return whether to keep waiting.

    The drain expires unless the caller repeats this, so an abandoned operation needs no cleanup.
    """
    model = context.model
    now = context.now
    if member.role is not Role.VOTER or len(voters(model.record)) == 1:
        return context, False  # it has no clients, or they have nowhere to go
    if (comparison := model.comparison.run) is not None and comparison.drained:
        return context, True  # only one member is out of service at a time
    seconds = model.settings.drain_seconds
    current = _drain_of(model, member, now)
    done_at = min(notice_ends_at(model, now), math.inf if current is None else current.done_at)
    repeat_at = max(now, min(done_at, now + seconds))
    drain = ClientDrain(member=member.name, done_at=done_at, expires_at=repeat_at + seconds)
    context = context.update(client_drain=drain)
    return (context.wake_by(repeat_at), True) if now < done_at else (context, False)


def drain_in_advance(context: Context, member: Member) -> Context:
    """Start moving clients off `member` without waiting, unless another member is being drained."""
    if another_is_drained(context.model, member, context.now):
        return context
    context, _ = wait_for_drain(context, member)
    return context


def another_is_drained(model: Model, member: Member, now: float) -> bool:
    """Return whether clients are being moved off a member other than `member`."""
    drain = model.client_drain
    return drain is not None and drain.member != member.name and now < drain.expires_at


def is_draining(model: Model, member: Member, now: float) -> bool:
    """Return whether clients should avoid `member`, for a planned operation or as it is slow."""
    return (
        _drain_of(model, member, now) is not None
        or member.name == member_in_planned_removal(model.record)
        or is_stalled_as_planned(model, member)
        or _too_slow_for_clients(model, member, now)
    )


def _too_slow_for_clients(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is slow, and a majority of faster voters can take its clients."""
    state = assess(model, now)
    slow = state.performance.slow
    if member.name not in slow or member.name not in model.slow_period.drained:
        return False
    return has_quorum(sum(name not in slow for name in state.agreeing), state.voters)


def drains_before_removal(model: Model, now: float) -> bool:
    """Return whether a healthy cluster is moving clients off the voter that it removes next."""
    if model.client_drain is None:
        return False
    state = assess(model, now)
    member = next_to_leave(model, state)
    return state.healthy and member is not None and _drain_of(model, member, now) is not None


def drain_blocker(model: Model, now: float) -> Reason | None:
    """Return a reason while the scheduler waits for clients to move off a member, or else None."""
    drain = model.client_drain
    if drain is None or now >= drain.done_at:
        return None
    is_extended = drain.done_at > now + model.settings.drain_seconds
    return Reason(
        Code.WAITING_FOR_PROXIES if is_extended else Code.DRAINING_CLIENTS, member=drain.member
    )


def _drain_of(model: Model, member: Member, now: float) -> ClientDrain | None:
    """Return the drain of `member`, in which its clients move to others, or None if it has none."""
    drain = model.client_drain
    return drain if drain and drain.member == member.name and now < drain.expires_at else None
