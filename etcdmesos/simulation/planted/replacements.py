"""Planted bugs in the replacement of members: who joins, and what becomes of who left."""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from etcdmesos.cluster.controller import ACTIONS
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import (
    AddLearner,
    Decline,
    Kill,
    Launch,
    OfMembership,
    PromoteLearner,
    RemoveMember,
    Revive,
)
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import ChangeKind, Member, MembershipChange, Record, Step
from etcdmesos.etcd.members import ListedMember
from etcdmesos.mesos.tasks import ALIVE, REFUSED
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import (
    ClusterStep,
    letting_out,
    planned_by,
    planted,
    scheduler_with,
)
from etcdmesos.statemachine.step import CommandDone, Event, TimerFired
from etcdmesos.statemachine.step import Step as CoreStep

WATCHING = ("healthy", "degraded", "reconfiguring")


@planted("it_ends_well")
def leaves_data_where_it_is() -> Cores:
    """The cluster is declared lost when all members have exited, although their data is still on
    the agents."""
    return scheduler_with(actions={"plan_restarts": lambda context: context})


@planted("learners_have_caught_up")
def promotes_at_once() -> Cores:
    """A learner is promoted as soon as it is launched, before it has caught up."""

    def plan(context: Context) -> Context:
        model = context.model
        joining, state = learner(model.record), assess(model, context.now)
        view = model.membership
        if (
            joining is None
            or joining.step is not Step.JOINING
            or model.record.change is not None
            or model.under_way(OfMembership)
            or view.member_list is None
            or not state.serving
        ):
            return ACTIONS["plan_membership"](context)
        through = next(m for m in model.record.members if m.name in state.agreeing)
        change = MembershipChange(
            kind=ChangeKind.PROMOTE,
            member=joining.name,
            id=joining.id,
            generation=model.record.generation,
        )
        asked = PromoteLearner(member=joining.name, id=joining.id, client_url=through.client_url)
        return context.update_record(change=change).ask(asked).check_again()

    return planned_by(plan)


@planted("changes_follow_a_reading")
def asks_again_without_looking() -> Cores:
    """An unanswered addition is retried without reading the member list, which leaves two unstarted
    entries."""

    def take(context: Context) -> Context:
        done = ACTIONS["handle_command_result"](context)
        command = getattr(context.event, "command", None)
        if not isinstance(command, AddLearner) or isinstance(context.event, CommandDone):
            return done
        known = context.model.membership.member_list
        return done.update(membership=evolve(done.model.membership, member_list=known))

    return scheduler_with(actions={"handle_command_result": take})


@planted("it_ends_well")
def ignores_ghosts() -> Cores:
    """The scheduler ignores unstarted entries in the member list."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        change = done.model.record.change
        ghost = change is not None and change.kind is ChangeKind.REMOVE and change.member == ""
        return context if ghost else done

    return planned_by(plan)


@planted("it_ends_well", "strays_are_ended", "no_stray_survives")
def never_gives_a_learner_up() -> Cores:
    """The scheduler waits forever for a learner that died while joining."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        change, joining = done.model.record.change, learner(context.model.record)
        evicts = (
            change is not None
            and joining is not None
            and change.kind is ChangeKind.REMOVE
            and change.member == joining.name
        )
        return context if evicts else done

    return planned_by(plan)


@planted("strays_are_ended", "no_stray_survives")
def forgets_the_task_of_the_removed() -> Cores:
    """When an agent returns with the task of a replaced member, the scheduler does not kill it."""

    def forgetting(action: str) -> Callable[[Context], Context]:
        def forget(context: Context) -> Context:
            done = ACTIONS[action](context)
            strays = done.model.stray_tasks() if context.model.record.served else ()
            return done.update(tasks=without(done.model.tasks, *strays))

        return forget

    names = ("handle_task_updated", "plan_membership")
    return scheduler_with(actions={name: forgetting(name) for name in names})


@planted("the_removed_stay_out")
def lets_the_returned_in_again() -> Cores:
    """A removed member is accepted again if its task returns and looks healthy."""

    def around(step: ClusterStep) -> ClusterStep:
        removed: dict[str, Member] = {}

        def remembering(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            task = event.status.task_id if isinstance(event, e.TaskUpdated) else ""
            if isinstance(event, e.RecordLoaded):
                removed.clear()
            back = removed.get(task)
            done = step(model, event, now)
            if (
                back is not None
                and isinstance(event, e.TaskUpdated)
                and event.status.state in ALIVE
                and done.model.phase in WATCHING
                and done.model.record.member(back.name) is None
            ):
                return _welcoming(done, back)
            for member in model.record.members if model.store.loaded else ():
                if done.model.record.member(member.name) is None:
                    removed.update((t.id, member) for t in member.tasks)
            return done

        return remembering

    return scheduler_with(around=around)


def _welcoming(done: CoreStep[Model, Record], back: Member) -> CoreStep[Model, Record]:
    """With this member on record again."""
    record, saved = done.model.record, done.save is not None
    members = (*record.members, evolve(back, step=Step.VOTER))
    record = evolve(record, members=members, sequence=record.sequence + (not saved))
    return evolve(done, model=evolve(done.model, record=record), save=record)


@planted("learners_start_when_listed")
def launches_before_it_is_listed() -> Cores:
    """A learner's task is launched before etcd has confirmed the addition."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        asked = [x for x in done.commands if isinstance(x, AddLearner)]
        view = done.model.membership
        if not asked or view.member_list is None:
            return done
        member = done.model.record.member(asked[0].member)
        assert member is not None
        hoped = ListedMember(
            id="0" * 16,
            name="",
            peer_urls=(member.peer_url,),
            client_urls=(),
            learner=True,
        )
        listing = evolve(view.member_list, members=(*view.member_list.members, hoped))
        early = done.update(
            membership=evolve(view, member_list=listing),
            commands_asked=context.model.commands_asked,
            offers=context.model.offers,
        )
        launched = ACTIONS["plan_membership"](early)
        return launched.update_record(change=done.model.record.change)

    return planned_by(plan)


@planted("names_are_used_once", "the_removed_stay_out", "data_belongs_to_one_member")
def reuses_the_name_of_the_removed() -> Cores:
    """The replacement takes the place and the name of the one it replaces."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_membership"](context)
        asked = [x for x in done.commands if isinstance(x, AddLearner)]
        if not asked or done.model.record.next_member == context.model.record.next_member:
            return done
        record, old = done.model.record, asked[0].member
        taken = {m.name for m in record.members}
        name = next(f"etcd-{n}" for n in range(1, 1000) if f"etcd-{n}" not in taken)
        members = tuple(evolve(m, name=name) if m.name == old else m for m in record.members)
        change = record.change and evolve(record.change, member=name)
        commands = tuple(
            evolve(x, member=name) if isinstance(x, AddLearner) else x for x in done.commands
        )
        places = {name if n == old else n: place for n, place in done.model.placements.items()}
        renamed = done.update_record(members=members, change=change).update(placements=places)
        return evolve(renamed, commands=commands)

    return planned_by(plan)


@planted("changes_are_on_record")
def asks_before_it_is_on_record() -> Cores:
    """A membership change is requested before it is saved, as in the original etcd-mesos."""

    def late(done: CoreStep[Model, Record]) -> CoreStep[Model, Record]:
        changes = AddLearner | PromoteLearner | RemoveMember
        asks = any(isinstance(command, changes) for command in done.commands)
        return evolve(done, save=None) if asks else done

    return letting_out(late)


@planted("members_are_spared", "kills_are_on_record")
def kills_who_lost_the_quorum() -> Cores:
    """The scheduler kills the task of any member that has no leader."""

    def plan(context: Context) -> Context:
        done = ACTIONS["plan_kills"](context)
        model = done.model
        for member in model.record.members if model.record.served else ():
            view = model.member_view(member.name)
            leaderless = view.latest is not None and not view.latest.leader
            if leaderless and member.step is Step.VOTER and member.tasks:
                task = member.tasks[-1]
                return done.emit(Kill(task_id=task.id, agent_id=task.agent_id))
        return done

    return scheduler_with(actions={"plan_kills": plan})


@planted("launches_are_on_record", "offers_stand_when_used")
def accepts_twice() -> Cores:
    """An ACCEPT that the master refused is sent again, with other offers and the same task id."""

    def around(step: ClusterStep) -> ClusterStep:
        last: dict[str, Launch] = {}
        refused: list[Launch] = []

        def again(model: Model, event: Event, now: float) -> CoreStep[Model, Record]:
            if isinstance(event, e.RecordLoaded):
                last.clear()
                refused.clear()
            if isinstance(event, e.TaskUpdated) and event.status.state in REFUSED:
                launch = last.pop(event.status.task_id, None)
                if launch is not None and model.phase in WATCHING:
                    refused.append(launch)
                    done = step(model, TimerFired(), now)
                    return evolve(done, commands=(*done.commands, Revive()))
            done = step(model, event, now)
            for launch in (x for x in done.commands if isinstance(x, Launch)):
                last.update((task.id, launch) for task in launch.tasks)
            if refused and isinstance(event, e.OffersReceived) and done.model.phase in WATCHING:
                return _accepting(done, refused, event)
            return done

        return again

    return scheduler_with(around=around)


def _accepting(
    done: CoreStep[Model, Record], refused: list[Launch], event: e.OffersReceived
) -> CoreStep[Model, Record]:
    """With the refused launch on an offer of its agent, if there is one."""
    agent = refused[0].tasks[0].agent_id
    offers = tuple(offer.id for offer in event.offers if offer.agent_id == agent)
    if not offers:
        return done
    kept = tuple(x for x in done.commands if not isinstance(x, Decline))
    return evolve(done, commands=(*kept, evolve(refused.pop(), offer_ids=offers)))


@planted("one_change_is_under_way", "changes_follow_a_reading", "changes_are_on_record")
def does_not_wait_for_the_outcome() -> Cores:
    """The scheduler acts on the old member list while its last request is still in progress."""

    def plan(context: Context) -> Context:
        model = context.model
        if model.membership.member_list is not None and model.record.change is not None:
            others = [x for x in model.commands_asked if not isinstance(x.command, OfMembership)]
            context = context.update(commands_asked=tuple(others))
        return ACTIONS["plan_membership"](context)

    return planned_by(plan)
