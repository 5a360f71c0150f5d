"""Planted bugs in the removal of members: who leaves etcd's list, and when."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import has_quorum, learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import DestroyVolume, Wait
from etcdmesos.cluster.safety.budget import serving_ids
from etcdmesos.cluster.state.commands import (
    AddLearner,
    DestroyVolumes,
    Launch,
    OfMembership,
    RemoveMember,
)
from etcdmesos.cluster.state.model import Context, HeldOffer
from etcdmesos.cluster.state.record import (
    BY_MOVE,
    ChangeKind,
    Member,
    MembershipChange,
    Record,
    Role,
    Step,
)
from etcdmesos.cluster.volumes import retire_volumes
from etcdmesos.mesos.resources import Resource, volume_id
from etcdmesos.mesos.tasks import Task
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import gate_with, planned_by, planted, scheduler_with

LONG_AGO = -1e6
"""Seconds: longer ago than any time-out."""


@planted("only_the_failed_are_removed", "removals_leave_a_quorum")
def takes_a_failed_probe_for_death() -> Cores:
    """A member is replaced after one failed probe, so a brief network fault costs a voter."""

    def plan(context: Context) -> Context:
        views = {
            name: evolve(view, failing_since=LONG_AGO) if view.failing_since is not None else view
            for name, view in context.model.member_views.items()
        }
        apart = {n: LONG_AGO for n, view in views.items() if view.failing_since is not None}
        done = ACTIONS["plan_membership"](
            context.update(member_views=views, disconnected_since=apart)
        )
        return done.update(
            member_views={
                name: context.model.member_views.get(name, view)
                if view == views.get(name)
                else view
                for name, view in done.model.member_views.items()
            }
        )

    return planned_by(plan)


@planted("only_the_failed_are_removed", "the_serving_stay")
def unreachable_is_replaced_at_once() -> Cores:
    """TASK_UNREACHABLE counts as dead at once, without -member-timeout."""
    return planned_by(_removing_the_unreachable(after=0.0))


@planted("the_serving_stay", "only_the_failed_are_removed")
def out_of_sight_is_out_of_the_cluster() -> Cores:
    """A member that Mesos cannot reach for -member-timeout is replaced even if it is serving.  A
    master restart then removes most members."""
    return planned_by(_removing_the_unreachable(after=None))


def _removing_the_unreachable(after: float | None) -> Callable[[Context], Context]:
    """A plan that removes voters on the word of Mesos, while the others are a quorum."""

    def plan(context: Context) -> Context:
        model = context.model
        state, listing = assess(model, context.now), model.membership.member_list
        busy = model.under_way(OfMembership) or model.record.change is not None
        if not state.serving or busy or listing is None:
            return ACTIONS["plan_membership"](context)
        limit = model.settings.member_timeout if after is None else after
        for member in model.record.members:
            entry = listing.by_id(member.id)
            away = [model.unreachable_since.get(t.id, math.inf) for t in member.tasks]
            if entry is None or entry.learner or all(context.now - at < limit for at in away):
                continue
            rest = [one.id for one in listing.members if not one.learner and one != entry]
            if has_quorum(len(serving_ids(model, context.now).intersection(rest)), len(rest)):
                return _removing(context, member, state.agreeing)
        return ACTIONS["plan_membership"](context)

    return plan


@planted("removals_leave_a_quorum", "only_the_failed_are_removed")
def removes_without_counting_the_rest() -> Cores:
    """A member that is unreachable for long enough is removed, even if no quorum remains."""

    def plan(context: Context) -> Context:
        model = context.model
        state, listing = assess(model, context.now), model.membership.member_list
        busy = model.under_way(OfMembership) or model.record.change is not None
        if not state.serving or busy or listing is None:
            return ACTIONS["plan_membership"](context)
        for member in model.record.members:
            away = [model.unreachable_since.get(t.id, context.now) for t in member.tasks]
            late = any(context.now - at >= model.settings.member_timeout for at in away)
            if member.role is Role.VOTER and late and listing.by_id(member.id) is not None:
                return _removing(context, member, state.agreeing)
        return ACTIONS["plan_membership"](context)

    return planned_by(plan)


def _removing(context: Context, member: Member, serving: tuple[str, ...]) -> Context:
    """With its removal on record and asked for, properly but for the reason."""
    record = context.model.record
    through = next(m for m in record.members if m.name in serving)
    change = MembershipChange(
        kind=ChangeKind.REMOVE, member=member.name, id=member.id, generation=record.generation
    )
    return (
        context.update_record(change=change)
        .update_member(evolve(member, step=Step.REMOVING))
        .ask(RemoveMember(member=member.name, id=member.id, client_url=through.client_url))
        .check_again()
    )


@planted("removals_leave_a_quorum", "only_the_failed_are_removed")
def removes_the_live_with_the_dead() -> Cores:
    """The dead member's index in the sorted list is applied to another list, so a healthy voter is
    removed."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        change, record = done.model.record.change, done.model.record
        begun = context.model.record.change is None and change is not None
        if not begun or change is None or change.kind is not ChangeKind.REMOVE or not change.member:
            return done
        others = [m for m in record.members if m.name != change.member and m.id]
        if not others:
            return done
        wrong = evolve(change, member=others[0].name, id=others[0].id)
        commands = tuple(
            evolve(x, member=wrong.member, id=wrong.id) if isinstance(x, RemoveMember) else x
            for x in done.commands
        )
        return evolve(done.update_record(change=wrong), commands=commands)

    return planned_by(plan)


@planted("it_ends_well", "removals_leave_a_quorum")
def counts_the_quorum_from_the_target_size() -> Cores:
    """The quorum is calculated from -cluster-size instead of the current membership."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        removes = [x for x in done.commands if isinstance(x, RemoveMember) and x.member]
        state = assess(context.model, context.now)
        well = len([n for n in state.agreeing if not removes or n != removes[0].member])
        if removes and not has_quorum(well, context.model.settings.cluster_size):
            return context
        return done

    return planned_by(plan)


@planted("the_dead_leave_first")
def adds_before_the_dead_are_removed() -> Cores:
    """Of two dead voters one is removed, and its replacement is added while the other is listed."""
    return _adding_without(lambda c: [] if learner(c.model.record) is not None else _dead(c))


@planted("one_change_at_a_time")
def adds_beside_a_learner() -> Cores:
    """Two members are missing, so the second one is added while the first has yet to catch up."""

    def joining(context: Context) -> list[Member]:
        found = learner(context.model.record)
        return [found] if found is not None and found.step is Step.JOINING else []

    return _adding_without(joining)


def _adding_without(overlooked: Callable[[Context], Collection[Member]]) -> Cores:
    """Cores that add a member as if those that are overlooked did not exist."""

    def plan(context: Context) -> Context:
        model, listing, members = (
            context.model,
            context.model.membership.member_list,
            overlooked(context),
        )
        full = len(model.record.members) >= model.record.target_size
        if not members or model.record.change is not None or full or listing is None:
            return ACTIONS["plan_membership"](context)
        ids, view = [m.id for m in members], model.membership
        entries = tuple(x for x in listing.members if x.id not in ids)
        shorter = evolve(view, member_list=evolve(listing, members=entries))
        agents = [m.agent_id for m in members]
        offers = {i: h for i, h in model.offers.items() if h.offer.agent_id not in agents}
        done = ACTIONS["plan_membership"](
            context.update(record=_without(context, members), membership=shorter, offers=offers)
        ).update(offers=model.offers)
        if not any(isinstance(x, AddLearner) for x in done.commands):
            return (
                ACTIONS["plan_membership"](context) if context.now >= view.next_list_at else context
            )
        return done.update_record(members=(*model.record.members, done.model.record.members[-1]))

    def ask(context: Context) -> Context:
        shorter = context.update(record=_without(context, overlooked(context)))
        return ACTIONS["plan_offers"](shorter).update(record=context.model.record)

    return scheduler_with(actions={"plan_membership": plan, "plan_offers": ask})


def _dead(context: Context) -> list[Member]:
    """The voters that are known to have ended."""
    model = context.model
    return [m for m in model.record.members if m.role is Role.VOTER and model.has_exited(m)]


def _without(context: Context, members: Collection[Member]) -> Record:
    record = context.model.record
    return evolve(record, members=tuple(m for m in record.members if m not in members))


@planted("the_unstarted_come_first")
def removes_beside_the_unstarted() -> Cores:
    """A dead voter is removed at once, even while a learner has not started."""

    def plan(context: Context) -> Context:
        joining, listing = learner(context.model.record), context.model.membership.member_list
        if joining is None or listing is None or context.model.record.change is not None:
            return ACTIONS["plan_membership"](context)
        state = assess(context.model, context.now)
        model = context.model
        for member in model.record.members:
            dead = member.role is Role.VOTER and model.has_exited(member)
            busy = model.under_way(OfMembership)
            if dead and state.serving and not busy and listing.by_id(member.id):
                return _removing(context, member, state.agreeing)
        return ACTIONS["plan_membership"](context)

    return planned_by(plan)


@planted("the_last_outsider_stays")
def takes_the_last_outsider_unasked() -> Cores:
    """An adoption removes the last external member without the operator's confirmation."""

    def plan(context: Context) -> Context:
        context = ACTIONS["plan_move"](context)
        for member in context.model.record.members:
            if member.outside is not None:
                context = context.update_member(evolve(member, leaving=BY_MOVE))
        return context

    return scheduler_with(actions={"plan_move": plan})


# Planted bugs about persistent volumes.


@planted("nothing_is_left")
def reservations_stay() -> Cores:
    """Volumes are destroyed, but their CPUs and memory stay reserved."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_volumes"](context)
        commands = tuple(
            evolve(c, reserved=()) if isinstance(c, DestroyVolumes) else c for c in done.commands
        )
        return evolve(done, commands=commands)

    return scheduler_with(actions={"plan_volumes": plan})


@planted("volumes_of_members_stay")
def volumes_end_with_their_tasks() -> Cores:
    """The volume of a member that has exited is destroyed as soon as it is offered."""

    def plan(context: Context) -> Context:
        model = context.model
        ended = [one for one in model.record.members if model.has_exited(one)]
        context = retire_volumes(context, ended, disposable=True)
        done = ACTIONS["plan_volumes"](context.update(record=_without(context, ended)))
        return ACTIONS["plan_restarts"](done.update_record(members=model.record.members))

    return scheduler_with(actions={"plan_restarts": plan})


@planted("members_have_their_own_volumes")
def takes_the_volume_that_is_there() -> Cores:
    """A new member reuses the volume of a former member."""

    def plan(context: Context) -> Context:
        offers = context.model.offers
        done = ACTIONS["plan_membership"](context)
        commands = tuple(
            _on_what_is_there(c, offers) if isinstance(c, Launch) else c for c in done.commands
        )
        return evolve(done, commands=commands)

    kept = Wait(Reason(Code.NOT_DECIDED))
    return gate_with({DestroyVolume: lambda *_: kept}, plan_membership=plan)


def _on_what_is_there(launch: Launch, offers: Mapping[str, HeldOffer]) -> Launch:
    held = [offers[offer_id].offer for offer_id in launch.offer_ids if offer_id in offers]
    volumes = [one for offer in held for one in offer.resources if volume_id(one)]
    if not volumes:
        return launch
    return evolve(launch, tasks=tuple(_on(volumes[0], task) for task in launch.tasks))


def _on(volume: Resource, task: Task) -> Task:
    resources = tuple(volume if volume_id(one) else one for one in task.resources)
    return evolve(task, resources=resources, create=())
