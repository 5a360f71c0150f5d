"""What the Mesos master says of itself, of our subscription and of its agents' offers."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.missing_data import note_agent_changed
from etcdmesos.cluster.placement.places import of_its_machine
from etcdmesos.cluster.queries.new_cluster import is_new, reads_copies
from etcdmesos.cluster.queries.stale_record import is_newer
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, HeldOffer, MesosLink, without
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.volumes import note_volumes
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import claim_of, port_ranges
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of

REMOVED = ("has been removed", "completed framework")
"""What masters say of a framework that is over (Mesos 1.x; older ones)."""


def take_subscription(context: Context) -> Context:
    """A new subscription: nothing of it is accounted for yet, and old offers are void.

    The record is read again: whoever took over before we subscribed has written it, and whoever
    does later throws us out of this subscription.
    """
    event = event_of(context, e.Subscribed)
    settings = context.model.settings
    if settings.run_mode is RunMode.FORGET:
        reason = (
            f"Mesos has not removed framework {event.framework_id} of cluster "
            f"{settings.cluster_name}: use -uninstall={settings.cluster_name}"
        )
        return context.emit(c.Exit(status=1, reason=reason))
    recorded = frozenset(
        task.id
        for member in context.model.record.members
        for task in member.tasks
        if not context.model.known_dead(task.id)
    )
    context = context.update(
        maintenance=evolve(
            context.model.maintenance,
            inverse_offers={},
            read_at=context.now,
            doubtful_since=context.now,
        ),
        store=evolve(context.model.store, loaded=False),
        mesos=MesosLink(
            number=context.model.mesos.number + 1,
            subscribed=True,
            since=context.now,
            master=event.master,
            principal_refused=event.principal_refused,
            unaccounted=recorded,
            reconcile_at=context.now,
            reconcile_wait=context.model.settings.reconcile_first,
            reconcile_all_at=context.now,
            # All are asked for at the start anyway.
            reconcile_away_at=context.now + context.model.settings.reconcile_first,
            reconcile_away_wait=context.model.settings.reconcile_first * 2,
            read_state_at=context.now,
            # Mesos may hold back what the scheduler before us declined, and volumes are on it.
            suppressed=None if context.model.record.uninstalling else False,
        ),
        offers={},
        unreturned={},
        bootstrap=evolve(context.model.bootstrap, holding_since=None),
        ask_for_gone_at=context.now,
    )
    if context.model.record.framework_id != event.framework_id:
        context = context.update_record(framework_id=event.framework_id)
    return context


def note_disconnected(context: Context) -> Context:
    """The subscription is gone, or an attempt at one failed; try again with growing waits."""
    if context.model.mesos.removed:
        return context
    event = event_of(context, e.Disconnected)
    return not_subscribed(context, event.reason, not_ready=event.not_ready)


def not_subscribed(context: Context, reason: str, *, not_ready: bool = False) -> Context:
    """There is no subscription; when to try again."""
    mesos, settings = context.model.mesos, context.model.settings
    since = mesos.not_ready_since
    not_ready_since = (context.now if since is None else since) if not_ready else None
    if not_ready_since is not None and context.now < not_ready_since + settings.not_ready_limit:
        failures, wait = mesos.failures, settings.not_ready_again
    else:
        failures = 1 if mesos.subscribed else mesos.failures + 1
        wait = doubling(settings.subscribe_first, settings.subscribe_most, failures)
    return context.update(
        mesos=MesosLink(
            number=mesos.number,
            reason=reason,
            failures=failures,
            not_ready_since=not_ready_since,
            subscribe_at=context.now + wait,
        ),
        offers={},
        unreturned={},
        bootstrap=evolve(context.model.bootstrap, holding_since=None),
    )


def give_up_framework(context: Context) -> Context:
    """The master refuses this framework for good: end, and say what it said.

    One that was removed is no failure of ours: it stays to be seen, until the operator has his say.
    One that has nothing on record is followed by a new one at once.
    """
    message, record = event_of(context, e.FrameworkRefused).message, context.model.record
    removed = any(words in message.lower() for words in REMOVED)
    if removed and record.framework_id:
        if not is_new(record) or reads_copies(record) or record.uninstalling:
            return framework_removed(context, message)
        return not_subscribed(context.update_record(framework_id=""), message)
    return context.emit(
        c.Exit(status=1, reason=f"the Mesos master refused this framework: {message}")
    )


def framework_removed(context: Context, message: str) -> Context:
    """There is no such framework any more, nor any task of it."""
    gone = MesosLink(number=context.model.mesos.number, removed=True, reason=message)
    return context.update(mesos=gone, offers={}, unreturned={}).update_bootstrap(holding_since=None)


def stop(context: Context) -> Context:
    """End this scheduler; tasks go on, and the framework waits for the next one."""
    return context.emit(c.Exit(status=0))


def take_master_state(context: Context) -> Context:
    """Keep what the master says of agents and of frameworks of our name.

    An answer to an earlier subscription's question is dropped: this one asks its own.
    """
    event, mesos = event_of(context, e.MasterStateRead), context.model.mesos
    new = not context.model.record.framework_id
    wanted = mesos.subscribed or context.model.store.rebuilding or new
    if event.subscription != mesos.number or not wanted:
        return context
    record = context.model.record
    ours = (one for one in event.state.frameworks if one.id == record.framework_id)
    tasks = (task.id for one in ours for task in (*one.tasks, *one.completed))
    claims = (claim_of(volume) for agent in event.state.idle_volumes for volume in agent.resources)
    owners = (claim.member for claim in claims if claim and claim == record.claim_of(claim.member))
    unexpected = context.model.unexpected.union(i for i in (*tasks, *owners) if is_newer(record, i))
    return context.update(mesos=evolve(mesos, state=event.state, reason=""), unexpected=unexpected)


def take_offers(context: Context) -> Context:
    """Hold new offers until the plan has looked at them; note what is left in them of members."""
    model, new = context.model, event_of(context, e.OffersReceived).offers
    if model.store.loaded:
        context = note_volumes(context, new)
    context = note_agent_changed(context, lambda member: _has_new_agent(member, new, model.record))
    held = {offer.id: HeldOffer(offer=offer, since=context.now) for offer in new}
    return context.update(offers={**model.offers, **held})


def _has_new_agent(member: Member, offers: Sequence[Offer], record: Record) -> bool:
    """Return whether the member's machine offers its peer port under another agent ID."""
    own = of_its_machine(offers, member, record)
    new = (offer for offer in own if offer.agent_id != member.agent_id)
    ranges = port_ranges(resource for offer in new for resource in offer.resources)
    return any(ports.begin <= member.peer_port <= ports.end for ports in ranges)


def drop_offer(context: Context) -> Context:
    """A rescinded offer is never used."""
    return context.update(
        offers=without(context.model.offers, event_of(context, e.OfferRescinded).offer_id)
    )


def drop_offers_of_agent(context: Context) -> Context:
    """An agent that is gone offers nothing; its tasks are told of one by one, and of what else it
    had nothing is said, unless somebody asks.  So is an end that was on its way from there."""
    agent_id, model = event_of(context, e.AgentLost).agent_id, context.model
    offers = {i: held for i, held in model.offers.items() if held.offer.agent_id != agent_id}
    untold = {
        task.id
        for member in model.record.members
        for task in member.tasks
        if task.agent_id == agent_id
        and not (model.known_dead(task.id) or task.id in model.out_of_reach)
    }
    mesos = model.mesos
    if untold:
        mesos = mesos.asking_for(untold, context.now)
    context = note_agent_changed(context, lambda member: member.agent_id == agent_id)
    return context.update(offers=offers, ask_for_gone_at=context.now, mesos=mesos)
