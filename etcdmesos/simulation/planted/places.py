"""Planted bugs in offers, placement, maintenance and rollouts."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.rollout.undo import UNDONE
from etcdmesos.cluster.state.commands import Decline, Launch, Revive
from etcdmesos.cluster.state.events import InverseOfferRescinded
from etcdmesos.cluster.state.model import Context, PendingKill
from etcdmesos.cluster.state.record import BY_DRAIN, BY_MAINTENANCE, Rollout
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import (
    Action,
    executor_with,
    planted,
    scheduler_with,
    with_membership_planner,
)


@planted("members_are_few_and_apart")
def two_on_one_agent() -> Cores:
    """Placement ignores -single-instance-per-slave."""

    def plan(context: Context) -> Context:
        settings = context.model.settings
        unconstrained = evolve(settings, single_instance_per_agent=False)
        return ACTIONS["plan_bootstrap"](context.update(settings=unconstrained)).update(
            settings=settings
        )

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("members_are_few_and_apart")
def pending_members_do_not_count() -> Cores:
    """Placement ignores pending members, so all initial members get the same agent (a known bug of
    the original etcd-mesos)."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_bootstrap"](context)
        launches = [command for command in result.commands if isinstance(command, Launch)]
        if not launches:
            return result
        first = result.model.record.members[0]
        members = tuple(
            evolve(
                member,
                agent_id=first.agent_id,
                host=first.host,
                tasks=tuple(evolve(task, agent_id=first.agent_id) for task in member.tasks),
            )
            for member in result.model.record.members
        )
        return result.update_record(members=members)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("members_are_few_and_apart")
def one_member_too_many() -> Cores:
    """The scheduler launches one member more than the cluster size."""

    def plan(context: Context) -> Context:
        size = context.model.record.target_size
        planned = ACTIONS["plan_bootstrap"](context.update_record(target_size=size + 1))
        return planned.update_record(target_size=size)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("offers_stand_when_used")
def ignores_a_rescinded_offer() -> Cores:
    """A rescinded offer stays in the cache."""
    return scheduler_with(actions={"drop_offer": _ignore})


@planted("offers_stand_when_used")
def keeps_offers_of_an_old_subscription() -> Cores:
    """Offers survive the loss of the subscription."""

    def handle_disconnected(context: Context) -> Context:
        return ACTIONS["handle_disconnected"](context).update(offers=context.model.offers)

    def handle_subscribed(context: Context) -> Context:
        return ACTIONS["handle_subscribed"](context).update(offers=context.model.offers)

    return scheduler_with(
        actions={"handle_disconnected": handle_disconnected, "handle_subscribed": handle_subscribed}
    )


@planted("it_ends_well")
def never_revives() -> Cores:
    """Offers are suppressed after the initial launch, and never revived."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_offers"](context)
        return evolve(
            result,
            commands=tuple(
                command for command in result.commands if not isinstance(command, Revive)
            ),
        )

    return scheduler_with(actions={"plan_offers": plan})


@planted("it_ends_well")
def refuses_offers_for_ever() -> Cores:
    """A declined offer is filtered for a week.  The original etcd-mesos also refused offers that it
    needed."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_offers"](context)
        commands = tuple(
            evolve(command, refuse_seconds=604800.0) if isinstance(command, Decline) else command
            for command in result.commands
            if not isinstance(command, Revive)
        )
        return evolve(result, commands=commands)

    return scheduler_with(actions={"plan_offers": plan})


@planted("members_are_where_they_may_be")
def constraints_are_for_gangs() -> Cores:
    """Constraints apply only to the bootstrap, so a replacement goes to any agent with room."""

    def plan(context: Context) -> Context:
        settings = context.model.settings
        unconstrained = evolve(settings, constraints=())
        return ACTIONS["plan_membership"](context.update(settings=unconstrained)).update(
            settings=settings
        )

    return scheduler_with(actions={"plan_membership": plan})


@planted("members_are_where_they_may_be")
def zone_of_the_wrong_offer() -> Cores:
    """An agent's details are recorded from the first available offer instead of its own."""

    def plan(context: Context) -> Context:
        result = ACTIONS["plan_bootstrap"](context)
        if not any(isinstance(command, Launch) for command in result.commands):
            return result
        first = min(context.model.offers.values(), key=lambda held: held.offer.id).offer
        members = tuple(
            evolve(member, region=first.region, zone=first.zone)
            for member in result.model.record.members
        )
        return result.update_record(members=members)

    return scheduler_with(actions={"plan_bootstrap": plan})


def _ignore(context: Context) -> Context:
    return context


# Planted bugs about machines that go down for maintenance.


@planted("machines_are_left_in_time")
def what_is_rescinded_is_called_off() -> Cores:
    """The scheduler cancels a replacement when Mesos rescinds the inverse offer.  The schedule was
    only posted again, so the machine still goes down."""

    def plan(context: Context) -> Context:
        rescinded = isinstance(context.event, InverseOfferRescinded)
        context = ACTIONS["plan_maintenance"](context)
        for member in context.model.record.members if rescinded else ():
            if member.leaving == BY_MAINTENANCE:
                context = context.update_member(evolve(member, leaving=""))
        return context

    return scheduler_with(actions={"plan_maintenance": plan})


@planted("machines_are_left_in_time")
def leaves_only_when_asked() -> Cores:
    """The scheduler moves a member only after an inverse offer.  Mesos sends none for a deactivated
    agent, so the member goes down with its machine."""

    def plan(context: Context) -> Context:
        view = context.model.maintenance
        without_schedule = evolve(context.model.maintenance, schedule=())
        context = ACTIONS["plan_maintenance"](context.update(maintenance=without_schedule))
        with_schedule = evolve(context.model.maintenance, schedule=view.schedule)
        return context.update(maintenance=with_schedule)

    return scheduler_with(actions={"plan_maintenance": plan})


# Planted bugs in planned work on healthy members: replacements, restarts, drains and rollouts.


@planted("the_serving_stay", "only_the_failed_are_removed")
def removes_before_another_one_serves() -> Cores:
    """A healthy member is removed before its replacement serves, as if it were dead."""

    def plan(context: Context) -> Context:
        record = context.model.record
        if not any(member.leaving for member in record.members):
            return ACTIONS["plan_membership"](context)
        shrunk = evolve(record, target_size=record.target_size - 1)
        result = ACTIONS["plan_membership"](context.update(record=shrunk))
        return result.update_record(target_size=record.target_size)

    return with_membership_planner(plan)


@planted("members_are_spared")
def restarts_whoever_is_to() -> Cores:
    """A member is restarted at once, whether or not the others are healthy."""

    def plan(context: Context) -> Context:
        context = ACTIONS["plan_membership"](context)
        for member in context.model.record.members:
            if member.renewal and not (
                context.model.has_exited(member) or context.model.is_being_killed(member)
            ):
                task = member.tasks[-1]
                kill = PendingKill(agent_id=task.agent_id, executor_id=task.executor_id)
                context = context.update(
                    pending_kills={**context.model.pending_kills, task.id: kill}
                )
        return context

    return with_membership_planner(plan)


@planted("the_drained_serve_on")
def ends_when_its_agent_is_drained() -> Cores:
    """The executor obeys every KILL, even one from a draining agent."""
    return executor_with(conditions={"agent_drained": lambda _: False})


@planted("drains_are_heard")
def does_not_hear_of_a_drain() -> Cores:
    """The scheduler ignores the drain notice in an executor's status update."""

    def handle(context: Context) -> Context:
        result = ACTIONS["handle_task_updated"](context)
        for member in result.model.record.members:
            if member.leaving == BY_DRAIN:
                result = result.update_member(evolve(member, leaving=""))
        return result

    return scheduler_with(actions={"handle_task_updated": handle})


@planted("the_way_back_leads_back")
def launches_by_the_flags_on_the_way_back() -> Cores:
    """Members that exit while a rollout is being undone restart with the settings from the
    flags."""
    return _launch_with_flag_settings(lambda rollout: not rollout.stopped)


@planted("the_way_back_leads_back")
def gives_the_next_one_what_was_given_up() -> Cores:
    """Members that exit after a rollout was undone restart with that rollout's settings."""
    return _launch_with_flag_settings(lambda rollout: bool(rollout.stopped))


def _launch_with_flag_settings(when: Callable[[Rollout], bool]) -> Cores:
    """Return controllers that launch with the flags' settings during a rollout that matches
    `when`."""

    def wrap_action(name: str) -> Action:
        def plan(context: Context) -> Context:
            real_settings = context.model.settings
            flags = context.model.flag_settings
            rollout = context.model.record.rollout
            if flags is None or rollout is None or not when(rollout):
                return ACTIONS[name](context)
            result = ACTIONS[name](context.update(settings=flags))
            return result.update(settings=real_settings)

        return plan

    return scheduler_with(
        actions={name: wrap_action(name) for name in ("plan_restarts", "plan_membership")}
    )


@planted("the_way_back_has_an_end")
def takes_an_undone_rollout_for_a_stopped_one() -> Cores:
    """Undoing a rollout only stops it, so the changed members keep the new settings."""

    def handle(context: Context) -> Context:
        result = ACTIONS["handle_rollout"](context)
        rollout = result.model.record.rollout
        if rollout is None or not rollout.undone or rollout.stopped:
            return result
        return result.update_record(rollout=evolve(rollout, stopped=UNDONE))

    return scheduler_with(actions={"handle_rollout": handle})
