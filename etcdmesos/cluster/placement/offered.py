"""The present offers, and where new members would run.  Pure; asks for nothing."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import evolve

from etcdmesos.cluster.placement import places as placement
from etcdmesos.cluster.placement.selection import avoided_at, backed_off_at, ports_of_failures
from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.state.model import Model, without
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.offers import Offer, Unavailability
from etcdmesos.mesos.resources import without_ports

MAINTENANCE = "maintenance"
"""Why an agent can't take a member, as people read it."""


def usable(model: Model, now: float) -> list[Offer]:
    """The offers held, of agents on which a member may be launched now."""
    past, unix = model.agents_of_the_past() | _being_left(model), model.unix_time(now)
    return [
        without_members_ports(model, held.offer)
        for held in model.offers.values()
        if held.offer.agent_id not in past and not goes_down(model, held.offer.unavailability, unix)
    ]


def goes_down(model: Model, window: Unavailability | None, unix: float) -> bool:
    """Whether a machine with that window is down for maintenance at the moment `unix`, or will be
    before new members could have joined: one after the other, each with a copy of the data, as the
    machines of all may go down at once."""
    ahead = model.settings.learner_limit + copy_seconds(model) * len(model.record.members)
    return window is not None and window.start - ahead <= unix < window.end


def places_for(model: Model, offers: Sequence[Offer], count: int, now: float) -> tuple[Place, ...]:
    """Where up to `count` new members would run, given `offers` and the present members."""
    unix = model.unix_time(now)
    return placement.choose(
        offers,
        count,
        model.settings,
        placed=_staying(model),
        leaving={o.agent_id for o in offers if o.unavailability and unix < o.unavailability.end},
        backed_off=backed_off_at(model.agent_failures, now),
        avoided=avoided_at(model.agent_failures, now),
        doubtful=ports_of_failures(model.agent_failures),
    )


def room(model: Model, count: int, now: float, without: Collection[str] = ()) -> int:
    """For how many of `count` new members there is room, on agents other than `without`."""
    offers = [offer for offer in usable(model, now) if offer.agent_id not in without]
    return placement.room(offers, count, model.settings, _staying(model))


def excluded(model: Model, count: int, now: float) -> dict[str, str]:
    """The agents that can't take any of the next `count` members, and why, in words: those whose
    offers are held, those whose offers were declined lately, and those that are never offered."""
    settings, members = model.settings, _staying(model)
    held = placement.excluded(usable(model, now), count, settings, members)
    offering = {one.offer.agent_id for one in model.offers.values()}
    withheld = without(model.mesos.state.withheld, *offering) if model.mesos.state else {}
    # Nothing would help an agent that has a member.
    taken = [m.agent_id for m in model.record.members if settings.single_instance_per_agent]
    return without({**withheld, **model.offer_search.ruled_out, **held}, *taken)


def _staying(model: Model) -> tuple[Member, ...]:
    """The members that constraints apply to: not those being replaced."""
    return tuple([m for m in model.record.members if not m.leaves_alone and m.outside is None])


def _being_left(model: Model) -> frozenset[str]:
    """Agents that can't take a new member yet, as one that is being replaced still runs there."""
    if not model.settings.single_instance_per_agent:
        return frozenset()
    return frozenset(member.agent_id for member in model.record.members if member.leaving)


def without_members_ports(model: Model, offer: Offer) -> Offer:
    """`offer` without the ports of members at its address: an agent that has come back under a new
    id offers them again, while etcd still lists them."""
    listed = [port for m in model.record.members if m.host == offer.address for port in m.ports]
    return evolve(offer, resources=without_ports(offer.resources, listed)) if listed else offer
