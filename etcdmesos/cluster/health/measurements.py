"""This module measures a member's progress, response time and fsyncs from the result of a probe.

`queries/performance.py` judges the measurements.  Slowness that has a known cause is left out here.
"""

from attrs import evolve

from etcdmesos.cluster.health.probes import next_multiple_of_interval
from etcdmesos.cluster.queries.busy_members import is_being_defragmented
from etcdmesos.cluster.queries.health import fresh_view
from etcdmesos.cluster.queries.performance import BUSY_CPUS
from etcdmesos.cluster.queries.quorum import learner, voters
from etcdmesos.cluster.queries.replication import is_catching_up
from etcdmesos.cluster.state.backups import BackupStage
from etcdmesos.cluster.state.events import MemberProbed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.replication import Replication
from etcdmesos.cluster.state.slowness import SAMPLE_INTERVAL_SECONDS
from etcdmesos.etcd.members import MemberHealth

LATE_PROBE_SECONDS = 1.0
"""A probe that takes this long has used half of its timeout."""


def measure_performance(context: Context, member: Member, probe: MemberProbed) -> Context:
    """Update the member's stall time, fsync times and response times with `probe`.

    Samples are left out while the member is busy defragmenting, hashing or transferring a snapshot.
    """
    model, now = context.model, context.now
    view = model.member_view(member.name)
    peers = _fresh_peer_views(model, member, now)
    defragments = probe.health.defragmenting or is_being_defragmented(model, member)
    hashes = model.comparison.hashing == member.name
    busy = defragments or hashes or _transfers_data(model, member, probe.health, now)

    # Without the previous totals, the next reading is only a new starting point.
    disk = evolve(view.disk, totals=None) if busy else view.disk
    if probe.fsyncs is not None:
        disk = disk.with_reading(probe.fsyncs, now)

    responses = view.responses
    if probe.delay is not None:
        next_sample_at = next_multiple_of_interval(now, SAMPLE_INTERVAL_SECONDS)
        responses = evolve(responses, next_sample_at=next_sample_at)
        if not busy:
            peer_delays = [peer.responses.delays[-1] for peer in peers if peer.responses.delays]
            responses = responses.with_delay(probe.delay, peer_delays)

    stalled_since = None if defragments else _stalled_since(view, probe.health, peers, now)
    up_to_date = probe.health.is_serving_voter and stalled_since is None
    replication = Replication() if up_to_date else view.replication
    return context.update_member_view(
        member.name,
        answers_late=_answers_late(view, probe.health, now),
        stalled_since=stalled_since,
        replication=replication,
        disk=disk,
        responses=responses,
    )


def _answers_late(view: MemberView, health: MemberHealth, now: float) -> bool:
    """Return whether the member needs more time for its probes.  That does not help a hung disk."""
    waits_idly = health.database_blocked and view.disk.cpus < BUSY_CPUS
    if health.defragmenting or waits_idly:
        return False
    took_long = now - view.next_probe_at >= LATE_PROBE_SECONDS
    if view.latest is None:
        return view.failure_kind.needs_more_time and took_long  # the first probe has no due time
    return view.failure_kind.needs_more_time or took_long


def _fresh_peer_views(model: Model, member: Member, now: float) -> list[MemberView]:
    """Return the probe results of the voters other than `member` that have answered recently."""
    others = (voter for voter in voters(model.record) if voter.name != member.name)
    views = (fresh_view(model, voter, now) for voter in others)
    return [view for view in views if view is not None]


def _transfers_data(model: Model, member: Member, health: MemberHealth, now: float) -> bool:
    """Return whether the member sends a backup, catches up, or leads one that catches up."""
    backup = model.backups.run
    if backup is not None and backup.member == member.name and backup.stage is BackupStage.SENDING:
        return True
    if health.leader != health.member_id:
        return is_catching_up(model, member, now)
    members = model.record.members
    return learner(model.record) is not None or any(is_catching_up(model, m, now) for m in members)


def _stalled_since(
    view: MemberView, health: MemberHealth, peers: list[MemberView], now: float
) -> float | None:
    """Return since when the member has been stuck, or None if it is not.

    It is stuck if it applies nothing while its database is blocked, or while it lags behind the
    commit index.
    """
    since = now if view.stalled_since is None else view.stalled_since
    advanced = view.latest is None or view.latest.applied_index != health.applied_index
    if health.database_blocked:
        if advanced and view.disk.cpus >= BUSY_CPUS:
            return None  # Status waits behind the clients' requests, and not for the disk
        # Otherwise only a new revision is progress: a test write does not touch the database.
        return now if view.latest and health.revision > view.latest.revision else since
    if not health.is_serving_voter:
        return None
    answers = (health, *(peer.latest for peer in peers))
    same_cluster = (a for a in answers if a and a.cluster_id == health.cluster_id)
    committed = max(answer.commit_index for answer in same_cluster)
    if health.applied_index >= committed:
        return None
    return now if advanced else since  # It lags, but any progress restarts the clock.
