"""These queries apply `places.py` to the model: where could new members run on the held offers?"""

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.placement import places
from etcdmesos.cluster.placement.selection import avoided_at, backed_off_at, ports_of_failures
from etcdmesos.cluster.queries.agents import blocked_agents
from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.safety.gate import awaits_test_write
from etcdmesos.cluster.state.model import Model, without
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.offers import Offer, Unavailability
from etcdmesos.mesos.resources import without_ports

MAINTENANCE = "maintenance"
"""Operators see this as the reason why an agent cannot take a member."""


def usable_offers(model: Model, now: float) -> list[Offer]:
    """Return the held offers of the agents on which a new member may be launched now."""
    occupied_agents = model.agents_with_former_members() | _agents_of_leaving_members(model)
    if model.settings.volumes is not None:
        occupied_agents |= blocked_agents(model, now)
    unix_time = model.unix_time(now)
    return [
        without_members_ports(model, held.offer)
        for held in model.offers.values()
        if held.offer.agent_id not in occupied_agents
        and not awaits_test_write(model, held.offer, now)
        and not maintenance_is_near(model, held.offer.unavailability, unix_time)
    ]


def maintenance_is_near(model: Model, window: Unavailability | None, unix_time: float) -> bool:
    """Return whether the maintenance `window` has begun, or begins so soon that members must move.

    The machines of all members may go down at once.  So "soon" allows enough time to replace the
    members one after the other, and to copy the whole database for each.
    """
    if window is None:
        return False
    lead_seconds = model.settings.learner_limit + copy_seconds(model) * len(model.record.members)
    return window.start - lead_seconds <= unix_time < window.end


def placements_for(
    model: Model, offers: Sequence[Offer], count: int, now: float
) -> tuple[Placement, ...]:
    """Choose agents, ports and resources from `offers` for up to `count` new members.

    Agents with planned maintenance or recent failures, and ports of failed members, are less
    preferred.
    """
    unix_time = model.unix_time(now)
    agents_with_maintenance = {
        o.agent_id for o in offers if o.unavailability and unix_time < o.unavailability.end
    }
    return places.choose_placements(
        offers,
        count,
        model.settings,
        placed=_staying_members(model),
        leaving=agents_with_maintenance,
        backed_off=backed_off_at(model.agent_failures, now),  # agents with a recent failure
        avoided=avoided_at(model.agent_failures, now),  # agents that seem broken
        doubtful=ports_of_failures(model.agent_failures),
    )


def count_placeable_members(model: Model, count: int, now: float) -> int:
    """Return how many of `count` new members fit on the held offers."""
    offers = usable_offers(model, now)
    return places.count_placements(offers, count, model.settings, _staying_members(model))


def excluded_agent_reasons(model: Model, count: int, now: float) -> dict[str, str]:
    """Return, by agent ID, why an agent cannot take any of the next `count` members.

    This covers agents whose offers are held, were declined recently, or are never made.
    """
    settings = model.settings
    members = _staying_members(model)
    by_constraint = places.excluded_by_constraints(
        usable_offers(model, now), count, settings, members
    )
    offering_agents = {held.offer.agent_id for held in model.offers.values()}
    never_offered = without(model.mesos.withheld_agents, *offering_agents)
    reasons = {**never_offered, **model.offer_search.ruled_out, **by_constraint}
    # Leave out the agents that already have a member, because no fix would let them take another.
    occupied_agents = (
        [m.agent_id for m in model.record.members] if settings.single_instance_per_agent else []
    )
    return without(reasons, *occupied_agents)


def _staying_members(model: Model) -> tuple[Member, ...]:
    """Return the members on Mesos that are not being replaced.  Only they count for constraints."""
    return tuple(
        [m for m in model.record.members if not m.leaves_individually and not m.is_external]
    )


def _agents_of_leaving_members(model: Model) -> frozenset[str]:
    """Return the agents that cannot take a new member until a leaving member has gone."""
    if not model.settings.single_instance_per_agent:
        return frozenset()
    return frozenset(member.agent_id for member in model.record.members if member.replace_reason)


def without_members_ports(model: Model, offer: Offer, but: Member | None = None) -> Offer:
    """Return `offer` without the ports of the members at its address, other than `but`.

    An agent that returns with a new ID offers those ports again, while etcd still lists them.
    """
    members = [m for m in model.record.members if m.host == offer.address and m != but]
    member_ports = [port for member in members for port in member.ports]
    if not member_ports:
        return offer
    return evolve(offer, resources=without_ports(offer.resources, member_ports))
