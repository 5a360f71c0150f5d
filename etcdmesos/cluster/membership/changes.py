"""Completes the change of membership under way: requests it until etcd's list shows it, or gives
up.

Requests can fail, or be carried out although the answer is lost.  So the list is read again after
each: only the list says whether the change took place.  Which change is due is decided elsewhere.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.departure import may_leave
from etcdmesos.cluster.membership.removal import forget
from etcdmesos.cluster.membership.replacement import learner_limit
from etcdmesos.cluster.migration.failures import forget_failures
from etcdmesos.cluster.queries.failures import reason_to_replace
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.launch_config import current_launch_config
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RemoveFromCluster
from etcdmesos.cluster.safety.budget import serving_ids
from etcdmesos.cluster.state.commands import (
    AddLearner,
    Launch,
    ListMembers,
    PromoteLearner,
)
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Step
from etcdmesos.cluster.tasks.launch import server_task, with_task
from etcdmesos.etcd.members import ListedMember, MemberList

# Taking a removed member off the record, and learning from its end about its agent.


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
        attempts = evolve(model.attempts, last_failure=())
        return (
            forget_failures(context)
            .update_record(change=None)
            .update_member(promoted)
            .update(views={**model.views, member.name: view}, attempts=attempts)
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
