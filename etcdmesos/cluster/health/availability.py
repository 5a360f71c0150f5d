"""This module works out whether clients can write, and whether a member has failed.

`queries/health.py` is strict, because it permits changes: a new leader or a planned restart makes
the cluster "degraded".  Operators need to know what clients experience instead.  The result is only
reported, and no decision depends on it.
"""

from etcdmesos.cluster.membership.departure import member_in_planned_removal
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.busy_members import is_being_defragmented
from etcdmesos.cluster.queries.expiry import expiry_blocks_clients
from etcdmesos.cluster.queries.health import (
    FRESH_INTERVALS,
    assess,
    detection_seconds,
    fresh_view,
    may_only_be_late,
    progressing,
    writes_stopped_at,
)
from etcdmesos.cluster.queries.members import down_reason, refuses_status, seconds_silent, statuses
from etcdmesos.cluster.queries.open_files import members_out_of_connections
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.quorum_loss import task_healthy, task_may_be_healthy
from etcdmesos.cluster.queries.readiness import readiness_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.safety.operations import Operation, in_progress, is_in_planned_restart
from etcdmesos.cluster.state.availability import Availability, State
from etcdmesos.cluster.state.commands import MoveLeader
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member, Step
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.mesos.tasks import TaskState

MESOS_DETECTION_SECONDS = 90.0
"""A master with default flags reports a lost machine within this many seconds: up to 15 s until the
next ping, then five pings without an answer."""


def update_availability(context: Context) -> Context:
    """Store the cluster's availability (healthy, down, etc.), to remember since when it applies."""
    current = availability(context.model, context.now)
    if current is context.model.availability:
        return context
    return context.update(availability=current)


def availability(model: Model, now: float) -> Availability:
    """Return the cluster's availability at `now`, or the model's own object if it is unchanged."""
    last = model.availability
    quorum_is_committing = _commits(model, now)
    state = _current_state(model, now, commits=quorum_is_committing)
    if state is last.state and quorum_is_committing is last.commits:
        return last
    since = last.since if state is last.state else _state_began_at(model, state, now)
    return Availability(state=state, since=since, commits=quorum_is_committing)


def _commits(model: Model, now: float) -> bool:
    """Return whether clients can reach a quorum that commits raft proposals.

    The evidence is the scheduler's periodic test write.  It counts as committed even while an alarm
    makes etcd reject writes, so alarms must be checked separately.
    """
    has_ever_served = model.record.served
    if not has_ever_served or model.record.uninstalling or expiry_blocks_clients(model, now):
        # `expiry_blocks_clients` means that expired certificates keep all clients from connecting.
        return False
    if _old_cluster_stopped(model, now):
        return seed_serves(model, now)
    was_unwritable = model.availability.writable is False
    if was_unwritable and not assess(model, now).agreeing:
        # No voter serves, so none reports alarms.  A recent test write and no visible alarm would
        # wrongly show the cluster as writable again.
        return False
    # A test write can fail because one member hangs, so a brief retry does not count as an outage.
    return progressing(model, now) or _retrying_test_write(model, now)


def seed_serves(model: Model, now: float) -> bool:
    """Return whether the new cluster of a reseed or restore has a leader.

    Its only member, the seed, accepts writes from then on, even if the scheduler cannot finish the
    reseed or restore yet.
    """
    seed = seed_of(model.record)
    if seed is None or not _has_leader(model, seed, now):
        return False
    answer = model.member_view(seed.name).latest
    # The record has the old cluster's ID until the operation ends, so another ID is the new one.
    return answer is not None and answer.cluster_id != model.record.cluster_id


def _retrying_test_write(model: Model, now: float) -> bool:
    """Return whether the last test write may have failed only because a member hangs or is busy.

    That is assumed while an earlier write succeeded recently, and a quorum still has a leader.
    """
    settings = model.settings
    last_commit_at = model.write_probe.committed_at
    members = voters(model.record)
    if last_commit_at is None or not model.availability.commits:
        return False
    probe_timeout = settings.probe_patience
    max_age = FRESH_INTERVALS * settings.probe_interval + probe_timeout
    views = (model.member_view(m.name) for m in members if not model.has_exited(m))
    with_leader = sum(
        # With a short interval, an answer gets stale before the next probe has timed out.
        bool(view.failing_since is None and view.latest and view.latest.leader)
        or may_only_be_late(model, view, now)
        for view in views
    )
    return now - last_commit_at <= max_age and has_quorum(with_leader, len(members))


def _old_cluster_stopped(model: Model, now: float) -> bool:
    """Return whether a reseed or restore has stopped the old cluster, which serves until then."""
    reseed = model.record.reseed
    seed_is_chosen = reseed is not None and bool(reseed.seed)
    if not (seed_is_chosen or in_progress(model, Operation.RESTORE, now)):
        return False
    state = assess(model, now)
    return not has_quorum(len(state.agreeing), state.voters)


def _current_state(model: Model, now: float, *, commits: bool) -> State:
    """Return the state that `status` shows.  `commits` is whether a quorum commits proposals."""
    if model.record.uninstalling:
        return State.UNINSTALLED
    if commits and (assess(model, now).alarms or _closing_alarm_raised(model)):
        # An alarm rejects all writes.  That is an outage, unless the operator asked for it.
        return State.DOWN if model.record.closure is None else State.CLOSED
    has_ever_served = model.record.served
    if model.phase == "bootstrapping" or (model.phase == "restoring" and not has_ever_served):
        return State.STARTING
    if commits:
        return _state_with_commits(model, now)
    # Seeing no commits proves nothing unless this scheduler is active and probes the right members.
    if not model.may_change_record or not has_ever_served or _record_outdated(model):
        return State.UNKNOWN
    return _without_writes(model, now)


def _closing_alarm_raised(model: Model) -> bool:
    """Return whether etcd's alarm blocks writes because the operator ran `close` before a move."""
    closure = model.record.closure
    # `closed_revision` is set once etcd confirms the alarm, which may be before a probe shows it.
    writes_stopped = closure is not None and bool(closure.closed_revision)
    # The alarm may have been disarmed since.  So trust the record only if it is current, unlike a
    # standby's, and no request to raise the alarm again has failed.
    record_is_current = model.may_change_record
    alarm_request_failed = bool(model.closing.failure)
    return writes_stopped and record_is_current and not alarm_request_failed


def _record_outdated(model: Model) -> bool:
    """Return whether members that the record does not list may be serving."""
    reason = readiness_blocker(model)
    return reason is not None and reason.code is Code.RECORD_OUTDATED


def _state_with_commits(model: Model, now: float) -> State:
    """Return the state of a cluster that commits writes: healthy, at risk, or not yet known."""
    performance = assess(model, now).performance
    # Members have different or old data, a new cluster has only its first member, or members are
    # unmanaged, slow or out of connections.
    if (
        members_disagree(model)
        or model.record.lost_revision
        or _record_outdated(model)
        or any(member.replace_reason == BY_NEW_AGENT for member in model.record.members)
        or seed_serves(model, now)
        or performance.slow
        or performance.stall_is_prolonged
        or members_out_of_connections(model, now)
    ):
        return State.AT_RISK
    if assess(model, now).healthy:
        return State.HEALTHY
    failed = {member.name for member in failed_voters(model, now)}
    if not failed:
        return _state_without_failed_voters(model, now)
    if failed <= voters_missed_by_scheduler(model):
        return _state_without_evidence(model)
    return State.AT_RISK


def _state_without_failed_voters(model: Model, now: float) -> State:
    """Return the state of a cluster in which no voter has failed, but health is not confirmed.

    Members may be yet to join, restarting as planned, or not yet probed for long enough.
    """
    last_state = model.availability.state
    members = voters(model.record)
    if last_state is State.HEALTHY:
        # Only a failure puts a healthy cluster at risk.  Growing or restarting as planned does not.
        return State.HEALTHY
    if len(members) < model.record.target_size:
        return State.AT_RISK
    if all(is_up(model, m, now) or is_absent_as_planned(model, m, now) for m in members):
        return State.HEALTHY
    return _state_without_evidence(model)


def _state_without_evidence(model: Model) -> State:
    """Return the state of a writable cluster in which some voter could not be judged yet.

    No recovery is reported before it was.
    """
    had_failed = model.availability.state in (State.AT_RISK, State.DOWN)
    return State.AT_RISK if had_failed else State.UNKNOWN


def _without_writes(model: Model, now: float) -> State:
    """Return the state of a cluster in which the scheduler sees no commits: down or unknown.

    The state is unknown if a quorum may still serve clients.  Its members may reject only this
    scheduler, be unreachable only from here, or not have been probed for long enough.  Or the
    scheduler may be too slow to read their answers.
    """
    members = voters(model.record)
    write_probe = model.write_probe
    inaccessible = {
        *voters_hidden_from_scheduler(model, now),
        *(m.name for m in members if refuses_status(model, m)),
    }
    # `expiry_blocks_clients` means that expired certificates keep all clients from connecting.
    if _old_cluster_stopped(model, now) or expiry_blocks_clients(model, now):
        return State.DOWN
    with_leader = {m.name for m in members if _has_leader(model, m, now)}
    scheduler_shut_out = bool(inaccessible) or write_probe.failure_kind.is_refusal
    if scheduler_shut_out and has_quorum(len(with_leader | inaccessible), len(members)):
        return State.UNKNOWN
    not_judged = {m.name for m in members if _too_early_to_judge(model, m, now)}
    not_judged |= voters_missed_by_scheduler(model)
    may_have_quorum = has_quorum(len(with_leader | inaccessible | not_judged), len(members))
    was_already_down = model.availability.state is State.DOWN
    if not may_have_quorum or _test_writes_keep_failing(model, now) or was_already_down:
        return State.DOWN
    return State.UNKNOWN


def _test_writes_keep_failing(model: Model, now: float) -> bool:
    """Return whether several test writes have failed, for longer than the probe timeout.

    One failed test write may only mean that the member it went through hangs.
    """
    write_probe = model.write_probe
    if write_probe.failure_kind is FailureKind.STARVED:
        return False
    failing_for = 0.0 if write_probe.failing_since is None else now - write_probe.failing_since
    return write_probe.tries > 1 and failing_for > model.settings.probe_patience


def _state_began_at(model: Model, state: State, now: float) -> float:
    """Return the time at which the cluster's availability became `state`.

    An outage or a member's failure began before it was noticed.  Any other state begins `now`.
    """
    if state is State.DOWN:
        return writes_stopped_at(model, now)
    if state is State.AT_RISK and model.availability.state is State.HEALTHY:
        return _first_failure_at(model, now)
    return now


def _first_failure_at(model: Model, now: float) -> float:
    """Estimate when the cluster stopped being healthy: when its first failed voter fell silent."""
    silent = (m for m in failed_voters(model, now) if seconds_silent(model, m, now))
    last_answer_times = (model.member_view(member.name).latest_at for member in silent)
    # The failure lies within the healthy period, and probes would have noticed an older one sooner.
    healthy_since = model.availability.since
    earliest = max(healthy_since, now - detection_seconds(model))
    return min((at for at in last_answer_times if at >= earliest), default=now)


# The availability of single members


def failed_voters(model: Model, now: float) -> list[Member]:
    """Return the voters that do not serve, unless they were stopped on purpose or barely probed."""
    return [
        member
        for member in voters(model.record)
        if not is_up(model, member, now)
        and not is_absent_as_planned(model, member, now)
        and not (member.step is Step.VOTER and _too_early_to_judge(model, member, now))
    ]


def is_up(model: Model, member: Member, now: float) -> bool:
    """Return whether the voter serves, allowing it a moment to learn of a new leader."""
    view = fresh_view(model, member, now)
    settings = model.settings
    if view is None or member.corrupt or member.step is Step.REMOVING:
        return False
    if member.name in assess(model, now).performance.stuck:
        return False
    if view.leaderless_since is not None and now - view.leaderless_since > settings.probe_patience:
        return False
    seconds_cut_off = model.member_view(member.name).disconnected_for(now)
    return seconds_cut_off <= FRESH_INTERVALS * settings.probe_interval


def is_absent_as_planned(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` was taken out of service on purpose, and is not overdue."""
    if member.step is Step.JOINING:
        return False  # it was never seen in service
    is_leaving = member.name == member_in_planned_removal(model.record)
    is_defragmenting = is_being_defragmented(model, member) and not model.has_exited(member)
    return (
        is_leaving
        or is_defragmenting
        or is_in_planned_restart(model, member, now)
        or is_starting_after_restart(model, member, now)
    )


def is_starting_after_restart(model: Model, member: Member, now: float) -> bool:
    """Return whether the member is starting after a planned restart, within -member-timeout."""
    restart = model.member_view(member.name).restart
    view = model.member_view(member.name)
    if (
        restart is None
        or not restart.planned
        or model.has_exited(member)
        or down_reason(model, member)
    ):
        return False
    is_back = view.latest is not None and view.latest.is_serving_voter
    return not is_back and now - restart.restarted_at < model.settings.member_timeout


def leader_transfer_settling(model: Model, now: float) -> bool:
    """Return whether members may name different leaders because of a leadership transfer."""
    moved_at = model.leader_transfer.done_at
    max_answer_age = FRESH_INTERVALS * model.settings.probe_interval
    return bool(model.under_way(MoveLeader)) or (
        moved_at is not None and now - moved_at <= max_answer_age
    )


def is_silent_without_report(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is silent, but neither Mesos nor its executor reports a failure.

    Its machine is probably lost.
    """
    return bool(seconds_silent(model, member, now)) and task_healthy(model, member)


def voters_hidden_from_scheduler(model: Model, now: float) -> tuple[str, ...]:
    """Return the names of the voters that run, but that this scheduler cannot connect to.

    They are silent, yet Mesos reports them as healthy long after it would have noticed a lost
    machine.
    """
    # In this phase, the scheduler is not active or is still reconciling its tasks.
    if model.phase == "recovering":
        return ()  # Mesos' reports are out of date
    return tuple(
        member.name
        for member in voters(model.record)
        if seconds_silent(model, member, now) > 2 * MESOS_DETECTION_SECONDS
        and any(
            status.state is TaskState.RUNNING and status.healthy
            for status in statuses(model, member)
        )
    )


def voters_missed_by_scheduler(model: Model) -> frozenset[str]:
    """Return the names of the voters whose last probe failed because the scheduler was too slow.

    Nothing is known against them.  A voter that Mesos reports as failed or unreachable is left out.
    """
    return frozenset(
        member.name
        for member in voters(model.record)
        if model.member_view(member.name).failure_kind is FailureKind.STARVED
        and task_may_be_healthy(model, member)
        and not model.has_exited(member)
    )


def _has_leader(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's last probe is recent, succeeded, and named a leader."""
    view = fresh_view(model, member, now)
    answer = view.latest if view is not None and view.failing_since is None else None
    return answer is not None and bool(answer.leader)


def _too_early_to_judge(model: Model, member: Member, now: float) -> bool:
    """Return whether the member has not been probed for long enough to count as failed.

    That happens when this scheduler has just started, or was suspended for a while.
    """
    view = model.member_view(member.name)
    if model.has_exited(member) or view.refusal or fresh_view(model, member, now) is not None:
        return False
    if down_reason(model, member):
        return False  # its executor reports that etcd is down, and a lost cluster is not probed
    if view.latest is None and view.restart is not None:
        return False  # it was dead, and has not answered since
    if view.failing_since is None:
        return True  # it has no recent answer, but no probe has failed either
    # If probing has only just begun or resumed, allow the member one timeout to answer.
    probes_were_paused = (
        view.latest is None or view.failing_since - view.latest_at > detection_seconds(model)
    )
    return probes_were_paused and now - view.failing_since <= model.settings.probe_patience
