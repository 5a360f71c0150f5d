"""When the tcp front fails or holds requests because etcd's leader changes.

A follower forwards each write to the leader only once.  If that leader has died or is transferring
its leadership, the write is lost, and etcd reports that only after 7 s.

A client goes on after an error, so a write may be failed earlier only if etcd can never apply it.
A new term does not prove that.  A leader that was only paused or cut off finds the write in a
socket, and forwards it to its successor.  That can happen even after it has caught up, because each
connection retransmits at its own time.  The only proof is that the leader's process has exited.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from attrs import evolve, field, frozen

from etcdmesos.proxy.routing import Checks, Condition, Endpoint, Period

GRACE_SECONDS = 0.15
"""A member gets this long in a new term to answer the writes that were not lost."""
SILENT_SECONDS = 1.5
"""A former leader counts as silent if no check of it has ended for this long."""
CATCH_UP_SECONDS = 5.0
"""After a leader change, the members are checked more often for at most this long."""
HOLD_BEFORE_SECONDS = 0.2
"""The writes in progress have this long to reach the leader before a transfer."""
HOLD_AFTER_SECONDS = 1.5
"""Requests are released this long after a transfer was due.  etcd abandons one after 1 s."""
RECENT_SECONDS = 4.0
"""A term that was seen this shortly before a transfer was still current at its announcement."""


@frozen(kw_only=True)
class Term:
    """What the checks have shown of a raft term."""

    number: int = 0
    seen_at: float = -math.inf
    """When a check first showed that the previous term had ended."""
    last_read_at: float = -math.inf
    leader: Endpoint | None = None
    leader_exited: bool = False
    joined_at: Mapping[Endpoint, float] = field(factory=dict)
    """When each member first completed a linearizable read in this term."""
    caught_up: frozenset[Endpoint] = frozenset()
    """These members have completed another one after GRACE_SECONDS.  However busy they are, they
    have therefore applied every write that survived the leader change."""
    previous: Term | None = None
    """The last term that was seen before this one, without its own predecessor."""


def after_read(term: Term, endpoint: Endpoint, number: int, now: float, *, leads: bool) -> Term:
    """Return `term`, updated with a read that `endpoint` has completed in the term `number`."""
    if not number or number < term.number:
        return term
    if number > term.number:
        seen_at = now if term.number else -math.inf
        term = Term(number=number, seen_at=seen_at, previous=evolve(term, previous=None))
    term = evolve(term, last_read_at=now)
    if endpoint == term.leader:
        # A restarted process would need a new term, so something else has refused the connection.
        term = evolve(term, leader_exited=False)
    if endpoint not in term.joined_at:
        leader = endpoint if leads else term.leader
        return evolve(term, joined_at={**term.joined_at, endpoint: now}, leader=leader)
    if now >= term.joined_at[endpoint] + GRACE_SECONDS:
        return evolve(term, caught_up=term.caught_up | {endpoint})
    return term


def after_exit(term: Term, endpoint: Endpoint) -> Term:
    """Return `term`, updated with the exit of the process at `endpoint`."""
    if endpoint == term.leader:
        return evolve(term, leader_exited=True)
    # The election may be seen before the exit that caused it.
    if term.previous is not None and endpoint not in term.joined_at:
        return evolve(term, previous=after_exit(term.previous, endpoint))
    return term


def is_catching_up(term: Term, checks: Checks, now: float) -> bool:
    """Return whether the leader has just changed, and a member has yet to catch up."""
    return now < term.seen_at + CATCH_UP_SECONDS and not term.caught_up.issuperset(checks)


def silent_former_leader(term: Term, checks: Checks, now: float) -> Endpoint | None:
    """Return the former leader if it is silent while another member serves in the new term."""
    former = term.previous.leader if term.previous is not None else None
    if former is None or former not in checks or former in term.joined_at or not term.caught_up:
        return None
    health = checks[former]
    # The check in progress may take another second to time out.
    is_overdue = health.condition is Condition.SERVING and now >= health.last_at + SILENT_SECONDS
    return former if is_overdue or health.condition is Condition.UNRESPONSIVE else None


def lost_writes(term: Term) -> Mapping[Endpoint, Period]:
    """Return, by member, the period whose unanswered writes went to a leader that has exited."""
    previous = term.previous
    # A term that no check has seen may have had a leader that is still alive.
    if previous is None or not previous.leader_exited or term.number != previous.number + 1:
        return {}
    # So may the terms before the previous one, which is why the period has a start.
    return {
        endpoint: Period(start=joined_at, end=term.seen_at)
        for endpoint, joined_at in previous.joined_at.items()
        if endpoint in term.caught_up
    }


def hold_period(term: Term, transfer_at: float, now: float) -> Period | None:
    """Return when to start and stop holding requests for a transfer, or None if it is over."""
    start, end = transfer_at - HOLD_BEFORE_SECONDS, transfer_at + HOLD_AFTER_SECONDS
    # A proxy that has not checked for a while may only now see an earlier leader change.
    previous_read_at = term.previous.last_read_at if term.previous else -math.inf
    is_over = term.seen_at >= start and previous_read_at >= transfer_at - RECENT_SECONDS
    return Period(start=start, end=end) if now < end and not is_over else None
