"""These rules of the gate cover data that was written off.  `gate.py` states them in prose."""

import math

from etcdmesos.cluster.queries.missing_data import (
    data_search_of,
    is_searching_for_data,
    just_found_no_data,
)
from etcdmesos.cluster.queries.own_data import data_may_reappear
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Wait
from etcdmesos.cluster.state.model import Model


def wait_for_data_search(model: Model, now: float, *, by_operator: bool = False) -> Wait | None:
    """Return a Wait until the agents are checked again for members' missing data, or None.

    Each check is a task, so it needs an offer from the member's agent.  The agent gets
    -reseed-timeout to make one, or only a short time if the operator has requested the recovery.
    """
    members = model.record.members
    if looking := tuple(member.name for member in members if is_searching_for_data(model, member)):
        return Wait(Reason(Code.LOOKING_FOR_DATA, members=looking))
    offer_timeout = model.settings.elsewhere  # the usual wait for an offer from another agent
    timeout = offer_timeout if by_operator else model.settings.reseed_timeout
    deadlines: dict[str, float] = {}
    for member in members:
        # `data_gone` is the result of the last search, however old.  Only a fresh one is trusted.
        may_reappear = member.data_gone and data_may_reappear(model, member)
        if may_reappear and not just_found_no_data(model, member, now):
            # The timeout runs from when the search became due, or from now if it is not due yet.
            due_at = min(now, data_search_of(model, member).due_at)
            deadlines[member.name] = _search_deadline(model, due_at, timeout)
    names = tuple(name for name, deadline in deadlines.items() if now < deadline)
    if not names:
        return None
    return Wait(Reason(Code.LOOKING_FOR_DATA, members=names), max(deadlines.values()))


def _search_deadline(model: Model, due_at: float, timeout: float) -> float:
    """Return until when to wait for the task that searches an agent for a member's missing data.

    That task was due to launch at `due_at`, which is -inf if the member was declared dead.
    """
    declared_dead = due_at == -math.inf
    if declared_dead:
        return due_at  # do not wait at all
    # A pause, a restore or an earlier stage of the reseed may have delayed the task.  So the agent
    # also gets time to make an offer after the current phase or stage has begun.
    allowed_since = max(model.phase_since, model.reseed_view.since)
    offer_timeout = model.settings.elsewhere
    return max(due_at + timeout, allowed_since + offer_timeout)


def wait_for_remaining_disks(model: Model, now: float) -> Wait | None:
    """Return a Wait if one member's missing data has just reappeared and more may follow, or None.

    An operator mounts the disks one by one.  A reseed from the first disk would replace a cluster
    that is about to be intact again.
    """
    timeout = model.settings.reseed_timeout
    until = model.member_returned_at + timeout
    members = model.record.members
    if any(data_may_reappear(model, m) and not m.data_gone for m in members):
        # Only its first offers tell a new scheduler that a member that was declared dead is back.
        until = max(until, model.mesos.subscribed_at + min(model.settings.elsewhere, timeout))
    names = tuple(
        m.name for m in members if data_may_reappear(model, m) or is_searching_for_data(model, m)
    )
    if now >= until or not names:
        return None
    return Wait(Reason(Code.DATA_MAY_TURN_UP, members=names, left=until - now), until)
