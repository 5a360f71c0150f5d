"""These actions apply the Mesos master's events about the subscription, agents and offers.

`exit_scheduler`, which makes the scheduler exit, is also here.
"""

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.membership.new_agents import has_new_agent
from etcdmesos.cluster.queries.new_cluster import is_new, starts_with_volumes
from etcdmesos.cluster.queries.stale_record import is_newer_than_record
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, HeldOffer, MesosLink, Model, without
from etcdmesos.cluster.state.placement import ZoneSearch
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.storage.missing_data import search_again_after_agent_change
from etcdmesos.cluster.storage.volumes import save_unknown_volumes
from etcdmesos.cluster.tasks.labels import FIRST_FRAMEWORK, PREFIX
from etcdmesos.mesos.master_state import MasterState
from etcdmesos.mesos.roles import NO_ROLE
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of

FRAMEWORK_REMOVED_ERRORS = ("has been removed", "completed framework")
"""Mesos 1.x rejects a removed framework with the first phrase, and older versions with the
second."""


def handle_subscribed(context: Context) -> Context:
    """Start a new subscription: drop the old offers, reconcile all tasks, and reload the record.

    The reload detects a scheduler that took over before this subscription, because it has written
    the record.  A scheduler that takes over later replaces this subscription with its own.
    """
    event = event_of(context, e.Subscribed)
    context = context.update(
        maintenance=evolve(
            context.model.maintenance,
            inverse_offers={},
            next_read_at=context.now,
            inverse_offers_voided_at=context.now,
        ),
        store=evolve(context.model.store, loaded=False),
        mesos=_new_subscription(context, event),
        offers={},
        offers_to_decline={},
        bootstrap=evolve(context.model.bootstrap, holding_since=None),
        check_gone_agents_at=context.now,
    )
    if context.model.record.framework_id != event.framework_id:
        context = context.update_record(framework_id=event.framework_id)
    return context


def _new_subscription(context: Context, event: e.Subscribed) -> MesosLink:
    """Return the state of a new subscription, in which every live task must be reconciled."""
    model = context.model
    now = context.now
    # `context.ended` is the command that this event answers.
    asked_to_suppress = isinstance(context.ended, c.Subscribe) and context.ended.suppressed
    task_ids = (task.id for member in model.record.members for task in member.tasks)
    tasks_to_reconcile = frozenset(task_id for task_id in task_ids if not model.known_dead(task_id))
    return MesosLink(
        subscription_number=model.mesos.subscription_number + 1,
        subscribed=True,
        subscribed_at=now,
        master=event.master,
        secure=event.secure,
        webui_url=event.webui_url,
        principal_refused=event.principal_refused,
        unreconciled_tasks=tasks_to_reconcile,
        unreconciled_since=now,
        reconcile_at=now,
        reconcile_wait=model.settings.reconcile_first,
        reconcile_all_at=now,
        # Unreachable tasks can wait, because the first reconciliation includes them.
        reconcile_unreachable_at=now + model.settings.reconcile_first,
        reconcile_unreachable_wait=model.settings.reconcile_first * 2,
        read_state_at=now,
        # None ("unknown") forces a SUPPRESS or a REVIVE.  An old master ignores the request to
        # suppress offers in SUBSCRIBE.  An uninstall needs offers to destroy volumes, but Mesos may
        # still withhold those that the previous scheduler declined.
        suppressed=None if asked_to_suppress or model.record.uninstalling else False,
    )


def handle_disconnected(context: Context) -> Context:
    """Schedule a new subscription after one was lost or failed, unless the framework is removed."""
    if context.model.mesos.framework_removed:
        return context
    event = event_of(context, e.Disconnected)
    return schedule_resubscribe(context, event.reason, not_ready=event.not_ready)


def schedule_resubscribe(context: Context, reason: str, *, not_ready: bool = False) -> Context:
    """Drop the subscription and its offers, and schedule the next attempt with exponential backoff.

    The delay grows from `subscribe_first` to `subscribe_most` seconds.  `not_ready` means that the
    master is still starting.  For up to `not_ready_limit` seconds, the scheduler then retries every
    `not_ready_again` seconds, and counts no failure.
    """
    mesos = context.model.mesos
    settings = context.model.settings
    if not not_ready:  # The cause is not a master that is still starting.
        not_ready_since = None
    elif mesos.not_ready_since is None:
        not_ready_since = context.now
    else:
        not_ready_since = mesos.not_ready_since
    if not_ready_since is not None and context.now < not_ready_since + settings.not_ready_limit:
        failures = mesos.failures
        wait = settings.not_ready_again
    else:
        failures = 1 if mesos.subscribed else mesos.failures + 1
        wait = exponential_backoff(settings.subscribe_first, settings.subscribe_most, failures)
    return context.update(
        mesos=MesosLink(
            subscription_number=mesos.subscription_number,
            reason=reason,
            failures=failures,
            not_ready_since=not_ready_since,
            subscribe_at=context.now + wait,
        ),
        offers={},
        offers_to_decline={},
        bootstrap=evolve(context.model.bootstrap, holding_since=None),
    )


def handle_framework_refused(context: Context) -> Context:
    """Exit with the master's error, because it has permanently rejected this framework.

    The exception is a framework that Mesos has removed.  The scheduler then keeps running, so that
    the operator can see the status and decide.  It registers a new framework instead if the record
    has no cluster yet, during a rebuild, or for an uninstall.
    A new cluster with volumes also waits if its role is refused, which `init` may have chosen.
    """
    message = event_of(context, e.FrameworkRefused).message
    record = context.model.record
    removed = any(phrase in message.lower() for phrase in FRAMEWORK_REMOVED_ERRORS)
    if removed and record.framework_id:
        # An uninstall gives up the members' volumes before its teardown, so this was not its own.
        if record.uninstalling and record.volume_owners:
            return replace_removed_framework(context)
        if record.uninstalling or not is_new(record):
            return mark_framework_removed(context, message)
        if record.leftovers or record.awaits_rebuild:  # the volumes name the removed framework
            context = context.update_record(first_framework_id=record.installation_id)
        return schedule_resubscribe(context.update_record(framework_id=""), message)
    if starts_with_volumes(context.model) and "role" in message.lower():
        return schedule_resubscribe(context, f"{message}: allow that on the masters, or {NO_ROLE}")
    return context.emit(
        c.Exit(status=1, reason=f"the Mesos master refused this framework: {message}")
    )


def replace_removed_framework(context: Context) -> Context:
    """Schedule a new framework, to use or destroy the data of the one that Mesos has removed."""
    # Mesos offers the volumes at once, although the members may still be writing to them.
    at = context.now + context.model.settings.grace
    link = MesosLink(subscription_number=context.model.mesos.subscription_number, subscribe_at=at)
    return context.update(mesos=link).update_record(
        framework_id="",
        first_framework_id=context.model.record.installation_id,
        uninstalled_by=None,
    )


def mark_framework_removed(context: Context, message: str) -> Context:
    """Record that Mesos has removed the framework and all its tasks, and drop its offers."""
    link = MesosLink(
        subscription_number=context.model.mesos.subscription_number,
        framework_removed=True,
        reason=message,
    )
    return context.update(mesos=link, offers={}, offers_to_decline={}).update_bootstrap(
        holding_since=None
    )


def exit_scheduler(context: Context) -> Context:
    """Exit this scheduler.  The tasks keep running, and the next scheduler takes them over."""
    return context.emit(c.Exit(status=0))


def handle_master_state_read(context: Context) -> Context:
    """Keep the master's list of agents and of frameworks with this framework's name.

    A task or volume that was created after the record was written shows that the record is
    outdated, and is noted in `newer_than_record`.  A response to an earlier subscription's request
    is dropped.
    """
    event = event_of(context, e.MasterStateRead)
    mesos = context.model.mesos
    unregistered = not context.model.record.framework_id
    state_needed = mesos.subscribed or context.model.rebuilding or unregistered
    if event.subscription != mesos.subscription_number or not state_needed:
        return context
    mesos = evolve(mesos, withheld_agents=event.state.withheld)
    if event.agents_only:
        return context.update(mesos=mesos)
    record = context.model.record
    newer_than_record = context.model.newer_than_record.union(
        name
        for name in _own_tasks_and_volume_owners(record, event.state)
        if is_newer_than_record(record, name)
    )
    return context.update(
        mesos=evolve(mesos, master_state=event.state, reason=""),
        newer_than_record=newer_than_record,
    )


def _own_tasks_and_volume_owners(record: Record, master_state: MasterState) -> Iterator[str]:
    """Yield the ID of each task of this cluster, and the member name of each unused volume."""
    for framework in master_state.frameworks:
        for task in (*framework.tasks, *framework.completed):
            is_successor = task.labels.get(PREFIX + FIRST_FRAMEWORK) == record.installation_id
            if framework.id == record.framework_id or is_successor:
                yield task.id
    yield from (c.member for c in master_state.idle_claims if c == record.claim_of(c.member))


def handle_offers_received(context: Context) -> Context:
    """Hold new offers for the planners, and note the volumes and restarted agents they reveal."""
    model = context.model
    offers = event_of(context, e.OffersReceived).offers
    if model.store.loaded:
        context = save_unknown_volumes(context, offers)
    # If a member's machine has a new agent, look for the member's missing data again.
    context = search_again_after_agent_change(
        context, lambda member: has_new_agent(model, member, offers)
    )
    held = {offer.id: HeldOffer(offer=offer, since=context.now) for offer in offers}
    return context.update(offers={**model.offers, **held})


def drop_offer(context: Context) -> Context:
    """Forget an offer that Mesos has rescinded."""
    return context.update(
        offers=without(context.model.offers, event_of(context, e.OfferRescinded).offer_id)
    )


def handle_agent_lost(context: Context) -> Context:
    """Drop the offers of a lost agent, and ask Mesos about the tasks and volumes that it had.

    Mesos sends an update for each task that was running there.  But it reports nothing about
    volumes, or about a task whose final update was still in transit, unless it is asked.
    """
    agent_id = event_of(context, e.AgentLost).agent_id
    model = context.model
    other_offers = {
        offer_id: held for offer_id, held in model.offers.items() if held.offer.agent_id != agent_id
    }
    unreported_tasks = _tasks_presumed_alive(model, agent_id)
    mesos = model.mesos
    if unreported_tasks:
        mesos = mesos.with_reconcile_due(unreported_tasks, context.now)
    context = search_again_after_agent_change(context, lambda member: member.agent_id == agent_id)
    if (place := model.zone_search.found) is not None and place.agent_id == agent_id:
        context = context.update(zone_search=ZoneSearch())
    return context.update(offers=other_offers, check_gone_agents_at=context.now, mesos=mesos)


def _tasks_presumed_alive(model: Model, agent_id: str) -> set[str]:
    """Return the IDs of the members' tasks on an agent, except dead and unreachable ones."""
    tasks = (task for member in model.record.members for task in member.tasks)
    on_agent = (task.id for task in tasks if task.agent_id == agent_id)
    return {
        task_id
        for task_id in on_agent
        if not model.known_dead(task_id) and not model.task_view(task_id).unreachable
    }
