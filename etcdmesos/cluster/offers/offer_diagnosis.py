"""This module finds out why agents cannot take a new member, and words each reason."""

from collections.abc import Collection, Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.connections import staggered
from etcdmesos.cluster.leftovers.room import (
    former_members_using_capacity,
    lost_members_without_volume,
)
from etcdmesos.cluster.membership.departure import max_members
from etcdmesos.cluster.membership.reconcile import wants_offers_for_new_member
from etcdmesos.cluster.placement import places as placement
from etcdmesos.cluster.placement.offered import MAINTENANCE, maintenance_is_near
from etcdmesos.cluster.queries.agents import blocked_agents
from etcdmesos.cluster.state.commands import ReadMasterState
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.mesos.offers import Offer
from etcdmesos.statemachine.asking import exponential_backoff

FIRST_DIAGNOSIS_SECONDS = 30.0
"""The master's agents are read once a new member has lacked a suitable offer for this long."""
DIAGNOSIS_BACKOFF_SECONDS = (300.0, 3600.0)
"""The wait for the next read doubles between these limits, because the list can have many MB."""


def record_unusable_agents(context: Context, placing: bool, staying: list[Member]) -> Context:
    """Remember which agents' offers do not fit a new member, and why, before they are declined.

    `placing` says whether a new member needs an offer.  `staying` are the members not being
    replaced.
    """
    model = context.model
    if not placing:
        search = model.offer_search
        if search.ruled_out or search.blocked_by_former_members:
            return context.update_offer_search(ruled_out={}, blocked_by_former_members={})
        return context
    if not model.offers:
        return context
    offers = [held.offer for held in model.offers.values()]
    shortages = placement.shortages_by_agent(offers, model.settings)
    crowded = _agents_filled_by_former_members(model, offers, shortages)
    return context.update_offer_search(
        ruled_out=_ruled_out_agents(context, staying, shortages, crowded),
        blocked_by_former_members=crowded,
        missing_volumes=lost_members_without_volume(model, offers),
    )


def _agents_filled_by_former_members(
    model: Model, offers: Sequence[Offer], full_agents: Collection[str]
) -> Mapping[str, tuple[str, ...]]:
    """Map each agent's ID to the former members whose data leaves no room for a new member."""
    # Keep the earlier results of agents that make no offer now.
    earlier = without(
        model.offer_search.blocked_by_former_members, *(offer.agent_id for offer in offers)
    )
    too_small = (offer for offer in offers if offer.agent_id in full_agents)
    return earlier | former_members_using_capacity(model, too_small)


def _ruled_out_agents(
    context: Context,
    staying: Sequence[Member],
    shortages: Mapping[str, str],
    crowded: Collection[str],
) -> Mapping[str, str]:
    """Map each agent's ID to what keeps a new member off it, such as a violated constraint.

    `staying` are the members that count for the placement constraints.  `shortages` has what each
    agent lacks.  `crowded` are the agents on which the data of former members leaves too little
    room.
    """
    model = context.model
    constraints = model.settings.constraints
    # If further members follow this one, they can still even out the spread.
    more_to_come = model.record.target_size - len(staying) > 1
    unix_now = model.unix_time(context.now)
    ruled_out = dict(model.offer_search.ruled_out)
    blocked = blocked_agents(model, context.now) if model.settings.volumes else ()
    for held in model.offers.values():
        offer = held.offer
        if maintenance_is_near(model, offer.unavailability, unix_now):
            reason = MAINTENANCE
        elif offer.agent_id in blocked:
            reason = "a wait for Mesos"
        elif offer.agent_id in crowded:
            reason = "the data of former members"
        else:
            reason = _shortage_reason(offer, shortages, model.record) or str(
                first_violated(constraints, offer, staying, more_to_come=more_to_come) or ""
            )
        if reason:
            ruled_out[offer.agent_id] = reason
        else:
            ruled_out.pop(offer.agent_id, None)
    return ruled_out


def _shortage_reason(offer: Offer, shortages: Mapping[str, str], record: Record) -> str:
    """Return a noun phrase for what leaves the offer's agent without room, or "" if it has room.

    The status uses the phrase in a sentence.  `shortages` has what each agent lacks.
    """
    if offer.agent_id not in shortages:
        return ""
    # A reservation for a member remains even after Mesos has removed its framework.
    owners = (claim.framework_id for claim in offer.claims)
    if other := next((owner for owner in owners if owner != record.installation_id), ""):
        return f"what framework {other} has reserved"
    return shortages[offer.agent_id]


def diagnose_missing_offers(context: Context) -> Context:
    """Read the master's agents, less and less often, while a cluster cannot place a new member.

    The status uses them to explain which agents the master does not offer at all.
    """
    model = context.model
    mesos = model.mesos
    now = context.now
    reads = mesos.placement_diagnoses
    read_at = mesos.diagnose_placement_at
    searching = model.offer_search.room_wanted_since is not None
    if model.placements or len(model.record.members) >= max_members(model.record):
        reads = 0  # A mere interruption of the search, as by an election, keeps the backoff.
    if not (searching and wants_offers_for_new_member(model, now)):
        read_at = None
    elif read_at is None:
        read_at = now + _diagnosis_delay(model, reads)
    elif now >= read_at:
        reads += 1
        read_at = now + _diagnosis_delay(model, reads)
        command = ReadMasterState(subscription=mesos.subscription_number, agents_only=True)
        context = context.ask(command)
    if (read_at, reads) != (mesos.diagnose_placement_at, mesos.placement_diagnoses):
        mesos = evolve(mesos, diagnose_placement_at=read_at, placement_diagnoses=reads)
        context = context.update(mesos=mesos)
    return context if read_at is None else context.wake_by(read_at)


def _diagnosis_delay(model: Model, reads: int) -> float:
    """Return how long to wait for an offer before reading the agents, after `reads` such reads."""
    if not reads:
        return FIRST_DIAGNOSIS_SECONDS
    return staggered(model, exponential_backoff(*DIAGNOSIS_BACKOFF_SECONDS, reads))
