"""Planted bugs in removing members and their persistent volumes."""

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
from etcdmesos.cluster.storage.volumes import retire_volumes
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.mesos.resources import Resource, volume_id
from etcdmesos.mesos.tasks import Task
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    change_commands,
    planted,
    scheduler_with,
    with_changed_commands,
    with_changed_result,
    with_membership_planner,
    with_safety_rules,
)

LONG_AGO = -1e6
"""A time so far in the past that every timeout has expired."""


@planted("only_the_failed_are_removed", "removals_leave_a_quorum")
def takes_a_failed_probe_for_death() -> Cores:
    """Plant a bug: a member is replaced after one failed probe instead of after -member-timeout."""

    def plan(context: Context) -> Context:
        views = context.model.member_views
        for name, view in views.items():
            since = None if view.failing_since is None else LONG_AGO
            context = context.update_member_view(
                name, failing_since=since, disconnected_since=since
            )
        result = ACTIONS["plan_membership"](context)
        # Undo the falsified time of the failure, unless the planner has changed it.
        for name, view in views.items():
            if result.model.member_view(name).failing_since == LONG_AGO:
                result = result.update_member_view(name, failing_since=view.failing_since)
        return result

    return with_membership_planner(plan)


@planted("only_the_failed_are_removed", "the_serving_stay")
def unreachable_is_replaced_at_once() -> Cores:
    """Plant a bug: TASK_UNREACHABLE removes a voter at once, instead of after -member-timeout."""
    return with_membership_planner(_plan_removing_unreachable(after=0.0))


@planted("the_serving_stay", "only_the_failed_are_removed")
def out_of_sight_is_out_of_the_cluster() -> Cores:
    """Plant a bug: a member that Mesos cannot reach for -member-timeout is replaced even if its
    etcd is serving, so a master restart removes most members."""
    return with_membership_planner(_plan_removing_unreachable(after=None))


def _plan_removing_unreachable(
    after: float | None, keep_quorum: bool = True
) -> Callable[[Context], Context]:
    """Return a planner that removes a voter which Mesos cannot reach.

    It waits `after` seconds first, or -member-timeout if that is None.  With `keep_quorum`, it
    checks that a quorum remains.
    """

    def plan(context: Context) -> Context:
        model = context.model
        health = assess(model, context.now)
        member_list = model.membership.member_list
        busy = model.under_way(OfMembership) or model.record.change is not None
        if not health.serving or busy or member_list is None:
            return ACTIONS["plan_membership"](context)
        limit = model.settings.member_timeout if after is None else after
        for member in model.record.members:
            entry = member_list.by_id(member.id)
            if entry is None or entry.learner:
                continue
            timed_out = _is_unreachable_for(context, member, limit)
            is_safe = not keep_quorum or _quorum_serves_without(context, member_list, entry)
            if timed_out and is_safe:
                return _request_removal(context, member, health.agreeing)
        return ACTIONS["plan_membership"](context)

    return plan


def _is_unreachable_for(context: Context, member: Member, seconds: float) -> bool:
    """Return whether one of the member's tasks has been unreachable for at least this long."""
    times = [context.model.task_view(task.id).unreachable_since for task in member.tasks]
    return any(context.now - since >= seconds for since in times if since is not None)


def _quorum_serves_without(context: Context, member_list: MemberList, entry: ListedMember) -> bool:
    """Return whether a majority of the voters other than `entry` is serving."""
    others = [other.id for other in member_list.members if not other.learner and other != entry]
    serving = serving_ids(context.model, context.now).intersection(others)
    return has_quorum(len(serving), len(others))


@planted("removals_leave_a_quorum", "only_the_failed_are_removed")
def removes_without_counting_the_rest() -> Cores:
    """Plant a bug: an unreachable voter is removed without checking that a quorum remains."""
    return with_membership_planner(_plan_removing_unreachable(after=None, keep_quorum=False))


def _request_removal(context: Context, member: Member, serving: tuple[str, ...]) -> Context:
    """Save and request the removal of `member`, without checking that it is justified."""
    record = context.model.record
    serving_member = next(other for other in record.members if other.name in serving)
    change = MembershipChange(
        kind=ChangeKind.REMOVE, member=member.name, id=member.id, generation=record.generation
    )
    return (
        context.update_record(change=change)
        .update_member(evolve(member, step=Step.REMOVING))
        .ask(RemoveMember(member=member.name, id=member.id, client_url=serving_member.client_url))
        .check_again()
    )


@planted("removals_leave_a_quorum", "only_the_failed_are_removed")
def removes_the_live_with_the_dead() -> Cores:
    """Plant a bug: a removal names the wrong member, so a healthy voter goes instead of a dead
    one."""

    def falsify(context: Context, result: Context) -> Context:
        change = result.model.record.change
        record = result.model.record
        if context.model.record.change is not None or change is None:
            return result  # no change begins in this step
        if change.kind is not ChangeKind.REMOVE or not change.member:
            return result
        others = [member for member in record.members if member.name != change.member and member.id]
        if not others:
            return result
        wrong = evolve(change, member=others[0].name, id=others[0].id)
        return change_commands(
            result.update_record(change=wrong),
            RemoveMember,
            lambda command: evolve(command, member=wrong.member, id=wrong.id),
        )

    return with_changed_result("plan_membership", falsify)


@planted("it_ends_well", "removals_leave_a_quorum")
def counts_the_quorum_from_the_target_size() -> Cores:
    """Plant a bug: the quorum is calculated from -cluster-size instead of the current
    membership."""

    def falsify(context: Context, result: Context) -> Context:
        removals = [
            command
            for command in result.commands
            if isinstance(command, RemoveMember) and command.member
        ]
        if not removals:
            return result
        health = assess(context.model, context.now)
        others = [name for name in health.agreeing if name != removals[0].member]
        # The bug: drop a valid removal unless the other members are a quorum of the target size.
        return result if has_quorum(len(others), context.model.settings.cluster_size) else context

    return with_changed_result("plan_membership", falsify)


@planted("the_dead_leave_first")
def adds_before_the_dead_are_removed() -> Cores:
    """Plant a bug: a replacement is added while a dead voter is listed, which should go first."""
    return _with_additions_ignoring(
        lambda context: [] if learner(context.model.record) is not None else _dead_voters(context)
    )


@planted("one_change_at_a_time")
def adds_beside_a_learner() -> Cores:
    """Plant a bug: a second learner is added, instead of waiting for the first one's promotion."""

    def joining(context: Context) -> list[Member]:
        member = learner(context.model.record)
        return [member] if member is not None and member.step is Step.JOINING else []

    return _with_additions_ignoring(joining)


def _with_additions_ignoring(overlooked: Callable[[Context], Collection[Member]]) -> Cores:
    """Return controllers that add members as if those from `overlooked` did not exist."""

    def plan(context: Context) -> Context:
        model = context.model
        member_list = context.model.membership.member_list
        members = overlooked(context)
        full = len(model.record.members) >= model.record.target_size
        if not members or model.record.change is not None or full or member_list is None:
            return ACTIONS["plan_membership"](context)  # the bug does not apply now
        # Plan without the members.  That hides their agents' offers too, so put those back after.
        hidden = _hide_members(context, member_list, members)
        result = ACTIONS["plan_membership"](hidden).update(offers=model.offers)
        # Hiding the members caused no addition, so discard that plan.  Run the real planner only to
        # refresh etcd's member list, because it would otherwise deal with the overlooked members.
        if not any(isinstance(command, AddLearner) for command in result.commands):
            list_is_due = context.now >= model.membership.next_list_at
            return ACTIONS["plan_membership"](context) if list_is_due else context
        # Put the hidden members back, and keep the new learner, which is last.
        return result.update_record(
            members=(*model.record.members, result.model.record.members[-1])
        )

    def plan_offers(context: Context) -> Context:
        filtered = context.update(record=_record_without(context, overlooked(context)))
        return ACTIONS["plan_offers"](filtered).update(record=context.model.record)

    return scheduler_with(actions={"plan_membership": plan, "plan_offers": plan_offers})


def _hide_members(
    context: Context, member_list: MemberList, members: Collection[Member]
) -> Context:
    """Drop `members` from the record and from etcd's member list, and drop their agents' offers."""
    model = context.model
    ids = [member.id for member in members]
    entries = tuple(entry for entry in member_list.members if entry.id not in ids)
    view = evolve(model.membership, member_list=evolve(member_list, members=entries))
    agents = [member.agent_id for member in members]
    offers = {
        offer_id: held
        for offer_id, held in model.offers.items()
        if held.offer.agent_id not in agents
    }
    return context.update(record=_record_without(context, members), membership=view, offers=offers)


def _dead_voters(context: Context) -> list[Member]:
    """Return the voters whose tasks are known to have exited."""
    model = context.model
    return [
        member
        for member in model.record.members
        if member.role is Role.VOTER and model.has_exited(member)
    ]


def _record_without(context: Context, members: Collection[Member]) -> Record:
    record = context.model.record
    return evolve(
        record, members=tuple(member for member in record.members if member not in members)
    )


@planted("the_unstarted_come_first")
def removes_beside_the_unstarted() -> Cores:
    """Plant a bug: a dead voter is removed at once, instead of after a pending learner has
    started."""

    def plan(context: Context) -> Context:
        joining = learner(context.model.record)
        member_list = context.model.membership.member_list
        if joining is None or member_list is None or context.model.record.change is not None:
            return ACTIONS["plan_membership"](context)
        health = assess(context.model, context.now)
        model = context.model
        for member in model.record.members:
            dead = member.role is Role.VOTER and model.has_exited(member)
            busy = model.under_way(OfMembership)
            if dead and health.serving and not busy and member_list.by_id(member.id):
                return _request_removal(context, member, health.agreeing)
        return ACTIONS["plan_membership"](context)

    return with_membership_planner(plan)


@planted("the_last_outsider_stays")
def takes_the_last_outsider_unasked() -> Cores:
    """Plant a bug: while adopting an existing cluster, the scheduler removes the last member
    outside Mesos without waiting for the operator's confirmation."""

    def plan(context: Context) -> Context:
        context = ACTIONS["plan_move"](context)
        for member in context.model.record.members:
            if member.is_external:
                context = context.update_member(evolve(member, replace_reason=BY_MOVE))
        return context

    return scheduler_with(actions={"plan_move": plan})


# Planted bugs about persistent volumes.


@planted("nothing_is_left")
def reservations_stay() -> Cores:
    """Plant a bug: volumes are destroyed, but the CPUs and memory reserved with them are not
    freed."""
    return with_changed_commands(
        "plan_volumes", DestroyVolumes, lambda command: evolve(command, reserved=())
    )


@planted("volumes_of_members_stay")
def volumes_end_with_their_tasks() -> Cores:
    """Plant a bug: an exited member's volume is destroyed instead of being kept for its restart."""

    def plan(context: Context) -> Context:
        model = context.model
        exited = [member for member in model.record.members if model.has_exited(member)]
        context = retire_volumes(context, exited, disposable=True)
        # Hide the exited members from the volume planner, so that their volumes look unused.
        result = ACTIONS["plan_volumes"](context.update(record=_record_without(context, exited)))
        return ACTIONS["plan_restarts"](result.update_record(members=model.record.members))

    return scheduler_with(actions={"plan_restarts": plan})


@planted("members_have_their_own_volumes")
def takes_the_volume_that_is_there() -> Cores:
    """Plant a bug: a new member reuses a former member's volume instead of creating its own."""

    def plan(context: Context) -> Context:
        offers = context.model.offers
        result = ACTIONS["plan_membership"](context)
        return change_commands(result, Launch, lambda launch: _with_offered_volume(launch, offers))

    never_destroy = Wait(Reason(Code.NOT_DECIDED))
    return with_safety_rules({DestroyVolume: lambda *_: never_destroy}, plan_membership=plan)


def _with_offered_volume(launch: Launch, offers: Mapping[str, HeldOffer]) -> Launch:
    """Return `launch` changed to use the first existing volume in its offers, if there is one."""
    held = [offers[offer_id].offer for offer_id in launch.offer_ids if offer_id in offers]
    volumes = [resource for offer in held for resource in offer.resources if volume_id(resource)]
    if not volumes:
        return launch
    return evolve(launch, tasks=tuple(_with_volume(volumes[0], task) for task in launch.tasks))


def _with_volume(volume: Resource, task: Task) -> Task:
    """Return `task` changed to use the existing `volume` instead of creating one."""
    resources = tuple(volume if volume_id(resource) else resource for resource in task.resources)
    return evolve(task, resources=resources, create=())
