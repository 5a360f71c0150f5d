"""The plan for offers: decline what is not needed, and request offers only while some are."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.leftovers import tasks as leftovers
from etcdmesos.cluster.leftovers.room import crowding
from etcdmesos.cluster.membership.bootstrap import gathering
from etcdmesos.cluster.membership.departure import leaving
from etcdmesos.cluster.membership.reconcile import place_wanted
from etcdmesos.cluster.membership.restartable import due
from etcdmesos.cluster.placement import places as placement
from etcdmesos.cluster.placement.offered import MAINTENANCE, goes_down
from etcdmesos.cluster.queries.failures import reasons_to_replace
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.state.commands import Decline, ReadMasterState, Revive, Suppress
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.volumes import offers_wanted
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import claim_of

SOON_WANTED = 1.0
"""Seconds for which Mesos does not repeat an offer that will be of use in a moment."""
NO_PLACE_FIRST, NO_PLACE_AGAIN = 30.0, 300.0
"""Seconds without a place for a member before the master's state is read, and before it is read
again: it may have hundreds of megabytes."""


def plan_offers(context: Context) -> Context:
    """Decline offers that are not needed; suppress or revive all offers."""
    if not context.model.mesos.subscribed:
        return context
    wanted = _wanted(context.model, context.now)
    hosts = frozenset(member.host for member in due(context.model, context.now))
    asks = wanted or bool(hosts) or offers_wanted(context.model, context.now)
    asks = asks or leftovers.offers_wanted(context.model, context.now)
    if wanted == (context.model.offer_search.room_wanted_since is None):
        context = context.update_offer_search(room_wanted_since=context.now if wanted else None)
    context = _ask_again(_give_back(context, wanted, hosts), hosts)
    return _ask_why(_suppress_or_revive(context, asks))


def _ask_why(context: Context) -> Context:
    """While a living cluster finds no place, read which agents the master does not offer at all."""
    mesos, now = context.model.mesos, context.now
    if not place_wanted(context.model, now):
        at = None
    elif mesos.ask_why_at is None:
        at = now + NO_PLACE_FIRST
    elif now < mesos.ask_why_at:
        at = mesos.ask_why_at
    else:
        at, context = now + NO_PLACE_AGAIN, context.ask(ReadMasterState(subscription=mesos.number))
    if at != mesos.ask_why_at:
        context = context.update(mesos=evolve(mesos, ask_why_at=at))
    return context if at is None else context.wake_by(at)


def _wanted(model: Model, now: float) -> bool:
    """Whether an offer of any agent would be used now for a new member."""
    if model.phase == "recovering":
        # Keep those that came with the subscription for a moment: a new cluster may need them, or
        # volumes may have to be destroyed there.
        fresh = all(now < _held_until(model, offer_id) for offer_id in model.offers)
        undecided = not model.store.loaded or gathering(model, now)
        return undecided and fresh and not model.mesos.suppressed
    if model.record.uninstalling:
        return False
    return (gathering(model, now) and not new_cluster_blocker(model)) or place_wanted(model, now)


def _held_until(model: Model, offer_id: str) -> float:
    """When an offer is declined at the latest."""
    settings, since = model.settings, model.offers[offer_id].since
    if offer_id in model.reserved_offers():
        return since + settings.place_limit
    return since + (settings.gang_limit if model.phase == "recovering" else settings.elsewhere)


def _give_back(context: Context, wanted: bool, hosts: Collection[str]) -> Context:
    """Decline offers that can't be used, that were held for too long, or that could not be declined
    before.  Those of `hosts` are kept: members will be restarted on their data there."""
    staying = _staying(context) if wanted and context.model.offers else []
    crowded = _crowded(context.model) if wanted else {}
    ruled_out = _ruled_out(context, staying, crowded) if wanted else {}
    search = context.model.offer_search
    if (ruled_out, crowded) != (search.ruled_out, search.crowded):
        context = context.update_offer_search(ruled_out=ruled_out, crowded=crowded)
    model, settings = context.model, context.model.settings
    if not model.offers and not model.unreturned:
        return context
    late = [i for i, at in model.unreturned.items() if at <= context.now]
    waiting = without(model.unreturned, *late)
    unreserved = without(model.offers, *model.reserved_offers())
    useless = [
        i
        for i, held in unreserved.items()
        if held.offer.address not in hosts and not (wanted and _may_serve(model, i, staying))
    ]
    overdue = [i for i in model.offers if context.now >= _held_until(model, i)]
    held = without(model.offers, *useless, *overdue)
    again = [*waiting.values(), *(_held_until(model, i) for i in held)]
    if again:
        context = context.wake_by(min(again))
    unwanted = tuple(dict.fromkeys([*late, *useless, *overdue]))
    if not unwanted:
        return context
    # Once this scheduler has recovered, it may need these agents for volumes or leftovers.
    volumes = model.record.uninstalling or model.record.volumes_left or model.record.leftovers
    refuse = SOON_WANTED if volumes and model.phase == "recovering" else settings.refuse
    return context.update(offers=held, unreturned=waiting).emit(
        Decline(offer_ids=unwanted, refuse_seconds=refuse)
    )


def _ask_again(context: Context, hosts: frozenset[str]) -> Context:
    """Request offers again when members are to be restarted on `hosts`: Mesos does not repeat
    offers that were declined just before."""
    model = context.model
    if hosts == model.offer_search.awaited_hosts:
        return context
    more = hosts - model.offer_search.awaited_hosts
    context = context.update_offer_search(awaited_hosts=hosts)
    return context.emit(Revive()) if more and model.mesos.suppressed is False else context


def _suppress_or_revive(context: Context, wanted: bool) -> Context:
    mesos = context.model.mesos
    if mesos.suppressed is (not wanted):
        return context
    if context.now < mesos.suppress_at:
        return context.wake_by(mesos.suppress_at)
    return context.update(mesos=evolve(mesos, suppressed=not wanted)).emit(
        Revive() if wanted else Suppress()
    )


def _staying(context: Context) -> list[Member]:
    """The members that constraints apply to.

    Not those being replaced: an offer that is declined because of them may not be repeated in time.
    """
    model = context.model
    ailing = reasons_to_replace(model, context.now)
    return [
        member
        for member in model.record.members
        if member.name not in model.places
        and member.name not in ailing
        and not member.leaves_alone
        and member.outside is None
    ]


def _crowded(model: Model) -> Mapping[str, tuple[str, ...]]:
    """By agent, the former members whose data made its present or last offer too small."""
    offers = [held.offer for held in model.offers.values()]
    crowded = without(model.offer_search.crowded, *(offer.agent_id for offer in offers))
    for agent in placement.lacking(offers, model.settings):
        if names := crowding(model, [offer for offer in offers if offer.agent_id == agent]):
            crowded[agent] = names
    return crowded


def _ruled_out(
    context: Context, staying: Sequence[Member], crowded: Collection[str]
) -> Mapping[str, str]:
    """By agent, why its present or last offer can't be used, in words."""
    model, settings = context.model, context.model.settings
    offers = [held.offer for held in model.offers.values()]
    more, unix = model.record.target_size - len(staying) > 1, model.unix_time(context.now)
    small = placement.lacking(offers, settings)
    ruled_out = dict(model.offer_search.ruled_out)
    for offer in offers:
        broken = first_violated(settings.constraints, offer, staying, more_to_come=more)
        reason = small.get(offer.agent_id) or str(broken or "")
        if offer.agent_id in crowded:
            reason = "the data of former members"
        elif offer.agent_id in small and (other := _reserved_by_another(offer, model.record)):
            reason = f"what framework {other} has reserved"
        if goes_down(model, offer.unavailability, unix):
            reason = MAINTENANCE
        if reason:
            ruled_out[offer.agent_id] = reason
        else:
            ruled_out.pop(offer.agent_id, None)
    return ruled_out


def _reserved_by_another(offer: Offer, record: Record) -> str:
    """The framework that has reserved some of `offer` for a member of a cluster, and is not ours;
    "" for none.  That stays when Mesos removes a framework."""
    claims = (claim for one in offer.resources if (claim := claim_of(one)) is not None)
    return next((c.framework_id for c in claims if c.framework_id != record.framework_id), "")


def _may_serve(model: Model, offer_id: str, staying: Sequence[Member]) -> bool:
    """Whether another member may run on the agent, and has room there."""
    if not model.store.loaded:
        return True  # who runs where is not certain yet
    agent_id = model.offers[offer_id].offer.agent_id
    there = (*staying, *leaving(model.record))
    occupied = any(member.agent_id == agent_id for member in there)
    if occupied and model.settings.single_instance_per_agent:
        return False
    return (
        agent_id not in model.offer_search.ruled_out and agent_id not in model.agents_of_the_past()
    )
