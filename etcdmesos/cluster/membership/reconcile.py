"""The plan for etcd's membership: one change at a time, until as many voters serve as are wanted.

Every turn starts from etcd's member list, confirmed by a quorum.  A change is put on record before
it is requested, so another scheduler can complete it.  Whatever the answer to the request, the list
is read again: only the list says whether the change took place.  Nothing is requested while no
quorum serves.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.backups.before_changes import wait_for_backup, wait_no_more
from etcdmesos.cluster.corruption.comparing import compare_before_adding
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.changes import ask_for_the_list, ask_to_add, finish
from etcdmesos.cluster.membership.leader_transfer import hand_over_first
from etcdmesos.cluster.membership.next_change import Blocked, lacks_member, next_change
from etcdmesos.cluster.membership.planned_restart import end_task, next_to_end
from etcdmesos.cluster.membership.removal import forget
from etcdmesos.cluster.membership.replacement import Repair, vanished
from etcdmesos.cluster.migration.members import outsider
from etcdmesos.cluster.queries.health import (
    Assessment,
    assess,
    electing,
    fresh_view,
    progressing,
    serves_others,
)
from etcdmesos.cluster.queries.members import leader_ended, refuses_status, silent_for
from etcdmesos.cluster.queries.quorum import learner, voters
from etcdmesos.cluster.queries.tls_mode import with_launch_tls
from etcdmesos.cluster.state.commands import OfMembership
from etcdmesos.cluster.state.migration import Invitation
from etcdmesos.cluster.state.model import Context, HandoverView, Model, without
from etcdmesos.cluster.state.placement import Place
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Step
from etcdmesos.cluster.tasks.launch import new_learner
from etcdmesos.etcd.members import MemberList
from etcdmesos.statemachine.context import SOON


def plan_membership(context: Context) -> Context:
    """Read etcd's list if it is not known, complete the change under way, or start the next one."""
    state = assess(context.model, context.now)
    context = _watch_voters(_watch_learner(context), state)
    turned = _turn(context, state)
    before, after = context.model.record.change, turned.model.record.change
    fewer = len(turned.model.record.members) < len(context.model.record.members)
    if before == after and not fewer:
        return turned
    # The end of a change is saved before the next one begins.
    turned = turned.wake_by(context.now + SOON) if after is None else turned
    return turned.check_again()


def _watch_learner(context: Context) -> Context:
    """Measure the time of a learner launched by another scheduler from when we first saw it."""
    joining, since = learner(context.model.record), context.model.joining_since
    if joining is None or joining.step is Step.ADDING or joining.name in since:
        return context
    return context.update(joining_since={joining.name: context.now})


def _watch_voters(context: Context, state: Assessment) -> Context:
    """Measure how long voters have been cut off from the quorum that serves.

    Without such a quorum nobody is cut off: members that merely lost their quorum are not replaced.
    While the others elect a leader, time goes on for those that were cut off before and still do
    not answer.
    """
    model, now, known = context.model, context.now, context.model.apart_since
    if not state.serving and electing(model, now):
        silent = [m.name for m in voters(model.record) if fresh_view(model, m, now) is None]
        back = known.keys() - silent
        return context.update(apart_since=without(known, *back)) if back else context
    noticed = model.settings.probe_patience  # seconds until a silent member no longer agrees
    apart = {
        m.name: known.get(m.name, now - min(silent_for(model, m, now), noticed))
        for m in voters(model.record)
        if state.serving and not serves_others(m, state) and not refuses_status(model, m)
    }
    return context if apart == known else context.update(apart_since=apart)


def _turn(context: Context, state: Assessment) -> Context:
    model, view = context.model, context.model.membership
    if (
        model.under_way(OfMembership)
        or not (state.serving or _shortened(model, state, context.now))
        or model.record.cluster_id == ""
    ):
        return context
    if leader_ended(model, state.leader):
        return context  # followers would forward requests to the dead leader, and never answer
    if context.now < view.ask_at:
        return context.wake_by(view.ask_at)
    listing = view.listing
    if listing is None or context.now >= view.look_at:
        return ask_for_the_list(context, state)
    context = context.wake_by(view.look_at)
    if listing.cluster_id != model.record.cluster_id:
        return context  # another cluster's list; a finding says so
    change = model.record.change
    if not state.serving:
        return _let_go(context, change, listing, state)
    if listing.refusal:
        return context  # etcd would refuse any change, too; a finding says so
    if change is not None:
        return finish(context, change, listing, state)
    due = next_change(model, state, context.now)
    if isinstance(due, Repair) and due.member is not None and (due.planned or due.member.corrupt):
        handing = hand_over_first(context, due.member, state)
        if handing is not None:
            return handing
    if not (isinstance(due, Repair) and _removes_the_living(model, due)):
        # A rollout waits for a backup, too.
        context = context if model.record.rollout is not None else wait_no_more(context)
    elif due.member is not None:
        context, waits = wait_for_backup(context, due.member, state)
        if waits:
            return context
    if isinstance(due, Place | Invitation):
        context, waits = compare_before_adding(context)
        if waits:
            return context
    match due:
        case Repair():
            return _start(context, due)
        case Place():
            return _add(context, due, state)
        case Invitation():
            return _invite(context, due, state)
        case Blocked(until=float(until)):
            return context.wake_by(until)
        case None if (member := next_to_end(model, state, context.now)) is not None:
            return hand_over_first(context, member, state) or end_task(context, member)
        case _:
            return context


def _removes_the_living(model: Model, repair: Repair) -> bool:
    """Whether `repair` removes a voter that may be alive, and whose data is not kept."""
    member = repair.member
    return (
        repair.kind is ChangeKind.REMOVE
        and member is not None
        and member.step is Step.VOTER
        and not (repair.planned or member.corrupt)
        and not model.ended(member)
    )


def _shortened(model: Model, state: Assessment, now: float) -> bool:
    """Whether etcd commits although fewer voters agree than a quorum of the record, and all others
    are dead or silent: so etcd's list may be shorter than the record, as after a removal whose
    answer was lost."""
    rest = [m for m in voters(model.record) if m.name not in state.agreeing]
    gone = all(model.ended(m) or silent_for(model, m, now) for m in rest)
    return bool(state.agreeing) and gone and progressing(model, now)


def _let_go(
    context: Context, change: Change | None, listing: MemberList, state: Assessment
) -> Context:
    """Take members off the record that are not on the list.  Nothing is requested, except to
    complete a promotion that would block that."""
    if change is not None and change.kind is ChangeKind.ADD:
        newcomer = context.model.record.member(change.member)
        if newcomer is None or listing.at(newcomer.peer_url) is not None:
            return context
        return forget(context.update(places={}), newcomer)
    if change is not None:
        off = change.kind is ChangeKind.REMOVE and listing.entry(change.id) is None
        blocks = change.kind is ChangeKind.PROMOTE and vanished(context.model.record, listing)
        return finish(context, change, listing, state) if off or blocks else context
    repair = vanished(context.model.record, listing)
    return context if repair is None else _start(context, repair)


def place_wanted(model: Model, now: float) -> bool:
    """Whether an offer would be used at once for a new member.

    Offers are not requested earlier, as other frameworks can't use what this one holds.
    """
    healing = model.phase in ("healthy", "degraded", "reconfiguring")
    if model.pause(now) is not None:
        return False
    return healing and now >= model.attempts.until and lacks_member(model, assess(model, now))


# Starting a change


def _start(context: Context, repair: Repair) -> Context:
    """Record the change; `finish` requests it."""
    record = context.model.record
    change = Change(
        kind=repair.kind,
        member=repair.member.name if repair.member else "",
        id=repair.id,
        generation=record.generation,
        planned=repair.planned,
    )
    context = context.update_record(change=change)
    if repair.member is not None and repair.kind is ChangeKind.REMOVE:
        context = context.update_member(advance(repair.member, "removal_begun"))
    view = evolve(context.model.membership, failures=0, failure="", unsettled_since=None)
    context = context.update(membership=view, handover=HandoverView())
    listing = view.listing
    assert listing is not None
    return finish(context, change, listing, assess(context.model, context.now))


def _add(context: Context, place: Place, state: Assessment) -> Context:
    """Add a learner at `place`."""
    model, record = context.model, context.model.record
    member = new_learner(place, record.next_member, record.generation, model.settings)
    member = with_launch_tls(member, record, model.settings)
    context = context.update_record(next_member=record.next_member + 1)
    return _begin_to_add(context.update(places={member.name: place}), member, state)


def _invite(context: Context, invited: Invitation, state: Assessment) -> Context:
    """Add a learner that the operator will start outside."""
    member = outsider(invited.name, (invited.peer_url,), context.model.record.generation)
    return _begin_to_add(context.update_move(invited=None), member, state)


def _begin_to_add(context: Context, member: Member, state: Assessment) -> Context:
    """Record `member` and the change, and request it."""
    model, record = context.model, context.model.record
    change = Change(kind=ChangeKind.ADD, member=member.name, generation=record.generation)
    context = context.update_record(members=(*record.members, member), change=change).update(
        membership=evolve(model.membership, failures=0, failure="", unsettled_since=None)
    )
    return ask_to_add(context, member, state)
