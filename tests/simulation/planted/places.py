"""Planted bugs in offers, placement, maintenance and rollouts."""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.membership.restartable import next_restart
from etcdmesos.cluster.queries.configured import configured_settings
from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.state.commands import Decline, Launch, Revive
from etcdmesos.cluster.state.events import InverseOfferRescinded
from etcdmesos.cluster.state.model import Context, PendingKill
from etcdmesos.cluster.state.record import BY_DRAIN, BY_MAINTENANCE, BY_OPERATOR, Rollout
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    Action,
    change_commands,
    executor_with,
    planted,
    scheduler_with,
    with_changed_commands,
    with_changed_result,
    with_false_settings,
    with_membership_planner,
)


@planted("members_are_few_and_apart")
def two_on_one_agent() -> Cores:
    """Plant a bug: a bootstrap ignores -single-instance-per-slave."""
    return with_false_settings("plan_bootstrap", single_instance_per_agent=False)


@planted("members_are_few_and_apart")
def pending_members_do_not_count() -> Cores:
    """Plant a bug: placement ignores pending members, so all initial members get the same agent
    instead of one each (a known bug of the original etcd-mesos)."""

    def falsify(_: Context, result: Context) -> Context:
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

    return with_changed_result("plan_bootstrap", falsify)


@planted("members_are_few_and_apart")
def one_member_too_many() -> Cores:
    """Plant a bug: a bootstrap launches one member more than the cluster size."""

    def plan(context: Context) -> Context:
        size = context.model.record.target_size
        planned = ACTIONS["plan_bootstrap"](context.update_record(target_size=size + 1))
        return planned.update_record(target_size=size)

    return scheduler_with(actions={"plan_bootstrap": plan})


@planted("offers_stand_when_used")
def ignores_a_rescinded_offer() -> Cores:
    """Plant a bug: the scheduler keeps a rescinded offer instead of dropping it."""
    return scheduler_with(actions={"drop_offer": _ignore})


@planted("offers_stand_when_used")
def keeps_offers_of_an_old_subscription() -> Cores:
    """Plant a bug: the scheduler keeps its offers after a disconnection, which invalidates them."""

    def handle_disconnected(context: Context) -> Context:
        return ACTIONS["handle_disconnected"](context).update(offers=context.model.offers)

    def handle_subscribed(context: Context) -> Context:
        return ACTIONS["handle_subscribed"](context).update(offers=context.model.offers)

    return scheduler_with(
        actions={"handle_disconnected": handle_disconnected, "handle_subscribed": handle_subscribed}
    )


@planted("it_ends_well")
def never_revives() -> Cores:
    """Plant a bug: the scheduler suppresses offers, and sends no REVIVE when it needs them
    again."""
    return with_changed_commands("plan_offers", Revive, lambda _: None)


@planted("it_ends_well")
def refuses_offers_for_ever() -> Cores:
    """Plant a bug: declined offers are filtered for a week and never revived, so the scheduler
    misses offers that it needs, as the original etcd-mesos did."""

    def falsify(_: Context, result: Context) -> Context:
        result = change_commands(result, Revive, lambda _: None)
        return change_commands(result, Decline, lambda call: evolve(call, refuse_seconds=604800.0))

    return with_changed_result("plan_offers", falsify)


@planted("members_are_where_they_may_be")
def constraints_are_for_gangs() -> Cores:
    """Plant a bug: placement constraints apply only to initial members, not to replacements."""
    return with_false_settings("plan_membership", constraints=())


@planted("members_are_where_they_may_be")
def zone_of_the_wrong_offer() -> Cores:
    """Plant a bug: each member is saved with the first offer's region and zone instead of its
    own."""

    def falsify(context: Context, result: Context) -> Context:
        if not any(isinstance(command, Launch) for command in result.commands):
            return result
        first = min(context.model.offers.values(), key=lambda held: held.offer.id).offer
        members = tuple(
            evolve(member, region=first.region, zone=first.zone)
            for member in result.model.record.members
        )
        return result.update_record(members=members)

    return with_changed_result("plan_bootstrap", falsify)


def _ignore(context: Context) -> Context:
    """Change nothing.  A planted bug uses this to disable one of the scheduler's actions."""
    return context


# Planted bugs about machines that go down for maintenance.


@planted("machines_are_left_in_time")
def what_is_rescinded_is_called_off() -> Cores:
    """Plant a bug: a rescinded inverse offer cancels a member's replacement, although the
    maintenance schedule was only posted again and the machine still goes down."""

    def plan(context: Context) -> Context:
        rescinded = isinstance(context.event, InverseOfferRescinded)
        context = ACTIONS["plan_maintenance"](context)
        for member in context.model.record.members if rescinded else ():
            if member.replace_reason == BY_MAINTENANCE:
                context = context.update_member(evolve(member, replace_reason=""))
        return context

    return scheduler_with(actions={"plan_maintenance": plan})


@planted("machines_are_left_in_time")
def leaves_only_when_asked() -> Cores:
    """Plant a bug: the scheduler reacts only to inverse offers, not to the maintenance schedule, so
    a member on a deactivated agent (which gets none) goes down with its machine."""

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
    """Plant a bug: a healthy member is removed before its replacement serves, instead of after."""

    def plan(context: Context) -> Context:
        record = context.model.record
        if not any(member.replace_reason for member in record.members):
            return ACTIONS["plan_membership"](context)
        # With a smaller target size, the leaving member looks like a surplus one.
        shrunk = evolve(record, target_size=record.target_size - 1)
        result = ACTIONS["plan_membership"](context.update(record=shrunk))
        return result.update_record(target_size=record.target_size)

    return with_membership_planner(plan)


@planted("members_are_spared")
def restarts_whoever_is_to() -> Cores:
    """Plant a bug: a planned restart kills the member without waiting for the others to be
    healthy."""

    def plan(context: Context) -> Context:
        context = ACTIONS["plan_membership"](context)
        for member in context.model.record.members:
            if member.restart_reason and not (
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
    """Plant a bug: the executor obeys a draining agent's KILL, instead of serving until
    replaced."""
    return executor_with(conditions={"agent_drained": lambda _: False})


@planted("drains_are_heard")
def does_not_hear_of_a_drain() -> Cores:
    """Plant a bug: the scheduler does not replace a member that reports that its agent is
    draining."""

    def falsify(_: Context, result: Context) -> Context:
        for member in result.model.record.members:
            if member.replace_reason == BY_DRAIN:
                result = result.update_member(evolve(member, replace_reason=""))
        return result

    return with_changed_result("handle_task_updated", falsify)


@planted("the_way_back_leads_back")
def launches_by_the_flags_on_the_way_back() -> Cores:
    """Plant a bug: while a rollout is being undone, members restart with the unwanted new settings
    from the flags instead of the previous ones."""
    # Launch settings differ from the flags only during an undo, or after the rollout has stopped.
    return _launch_with_flag_settings(lambda rollout: not rollout.stop_reason)


@planted("the_way_back_leads_back")
def gives_the_next_one_what_was_given_up() -> Cores:
    """Plant a bug: after a rollout was undone, members restart with its rejected settings."""
    return _launch_with_flag_settings(lambda rollout: bool(rollout.stop_reason))


@planted("members_get_the_applied_options")
def prefers_its_own_file() -> Cores:
    """Plant a bug: members get the scheduler's own settings instead of the applied ones."""
    return _launch_with_flag_settings(None)


@planted("only_requested_restarts_change_options")
def restarts_with_untested_options() -> Cores:
    """Plant a bug: every restart counts as requested, and so uses options that await a rollout."""

    def plan(context: Context) -> Context:
        for member in context.model.record.members:
            if context.model.has_exited(member) and next_restart(context.model, context.now):
                context = context.update_member(evolve(member, restart_reason=BY_OPERATOR))
        return ACTIONS["plan_restarts"](context)

    return scheduler_with(actions={"plan_restarts": plan})


def _launch_with_flag_settings(when: Callable[[Rollout], bool] | None) -> Cores:
    """Return buggy controllers that launch members with the command line's settings, instead of
    those in effect.  With `when`, they use the record's while `when(rollout)` is true."""

    def wrap_action(name: str) -> Action:
        def plan(context: Context) -> Context:
            real_settings = context.model.settings
            flags = configured_settings(context.model) if when else context.model.flag_settings
            rollout = context.model.record.rollout
            if flags is None or (when and not (rollout and when(rollout))):
                return ACTIONS[name](context)
            result = ACTIONS[name](context.update(settings=flags))
            return result.update(settings=real_settings)

        return plan

    return scheduler_with(
        actions={name: wrap_action(name) for name in ("plan_restarts", "plan_membership")}
    )


@planted("the_way_back_has_an_end")
def takes_an_undone_rollout_for_a_stopped_one() -> Cores:
    """Plant a bug: undoing a rollout only stops it, instead of reverting the changed members."""

    def falsify(_: Context, result: Context) -> Context:
        rollout = result.model.record.rollout
        if rollout is None or not rollout.undone or rollout.stop_reason:
            return result
        return result.update_record(rollout=evolve(rollout, stop_reason=UNDONE))

    return with_changed_result("handle_rollout", falsify)
