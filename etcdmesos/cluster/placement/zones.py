"""This planner looks for a better spread while the loss of one zone would stop the cluster.

Only an offer proves that another zone has room for a member.  Offers are therefore requested for a
moment, less and less often.  No member is moved: the status tells the operator which to replace.
"""

from collections import Counter

from attrs import evolve

from etcdmesos.cluster.placement.offered import placements_for, usable_offers
from etcdmesos.cluster.placement.selection import Placed, avoided_at
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.placement import Placement, ZoneSearch
from etcdmesos.cluster.state.record import BY_OPERATOR, Member
from etcdmesos.statemachine.asking import exponential_backoff

BACKOFF_SECONDS = (10.0, 3600.0)
"""The wait between two searches doubles between these limits."""


def plan_zone_search(context: Context) -> Context:
    """Begin, continue or end a search for an agent in a zone with fewer members."""
    model, now = context.model, context.now
    members = tuple(member.name for member in model.record.members)
    search = model.zone_search
    if search.members != members:
        search = ZoneSearch(members=members)
    if not _members_of_critical_zone(model):
        return context.update(zone_search=evolve(search, until=None) if search.until else search)
    if search.until is None and now >= search.next_at:
        search = evolve(search, until=now + model.settings.elsewhere, count=search.count + 1)
        # This forces a REVIVE, without which Mesos withholds the offers that were just declined.
        context = context.update(mesos=evolve(model.mesos, suppressed=None))
    if search.until is not None:
        found = _better_place(model, now)
        if found is not None or now >= search.until:
            next_at = now + exponential_backoff(*BACKOFF_SECONDS, search.count)
            search = evolve(search, found=found, until=None, next_at=next_at)
    return context.update(zone_search=search).wake_by(search.until or search.next_at)


def _members_of_critical_zone(model: Model) -> list[Member]:
    """Return the members of a zone that has several, and without which there is no quorum.

    The result is empty while the members are changing.
    """
    members = model.record.members
    if model.phase != "healthy" or any(member.replace_reason for member in members):
        return []
    for zone, count in Counter(_zone_of(m) for m in members if m.zone).items():
        if count > 1 and not has_quorum(len(members) - count, len(members)):
            return [member for member in members if _zone_of(member) == zone]
    return []


def _better_place(model: Model, now: float) -> Placement | None:
    """Return where `replace` would put a member of the critical zone, if the spread improves."""
    if not model.offers:
        return None
    member = _member_to_replace(model, now)
    record = model.record.with_member(evolve(member, replace_reason=BY_OPERATOR))
    model = evolve(model, record=record)
    for place in placements_for(model, usable_offers(model, now), 1, now):
        if place.zone and _zone_size(model, place) < _zone_size(model, member):
            return place
    return None


def _member_to_replace(model: Model, now: float) -> Member:
    return in_leaving_order(_members_of_critical_zone(model), assess(model, now))[0]


def _zone_of(agent: Placed) -> tuple[str, str]:
    return agent.region, agent.zone


def _zone_size(model: Model, agent: Placed) -> int:
    """Return how many members stay in the zone of `agent`."""
    staying = (m for m in model.record.members if not m.leaves_individually)
    return sum(_zone_of(member) == _zone_of(agent) for member in staying)


def is_second_choice(model: Model, agent: Placed, now: float) -> bool:
    """Return whether a new member should wait a moment for an offer from another agent.

    Members have failed on this one, or an agent in a zone with fewer members is known to have room.
    """
    better = model.zone_search.found
    if better is not None and _zone_size(model, better) < _zone_size(model, agent):
        return True
    return agent.agent_id in avoided_at(model.agent_failures, now)


def zone_warnings(model: Model, now: float) -> list[Reason]:
    """Return a warning if one zone can stop the cluster, and a replacement would improve that."""
    place, members = model.zone_search.found, _members_of_critical_zone(model)
    if place is None or not members:
        return []
    reason = Reason(
        Code.ZONE_MAJORITY,
        zone=members[0].zone,
        members=tuple(member.name for member in members),
        member=_member_to_replace(model, now).name,
        other=place.zone,
    )
    return [reason]
