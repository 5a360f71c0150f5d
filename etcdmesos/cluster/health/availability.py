"""Can clients write, and has a member failed?

`queries/health.py` is strict, because it permits changes: a new leader or a planned restart makes
the cluster "degraded".  Operators need to know what clients experience, which is worked out here.
"""

from __future__ import annotations

from etcdmesos.cluster.corruption.comparing import disagree
from etcdmesos.cluster.membership.departure import departing
from etcdmesos.cluster.queries.busy_members import defragmenting
from etcdmesos.cluster.queries.expiry import locked_out
from etcdmesos.cluster.queries.health import (
    FRESH_INTERVALS,
    assess,
    detection_seconds,
    fresh_view,
    progressing,
    writes_stopped_at,
)
from etcdmesos.cluster.queries.members import down_reason, refuses_status, silent_for, statuses
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.readiness import readiness_blocker, reconciliation_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.safety.operations import Operation, in_progress, restarting
from etcdmesos.cluster.state.availability import Availability, State
from etcdmesos.cluster.state.commands import MoveLeader
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Step
from etcdmesos.etcd import errors
from etcdmesos.mesos.tasks import TaskState

MESOS_NOTICES_WITHIN = 90.0
"""Seconds until a master with default flags reports a lost machine: up to 15 s until the next ping,
then five pings without an answer."""


def note_availability(context: Context) -> Context:
    """Remember the availability, so that later steps know since when it has lasted."""
    found = availability(context.model, context.now)
    return context if found is context.model.availability else context.update(availability=found)


def availability(model: Model, now: float) -> Availability:
    """The availability at `now`."""
    last, commits = model.availability, _commits(model, now)
    state = _state(model, now, commits=commits)
    if state is last.state and commits is last.commits:
        return last
    since = last.since if state is last.state else _began(model, state, now)
    return Availability(state=state, since=since, commits=commits)


def _commits(model: Model, now: float) -> bool:
    if not model.record.served or model.record.uninstalling or locked_out(model, now):
        return False
    if _replacing_cluster(model, now):
        return seed_serves(model, now)
    if model.availability.writable is False and not assess(model, now).agreeing:
        return False  # only a voter that serves can show that an alarm was disarmed
    return progressing(model, now) or _retrying(model, now)


def seed_serves(model: Model, now: float) -> bool:
    """Whether a seed member leads its new cluster.  It accepts writes from then on, even if the
    scheduler cannot finish the reseed or restore yet."""
    seed = seed_of(model.record)
    if seed is None or not _has_leader(model, seed, now):
        return False
    answer = model.view(seed.name).latest
    return answer is not None and answer.cluster_id != model.record.cluster_id


def _retrying(model: Model, now: float) -> bool:
    """Whether the last write may only have failed because it was sent to a member that hangs."""
    progress, settings, config = model.progress, model.settings, voters(model.record)
    if progress.made_at is None or not model.availability.commits:
        return False
    limit = FRESH_INTERVALS * settings.probe_interval + settings.probe_patience
    following = sum(_has_leader(model, member, now) for member in config)
    return now - progress.made_at <= limit and has_quorum(following, len(config))


def _replacing_cluster(model: Model, now: float) -> bool:
    """Whether a reseed or restore has stopped the old cluster, which serves until then."""
    reseed = model.record.reseed
    if not ((reseed and reseed.seed) or in_progress(model, Operation.RESTORE, now)):
        return False
    state = assess(model, now)
    return not has_quorum(len(state.agreeing), state.voters)


def _state(model: Model, now: float, *, commits: bool) -> State:
    if model.record.uninstalling:
        return State.UNINSTALLED
    if commits and (assess(model, now).alarms or _closing_alarm_raised(model)):
        return State.DOWN if model.record.closure is None else State.CLOSED
    if model.phase == "bootstrapping" or (model.phase == "restoring" and not model.record.served):
        return State.STARTING
    if commits:
        return _with_writes(model, now)
    if not (model.in_charge and model.record.served) or _record_outdated(model):
        return State.UNKNOWN
    return _without_writes(model, now)


def _closing_alarm_raised(model: Model) -> bool:
    """Whether etcd has confirmed the closing alarm, which only the next probe will show."""
    closure = model.record.closure
    return bool(closure and closure.closed_at) and model.in_charge and not model.closing.failure


def _record_outdated(model: Model) -> bool:
    """Whether members that the record does not list may be serving."""
    reason = readiness_blocker(model) or reconciliation_blocker(model)
    return reason is not None and reason.code is Code.RECORD_OUTDATED


def _with_writes(model: Model, now: float) -> State:
    if disagree(model) or seed_serves(model, now):
        return State.AT_RISK
    if assess(model, now).healthy:
        return State.HEALTHY
    if failed(model, now):
        return State.AT_RISK
    last, config = model.availability.state, voters(model.record)
    if last is State.HEALTHY:
        return last  # if members are missing and none has failed, the cluster is being enlarged
    if len(config) < model.record.target_size:
        return State.AT_RISK
    if all(is_up(model, m, now) or planned_absence(model, m, now) for m in config):
        return State.HEALTHY
    return State.AT_RISK if last in (State.AT_RISK, State.DOWN) else State.UNKNOWN


def _without_writes(model: Model, now: float) -> State:
    config, progress = voters(model.record), model.progress
    hidden = {*unseen(model, now), *(m.name for m in config if refuses_status(model, m))}
    if _replacing_cluster(model, now) or locked_out(model, now):
        return State.DOWN
    following = {m.name for m in config if _has_leader(model, m, now)}
    shut_out = bool(hidden) or errors.refuses(progress.failure)
    if shut_out and has_quorum(len(following | hidden), len(config)):
        return State.UNKNOWN
    unprobed = {m.name for m in config if _unprobed(model, m, now)}
    failing_for = 0.0 if progress.failing_since is None else now - progress.failing_since
    stopped = (
        not has_quorum(len(following | hidden | unprobed), len(config))
        or (progress.tries > 1 and failing_for > model.settings.probe_patience)
        or model.availability.state is State.DOWN
    )
    return State.DOWN if stopped else State.UNKNOWN


def _began(model: Model, state: State, now: float) -> float:
    if state is State.DOWN:
        return writes_stopped_at(model, now)
    if state is State.AT_RISK and model.availability.state is State.HEALTHY:
        silent = (m for m in failed(model, now) if silent_for(model, m, now))
        answered = (model.view(member.name).latest_at for member in silent)
        earliest = max(model.availability.since, now - detection_seconds(model))
        return min((at for at in answered if at >= earliest), default=now)
    return now


# Members


def failed(model: Model, now: float) -> list[Member]:
    """The voters that are known not to serve, except those that were stopped on purpose."""
    return [
        member
        for member in voters(model.record)
        if not is_up(model, member, now)
        and not planned_absence(model, member, now)
        and not (member.step is Step.VOTER and _unprobed(model, member, now))
    ]


def is_up(model: Model, member: Member, now: float) -> bool:
    """Whether the voter serves.  It may take a moment to learn of a new leader."""
    view, settings = fresh_view(model, member, now), model.settings
    if view is None or member.corrupt or member.step is Step.REMOVING:
        return False
    if view.leaderless_since is not None and now - view.leaderless_since > settings.probe_patience:
        return False
    apart = now - model.apart_since.get(member.name, now)
    return apart <= FRESH_INTERVALS * settings.probe_interval


def planned_absence(model: Model, member: Member, now: float) -> bool:
    """Whether the scheduler has taken a healthy member out of service, and all is going to plan."""
    leaves = member.name == departing(model.record)
    busy = defragmenting(model, member) and not model.ended(member)
    return leaves or busy or restarting(model, member, now) or returning(model, member, now)


def returning(model: Model, member: Member, now: float) -> bool:
    """Whether the member's new task is starting after a planned restart, and is not late."""
    restart, view = model.restarts.get(member.name), model.view(member.name)
    if restart is None or not restart.planned or model.ended(member) or down_reason(model, member):
        return False
    served = view.latest is not None and view.latest.serving_voter
    return not served and now - restart.at < model.settings.member_timeout


def moving_leader(model: Model, now: float) -> bool:
    """Whether members may name different leaders because the scheduler moved the leadership."""
    done_at = model.handover.done_at
    valid = FRESH_INTERVALS * model.settings.probe_interval
    return bool(model.under_way(MoveLeader)) or (done_at is not None and now - done_at <= valid)


def unreported(model: Model, member: Member, now: float) -> bool:
    """Whether the member is silent, and neither Mesos nor its executor has reported a failure.
    Its machine is probably lost."""
    return bool(silent_for(model, member, now)) and any(
        one.state is TaskState.RUNNING and one.healthy is not False
        for one in statuses(model, member)
    )


def unseen(model: Model, now: float) -> tuple[str, ...]:
    """The voters that Mesos still reports as healthy, long after it would have noticed a lost
    machine.  They run, but this scheduler cannot connect to them."""
    if model.phase == "recovering":
        return ()  # Mesos' reports are out of date
    return tuple(
        member.name
        for member in voters(model.record)
        if silent_for(model, member, now) > 2 * MESOS_NOTICES_WITHIN
        and any(one.state is TaskState.RUNNING and one.healthy for one in statuses(model, member))
    )


def _has_leader(model: Model, member: Member, now: float) -> bool:
    view = fresh_view(model, member, now)
    answer = view.latest if view is not None and view.failing_since is None else None
    return answer is not None and bool(answer.leader)


def _unprobed(model: Model, member: Member, now: float) -> bool:
    """Whether it is too early to judge the member, because this scheduler has just started or was
    suspended for a while."""
    view = model.view(member.name)
    if model.ended(member) or view.refusal or fresh_view(model, member, now) is not None:
        return False
    if view.latest is None and member.name in model.restarts:
        return False  # it was dead, and has not answered since
    if view.failing_since is None:
        return True
    gap = view.latest is None or view.failing_since - view.latest_at > detection_seconds(model)
    return gap and now - view.failing_since <= model.settings.probe_patience
