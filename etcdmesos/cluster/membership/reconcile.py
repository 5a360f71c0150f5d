"""This planner changes etcd's membership until the target number of voters serve.

It makes one change at a time, and starts from etcd's member list as confirmed by a quorum.  A
change is saved in the record before it is requested, so that another scheduler can complete it.
Only the list shows whether the change took place, so it is read again after any answer.  No change
is started in etcd while no quorum serves.
"""

from attrs import evolve

from etcdmesos.cluster.backups.before_changes import reset_backup_wait, wait_for_backup
from etcdmesos.cluster.corruption.schedule import compare_before_change
from etcdmesos.cluster.membership.absence import start_join_timer
from etcdmesos.cluster.membership.changes import (
    continue_change,
    request_add_learner,
    request_member_list,
)
from etcdmesos.cluster.membership.client_drain import drains_before_removal
from etcdmesos.cluster.membership.next_change import (
    Blocked,
    NextChange,
    next_change,
    should_add_learner,
)
from etcdmesos.cluster.membership.planned_restart import (
    next_member_to_stop,
    planned_restart_blocker,
    stop_for_restart,
)
from etcdmesos.cluster.membership.planned_work import wait_for_handover
from etcdmesos.cluster.membership.removal import remove_from_record
from etcdmesos.cluster.membership.replacement import Repair, unlisted_member_removal
from etcdmesos.cluster.migration.members import new_external_member
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.health import (
    Assessment,
    assess,
    can_elect_leader,
    fresh_view,
    is_serving_or_leader,
    progressing,
)
from etcdmesos.cluster.queries.members import leader_ended, refuses_status, seconds_silent, statuses
from etcdmesos.cluster.queries.quorum import learner, voters
from etcdmesos.cluster.queries.replication import serves_unseen
from etcdmesos.cluster.queries.tls_mode import with_launch_tls
from etcdmesos.cluster.state.commands import OfMembership
from etcdmesos.cluster.state.migration import Invitation
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.phases import REPAIR_PHASES
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import (
    BY_NO_ANSWER,
    ChangeKind,
    Member,
    MembershipChange,
    Step,
    task_number,
)
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.storage.agent_operations import check_agents
from etcdmesos.cluster.tasks.launch import new_learner
from etcdmesos.etcd.members import MemberList
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def plan_membership(context: Context) -> Context:
    """Read etcd's member list if needed, continue the current change, or start the next one."""
    state = assess(context.model, context.now)
    context = _track_cut_off_voters(_track_learner_start(context), state)
    context = _mark_unreachable_first_members(context, state)
    updated = _plan_membership_step(context, state)
    old_change = context.model.record.change
    new_change = updated.model.record.change
    member_removed = len(updated.model.record.members) < len(context.model.record.members)
    if old_change == new_change and not member_removed:
        # No change began or ended.  Check the phase again only if a client drain has just begun.
        was_draining = drains_before_removal(context.model, context.now)
        drain_began = not was_draining and drains_before_removal(updated.model, context.now)
        return updated.check_again() if drain_began else updated
    if new_change is None:
        # The change is over.  Save that first, and begin the next one in a step of its own.
        updated = updated.wake_by(context.now + NEXT_STEP_DELAY)
    return updated.check_again()


def _track_learner_start(context: Context) -> Context:
    """Start the join timeout of a learner that an earlier scheduler launched."""
    joining = learner(context.model.record)
    if joining is None or joining.step is Step.ADDING:
        return context
    started = context.model.member_view(joining.name).joining_since is not None
    return context if started else start_join_timer(context, joining.name)


def _track_cut_off_voters(context: Context, state: Assessment) -> Context:
    """Track since when each voter has been cut off from the quorum that serves.

    Without such a quorum no voter counts as cut off, because members that merely lost their quorum
    must not be replaced.  During an election, the timers keep running for the voters that were
    already cut off and still do not answer.
    """
    for member in context.model.record.members:
        since = _cut_off_since(context.model, member, state, context.now)
        context = context.update_member_view(member.name, disconnected_since=since)
    return context


def _cut_off_since(model: Model, member: Member, state: Assessment, now: float) -> float | None:
    """Return since when `member` has been a voter outside the serving quorum, or None."""
    since = model.member_view(member.name).disconnected_since
    if not state.serving:
        still_silent = since is not None and fresh_view(model, member, now) is None
        return since if still_silent and can_elect_leader(model, now) else None
    # A member that refuses to report its status may still serve.
    may_serve = is_serving_or_leader(member, state) or refuses_status(model, member)
    if may_serve or member not in voters(model.record):
        return None
    # Silence is noticed only after the probe timeout, so backdate a new timer by up to that.
    silent_for = min(seconds_silent(model, member, now), model.settings.probe_patience)
    return now - silent_for if since is None else since


def _mark_unreachable_first_members(context: Context, state: Assessment) -> Context:
    """Mark a voter for replacement while it works with its peers, but has never answered a probe.

    A first member is a voter without being promoted, so this happens if its agent has a firewall.
    Its vote counts, so it stays while no agent has room for its replacement.
    """
    model, now = context.model, context.now
    for member in voters(model.record):
        if member.replace_reason == BY_NO_ANSWER and member.name in state.agreeing:
            context = context.update_member(evolve(member, replace_reason=""))
        if member.replace_reason or member.restart_reason or not _stays_hidden(model, member, now):
            continue
        if member.id != state.leader:
            context = context.update_member(evolve(member, replace_reason=BY_NO_ANSWER))
        elif task_number(member.tasks[-1].id) == 1 and not planned_restart_blocker(
            model.record, member
        ):
            # Promotions and leader transfers need a connection to the leader.  So restart it once:
            # etcd hands over the leadership when it stops.
            context = context.update_member(evolve(member, restart_reason=BY_NO_ANSWER))
    return context


def _stays_hidden(model: Model, member: Member, now: float) -> bool:
    """Return whether a voter that was never seen serving works, but is silent for too long."""
    if member.step is not Step.JOINING or not assess(model, now).serving:
        return False
    timed_out = seconds_silent(model, member, now) >= model.settings.member_timeout
    is_healthy = any(status.healthy for status in statuses(model, member) if not status.dead)
    return timed_out and is_healthy and serves_unseen(model, member, now)


def _plan_membership_step(context: Context, state: Assessment) -> Context:
    """Read etcd's member list if it is stale, or else continue or start one change."""
    model = context.model
    view = context.model.membership
    # Only one command that reads or changes the member list may run at a time.
    if model.under_way(OfMembership):
        return context
    if not state.serving and not _list_may_be_shorter(model, state, context.now):
        return context
    if model.record.cluster_id == "":
        return context  # a member list could not be verified as this cluster's
    if leader_ended(model, state.leader):
        return context  # followers would forward requests to the dead leader, and never answer
    if context.now < view.next_request_at:
        return context.wake_by(view.next_request_at)
    listing = view.member_list
    if listing is None or context.now >= view.next_list_at:
        return request_member_list(context, state)
    context = context.wake_by(view.next_list_at)
    if listing.cluster_id != model.record.cluster_id:
        return context  # the list is another cluster's, which the status reports
    change = model.record.change
    if not state.serving:
        # The list may be shorter than the record, which would explain the missing quorum.
        return _forget_unlisted_members(context, change, listing, state)
    if listing.refusal:
        return context  # etcd denied access and would refuse any change, which the status reports
    if change is not None:
        return continue_change(context, change, listing, state)
    return _start_next_change(context, state)


def _start_next_change(context: Context, state: Assessment) -> Context:
    """Prepare and start the membership change that is due, or else a planned restart.

    A `Repair` removes or promotes a member.  A `Placement` adds one on Mesos, and an `Invitation`
    one outside Mesos.  Each preparation below may postpone the change to a later step.
    """
    model = context.model
    upcoming = next_change(model, state, context.now)
    if isinstance(upcoming, Repair):
        context, must_wait = _prepare_removal(context, upcoming)
        if must_wait:
            return context

    # Take a backup before discarding the data of a voter that may still run.
    if isinstance(upcoming, Repair) and _removes_possibly_live_voter(model, upcoming):
        assert upcoming.member is not None
        context, must_wait = wait_for_backup(context, upcoming.member, state)
        if must_wait:
            return context
    elif model.record.rollout is None:
        # This change needs no backup.  Clear the wait for one, unless a rollout may be using it.
        context = reset_backup_wait(context)

    # First check that the members' data is equal, because a new member copies the leader's, and
    # fewer than three members cannot outvote a corrupt one.
    is_planned = isinstance(upcoming, Repair) and upcoming.planned
    if isinstance(upcoming, Placement | Invitation) or (is_planned and len(state.agreeing) <= 3):
        context, must_wait = compare_before_change(context)
        if must_wait:
            return context
    return _start_prepared_change(context, upcoming, state)


def _prepare_removal(context: Context, repair: Repair) -> tuple[Context, bool]:
    """Move the leadership away from a healthy or corrupt member before `repair` removes it.

    A healthy member is also drained.  Return the context, and whether the repair must wait.
    """
    member = repair.member
    if member is None or not (repair.planned or member.corrupt):
        return context, False
    # Wait before the change is saved, so that a failure meanwhile is repaired as usual.
    return wait_for_handover(context, member, drain=repair.planned)


def _start_prepared_change(context: Context, upcoming: NextChange, state: Assessment) -> Context:
    """Start `upcoming`: a removal or promotion, or adding a learner on Mesos or outside it.

    If it is blocked, wait.  If it is None, no change is needed, so start any planned restart.
    """
    match upcoming:
        case Repair():
            return _start_repair(context, upcoming)
        case Placement():
            context, must_wait = check_agents(context, [upcoming])
            return context if must_wait else _add_learner(context, upcoming, state)
        case Invitation():
            return _add_external_learner(context, upcoming, state)
        case Blocked(until=float(until)):
            return context.wake_by(until)
        case None if (member := next_member_to_stop(context.model, state, context.now)) is not None:
            return _start_restart(context, member, state)
        case _:
            return context


def _start_restart(context: Context, member: Member, state: Assessment) -> Context:
    """Move the leadership and the clients away from `member`, and then stop it."""
    context, must_wait = wait_for_handover(context, member, drain=member.name in state.agreeing)
    return context if must_wait else stop_for_restart(context, member)


def _removes_possibly_live_voter(model: Model, repair: Repair) -> bool:
    """Return whether `repair` removes a failed voter that may still run, and discards its data."""
    member = repair.member
    return (
        repair.kind is ChangeKind.REMOVE
        and member is not None
        and member.step is Step.VOTER
        # A `planned` removal is that of a healthy member that is no longer needed.
        and not (repair.planned or member.corrupt)
        and not model.has_exited(member)
    )


def _list_may_be_shorter(model: Model, state: Assessment, now: float) -> bool:
    """Return whether etcd's member list may have fewer voters than the record.

    That happens when the answer to a removal is lost.  The caller has found that no quorum of the
    record's voters serves.  If the others are down and etcd still commits, its quorum is smaller.
    """
    serving_voters = state.agreeing  # they agree on the leader and the term
    other_voters = [m for m in voters(model.record) if m.name not in serving_voters]
    others_are_down = all(
        model.has_exited(m) or seconds_silent(model, m, now) for m in other_voters
    )
    return bool(serving_voters) and others_are_down and progressing(model, now)


def _forget_unlisted_members(
    context: Context, change: MembershipChange | None, listing: MemberList, state: Assessment
) -> Context:
    """Remove from the record the members that etcd does not list, while no quorum seems to serve.

    Such members still count towards the quorum that the scheduler expects.  Only one membership
    change runs at a time, so a pending `change` must be given up or completed first.
    """
    record = context.model.record
    if change is None:
        # etcd already lacks the member, so this removal sends it no request.
        repair = unlisted_member_removal(record, listing)
        return context if repair is None else _start_repair(context, repair)
    if change.kind is ChangeKind.ADD:
        # Give up a pending addition if etcd does not list the new member.
        newcomer = record.member(change.member)
        if newcomer is not None and listing.by_peer_url(newcomer.peer_url) is None:
            return remove_from_record(context.update(placements={}), newcomer)
        return context
    is_applied = change.kind is ChangeKind.REMOVE and listing.by_id(change.id) is None
    if is_applied or unlisted_member_removal(record, listing):
        # Complete the change, or cancel it if it is no longer safe, so that it holds up no removal.
        return continue_change(context, change, listing, state)
    return context


def wants_offers_for_new_member(model: Model, now: float) -> bool:
    """Return whether an offer would be used at once for a new member.

    Offers are not requested earlier, because other frameworks cannot use what this one holds.
    """
    phase_allows_adding = model.phase in REPAIR_PHASES
    if model.active_pause(now) is not None:
        return False
    return (
        phase_allows_adding
        # The backoff after a failed addition is over.
        and now >= model.add_attempts.until
        and should_add_learner(model, assess(model, now), now)
        and not members_disagree(model)
    )


def _start_repair(context: Context, repair: Repair) -> Context:
    """Save a removal or promotion in the record as the current change, and request it."""
    record = context.model.record
    change = MembershipChange(
        kind=repair.kind,
        member=repair.member.name if repair.member else "",
        id=repair.id,
        generation=record.generation,
        planned=repair.planned,
    )
    context = context.update_record(change=change)
    if repair.member is not None and repair.kind is ChangeKind.REMOVE:
        context = context.update_member(advance_member(repair.member, "removal_begun"))
    # Failed requests and leader transfers are counted per change.
    view = evolve(
        context.model.membership,
        failures=0,
        failure="",
        too_early_since=None,
        repair_reason=repair.why,
    )
    transfer = evolve(context.model.leader_transfer, tries=0, done_at=None)
    context = context.update(membership=view, leader_transfer=transfer)
    listing = view.member_list
    assert listing is not None
    return continue_change(context, change, listing, assess(context.model, context.now))


def _add_learner(context: Context, placement: Placement, state: Assessment) -> Context:
    """Start adding a new learner that will run at `placement`."""
    model = context.model
    record = context.model.record
    member = new_learner(placement, record.next_member, record.generation, model.settings)
    member = with_launch_tls(member, record, model.settings)
    context = context.update_record(next_member=record.next_member + 1)
    return _start_addition(context.update(placements={member.name: placement}), member, state)


def _add_external_learner(context: Context, invitation: Invitation, state: Assessment) -> Context:
    """Start adding a learner that runs outside Mesos, and whose etcd the operator will start."""
    member = new_external_member(
        invitation.name, (invitation.peer_url,), context.model.record.generation
    )
    return _start_addition(context.update_move(invited=None), member, state)


def _start_addition(context: Context, member: Member, state: Assessment) -> Context:
    """Save `member` and its addition in the record, and ask etcd to add it."""
    model = context.model
    record = context.model.record
    change = MembershipChange(kind=ChangeKind.ADD, member=member.name, generation=record.generation)
    context = context.update_record(members=(*record.members, member), change=change).update(
        membership=evolve(model.membership, failures=0, failure="", too_early_since=None)
    )
    return request_add_learner(context, member, state)
