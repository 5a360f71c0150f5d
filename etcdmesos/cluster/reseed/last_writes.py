"""Finds the last revision that a rollback's cluster has acknowledged, without copying any data.

The leader is stopped last, so the change log, which watches it, gets every write.  Once the other
voters are held in no later term, and it has stepped down, nothing can be committed any more.  Its
revision is then final.  Without that proof, `undo.py` copies a member's data.
"""

from attrs import evolve

from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES, reachable_members
from etcdmesos.cluster.queries.quorum import possible_voter_sets
from etcdmesos.cluster.queries.recovery_attempt import recovery_report
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member

STEP_DOWN_SECONDS = 4.0
"""How long the leader keeps running.  It steps down within two election timeouts of 1 s."""
PROBE_SECONDS = 0.1


def is_log_trusted(model: Model) -> bool:
    return bool(model.settings.change_log_interval) and not model.record.suspect_logs


def may_be_stored(model: Model, revision: int) -> bool:
    """Return whether the change log's follower has `revision`, or may yet report that it has."""
    follower = model.follower
    if not is_log_trusted(model) or follower.store_failure or follower.tail is None:
        return False
    return follower.tail.last >= revision or follower.cluster.member is not None


def note_leader(context: Context) -> Context:
    """Decide whether the leader is stopped last.  Call this before any member is stopped."""
    model = context.model
    watched = model.follower.cluster.member
    member = model.record.member(watched.name) if watched else None
    if member is None or model.record.foreign_voters or not _other_voters(model, member):
        return context
    health = model.member_view(member.name).latest
    if health is None or health.leader != health.member_id or not may_be_stored(model, 0):
        return context
    view = evolve(model.reseed_view, last_leader=member.name, last_term=health.term)
    return context.update(reseed_view=view)


def keeps_running(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is the leader whose last revision is still awaited."""
    view = model.reseed_view
    in_time = now < view.since + STEP_DOWN_SECONDS
    return member.name == view.last_leader and not view.final_revision and in_time


def await_final_revision(context: Context) -> Context:
    """Probe the leader until it has stepped down, and note its revision."""
    model, view = context.model, context.model.reseed_view
    leader = next(
        (m for m in reachable_members(model) if keeps_running(model, m, context.now)), None
    )
    if leader is None:
        return context
    context = context.wake_by(view.since + STEP_DOWN_SECONDS)
    reports = [recovery_report(model, member) for member in _other_voters(model, leader)]
    # A term of 0 means that the log could not be read.
    if not all(
        report and report.standing in ETCD_STOPPED_STATES and 0 < report.term <= view.last_term
        for report in reports
    ):
        return context
    probed = model.member_view(leader.name)
    health = probed.latest
    if health and not health.leader and health.applied_index >= health.commit_index:
        return context.update(reseed_view=evolve(view, final_revision=health.revision))
    probe_at = min(probed.next_probe_at, probed.latest_at + PROBE_SECONDS)
    return context.update_member_view(leader.name, next_probe_at=probe_at)


def _other_voters(model: Model, leader: Member) -> list[Member]:
    names = frozenset().union(*possible_voter_sets(model.record)) - {leader.name}
    return [member for member in model.record.members if member.name in names]
