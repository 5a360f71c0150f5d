"""Planted bugs in adding replacement members, and in handling the members that they replace."""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.phases import REPAIR_PHASES
from etcdmesos.cluster.state.record import ChangeKind, Member, MembershipChange, Record, Step
from etcdmesos.etcd.members import ListedMember
from etcdmesos.mesos.tasks import ALIVE, REFUSED
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.step import CommandDone, Event, TimerFired
from etcdmesos.statemachine.step import Step as CoreStep
from tests.simulation.planted.registry import (
    ClusterStep,
    change_commands,
    planted,
    scheduler_with,
    with_changed_result,
    with_membership_planner,
    with_step_filter,
)


@planted("it_ends_well")
def leaves_data_where_it_is() -> Cores:
    """Plant a bug: exited members are not restarted with the data on their agents, so the cluster
    is declared lost once all have exited."""
    return scheduler_with(actions={"plan_restarts": lambda context: context})


@planted("learners_have_caught_up")
def promotes_at_once() -> Cores:
    """Plant a bug: a learner is promoted when it is launched, instead of when it has caught up."""

    def plan(context: Context) -> Context:
        model = context.model
        joining = learner(model.record)
        health = assess(model, context.now)
        view = model.membership
        if (
            joining is None
            or joining.step is not Step.JOINING
            or model.record.change is not None
            or model.under_way(c.OfMembership)
            or view.member_list is None
            or not health.serving
        ):
            return ACTIONS["plan_membership"](context)
        serving_member = next(
            member for member in model.record.members if member.name in health.agreeing
        )
        change = MembershipChange(
            kind=ChangeKind.PROMOTE,
            member=joining.name,
            id=joining.id,
            generation=model.record.generation,
        )
        promotion = c.PromoteLearner(
            member=joining.name, id=joining.id, client_url=serving_member.client_url
        )
        return context.update_record(change=change).ask(promotion).check_again()

    return with_membership_planner(plan)


@planted("changes_follow_a_reading")
def asks_again_without_looking() -> Cores:
    """Plant a bug: an unanswered MemberAdd is retried without first reading the member list, which
    leaves two unstarted entries."""

    def falsify(context: Context, result: Context) -> Context:
        command = getattr(context.event, "command", None)
        if not isinstance(command, c.AddLearner) or isinstance(context.event, CommandDone):
            return result
        stale_list = context.model.membership.member_list
        return result.update(membership=evolve(result.model.membership, member_list=stale_list))

    return with_changed_result("handle_command_result", falsify)


@planted("it_ends_well")
def ignores_ghosts() -> Cores:
    """Plant a bug: unknown, unstarted entries stay in etcd's member list instead of being
    removed."""

    def falsify(context: Context, result: Context) -> Context:
        change = result.model.record.change
        removes_unstarted = (
            change is not None and change.kind is ChangeKind.REMOVE and change.member == ""
        )
        return context if removes_unstarted else result

    return with_changed_result("plan_membership", falsify)


@planted("it_ends_well", "strays_are_ended", "no_stray_survives")
def never_gives_a_learner_up() -> Cores:
    """Plant a bug: a learner that died while joining is awaited forever instead of being
    removed."""

    def falsify(context: Context, result: Context) -> Context:
        change = result.model.record.change
        joining = learner(context.model.record)
        evicts = (
            change is not None
            and joining is not None
            and change.kind is ChangeKind.REMOVE
            and change.member == joining.name
        )
        return context if evicts else result

    return with_changed_result("plan_membership", falsify)


@planted("strays_are_ended", "no_stray_survives")
def forgets_the_task_of_the_removed() -> Cores:
    """Plant a bug: a replaced member's task that returns with its agent is forgotten, not
    killed."""

    def wrap_action(action: str) -> Callable[[Context], Context]:
        def forget(context: Context) -> Context:
            result = ACTIONS[action](context)
            strays = result.model.stray_tasks() if context.model.record.served else ()
            return result.update(tasks=without(result.model.tasks, *strays))

        return forget

    names = ("handle_task_updated", "plan_membership")
    return scheduler_with(actions={name: wrap_action(name) for name in names})


@planted("the_removed_stay_out")
def lets_the_returned_in_again() -> Cores:
    """Plant a bug: a removed member whose task returns is saved as a voter again, not killed."""

    def around(step: ClusterStep) -> ClusterStep:
        removed: dict[str, Member] = {}

        def readmitting_step(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            task_id = event.status.task_id if isinstance(event, e.TaskUpdated) else ""
            if isinstance(event, e.RecordLoaded):
                removed.clear()
            returned = removed.get(task_id)
            result = step(model, event, now)
            if (
                returned is not None
                and isinstance(event, e.TaskUpdated)
                and event.status.state in ALIVE
                and result.model.phase in REPAIR_PHASES
                and result.model.record.member(returned.name) is None
            ):
                return _with_member_readmitted(result, returned)
            if not model.store.loaded:
                return result
            for member in model.record.members:
                if result.model.record.member(member.name) is None:
                    removed.update((task.id, member) for task in member.tasks)
            return result

        return readmitting_step

    return scheduler_with(around=around)


def _with_member_readmitted(
    result: CoreStep[Model, Record], removed_member: Member
) -> CoreStep[Model, Record]:
    """Return `result` changed to save the removed member `removed_member` as a voter again."""
    record = result.model.record
    saved = result.save is not None
    members = (*record.members, evolve(removed_member, step=Step.VOTER))
    # Each save increments the sequence number.  Do that here unless the step already saves.
    record = evolve(record, members=members, sequence=record.sequence + (not saved))
    return evolve(result, model=evolve(result.model, record=record), save=record)


@planted("learners_start_when_listed")
def launches_before_it_is_listed() -> Cores:
    """Plant a bug: a learner's task is launched without waiting for etcd to confirm the
    MemberAdd."""

    def falsify(context: Context, result: Context) -> Context:
        additions = [command for command in result.commands if isinstance(command, c.AddLearner)]
        view = result.model.membership
        if not additions or view.member_list is None:
            return result
        member = result.model.record.member(additions[0].member)
        assert member is not None
        # Plan a second time, as if etcd already listed the learner and no request were in progress.
        unconfirmed = ListedMember(
            id="0" * 16,
            name="",
            peer_urls=(member.peer_url,),
            client_urls=(),
            learner=True,
        )
        member_list = evolve(view.member_list, members=(*view.member_list.members, unconfirmed))
        as_if_listed = result.update(
            membership=evolve(view, member_list=member_list),
            commands_asked=context.model.commands_asked,
            offers=context.model.offers,  # the launch needs the offers that the first plan chose
        )
        launched = ACTIONS["plan_membership"](as_if_listed)
        # A launch clears the record's pending change, but the MemberAdd is still to be sent.
        return launched.update_record(change=result.model.record.change)

    return with_changed_result("plan_membership", falsify)


@planted("names_are_used_once", "the_removed_stay_out", "data_belongs_to_one_member")
def reuses_the_name_of_the_removed() -> Cores:
    """Plant a bug: a replacement gets a removed member's name instead of a new one."""

    def falsify(context: Context, result: Context) -> Context:
        additions = [command for command in result.commands if isinstance(command, c.AddLearner)]
        if not additions or result.model.record.next_member == context.model.record.next_member:
            return result
        # A new member was just named.  Give it the lowest unused name instead.
        taken = {member.name for member in result.model.record.members}
        name = next(f"etcd-{number}" for number in range(1, 1000) if f"etcd-{number}" not in taken)
        return _with_learner_renamed(result, additions[0].member, name)

    return with_changed_result("plan_membership", falsify)


def _with_learner_renamed(result: Context, fresh_name: str, name: str) -> Context:
    """Rename the new learner from `fresh_name` to `name` in the record, commands and placements."""
    record = result.model.record
    members = tuple(
        evolve(member, name=name) if member.name == fresh_name else member
        for member in record.members
    )
    change = record.change and evolve(record.change, member=name)
    placements = {
        name if key == fresh_name else key: placement
        for key, placement in result.model.placements.items()
    }
    renamed = result.update_record(members=members, change=change).update(placements=placements)
    return change_commands(renamed, c.AddLearner, lambda command: evolve(command, member=name))


@planted("changes_are_on_record")
def asks_before_it_is_on_record() -> Cores:
    """Plant a bug: a membership change is sent to etcd before it is saved instead of after, as in
    the original etcd-mesos."""

    def drop_save(result: CoreStep[Model, Record]) -> CoreStep[Model, Record]:
        changes = c.AddLearner | c.PromoteLearner | c.RemoveMember
        changes_membership = any(isinstance(command, changes) for command in result.commands)
        return evolve(result, save=None) if changes_membership else result

    return with_step_filter(drop_save)


@planted("members_are_spared", "kills_are_on_record")
def kills_who_lost_the_quorum() -> Cores:
    """Plant a bug: a voter without a leader is killed, although it is needed to regain quorum."""

    def falsify(_: Context, result: Context) -> Context:
        model = result.model
        if not model.record.served:
            return result
        for member in model.record.members:
            view = model.member_view(member.name)
            leaderless = view.latest is not None and not view.latest.leader
            if leaderless and member.step is Step.VOTER and member.tasks:
                task = member.tasks[-1]
                return result.emit(c.Kill(task_id=task.id, agent_id=task.agent_id))
        return result

    return with_changed_result("plan_kills", falsify)


@planted("launches_are_on_record", "offers_stand_when_used")
def accepts_twice() -> Cores:
    """Plant a bug: a launch that the master refused is retried with its old task ID, not a new
    one."""

    def around(step: ClusterStep) -> ClusterStep:
        launch_by_task: dict[str, c.Launch] = {}
        refused: list[c.Launch] = []

        def repeating_step(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            if isinstance(event, e.RecordLoaded):
                launch_by_task.clear()
                refused.clear()
            if isinstance(event, e.TaskUpdated) and event.status.state in REFUSED:
                launch = launch_by_task.pop(event.status.task_id, None)
                if launch is not None and model.phase in REPAIR_PHASES:
                    refused.append(launch)
                    # Hide the refusal from the scheduler, and ask for offers to retry with.
                    result = step(model, TimerFired(), now)
                    return evolve(result, commands=(*result.commands, c.Revive()))
            result = step(model, event, now)
            for launch in (command for command in result.commands if isinstance(command, c.Launch)):
                launch_by_task.update((task.id, launch) for task in launch.tasks)
            if (
                refused
                and isinstance(event, e.OffersReceived)
                and result.model.phase in REPAIR_PHASES
            ):
                return _with_repeated_launch(result, refused, event)
            return result

        return repeating_step

    return scheduler_with(around=around)


def _with_repeated_launch(
    result: CoreStep[Model, Record], refused: list[c.Launch], event: e.OffersReceived
) -> CoreStep[Model, Record]:
    """Return `result` changed to repeat a refused launch, if `event` has an offer from its
    agent."""
    agent = refused[0].tasks[0].agent_id
    offers = tuple(offer.id for offer in event.offers if offer.agent_id == agent)
    if not offers:
        return result
    kept = tuple(command for command in result.commands if not isinstance(command, c.Decline))
    return evolve(result, commands=(*kept, evolve(refused.pop(), offer_ids=offers)))


@planted("one_change_is_under_way", "changes_follow_a_reading", "changes_are_on_record")
def does_not_wait_for_the_outcome() -> Cores:
    """Plant a bug: the scheduler acts on the old member list, instead of waiting for the result of
    its last membership request."""

    def plan(context: Context) -> Context:
        model = context.model
        if model.membership.member_list is not None and model.record.change is not None:
            others = [
                pending
                for pending in model.commands_asked
                if not isinstance(pending.command, c.OfMembership)
            ]
            context = context.update(commands_asked=tuple(others))
        return ACTIONS["plan_membership"](context)

    return with_membership_planner(plan)
