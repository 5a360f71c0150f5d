"""This planner completes the membership change that is in progress, or abandons it.

A request can fail, or take effect although its answer is lost.  Only etcd's member list shows
whether the change took place, so the list is read again after each request.  `next_change.py`
decides which change is due.
"""

from collections.abc import Callable, Mapping

from attrs import evolve

from etcdmesos.cluster.membership.absence import start_join_timer
from etcdmesos.cluster.membership.client_drain import wait_for_drain
from etcdmesos.cluster.membership.departure import may_leave
from etcdmesos.cluster.membership.removal import remove_from_record
from etcdmesos.cluster.membership.replacement import learner_failure
from etcdmesos.cluster.migration.failures import reset_failed_learners
from etcdmesos.cluster.queries.agents import blocked_agents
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
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import ChangeKind, Member, MembershipChange, Step
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.storage.agent_operations import check_agents, send_accept
from etcdmesos.cluster.tasks.launch import server_task, with_task
from etcdmesos.etcd.members import ListedMember, MemberList

MAX_ADD_ATTEMPTS = 4
"""After this many failed attempts to add a learner, another placement is tried."""


def continue_change(
    context: Context, change: MembershipChange, listing: MemberList, state: Assessment
) -> Context:
    """Complete the saved `change` if etcd's member list shows it, or else request it from etcd."""
    return _CONTINUE_BY_KIND[change.kind](context, change, listing, state)


def request_member_list(context: Context, state: Assessment) -> Context:
    """Request etcd's member list from a member that serves."""
    return context.ask(ListMembers(**_member_to_contact(context.model, state).connection_args))


def request_add_learner(context: Context, member: Member, state: Assessment) -> Context:
    """Ask etcd to add `member` as a learner.  The member must already be in the record."""
    contact = _member_to_contact(context.model, state)
    command = AddLearner(member=member.name, peer_url=member.peer_url, **contact.connection_args)
    return context.ask(command)


def _member_to_contact(model: Model, state: Assessment) -> Member:
    """Return the member to send a request to: the leader, or else another member that serves.

    A member that is being removed is the last choice, because its answer may never arrive.
    """
    serving = [m for m in model.record.members if m.name in state.agreeing]
    staying = [m for m in serving if m.step is not Step.REMOVING] or serving
    return next((m for m in staying if m.id == state.leader), staying[0])


def _continue_addition(
    context: Context, change: MembershipChange, listing: MemberList, state: Assessment
) -> Context:
    """Ask etcd to add the new learner, and launch its task once etcd lists it.

    Abandon the learner if it can no longer be launched, or if the request has failed too often.
    """
    model = context.model
    member = model.record.member(change.member)
    assert member is not None
    entry = listing.by_peer_url(member.peer_url)
    peer_url_belongs_to_voter = entry is not None and not entry.learner
    if peer_url_belongs_to_voter:
        # That entry is another member's, so the new one cannot be added at this address.
        return remove_from_record(context.update(placements={}), member)
    if member.is_external:
        return _continue_external_addition(context, member, entry, state)
    placement = _launchable_placement(model, member, context.now)
    if entry is None:
        if placement is None or model.membership.failures >= MAX_ADD_ATTEMPTS:
            return remove_from_record(context.update(placements={}), member)
        return request_add_learner(context, member, state)
    member = evolve(member, id=entry.id)
    if placement is not None:
        context, must_wait = check_agents(context, [placement])
        return context if must_wait else _launch_learner(context, member, placement, listing)
    # etcd lists a learner that cannot be launched, so the addition becomes a removal.
    removal = evolve(change, kind=ChangeKind.REMOVE, id=entry.id)
    context = context.update_record(change=removal)
    context = context.update_member(advance_member(member, "removal_begun"))
    return _continue_removal(context.update(placements={}), removal, listing, state)


def _launchable_placement(model: Model, member: Member, now: float) -> Placement | None:
    """Return the place chosen for the new `member`, or None if it can no longer be launched."""
    placement = model.placements.get(member.name)
    if placement is None:
        return None
    if any(offer_id not in model.offers for offer_id in placement.offer_ids):
        return None
    if placement.creates_volume and placement.agent_id in blocked_agents(model, now):
        return None
    # The cluster may have switched to a newer version, or grown, since the change was decided.
    return placement if launch_blocker(model) is None else None


def _continue_external_addition(
    context: Context, member: Member, entry: ListedMember | None, state: Assessment
) -> Context:
    """Finish adding a learner outside Mesos once etcd lists it.  The operator then starts it."""
    if entry is not None:
        member = advance_member(evolve(member, id=entry.id), "launched")
        joined = context.update_record(change=None).update_member(member)
        return start_join_timer(joined, member.name)
    if context.model.membership.failures >= MAX_ADD_ATTEMPTS:
        return remove_from_record(context, member)
    return request_add_learner(context, member, state)


def _launch_learner(
    context: Context, member: Member, placement: Placement, listing: MemberList
) -> Context:
    """Launch the task of a learner that etcd has added, which completes the change."""
    model = context.model
    launch_config = current_launch_config(model.record, model.settings)
    member = with_task(member, placement, model.unix_time(context.now), launch_config)
    member = advance_member(member, "launched")
    record = evolve(model.record.with_member(member), change=None)
    counters = model.counters
    context = start_join_timer(context, member.name)
    context = context.update(
        record=record,
        placements={},
        offers=without(model.offers, *placement.offer_ids),
        counters=evolve(counters, launched=counters.launched + 1),
    )
    task = server_task(member, placement, record, model.settings, listing=listing)
    return send_accept(context, task.agent_id, Launch(offer_ids=placement.offer_ids, tasks=(task,)))


def _continue_promotion(
    context: Context, change: MembershipChange, listing: MemberList, state: Assessment
) -> Context:
    """Complete a promotion once etcd lists a voter, or retry it unless the learner failed."""
    model = context.model
    member = model.record.member(change.member)
    entry = listing.by_id(change.id)
    # Drop the change if the member has left the record or etcd's list.
    if member is None or entry is None:
        return context.update_record(change=None)
    if not entry.learner:
        promoted = advance_member(member, "seen_voting")
        attempts = evolve(model.add_attempts, last_failure=())
        return (
            reset_failed_learners(context)
            .update_record(change=None)
            .update_member(promoted)
            .update_member_view(member.name, next_probe_at=context.now)
            .update(add_attempts=attempts)
        )
    if learner_failure(model, member, context.now):
        return context.update_record(change=None)  # the next step removes it
    contact = _member_to_contact(model, state)
    return context.ask(PromoteLearner(member=member.name, id=entry.id, **contact.connection_args))


def _continue_removal(
    context: Context, change: MembershipChange, listing: MemberList, state: Assessment
) -> Context:
    """Complete a removal once etcd no longer lists the member.

    Until then, repeat the request, or cancel the removal if it is no longer safe or needed.
    """
    model = context.model
    entry = listing.by_id(change.id)
    member = model.record.member(change.member)
    if entry is None:
        if member is not None:
            return remove_from_record(context, member)
        return context.update_record(change=None)
    if not gate.allows(model, RemoveFromCluster(entry), context.now):
        # The quorum needs this member, or another member must be removed first.
        return _cancel_removal(context, member)
    if member is None:  # only etcd lists it
        return gate.remove_member(context, entry, change.member, _member_to_contact(model, state))
    if member.step is not Step.REMOVING:
        return _cancel_removal(context, member)  # it was restarted on its data
    serves = entry.id in serving_ids(model, context.now)
    # Only a `planned` removal is meant for a member that serves.
    if serves and not (change.planned and may_leave(model.record, member)):
        return _cancel_removal(context, member)  # it serves again, or is needed after all
    if change.planned and (serves or _awaits_first_probe(model, member)):
        # The member was drained before the change was saved, but perhaps by another scheduler.
        context, must_wait = wait_for_drain(context, member)
        if must_wait:
            return context
    return gate.remove_member(context, entry, change.member, _member_to_contact(model, state))


def _awaits_first_probe(model: Model, member: Member) -> bool:
    """Return whether this scheduler has yet to learn if `member` answers."""
    view = model.member_view(member.name)
    return view.latest is None and view.failing_since is None and not model.has_exited(member)


def _cancel_removal(context: Context, member: Member | None) -> Context:
    """Cancel the removal and keep the member.  The next step decides which change is due."""
    context = context.update_record(change=None)
    if member is None or member.step is not Step.REMOVING:
        return context
    return context.update_member(advance_member(member, "removal_given_up"))


_CONTINUE_BY_KIND: Mapping[
    ChangeKind, Callable[[Context, MembershipChange, MemberList, Assessment], Context]
] = {
    ChangeKind.ADD: _continue_addition,
    ChangeKind.PROMOTE: _continue_promotion,
    ChangeKind.REMOVE: _continue_removal,
}
