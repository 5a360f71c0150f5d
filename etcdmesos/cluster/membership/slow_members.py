"""This planner moves leadership and clients off a slow member, and replaces one that stays slow.

Every write waits for the leader, but a slow follower does not delay a quorum of the others.  The
cause may also be the clients' load, which would make the next member just as slow.  So all actions
are limited until all members have been fast for a while.
"""

from attrs import evolve

from etcdmesos.cluster.membership.leader_transfer import (
    MAX_TRANSFER_ATTEMPTS,
    leader_transfer_blocker,
    ranked_successors,
    transfer_leadership,
)
from etcdmesos.cluster.queries.health import Assessment, assess, fresh_view
from etcdmesos.cluster.queries.performance import is_busy
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.commands import ProbeProgress
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_SLOWNESS, Member
from etcdmesos.cluster.state.slowness import SlowPeriod

MAX_TRANSFERS = 3
MAX_DRAINS = 3
MAX_REPLACEMENTS = 2
RESET_LIMITS_AFTER_SECONDS = 3600.0
"""The limits are reset after this long without a slow member."""
COOLDOWN_SECONDS = 600.0
"""A slow leader is left alone for this long after a transfer that did not help."""
TRIAL_SECONDS = 90.0
"""A transfer or a drain did not help if the slowness moves to another member within this time."""
RETRY_SECONDS = 5.0
"""A failed transfer is retried after this long."""
REPLACE_AFTER_SECONDS = 300.0
"""A member must stay slow for this long, although it has lost its leadership and its clients."""


def plan_slow_members(context: Context) -> Context:
    """Track the slow members, and move the leadership or start a replacement when that is due."""
    context = _excuse_busy_members(context)
    state = assess(context.model, context.now)
    context = _cancel_needless_replacements(_track_slow_members(context, state), state)
    model = context.model
    slow_members = [m for m in model.record.members if m.name in state.performance.slow_or_stuck]
    if not slow_members or not model.settings.repair_slow_members:
        return context
    context = _move_clients(context, frozenset(state.performance.slow))
    if any(in_progress(model, operation, context.now) for operation in Operation):
        return context
    for member in slow_members:
        if member.id == state.leader:
            return _move_leadership(context, member, state)
    due = next_slow_replacement(context.model, state)
    if due is None:
        return context
    member, due_at = due
    return context if context.now < due_at else _mark_for_replacement(context, member)


def _excuse_busy_members(context: Context) -> Context:
    """Forget the late responses of each member whose work explains them."""
    views = {m.name: context.model.member_view(m.name) for m in context.model.record.members}
    for name, view in views.items():
        if any(view.responses.late) and is_busy(view, views.values()):
            context = context.update_member_view(name, responses=view.responses.excused())
    return context


def _track_slow_members(context: Context, state: Assessment) -> Context:
    """Record since when each member has been slow or stuck."""
    period = context.model.slow_period
    # A slow member misses some probes.  If each miss reset its timer, it would never be replaced.
    silent = (name for name in period.slow_since if _is_briefly_silent(context, name))
    names = (*state.performance.slow_or_stuck, *silent)
    slow_since = {name: period.slow_since.get(name, context.now) for name in names}
    if slow_since == period.slow_since:
        return context
    if not period.slow_since and context.now - period.changed_at >= RESET_LIMITS_AFTER_SECONDS:
        # No member was slow for a long time, so reset the counts of transfers and replacements.
        period = SlowPeriod()
    return context.update(slow_period=evolve(period, slow_since=slow_since, changed_at=context.now))


def _is_briefly_silent(context: Context, name: str) -> bool:
    """Return whether the member does not answer now, but did so within -member-timeout."""
    model = context.model
    member = model.record.member(name)
    if member is None or fresh_view(model, member, context.now) is not None:
        return False
    return context.now - model.member_view(name).latest_at < model.settings.member_timeout


def _move_clients(context: Context, slow: frozenset[str]) -> Context:
    """Drain the `slow` members, unless the slowness has followed the clients of the last drain."""
    period = context.model.slow_period
    if slow <= period.drained or period.drains >= MAX_DRAINS:
        return context
    slow_since = min(period.slow_since[name] for name in slow - period.drained)
    if slow.isdisjoint(period.drained):
        if slow_since <= period.drained_at + TRIAL_SECONDS:
            return context  # the slowness has followed the clients
    elif context.now < slow_since + TRIAL_SECONDS:
        return context  # wait to see whether the drained members recover
    period = evolve(period, drained=slow, drains=period.drains + 1, drained_at=context.now)
    return context.update(slow_period=period)


def _move_leadership(context: Context, leader: Member, state: Assessment) -> Context:
    """Move the leadership from the slow `leader` to a fast member, unless done too often lately."""
    model = context.model
    now = context.now
    if not _may_transfer(model, leader, now) or leader_transfer_blocker(model, now, name=""):
        return context
    if model.under_way(ProbeProgress):
        return context  # the transfer could drop that test write, which would look like an outage
    for member in ranked_successors(model, state, now):
        if _can_take_over(model, member, leader, state):
            period = model.slow_period
            # The retry of a failed transfer does not count as another transfer.
            transfers = period.transfers + (0 if model.leader_transfer.tries else 1)
            period = evolve(period, transfers=transfers, transfer_tried_at=now)
            return transfer_leadership(context.update(slow_period=period), state, member)
    return context


def _may_transfer(model: Model, leader: Member, now: float) -> bool:
    """Return whether the rate limits allow moving the leadership off the slow `leader` now."""
    period = model.slow_period
    slow_since = period.slow_since[leader.name]
    # `tries` counts only failed transfers.  Their retries do not count towards `MAX_TRANSFERS`.
    if failures := model.leader_transfer.tries:
        delay = RETRY_SECONDS if failures < MAX_TRANSFER_ATTEMPTS else COOLDOWN_SECONDS
        return now >= period.transfer_tried_at + delay
    if period.transfers >= MAX_TRANSFERS:
        return False
    moved_at = model.leader_transfer.done_at  # the last successful transfer, for whatever reason
    if moved_at is not None and slow_since <= moved_at and now < moved_at + COOLDOWN_SECONDS:
        # It was already slow then, so the operator has chosen it, or etcd has elected it again.
        return False
    # If it became slow soon after the last transfer off a slow leader, another is unlikely to help.
    last_transfer_helped = slow_since > period.transfer_tried_at + TRIAL_SECONDS
    return last_transfer_helped or now >= period.transfer_tried_at + COOLDOWN_SECONDS


def _can_take_over(model: Model, member: Member, slow_member: Member, state: Assessment) -> bool:
    """Return whether `member` is clearly faster than `slow_member`, and will not be stopped."""
    will_be_stopped = member.replace_reason or member.restart_reason
    if will_be_stopped or not state.performance.keeps_up(member.name):
        return False
    disk = model.member_view(member.name).disk
    # If the slow member's disk is the cause, demand a fast disk, and not just one that is not slow.
    return disk.is_fast if model.member_view(slow_member.name).disk.slow else not disk.slow


def next_slow_replacement(model: Model, state: Assessment) -> tuple[Member, float] | None:
    """Return (member, time) for the next replacement of a slow follower, or None."""
    period = model.slow_period
    members = model.record.members
    allowed = model.settings.repair_slow_members and len(period.replaced) < MAX_REPLACEMENTS
    if not allowed or not state.healthy:
        return None
    for member in members:
        if member.name not in period.slow_since or member.id == state.leader:
            continue
        if member.name not in period.drained:
            continue  # its clients may be the cause
        if member.replace_reason or member.is_external:
            continue  # it is already being replaced, or runs outside Mesos
        if member.name in period.replaced:
            continue  # the operator has cancelled its replacement
        # Replace it only if every other member is clearly faster, and will keep running.
        if all(_can_take_over(model, other, member, state) for other in members if other != member):
            return member, period.slow_since[member.name] + REPLACE_AFTER_SECONDS
    return None


def _mark_for_replacement(context: Context, member: Member) -> Context:
    """Mark `member` as leaving.  It is removed once its replacement serves."""
    period = context.model.slow_period
    context = context.update(slow_period=evolve(period, replaced=period.replaced | {member.name}))
    return context.update_member(evolve(member, replace_reason=BY_SLOWNESS))


def _cancel_needless_replacements(context: Context, state: Assessment) -> Context:
    """Cancel the replacement of a member that is no longer slow, unless a new member was added."""
    record = context.model.record
    if not state.healthy or len(record.members) > record.target_size:
        return context
    for member in record.members:
        if member.replace_reason == BY_SLOWNESS and member.name not in state.performance.slow:
            period = context.model.slow_period
            period = evolve(period, replaced=period.replaced - {member.name})
            context = context.update(slow_period=period).update_member(
                evolve(member, replace_reason="")
            )
    return context
