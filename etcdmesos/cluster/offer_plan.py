"""This planner decides which offers to keep, and whether Mesos should send offers at all.

Other frameworks cannot use an offer that this scheduler holds.  So it declines every offer that it
does not need, holds none for long, and suppresses offers while it needs none.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.leftovers import tasks as leftovers
from etcdmesos.cluster.leftovers.room import former_members_using_capacity
from etcdmesos.cluster.membership.bootstrap import wants_offers_for_new_cluster
from etcdmesos.cluster.membership.departure import leaving_voters
from etcdmesos.cluster.membership.new_agents import members_serving_without_agent
from etcdmesos.cluster.membership.reconcile import wants_offers_for_new_member
from etcdmesos.cluster.membership.restartable import members_due_for_restart
from etcdmesos.cluster.placement import places as placement
from etcdmesos.cluster.placement.offered import MAINTENANCE, maintenance_is_near
from etcdmesos.cluster.queries.failures import reasons_to_replace
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.state.commands import Decline, ReadMasterState, Revive, Suppress
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.volumes import volumes_need_offers
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import claim_of

SHORT_REFUSAL_SECONDS = 1.0
"""If a declined offer will soon be needed, Mesos is asked to withhold it only for this long."""
FIRST_DIAGNOSIS_SECONDS = 30.0
"""The master's state is read once a new member has lacked a suitable offer for this long."""
DIAGNOSIS_INTERVAL_SECONDS = 300.0
"""It is then read again at this interval, which is long because the state can be hundreds of MB."""


def plan_offers(context: Context) -> Context:
    """Decline the offers that are not needed, and suppress or revive offers as needed."""
    if not context.model.mesos.subscribed:
        return context
    placing = _new_member_needs_offers(context.model, context.now)
    restart_hosts = frozenset(
        member.host for member in members_due_for_restart(context.model, context.now)
    )
    needs_offers = bool(
        placing
        or restart_hosts
        or volumes_need_offers(context.model, context.now)
        or leftovers.leftovers_need_offers(context.model, context.now)
        or members_serving_without_agent(context.model, context.now)
    )
    was_placing = context.model.offer_search.room_wanted_since is not None
    if placing != was_placing:
        context = context.update_offer_search(room_wanted_since=context.now if placing else None)
    context = _decline_offers(context, placing, restart_hosts)
    context = _revive_for_restarts(context, restart_hosts)
    context = _suppress_or_revive(context, needs_offers)
    return _diagnose_missing_offers(context)


def _diagnose_missing_offers(context: Context) -> Context:
    """Read the master's state now and then while a running cluster cannot place a new member.

    The status uses it to explain which agents the master does not offer at all.
    """
    mesos = context.model.mesos
    now = context.now
    if not wants_offers_for_new_member(context.model, now):
        read_at = None
    elif mesos.diagnose_placement_at is None:
        read_at = now + FIRST_DIAGNOSIS_SECONDS
    elif now < mesos.diagnose_placement_at:
        read_at = mesos.diagnose_placement_at
    else:
        read_at = now + DIAGNOSIS_INTERVAL_SECONDS
        context = context.ask(ReadMasterState(subscription=mesos.subscription_number))
    if read_at != mesos.diagnose_placement_at:
        context = context.update(mesos=evolve(mesos, diagnose_placement_at=read_at))
    return context if read_at is None else context.wake_by(read_at)


def _new_member_needs_offers(model: Model, now: float) -> bool:
    """Return whether an offer from any agent could be used for a new member now."""
    if model.phase == "recovering":
        # Briefly keep the offers that came with the subscription: a new cluster may need them, or
        # volumes may have to be destroyed on those agents.
        none_overdue = all(now < deadline for deadline in _hold_deadlines(model).values())
        may_need_offers = not model.store.loaded or wants_offers_for_new_cluster(model, now)
        return may_need_offers and none_overdue and not model.mesos.suppressed
    if model.record.uninstalling:
        return False
    if wants_offers_for_new_cluster(model, now) and not new_cluster_blocker(model):
        return True
    return wants_offers_for_new_member(model, now)


def _hold_deadlines(model: Model) -> dict[str, float]:
    """Return, by ID, the time at which each held offer is declined if it is still unused."""
    settings = model.settings
    # A starting scheduler may bootstrap next, so it holds offers as briefly as that would.  At
    # other times, allow for a better offer from elsewhere, with these as the fallback.
    usual_seconds = settings.gang_limit if model.phase == "recovering" else settings.elsewhere
    # Allow time to add a member to etcd's member list.
    reserved = model.reserved_offers()
    return {
        offer_id: held.since + (settings.place_limit if offer_id in reserved else usual_seconds)
        for offer_id, held in model.offers.items()
    }


def _record_unusable_agents(context: Context, placing: bool, staying: list[Member]) -> Context:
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
    )


def _decline_offers(context: Context, placing: bool, restart_hosts: Collection[str]) -> Context:
    """Decline the offers that are unusable or were held too long, and retry failed declines.

    `placing` says whether a new member needs an offer.  Offers from `restart_hosts` count as
    usable, because members will restart with their data there.
    """
    staying = _staying_members(context) if placing and context.model.offers else []
    context = _record_unusable_agents(context, placing, staying)
    model = context.model
    if not model.offers and not model.offers_to_decline:
        return context
    due_retries = [
        offer_id for offer_id, at in model.offers_to_decline.items() if at <= context.now
    ]
    later_retries = without(model.offers_to_decline, *due_retries)
    wanted = model.reserved_offers().union(_suitable_offers(model, staying) if placing else ())
    unusable = [
        offer_id
        for offer_id, held in model.offers.items()
        if offer_id not in wanted and held.offer.address not in restart_hosts
    ]
    hold_deadlines = _hold_deadlines(model)
    overdue = [offer_id for offer_id, at in hold_deadlines.items() if context.now >= at]
    kept = without(model.offers, *unusable, *overdue)
    deadlines = [*later_retries.values(), *(hold_deadlines[offer_id] for offer_id in kept)]
    if deadlines:
        context = context.wake_by(min(deadlines))
    to_decline = tuple(dict.fromkeys([*due_retries, *unusable, *overdue]))
    if not to_decline:
        return context
    return context.update(offers=kept, offers_to_decline=later_retries).emit(
        Decline(offer_ids=to_decline, refuse_seconds=_refusal_seconds(model))
    )


def _refusal_seconds(model: Model) -> float:
    """Return how long Mesos should wait before it offers declined resources again."""
    # Once this scheduler is ready, it may need these agents for the data of former members.
    needed_soon = model.record.uninstalling or model.record.former_volumes or model.record.leftovers
    if needed_soon and model.phase == "recovering":
        return SHORT_REFUSAL_SECONDS
    return model.settings.refuse


def _revive_for_restarts(context: Context, restart_hosts: frozenset[str]) -> Context:
    """Send REVIVE if `restart_hosts`, the hosts on which members must restart, has a new entry.

    Otherwise Mesos would withhold that host's offer for a while if it was just declined.
    """
    model = context.model
    if restart_hosts == model.offer_search.awaited_hosts:
        return context
    new_hosts = restart_hosts - model.offer_search.awaited_hosts
    context = context.update_offer_search(awaited_hosts=restart_hosts)
    # If offers are suppressed, or that is unknown (None), `_suppress_or_revive` revives them.
    if new_hosts and model.mesos.suppressed is False:
        return context.emit(Revive())
    return context


def _suppress_or_revive(context: Context, needs_offers: bool) -> Context:
    """Tell Mesos to start or stop sending offers, unless it already does what is needed."""
    mesos = context.model.mesos
    should_suppress = not needs_offers
    # `suppressed` is None after a failed call.  That matches neither case, so the call is repeated.
    if mesos.suppressed is should_suppress:
        return context
    # `suppress_at` is when a failed call of either kind may be retried.
    if context.now < mesos.suppress_at:
        return context.wake_by(mesos.suppress_at)
    return context.update(mesos=evolve(mesos, suppressed=should_suppress)).emit(
        Revive() if needs_offers else Suppress()
    )


def _staying_members(context: Context) -> list[Member]:
    """Return the members that count when an offer is checked against the placement constraints.

    Members that are being replaced do not count.  If an offer were declined because of them, Mesos
    might not repeat it in time for the replacement.
    """
    model = context.model
    to_replace = reasons_to_replace(model, context.now)
    return [
        member
        for member in model.record.members
        if member.name not in model.placements  # those are still being added
        and member.name not in to_replace
        and not member.leaves_individually  # those are already marked for replacement
        and not member.is_external
    ]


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
    for held in model.offers.values():
        offer = held.offer
        if maintenance_is_near(model, offer.unavailability, unix_now):
            reason = MAINTENANCE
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
    if framework_id := _other_reserving_framework(offer, record):
        return f"what framework {framework_id} has reserved"
    return shortages[offer.agent_id]


def _other_reserving_framework(offer: Offer, record: Record) -> str:
    """Return the ID of another framework that has reserved part of `offer` for a member, or "".

    Such a reservation remains even after Mesos has removed that framework.
    """
    for claim in map(claim_of, offer.resources):
        if claim is not None and claim.framework_id != record.installation_id:
            return claim.framework_id
    return ""


def _suitable_offers(model: Model, staying: Sequence[Member]) -> list[str]:
    """Return the IDs of the offers from agents on which a new member is allowed, and would fit."""
    if not model.store.loaded:
        return list(model.offers)  # It is not known yet where the members run.
    excluded = {*model.offer_search.ruled_out, *model.agents_with_former_members()}
    if model.settings.single_instance_per_agent:
        excluded.update(member.agent_id for member in (*staying, *leaving_voters(model.record)))
    return [
        offer_id for offer_id, held in model.offers.items() if held.offer.agent_id not in excluded
    ]
