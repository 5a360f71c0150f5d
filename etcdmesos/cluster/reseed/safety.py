"""Could the old cluster still serve beside a new one?

A reseed starts a new cluster from one survivor.  If the old cluster could still commit writes,
somewhere out of reach, clients would write to two clusters, and the writes to one of them would be
lost.  So what must hold before a seed starts: the old cluster can never commit anything again.

It commits only with a quorum of its voters.  A voter can't vote if it is dead, or if its executor
has confirmed that etcd is stopped and will stay so ("held").  If all other voters together are
fewer than a quorum, it is proven that no second cluster can serve (`proven`).  For example, of
three voters two must be dead or held; the third alone decides nothing.

A membership change may have been under way when quorum was lost, and nobody knows whether etcd
carried it out.  So the count must be right for the voters before the change and after it
(`configurations`).

Only sets of members' names and arithmetic; nothing about time, tasks or orders.  A member that
somebody else added is called "member <etcd's id>".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.cluster.health.assessment import (
    fresh_view,
    has_quorum,
    leader_ended,
    memoised,
    progressing,
    refuses,
    statuses,
    voters,
    writes_stopped_at,
)
from etcdmesos.cluster.reseed.members import dead, in_reach
from etcdmesos.cluster.state.model import Context, MemberView, Model, QuorumWatch
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Record
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import ALIVE, TaskState

Configuration = frozenset[str]
"""The names of the voters in one configuration of raft."""


@memoised
def configurations(record: Record) -> tuple[Configuration, ...]:
    """Every configuration that may be in force: the recorded one before and after the change under
    way.

    Learners have no vote.  Changes that somebody else made after the list was last read are not
    known.
    """
    recorded = frozenset(member.name for member in voters(record))
    foreign = frozenset(_stranger(member_id) for member_id in record.foreign_voters)
    return tuple(sorted(set(_around(recorded | foreign, record.change)), key=sorted))


def _stranger(member_id: str) -> str:
    return f"member {member_id}"


def _around(voting: Configuration, change: Change | None) -> Iterable[Configuration]:
    """The voters before and after `change`; `voting` is one of the two."""
    if change is None or change.kind is ChangeKind.ADD:
        return (voting,)
    subject = {change.member or _stranger(change.id)}
    if change.kind is ChangeKind.PROMOTE:
        return (voting - subject, voting | subject)
    return (voting, voting - subject)


def proven(possible: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]) -> bool:
    """Whether no second cluster can serve: in every configuration, the voters that are neither dead
    nor held are fewer than a quorum."""
    return all(not has_quorum(len(one - dead - held), len(one)) for one in possible)


def may_still_serve(
    possible: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]
) -> tuple[str, ...]:
    """The voters that are neither dead nor held, sorted."""
    return tuple(sorted(frozenset().union(*possible) - dead - held))


# Is quorum lost, and since when?
#
# A reseed is the last resort, so a loss must not be mistaken: a scheduler that is merely cut off
# from the members sees no answers either.  So three signals have to agree: no surviving member
# reports a leader, no write is committed, and Mesos, which gets its reports by another path than
# the probes, says that no quorum of voters is healthy.


@memoised
def quorum_gone(model: Model, now: float) -> bool:
    """Whether the cluster has served, and there is no sign that a quorum still does."""
    record = model.record
    if not record.served or _leader_reported(model, now):
        return False
    # Too many are proven to have ended; writes committed before that mean nothing.
    if proven(configurations(record), dead(model), frozenset()):
        return True
    committed = progressing(model, now) or _learner_follows(model, now)
    # Whoever refuses to report its status may have a leader.
    refused = any(refuses(model, member) for member in record.members)
    return not committed and not _well_by_mesos(model) and not refused


def _leader_reported(model: Model, now: float) -> bool:
    """Whether a surviving voter names a leader that may be alive.

    Learners do not count: they never stand for election, so they name the last leader for ever
    (raft's promotable()).
    """
    return any(
        word.leader and not word.learner and not leader_ended(model, word.leader)
        for _, word in _reports(model, now)
    )


def _learner_follows(model: Model, now: float) -> bool:
    """Whether a learner has heard of new commits between its last two probes: so there is a
    leader."""
    return any(
        word.learner and view.previous and word.commit_index > view.previous.commit_index
        for view, word in _reports(model, now)
    )


def _reports(model: Model, now: float) -> Iterator[tuple[MemberView, MemberHealth]]:
    """The last status of each member that answers, and belongs to this cluster."""
    for member in model.record.members:
        view = fresh_view(model, member, now)
        if view is None or view.latest is None or view.failing_since is not None:
            continue
        if model.record.cluster_id in ("", view.latest.cluster_id):
            yield view, view.latest


def _well_by_mesos(model: Model) -> bool:
    """Whether a quorum of some configuration is running and, as far as its executors know,
    healthy."""
    # While no member has ever answered a probe, silence says nothing.  One that is starting may
    # serve already, and its TASK_RUNNING be on the way.  After a loss, only that ends it.
    unseen = not (model.record.cluster_id or model.record.quorum_lost_at)
    runs_well = _may_run_well if unseen else _runs_well
    unwell = frozenset(m.name for m in model.record.members if not runs_well(model, m))
    return any(has_quorum(len(one - unwell), len(one)) for one in configurations(model.record))


def _runs_well(model: Model, member: Member) -> bool:
    return any(
        status.state is TaskState.RUNNING and status.healthy is not False
        for status in statuses(model, member)
    )


def _may_run_well(model: Model, member: Member) -> bool:
    heard = statuses(model, member)
    alive = (status for status in heard if status.state in ALIVE)
    return not heard or any(status.healthy is not False for status in alive)


def watch(context: Context) -> Context:
    """Measure for how long quorum has been lost without a break.

    After a time in which this process did not look, because it was stopped, say, that begins anew.
    """
    model, now = context.model, context.now
    if not quorum_gone(model, now):
        return quorum_is_back(stop_watching(context))
    known = model.quorum_watch
    if known is None or now - known.seen_at > model.settings.watch_gap:
        known = QuorumWatch(since=now, seen_at=now)
    record = model.record
    if not record.quorum_lost_at:
        lost_at = model.unix_time(writes_stopped_at(model, now)) or 1.0  # 0 would mean not lost
        context = context.update_record(
            quorum_lost_at=lost_at, quorum_losses=record.quorum_losses + 1
        )
    since = now if known.reached_since is None else known.reached_since
    reached_since = since if in_reach(model) else None
    since = now if known.majority_since is None else known.majority_since
    majority_since = since if majority_reachable(model) else None
    known = evolve(known, seen_at=now, reached_since=reached_since, majority_since=majority_since)
    context = context.update(quorum_watch=known)
    return context.wake_by(now + min(model.settings.probe_interval, model.settings.watch_gap / 2))


def majority_reachable(model: Model) -> bool:
    """Whether the executors of enough voters for a quorum take orders."""
    reach = {member.name for member in in_reach(model)}
    return any(has_quorum(len(one & reach), len(one)) for one in configurations(model.record))


def quorum_is_back(context: Context) -> Context:
    """Take a loss of quorum off the record."""
    record = context.model.record
    if not record.quorum_lost_at and not record.reseed_failures:
        return context
    context = context.update(unread_backup=None, restarted_intact={})
    return context.update_record(quorum_lost_at=0.0, reseed_failures=0, reseed_setback="")


def stop_watching(context: Context) -> Context:
    """Forget since when quorum has been lost."""
    return context if context.model.quorum_watch is None else context.update(quorum_watch=None)
