"""What etcd members say of themselves, and quorums of what they commit."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.health.probes import next_moment, next_probe_at
from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.membership.absence import missed_anew
from etcdmesos.cluster.membership.replacement import strangers
from etcdmesos.cluster.migration.members import as_listed
from etcdmesos.cluster.queries.health import assess, serves, serves_others
from etcdmesos.cluster.queries.members import external_members, reachable_members
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.growth import Growth
from etcdmesos.cluster.state.model import Context, MemberView, ProgressView, without
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.etcd.members import MemberHealth, MemberList
from etcdmesos.statemachine.context import event_of


def take_health(context: Context) -> Context:
    """Keep what a member says of itself; note what must not be forgotten in the record."""
    event = event_of(context, e.MemberProbed)
    member = context.model.record.member(event.member)
    if member is None:
        return context
    view = context.model.view(event.member)
    seen = MemberView(
        latest=event.health,
        latest_at=context.now,
        moved_at=context.now if _moved(view, event.health) else view.moved_at,
        leaderless_since=_leaderless_since(view, event.health, context.now),
        previous=view.latest,
        probe_at=next_probe_at(context.model, event.member, context.now),
        growth=_growth(view, event.health, context.now),
        disk=view.disk.seeing(event.fsyncs, context.now) if event.fsyncs else view.disk,
    )
    context = context.update(views={**context.model.views, event.member: seen})
    if event.member in context.model.lost_at and member in reachable_members(context.model):
        context = context.update(lost_at=without(context.model.lost_at, event.member))
    if event.member in context.model.apart_since:
        context = _note_return(context, member)
    if serves(context.model.record, event.health):
        terms = context.model.terms.seeing(event.health.term, context.now)
        context = context.update(terms=terms)
    return _note_serving(context, member, event.health)


def _note_return(context: Context, member: Member) -> Context:
    """One that is with the others again is not missed any more; nor later, if nobody looks now."""
    if not serves_others(member, assess(context.model, context.now)):
        return context
    return missed_anew(context, member.name)


def _moved(view: MemberView, health: MemberHealth) -> bool:
    """Whether it applies what is committed; one that was silent is given a new start."""
    latest = view.latest
    return (
        latest is None
        or view.failing_since is not None
        or health.applied_index != latest.applied_index
    )


def _growth(view: MemberView, health: MemberHealth, now: float) -> Growth:
    """A member that is still joining copies data, which is not growth."""
    return view.growth.seeing(health.db_size_in_use, now) if health.serving_voter else view.growth


def _leaderless_since(view: MemberView, health: MemberHealth, now: float) -> float | None:
    if health.leader:
        return None
    return now if view.leaderless_since is None else view.leaderless_since


def _note_serving(context: Context, member: Member, health: MemberHealth) -> Context:
    """A serving voter makes the cluster one that has served: never to be bootstrapped empty
    again."""
    model = context.model
    if model.record.cluster_id not in ("", health.cluster_id):
        return context
    if model.record.restore is not None:
        return context  # announced once it is verified
    if health.serving_voter and member.step is not Step.REMOVING:
        known = (member.id, member.role, member.step, member.etcd_version)
        if known != (health.member_id, Role.VOTER, Step.VOTER, health.version):
            voter = advance(member, "seen_voting")
            context = context.update_member(
                evolve(voter, id=health.member_id, etcd_version=health.version)
            )
        if not model.record.served:
            context = context.update_record(served=True)
    # Also of one without a leader: it may be all that is left of a cluster that nobody saw serve.
    if context.model.record.served and not model.record.cluster_id:
        context = context.update_record(cluster_id=health.cluster_id)
    due = context.now - model.revision_saved_at >= model.settings.revision_interval
    if due and health.revision > model.record.highest_revision:
        context = context.update_record(highest_revision=health.revision)
        context = context.update(revision_saved_at=context.now)
    return context


def take_progress(context: Context) -> Context:
    """A quorum committed a proposal."""
    event = event_of(context, e.ProgressMade)
    seen = ProgressView(
        made_at=context.now,
        probe_at=next_probe_at(context.model, "", context.now),
        made_by=event.member,
        user_token=event.user_token,
    )
    return context.update(progress=seen)


def _note_foreign_voters(context: Context, members: MemberList) -> Context:
    """Voters that are none of ours take part in every quorum, also when nobody can ask any more."""
    record = context.model.record
    foreign = tuple(entry.id for entry in strangers(record, members) if not entry.learner)
    if members.cluster_id != record.cluster_id or foreign == record.foreign_voters:
        return context
    return context.update_record(foreign_voters=foreign)


def _note_outsiders(context: Context, members: MemberList) -> Context:
    """Where members outside serve; of one that has just started, the time to catch up begins."""
    for member in external_members(context.model.record):
        entry = members.entry(member.id)
        if entry is None or members.cluster_id != context.model.record.cluster_id:
            continue
        listed = as_listed(member, entry)
        if listed.step is not member.step:
            context = context.update(joining_since={member.name: context.now})
        context = context.update_member(listed)
    return context


def take_listing(context: Context) -> Context:
    """Keep etcd's member list, as a quorum has it."""
    members = event_of(context, e.MembersListed).members
    context = _note_outsiders(_note_foreign_voters(context, members), members)
    known, settings = context.model.membership, context.model.settings
    joining = learner(context.model.record)
    # Whoever is started outside is seen here first.
    soon = joining is not None and joining.outside is not None and not joining.client_url
    interval = settings.probe_interval if soon else settings.membership_interval
    ours = members.cluster_id == context.model.record.cluster_id
    view = evolve(
        known,
        listing=members,
        cluster_version=(ours and members.cluster_version) or known.cluster_version,
        look_at=next_moment(context.now, interval),
        failure=known.failure if known.failures or known.unsettled_since is not None else "",
    )
    return context.update(membership=view)
