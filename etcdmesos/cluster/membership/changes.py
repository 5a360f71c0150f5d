"""Completes the change of membership under way: requests it until etcd's list shows it, or gives
up.

Requests can fail, or be carried out although the answer is lost.  So the list is read again after
each: only the list says whether the change took place.  Which change is due is decided elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from attrs import evolve

from etcdmesos.cluster.decisions import advance
from etcdmesos.cluster.leftovers.choice import after_corruption
from etcdmesos.cluster.membership.departure import may_leave
from etcdmesos.cluster.membership.replacement import learner_limit
from etcdmesos.cluster.migration.failures import count_failure, forget_failures
from etcdmesos.cluster.placement.selection import back_off_from
from etcdmesos.cluster.queries.failures import reason_to_replace
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import current_launch_config
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.reason import Code, Reason, of_an_end
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RemoveFromCluster
from etcdmesos.cluster.safety.budget import serving_ids
from etcdmesos.cluster.state.commands import (
    AddLearner,
    Launch,
    ListMembers,
    PromoteLearner,
)
from etcdmesos.cluster.state.migration import LeftOutside
from etcdmesos.cluster.state.model import Context, Model, with_leftovers, without
from etcdmesos.cluster.state.placement import Failure, Place
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Role, Step
from etcdmesos.cluster.tasks.launch import server_task, with_task
from etcdmesos.cluster.volumes import leave_volumes
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.mesos.tasks import TaskState, TaskStatus

# Taking a removed member off the record, and learning from its end about its agent.


def dismiss(context: Context, members: Sequence[Member], *, keep: float = 0.0) -> Context:
    """Prepare for `members` to leave the record: their tasks become strays, and their volumes are
    left, to be kept for `keep` seconds."""
    # A task without any status yet was launched all the same.
    launched = {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState.STAGING,
        )
        for member in members
        for task in member.tasks
    }
    context = context.update(tasks={**launched, **context.model.tasks})
    return leave_volumes(context, members, keep=keep)


def forget(context: Context, member: Member) -> Context:
    """Take `member` off the record; its tasks that still run are to be killed."""
    model = context.model
    record = model.record
    members = tuple(m for m in record.members if m.name != member.name)
    change = record.change
    planned = change is not None and change.planned and not model.ended(member)
    ids = [task.id for task in member.tasks]
    if member.outside is not None:
        context = _note_left_outside(context, member)
    elif not planned:
        context = _learn_from(context, member)
    if member.corrupt:
        kept = after_corruption(model, member, context.now)
        context = with_leftovers(context, *kept).update_record(corrupt_removed=member.name)
    return (
        dismiss(context, [member])
        .update_record(members=members, change=None)
        .update(
            views=without(model.views, member.name),
            joining_since=without(model.joining_since, member.name),
            out_of_reach=without(model.out_of_reach, *ids),
            abandoned=model.abandoned.difference(ids),
        )
    )


def _note_left_outside(context: Context, member: Member) -> Context:
    """From now on `member` may be stopped, if anybody ever started it."""
    if not member.client_url:
        return context
    left = LeftOutside(
        name=member.name,
        client_url=member.client_url,
        since=context.model.unix_time(context.now),
    )
    return context.update_record(left_outside=(*context.model.record.left_outside, left))


def _learn_from(context: Context, member: Member) -> Context:
    """Avoid the agent on which `member` failed, and count the failure if the member was new."""
    model, failure = context.model, _failure(member)
    ports = frozenset[int]() if failure is Failure.ADDITION else member.ports
    agent_failures = back_off_from(
        model.agent_failures, {member.agent_id: ports}, failure, model.settings, context.now
    )
    return _count_attempt(context.update(agent_failures=agent_failures), member)


def _count_attempt(context: Context, member: Member) -> Context:
    """Count a failed attempt to add a member, if `member` was launched not long ago."""
    model, settings = context.model, context.model.settings
    since = model.joining_since.get(member.name)
    if since is None or not member.tasks:
        return context
    if member.role is Role.VOTER and context.now - since >= settings.retry_most:
        return context
    heard = statuses(model, member)
    ends = [of_an_end(member.name, status) for status in heard if status.dead]
    about = {"said": heard[-1].complaint} if heard and heard[-1].complaint else {}
    never = Reason(Code.MEMBER_NEVER_SERVED, member=member.name, hostname=member.hostname, **about)
    setback = (ends[-1] if ends else never,)
    if member.role is Role.LEARNER:
        context = count_failure(context)
    return context.update(attempts=model.attempts.failing(settings, context.now), setback=setback)


def _failure(member: Member) -> Failure:
    """What has failed on the agent of `member`."""
    if not member.tasks:
        return Failure.ADDITION
    return Failure.LAUNCH if member.role is Role.LEARNER else Failure.MEMBER


ADD_ATTEMPTS = 4
"""After this many failed attempts to add a learner, another place is tried."""


def finish(context: Context, change: Change, listing: MemberList, state: Assessment) -> Context:
    """Complete `change`, which is on record, if `listing` shows it; else request it (again)."""
    return _FINISH[change.kind](context, change, listing, state)


def ask_for_the_list(context: Context, state: Assessment) -> Context:
    """Read etcd's list."""
    return context.ask(ListMembers(**_through(context.model, state).reached))


def ask_to_add(context: Context, member: Member, state: Assessment) -> Context:
    """Have `member`, which is on record, added to etcd's list."""
    through = _through(context.model, state)
    command = AddLearner(member=member.name, peer_url=member.peer_url, **through.reached)
    return context.ask(command)


def _through(model: Model, state: Assessment) -> Member:
    """The member to ask: the leader, or else another one that serves.

    Not the one being removed, whose answer may never arrive.
    """
    serving = [m for m in model.record.members if m.name in state.agreeing]
    staying = [m for m in serving if m.step is not Step.REMOVING] or serving
    return next((m for m in staying if m.id == state.leader), staying[0])


def _finish_add(
    context: Context, change: Change, listing: MemberList, state: Assessment
) -> Context:
    """Launch the learner once it is listed; give it up when its place is gone."""
    model = context.model
    member = model.record.member(change.member)
    assert member is not None
    entry = listing.at(member.peer_url)
    if entry is not None and not entry.learner:
        return forget(context.update(places={}), member)  # another member has this address
    if member.outside is not None:
        return _finish_invitation(context, member, entry, state)
    place = model.places.get(member.name)
    in_hand = place is not None and all(i in model.offers for i in place.offer_ids)
    # The cluster may have switched to a newer version, or grown, since the change was decided.
    in_hand = in_hand and launch_blocker(model) is None
    if entry is not None and place is not None and in_hand:
        return _launch(context, evolve(member, id=entry.id), place, listing)
    if entry is not None:
        removal = evolve(change, kind=ChangeKind.REMOVE, id=entry.id)
        context = context.update_record(change=removal).update_member(
            advance(evolve(member, id=entry.id), "removal_begun")
        )
        return _finish_removal(context.update(places={}), removal, listing, state)
    if not in_hand or model.membership.failures >= ADD_ATTEMPTS:
        return forget(context.update(places={}), member)
    return ask_to_add(context, member, state)


def _finish_invitation(
    context: Context, member: Member, entry: ListedMember | None, state: Assessment
) -> Context:
    """Once it is listed, the operator can start it."""
    if entry is not None:
        member = advance(evolve(member, id=entry.id), "launched")
        joined = context.update_record(change=None).update_member(member)
        return joined.update(joining_since={member.name: context.now})
    if context.model.membership.failures >= ADD_ATTEMPTS:
        return forget(context, member)
    return ask_to_add(context, member, state)


def _launch(context: Context, member: Member, place: Place, listing: MemberList) -> Context:
    model = context.model
    given = current_launch_config(model.record, model.settings)
    member = with_task(member, place, model.unix_time(context.now), given)
    member = advance(member, "launched")
    record = evolve(model.record.with_member(member), change=None)
    counters = model.counters
    return context.update(
        record=record,
        places={},
        offers=without(model.offers, *place.offer_ids),
        joining_since={member.name: context.now},
        counters=evolve(counters, launched=counters.launched + 1),
    ).emit(
        Launch(
            offer_ids=place.offer_ids,
            tasks=(server_task(member, place, record, model.settings, listing=listing),),
        )
    )


def _finish_promotion(
    context: Context, change: Change, listing: MemberList, state: Assessment
) -> Context:
    """Done once the list shows a voter; until then request it again, unless the learner failed."""
    model = context.model
    member = model.record.member(change.member)
    entry = listing.entry(change.id)
    if member is None or entry is None:
        return context.update_record(change=None)
    if not entry.learner:
        promoted = advance(member, "seen_voting")
        view = evolve(model.view(member.name), probe_at=context.now)
        return (
            forget_failures(context)
            .update_record(change=None)
            .update_member(promoted)
            .update(views={**model.views, member.name: view}, setback=())
        )
    since = model.joining_since.get(member.name, context.now)
    late = context.now - since >= learner_limit(model)
    if late or reason_to_replace(model, member, context.now):
        return context.update_record(change=None)  # the next step removes it
    through = _through(model, state)
    return context.ask(PromoteLearner(member=member.name, id=entry.id, **through.reached))


def _finish_removal(
    context: Context, change: Change, listing: MemberList, state: Assessment
) -> Context:
    """Done once the list lacks the member; until then request it again, while that is safe."""
    model = context.model
    entry = listing.entry(change.id)
    member = model.record.member(change.member)
    if entry is None:
        if member is not None:
            return forget(context, member)
        return context.update_record(change=None)
    if not gate.allows(model, RemoveFromCluster(entry), context.now):
        return _give_up_removal(context, member)  # it is needed, or another one has to go first
    if member is not None and member.step is not Step.REMOVING:
        return _give_up_removal(context, member)  # it was restarted on its data
    serves = entry.id in serving_ids(model, context.now)
    if member is not None and serves and not (change.planned and may_leave(model.record, member)):
        return _give_up_removal(context, member)  # it serves again
    return gate.remove_member(context, entry, change.member, _through(model, state))


def _give_up_removal(context: Context, member: Member | None) -> Context:
    """End the change; the next step decides what is due now."""
    context = context.update_record(change=None)
    if member is None or member.step is not Step.REMOVING:
        return context
    return context.update_member(advance(member, "removal_given_up"))


_FINISH: Mapping[ChangeKind, Callable[[Context, Change, MemberList, Assessment], Context]] = {
    ChangeKind.ADD: _finish_add,
    ChangeKind.PROMOTE: _finish_promotion,
    ChangeKind.REMOVE: _finish_removal,
}
