"""This planner decides which offers to keep, and whether Mesos should send offers at all.

Other frameworks cannot use an offer that this scheduler holds.  So it declines every offer that it
does not need, holds none for long, and suppresses offers while it needs none.
"""

from collections.abc import Collection, Sequence

from attrs import evolve

from etcdmesos.cluster.leftovers import tasks as leftovers
from etcdmesos.cluster.membership.bootstrap import wants_offers_for_new_cluster
from etcdmesos.cluster.membership.departure import leaving_voters
from etcdmesos.cluster.membership.new_agents import members_running_without_agent
from etcdmesos.cluster.membership.reconcile import wants_offers_for_new_member
from etcdmesos.cluster.membership.restartable import members_due_for_restart, restart_plans
from etcdmesos.cluster.offers.offer_diagnosis import diagnose_missing_offers, record_unusable_agents
from etcdmesos.cluster.placement.offered import placements_for, usable_offers
from etcdmesos.cluster.placement.zones import is_second_choice, plan_zone_search
from etcdmesos.cluster.queries.failures import reasons_to_replace
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.safety.gate import awaits_test_write
from etcdmesos.cluster.state.commands import Decline, ReadAgents, Revive, Suppress
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.storage.agent_operations import plan_operations
from etcdmesos.cluster.storage.volumes import volumes_need_offers

SHORT_REFUSAL_SECONDS = 1.0
"""If a declined offer will soon be needed, Mesos is asked to withhold it only for this long."""


def plan_offers(context: Context) -> Context:
    """Decline the offers that are not needed, and suppress or revive offers as needed."""
    if not context.model.mesos.subscribed:
        return context
    context = plan_zone_search(plan_operations(context))
    now = context.now
    placing = _new_member_needs_offers(context.model, now)
    restart_hosts = frozenset(member.host for member in members_due_for_restart(context.model, now))
    staying = _staying_members(context) if placing and context.model.offers else []
    context = record_unusable_agents(context, placing, staying)
    chosen = _offers_for_new_members(context.model, staying, now) if placing else frozenset()
    is_final = _is_final_choice(context.model, chosen, now)
    context = _decline_offers(context, chosen, restart_hosts, is_final=is_final)
    model = context.model
    # The search goes on if the chosen offers were just declined, after being held for too long.
    searching = placing and not (is_final and chosen <= model.offers.keys())
    needs_offers = bool(
        searching
        or restart_hosts
        or volumes_need_offers(model, now)
        or leftovers.leftovers_need_offers(model, now)
        or members_running_without_agent(model)
        or model.zone_search.until
    )
    was_searching = model.offer_search.room_wanted_since is not None
    if searching != was_searching:
        context = context.update_offer_search(room_wanted_since=now if searching else None)
    context = _revive_for_restarts(context, restart_hosts)
    context = _suppress_or_revive(context, needs_offers)
    return diagnose_missing_offers(context)


def _offers_for_new_members(model: Model, staying: Sequence[Member], now: float) -> frozenset[str]:
    """Return the IDs of the held offers that the next members would use.

    A launch may have to wait, for example while the members' data is compared.  Other frameworks
    get all other offers meanwhile.
    """
    if not model.offers:
        return frozenset()
    suitable = _suitable_offers(model, staying)
    if model.phase == "recovering" or model.bootstrap.holding_since is not None:
        # A new cluster may need any of them, together with later offers.  This wait is brief.
        return suitable
    record = model.record
    count = 1 if record.served or record.restore is not None else record.target_size
    offers = [offer for offer in usable_offers(model, now) if offer.id in suitable]
    placements = placements_for(model, offers, count, now)
    return frozenset(offer_id for place in placements for offer_id in place.offer_ids)


def _is_final_choice(model: Model, chosen: Collection[str], now: float) -> bool:
    """Return whether a running cluster adds its next member on `chosen`, and needs no other offer.

    If that agent is only the second choice, the scheduler still hopes for an offer from another.
    """
    if not chosen or not wants_offers_for_new_member(model, now):
        return False
    return not any(is_second_choice(model, model.offers[i].offer, now) for i in chosen)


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


def _hold_deadlines(model: Model, final_choice: Collection[str] = ()) -> dict[str, float]:
    """Return, by ID, the time at which each held offer is declined if it is still unused.

    `final_choice` has the offers for a member whose addition or restart has yet to start.
    """
    settings = model.settings
    # A starting scheduler may bootstrap next, so it holds offers as briefly as that would.  At
    # other times, allow for a better offer from elsewhere, with these as the fallback.
    usual_seconds = settings.gang_limit if model.phase == "recovering" else settings.elsewhere
    # Allow time to compare the members' data, and to add a member to etcd's member list.
    reserved = model.reserved_offers().union(final_choice)
    return {
        offer_id: held.since + (settings.place_limit if offer_id in reserved else usual_seconds)
        for offer_id, held in model.offers.items()
    }


def _decline_offers(
    context: Context, chosen: Collection[str], restart_hosts: Collection[str], *, is_final: bool
) -> Context:
    """Decline the offers that are not needed or were held too long, and retry failed declines.

    The `chosen` offers are kept for new members, and for longer if that choice `is_final`.  Offers
    from `restart_hosts` are kept too, because members will restart with their data there.
    """
    model = context.model
    if not model.offers and not model.offers_to_decline:
        return context
    due_retries = [
        offer_id for offer_id, at in model.offers_to_decline.items() if at <= context.now
    ]
    later_retries = without(model.offers_to_decline, *due_retries)
    # A restart may wait for the rest of its resources, and its machine may have a new address.
    restarts = {i for plan in restart_plans(model, context.now) for i in plan.placement.offer_ids}
    wanted = model.reserved_offers().union(chosen, restarts, _offers_awaiting_master(model))
    wanted |= {i for i, h in model.offers.items() if awaits_test_write(model, h.offer, context.now)}
    unneeded = [
        offer_id
        for offer_id, held in model.offers.items()
        if offer_id not in wanted and held.offer.address not in restart_hosts
    ]
    hold_deadlines = _hold_deadlines(model, restarts.union(chosen if is_final else ()))
    overdue = [offer_id for offer_id, at in hold_deadlines.items() if context.now >= at]
    kept = without(model.offers, *unneeded, *overdue)
    deadlines = [*later_retries.values(), *(hold_deadlines[offer_id] for offer_id in kept)]
    if deadlines:
        context = context.wake_by(min(deadlines))
    to_decline = tuple(dict.fromkeys([*due_retries, *unneeded, *overdue]))
    if not to_decline:
        return context
    return context.update(offers=kept, offers_to_decline=later_retries).emit(
        Decline(offer_ids=to_decline, refuse_seconds=_refusal_seconds(model))
    )


def _offers_awaiting_master(model: Model) -> Collection[str]:
    """Return the held offers whose use may depend on an answer that Mesos is about to give."""
    if model.under_way(ReadAgents):
        return model.offers
    busy = {o.agent_id for o in model.record.operations if not o.forgotten}
    return [offer_id for offer_id, held in model.offers.items() if held.offer.agent_id in busy]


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
    # If `suppressed` is unknown (None), it matches neither case, so one of the calls is sent.
    if mesos.suppressed is should_suppress:
        return context
    if needs_offers and not context.model.store.loaded:
        return context  # Only the record shows whether they are really needed.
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


def _suitable_offers(model: Model, staying: Sequence[Member]) -> frozenset[str]:
    """Return the IDs of the offers from agents on which a new member is allowed, and would fit."""
    if not model.store.loaded:
        return frozenset(model.offers)  # It is not known yet where the members run.
    excluded = {*model.offer_search.ruled_out, *model.agents_with_former_members()}
    if model.settings.single_instance_per_agent:
        excluded.update(member.agent_id for member in (*staying, *leaving_voters(model.record)))
    return frozenset(
        offer_id for offer_id, held in model.offers.items() if held.offer.agent_id not in excluded
    )
