"""These actions apply etcd's responses: health probes, test writes and the member list."""

from attrs import evolve

from etcdmesos.cluster.health.measurements import measure_performance
from etcdmesos.cluster.health.probes import next_multiple_of_interval, next_probe_at
from etcdmesos.cluster.health.replication import apply_leader_report
from etcdmesos.cluster.membership.absence import reset_absence_timer, start_join_timer
from etcdmesos.cluster.membership.replacement import foreign_entries
from etcdmesos.cluster.migration.members import updated_from_member_list
from etcdmesos.cluster.queries.health import assess, is_serving_or_leader, serves
from etcdmesos.cluster.queries.members import (
    external_members,
    reachable_members,
    seconds_silent,
    statuses,
)
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.queries.stale_record import is_newer_than_record, member_name
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.growth import Growth
from etcdmesos.cluster.state.model import Context, WriteProbeView
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.etcd.members import MemberHealth, MemberList
from etcdmesos.statemachine.context import event_of


def handle_member_probed(context: Context) -> Context:
    """Store a member's answer to a health probe, and save the IDs, version and revision in it."""
    event = event_of(context, e.MemberProbed)
    member = context.model.record.member(event.member)
    if member is None:
        return context
    view = context.model.member_view(event.member)
    health = event.health
    if health.database_blocked and view.latest is not None:
        health = evolve(health, alarms=view.latest.alarms)  # they could not be read
    context = measure_performance(context, member, event).update_member_view(
        member.name,
        failing_since=None,
        failure="",
        refusal="",
        failure_kind=FailureKind.OTHER,
        latest=health,
        latest_at=context.now,
        leaderless_since=_leaderless_since(view, event.health, context.now),
        previous=view.latest,
        open_files=event.open_files or view.open_files,
        next_probe_at=next_probe_at(context.model, event.member, context.now),
        growth=_updated_growth(view, event.health, context.now),
    )
    context = apply_leader_report(context, event)
    # The member has answered, so stop the timers that count how long it has been away.
    if view.lost_at is not None and member in reachable_members(context.model):
        context = context.update_member_view(member.name, lost_at=None)
    if view.disconnected_since is not None:
        context = _reset_absence_if_rejoined(context, member)
    if serves(context.model.record, event.health):
        # Track the rises of this cluster's raft term, which show how often it holds elections.
        terms = context.model.terms.with_term(event.health.term, context.now)
        context = context.update(terms=terms)
    return _save_probe_facts(context, member, event.health)


def _reset_absence_if_rejoined(context: Context, member: Member) -> Context:
    """Reset the absence timer of a member that serves with the quorum again.

    A member that stays absent for too long is replaced.  In some phases no planner checks or resets
    the timer, so it is reset here.  Otherwise a later absence would count from the start of this
    one, and the member would be replaced too early.
    """
    if not is_serving_or_leader(member, assess(context.model, context.now)):
        return context
    return reset_absence_timer(context, member.name)


def _updated_growth(view: MemberView, health: MemberHealth, now: float) -> Growth:
    """Return the member's database growth with the size in `health` added as a sample.

    A member that is still joining is skipped: it copies existing data, which is not growth.
    """
    if not health.is_serving_voter:
        return view.growth
    return view.growth.with_sample(health.db_size_in_use, now)


def _leaderless_since(view: MemberView, health: MemberHealth, now: float) -> float | None:
    """Return since when the member has reported no leader, or None if it has one."""
    if health.leader:
        return None
    return now if view.leaderless_since is None else view.leaderless_since


def _save_probe_facts(context: Context, member: Member, health: MemberHealth) -> Context:
    """Save what a probe proves: the member's ID and version, the cluster's ID, and its revision.

    Once a voter serves clients, `served` is saved, so that no empty cluster replaces this one.
    """
    model = context.model
    if model.record.cluster_id and model.record.cluster_id != health.cluster_id:
        return context  # The answer comes from another cluster.
    if model.record.restore is not None:
        return context  # A restored cluster is recorded only after it has been verified.
    if health.is_serving_voter and member.step is not Step.REMOVING:
        context = _save_as_voter(context, member, health)
        if not model.record.served:
            context = context.update_record(served=True)
    # Accept the cluster ID even from a member without a leader.  It may be the last member of a
    # cluster that no probe ever saw serving.
    if context.model.record.served and not model.record.cluster_id:
        context = context.update_record(cluster_id=health.cluster_id)
    save_due = context.now - model.revision_saved_at >= model.settings.revision_interval
    if save_due and health.revision > model.record.highest_revision:
        context = context.update_record(highest_revision=health.revision)
        context = context.update(revision_saved_at=context.now)
    return context


def _save_as_voter(context: Context, member: Member, health: MemberHealth) -> Context:
    """Record `member` as a voter, with the ID and version that it reported in `health`."""
    recorded = (member.id, member.role, member.step, member.etcd_version)
    if recorded == (health.member_id, Role.VOTER, Step.VOTER, health.version):
        return context
    voter = advance_member(member, "seen_voting")
    return context.update_member(evolve(voter, id=health.member_id, etcd_version=health.version))


def handle_progress_made(context: Context) -> Context:
    """Record that a quorum has committed the scheduler's test write, and schedule the next one."""
    event = event_of(context, e.ProgressMade)
    # An empty member name selects the schedule of the test write.
    progress = WriteProbeView(
        committed_at=context.now,
        next_probe_at=next_probe_at(context.model, member="", now=context.now),
        committed_via=event.member,
        user_token=event.user_token,
    )
    return context.update(write_probe=progress)


def _save_foreign_voters(context: Context, listing: MemberList) -> Context:
    """Save the IDs of the voters in etcd's member list that are not members in the record.

    They count towards every quorum, and the list can no longer be read once quorum is lost.
    """
    record = context.model.record
    foreign_ids = tuple(entry.id for entry in foreign_entries(record, listing) if not entry.learner)
    if listing.cluster_id != record.cluster_id or foreign_ids == record.foreign_voters:
        return context
    return context.update_record(foreign_voters=foreign_ids)


def _skip_removed_names(context: Context, listing: MemberList) -> Context:
    """Never reuse the name of a member that an outdated record lacked: its task may yet return."""
    earlier = context.model.membership.member_list or listing
    for name in {m.name for m in earlier.members} - {m.name for m in listing.members}:
        if member_name(name) == name and is_newer_than_record(context.model.record, name):
            context = context.update_record(next_member=int(name.removeprefix("etcd-")) + 1)
    return context


def _save_ids_of_silent_members(context: Context, listing: MemberList) -> Context:
    """Save the IDs of first members that serve according to their executors, but answer no probe.

    Such a member may be behind a firewall.  Its peers can show that it works, but only by its ID.
    """
    model = context.model
    if listing.cluster_id != model.record.cluster_id:
        return context
    for member in model.record.members:
        if member.id or not seconds_silent(model, member, context.now):
            continue
        entry = listing.by_peer_url(member.peer_url)
        if entry is not None and any(status.healthy for status in statuses(model, member)):
            context = context.update_member(evolve(member, id=entry.id))
    return context


def _update_external_members(context: Context, listing: MemberList) -> Context:
    """Copy the URLs of external members from etcd's member list into the record.

    If an external member has just started, its timeout for catching up begins now.
    """
    for member in external_members(context.model.record):
        entry = listing.by_id(member.id)
        if entry is None or listing.cluster_id != context.model.record.cluster_id:
            continue
        updated = updated_from_member_list(member, entry)
        just_started = updated.step is not member.step
        if just_started:
            context = start_join_timer(context, member.name)
        context = context.update_member(updated)
    return context


def handle_members_listed(context: Context) -> Context:
    """Keep etcd's member list, which a quorum has confirmed, and schedule the next read."""
    listing = event_of(context, e.MembersListed).members
    context = _skip_removed_names(_save_foreign_voters(context, listing), listing)
    context = _save_ids_of_silent_members(context, listing)
    context = _update_external_members(context, listing)
    view = context.model.membership
    interval = _member_list_interval(context)
    cluster_version = view.cluster_version
    if listing.cluster_id == context.model.record.cluster_id and listing.cluster_version:
        cluster_version = listing.cluster_version
    # Keep the error of a failed membership change, but clear that of a failed read.
    # `too_early_since` is set while etcd refuses a change because members have only just connected.
    change_has_failed = view.failures > 0 or view.too_early_since is not None
    new_view = evolve(
        view,
        member_list=listing,
        cluster_version=cluster_version,
        next_list_at=next_multiple_of_interval(context.now, interval),
        failure=view.failure if change_has_failed else "",
    )
    return context.update(membership=new_view)


def _member_list_interval(context: Context) -> float:
    """Return the seconds between two reads of etcd's member list."""
    settings = context.model.settings
    joining = learner(context.model.record)
    # Only this list shows when an external learner has started, so read it more often until then.
    awaits_external = joining is not None and joining.is_external and not joining.client_url
    return settings.probe_interval if awaits_external else settings.membership_interval
