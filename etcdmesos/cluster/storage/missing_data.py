"""These functions track members whose data was not found, and schedule the next search for it.

The data may still appear, because an agent can start before its disk is mounted.  A search is a
task that is launched on the member's data, and exits at once if the data is still missing.
"""

import math
from collections.abc import Callable, Collection, Iterator

from attrs import evolve

from etcdmesos.cluster.queries.missing_data import (
    MIN_SEARCH_GAP_SECONDS,
    SEARCH_VALID_SECONDS,
    data_search_of,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import DataSearch
from etcdmesos.cluster.state.record import Member
from etcdmesos.statemachine.context import NEXT_STEP_DELAY

FORMER_MEMBER_MAX_PAUSE_SECONDS = 3600.0
"""Searches for the data of a former member are at most this far apart."""


def record_data_not_found(context: Context, member: Member) -> Context:
    """Record that an executor did not find the member's data, and schedule the next search.

    The data may still appear, because an agent can start before its disk is mounted.  A search
    launches a task on the data.  The longer the data has been missing, the longer the pause before
    the next one.
    """
    model = context.model
    now = context.now
    missing_since = data_search_of(model, member).since if member.data_gone else now
    still_member = model.record.member(member.name) is not None
    max_retry_delay = model.settings.retry_most
    max_pause = max_retry_delay if still_member else FORMER_MEMBER_MAX_PAUSE_SECONDS
    pause = search_pause(now - missing_since, max_pause)
    searches = {
        other.name: data_search_of(model, other) for other in _members_with_missing_data(model)
    }
    restart = model.member_view(member.name).restart
    if still_member and restart is not None:
        # This search began with that restart.  The other members' "not found" results must not
        # expire during it, or on slow agents they would never all be valid at once.
        searches |= _renewed_searches(context, searches, valid_at=restart.restarted_at)
    searches[member.name] = DataSearch(since=missing_since, missed_at=now, due_at=now + pause)
    for name, search in searches.items():
        context = context.update_member_view(name, data_search=search)
    return context


def search_pause(waited: float, max_pause: float = FORMER_MEMBER_MAX_PAUSE_SECONDS) -> float:
    """Return the pause before the next task on data that was unavailable for `waited` seconds."""
    return max(MIN_SEARCH_GAP_SECONDS, min(waited / 4, max_pause))


def _renewed_searches(
    context: Context, searches: dict[str, DataSearch], valid_at: float
) -> dict[str, DataSearch]:
    """Renew the members' "not found" results that were valid when a search began, at `valid_at`.

    A result is valid only for a limited time.  On slow agents, the first result would otherwise
    always expire before the last one arrives, and the data would never count as lost.
    """
    return {
        name: evolve(search, missed_at=context.now)
        for name, search in searches.items()
        if context.model.record.member(name) and search.missed_at + SEARCH_VALID_SECONDS > valid_at
    }


def record_data_reappeared(context: Context) -> Context:
    """Record that a member's missing data has reappeared, and check the others' disks again now."""
    names = [member.name for member in context.model.record.members]
    return _search_disks_now(context, names).update(member_returned_at=context.now)


def search_again_after_agent_change(
    context: Context, affected: Callable[[Member], bool]
) -> Context:
    """Search again for the missing data of the `affected` members, whose agent left or restarted.

    A search launches a task there.  The restart backoff is reset, so the next offer is used.
    """
    names = [
        member.name for member in _members_with_missing_data(context.model) if affected(member)
    ]
    for name in names:
        context = context.update_member_view(name, restart=None)
    return _search_disks_now(context, names)


def search_for_data_if_awaited(context: Context, blocker: Reason | None) -> Context:
    """If `blocker` says that a recovery waits for members' missing data, check their disks now."""
    if blocker is None or blocker.code is not Code.LOOKING_FOR_DATA:
        return context
    return _search_disks_now(context, blocker.about["members"])


def _search_disks_now(context: Context, names: Collection[str]) -> Context:
    """Check the disks of the members `names` for their missing data again, at once."""
    return _reschedule_searches(context, names, context.now)


def stop_waiting_for_data(context: Context, names: Collection[str]) -> Context:
    """Keep looking for the data of members that were declared dead, but do not wait for it."""
    # A due time of -inf means that recovery need not wait for the next search of their disks.
    context = _reschedule_searches(context, names, due_by=-math.inf)
    # Also end the wait that starts whenever another member's data turns up.
    return context.update(member_returned_at=-math.inf)


def _reschedule_searches(context: Context, names: Collection[str], due_by: float) -> Context:
    """Check the disks of the members `names` for their missing data again by the time `due_by`.

    The last "not found" result no longer counts.
    """
    model = context.model
    for member in _members_with_missing_data(model):
        if member.name in names:
            search = data_search_of(model, member)
            search = DataSearch(since=search.since, due_at=min(search.due_at, due_by))
            context = context.update_member_view(member.name, data_search=search)
    return context if context.model is model else context.wake_by(context.now + NEXT_STEP_DELAY)


def _members_with_missing_data(model: Model) -> Iterator[Member]:
    """Return the current and former members whose data was not found."""
    record = model.record
    former = (*record.lost_members, *(leftover.member for leftover in record.leftovers))
    return (member for member in (*record.members, *former) if member.data_gone)
