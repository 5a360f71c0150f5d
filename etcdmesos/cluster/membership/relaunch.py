"""Members started again on their data: those that ended, and healthy ones that need other flags."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.absence import missed_anew
from etcdmesos.cluster.membership.planned_restart import renewed
from etcdmesos.cluster.membership.record_check import check_record, checking_until
from etcdmesos.cluster.membership.restartable import (
    Restartable,
    address_shortage,
    chooses_seed,
    next_restart,
    restart_at,
    to_restart,
)
from etcdmesos.cluster.missing_data import note_turned_up
from etcdmesos.cluster.placement.places import of_its_machine, own_shortage
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import (
    RAISED_MEMORY,
    current_launch_config,
    foreign_volume_role,
    launched_with,
    options_at_launch,
)
from etcdmesos.cluster.queries.own_data import start_blocked_until, written_off
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.recovery_attempt import active_restore, seed_of
from etcdmesos.cluster.queries.restart_config import image_for, resource_choices, restart_requested
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.queries.tls_mode import with_restart_tls
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.model import Context, Model, RestartView, without
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Step
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.tasks.launch import server_task, with_task
from etcdmesos.statemachine.asking import doubling

# Restarting a healthy member on its data, in a new task with the present flags.
#
# Only the end of the old task is decided here: `own_data` and `restart` launch the new one, as for
# every member that ended.


# The plan for members that ended and left their data: each is restarted on it, on the same agent.
#
# The new task is recorded before it is launched, as always.  etcd's member list stays as it is.


def plan_restarts(context: Context) -> Context:
    """Restart every member that can be restarted on its data and has room on its agent."""
    context = _replaced_instead(_forget(context))
    for member in to_restart(context.model, context.now):
        if context.now < (at := restart_at(context.model, member)):
            context = context.wake_by(at)
        if context.now < (until := start_blocked_until(context.model, member)):
            context = context.wake_by(until)
    if next_restart(context.model, context.now) is not None:
        context = check_record(context)
    if (timeout := checking_until(context.model, context.now)) is not None:
        return context.wake_by(timeout)
    while (found := next_restart(context.model, context.now)) is not None:
        context = _launch(context, found)
    return _note_shortages(context)


def restart_seed(context: Context) -> Context:
    """Restart a seed whose task has ended on its data: clients may have written to it."""
    return context if seed_of(context.model.record) is None else plan_restarts(context)


def look_before_seeding(context: Context) -> Context:
    """Look again for missing data while a reseed chooses its seed."""
    return plan_restarts(context) if chooses_seed(context.model) else context


def _note_shortages(context: Context) -> Context:
    """Keep what the agents of members that are still waiting had too little of."""
    model = context.model
    offers = [held.offer for held in model.offers.values()]
    short_of = {}
    for member in to_restart(model, context.now):
        if foreign_volume_role(member, model.settings):
            continue  # which says it all
        claim = model.record.claim_of(member.name)
        *_, least = resource_choices(model, member)
        shortage = model.short_of.get(member.name)
        if own := of_its_machine(offers, member, model.record):
            moved = address_shortage(model, member, own[0])
            shortage = moved or own_shortage(own, member, least, claim)
        if shortage is not None:
            short_of[member.name] = shortage
    return context.update(short_of=short_of) if short_of != model.short_of else context


def _replaced_instead(context: Context) -> Context:
    """In a cluster that has become so small that the others would have no quorum, members that were
    to be restarted are replaced."""
    size = context.model.record.target_size
    if has_quorum(size - 1, size):
        return context
    for member in voters(context.model.record):
        stopped = context.model.ending(member) or context.model.ended(member)
        if restart_requested(member) and not stopped:
            leaving = member.leaving or member.renewal
            context = context.update_member(evolve(member, renewal="", leaving=leaving))
    return context


def _forget(context: Context) -> Context:
    """Once a quorum serves, forget a restore that was given up, and the restarts of members that
    have served for a while."""
    model, record = context.model, context.model.record
    if not (model.restarts or record.restore):
        return context
    state = assess(model, context.now)
    if not state.serving:
        return context
    if record.restore is not None and active_restore(model) is None:
        context = context.update_record(restore=None)
    lasting = context.now - model.settings.retry_most
    over = [
        name
        for name, view in model.restarts.items()
        if record.member(name) is None or (name in state.agreeing and view.at <= lasting)
    ]
    committed_at = model.progress.made_at or 0.0
    restarts = {
        name: evolve(view, quorum_served=committed_at > view.at)
        for name, view in without(model.restarts, *over).items()
    }
    return context.update(restarts=restarts) if restarts != model.restarts else context


def _launch(context: Context, found: Restartable) -> Context:
    """Record a new task of the member, and launch it."""
    if written_off(context.model, found.member) and not found.member.data_gone:
        context = note_turned_up(context)  # it was declared dead, and its machine is back
    context = _make_room(context, found.place)
    model, place = context.model, found.place
    settings = _settings_for(model, found)
    tries = model.restarts.get(found.member.name, RestartView()).tries + 1
    # The first failure says little; after that, the pauses grow.
    again_at = context.now + doubling(settings.retry_first, settings.retry_most, tries)
    member = with_restart_tls(renewed(found.member), settings)
    given = current_launch_config(model.record, settings)
    if settings.etcd_options and _options_unknown(model, found):
        del given["options"]  # they are a guess
    if found.amounts.memory > settings.memory:
        given[RAISED_MEMORY] = f"{found.amounts.memory:g}"
    member = with_task(advance(member, "restarted"), place, model.unix_time(context.now), given)
    member = evolve(
        member,
        agent_id=place.agent_id,
        metrics_port=place.metrics_port,
        region=place.region,
        zone=place.zone,
        attributes=place.attributes,
        artifact=settings.artifacts.etcd_sha256,
    )
    # What the member has shown is forgotten here.
    record = evolve(model.record.with_member(member), highest_revision=highest_revision(model))
    if seed_of(record) == member:
        # The seed's ID is not known yet, and the saved one is that of the data it set aside.
        task = server_task(evolve(member, id=""), place, record, settings, own_data=True)
        record = evolve(record, reseed=record.reseed and evolve(record.reseed, restarted=True))
    else:
        task = server_task(member, place, record, settings, own_data=True)
    counters = model.counters
    planned = bool(found.member.renewal)
    view = RestartView(tries=tries, at=context.now, again_at=again_at, planned=planned)
    # It has the whole time again, so one that is about to return is not removed.
    context = missed_anew(context, member.name)
    return context.update(
        record=record,
        offers=without(model.offers, *place.offer_ids),
        views=without(model.views, member.name),
        restarts={**model.restarts, member.name: view},
        counters=evolve(counters, launched=counters.launched + 1),
    ).emit(Launch(offer_ids=place.offer_ids, tasks=(task,)))


def _settings_for(model: Model, found: Restartable) -> Settings:
    """The present ones, with what there is room for.  But the user stays, as nobody else can read
    the data.  And an etcd of before keeps its options, too: versions name them differently, and
    etcd ends at once for one that it does not know."""
    amounts, had = found.amounts, launched_with(model, found.member)
    tries = model.restarts.get(found.member.name, RestartView()).tries
    settings = evolve(
        amounts,
        artifacts=found.programs,
        memory=min(amounts.memory, model.settings.memory),  # a rollout takes no more back
        task_user=had.get("user", model.settings.task_user),
        container_image=image_for(model, found.member, tries),
    )
    if found.programs == model.settings.artifacts:
        return settings
    if _options_unknown(model, found):
        # They were probably those of the present flags; where etcd ended with these, it gets none.
        return evolve(settings, etcd_options=()) if tries % 2 else settings
    return evolve(settings, etcd_options=options_at_launch(model.record, had))


def _options_unknown(model: Model, found: Restartable) -> bool:
    """Whether an etcd of before is to be started, of which nobody knows what options it had:
    4a3379c did not record them."""
    return found.programs != model.settings.artifacts and "options" not in found.member.given


def _make_room(context: Context, place: Place) -> Context:
    """Take its place from whoever was to be added on the agent of `place`.

    That one stays on record until a quorum serves and tells whether etcd lists it.
    """
    for member in context.model.record.members:
        if member.step is Step.ADDING and member.agent_id == place.agent_id:
            context = context.update(places={}).update_member(evolve(member, agent_id=""))
    return context
