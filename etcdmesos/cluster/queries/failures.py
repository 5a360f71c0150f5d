"""These queries decide which members have failed and must be replaced."""

from collections.abc import Mapping

from etcdmesos.cluster.queries.addresses import address_changed_reason, has_new_address
from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.busy_members import copy_seconds, is_loading_or_defragmenting
from etcdmesos.cluster.queries.health import FRESH_INTERVALS
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.members import seconds_silent, statuses
from etcdmesos.cluster.queries.own_data import restarts_in_place
from etcdmesos.cluster.queries.replication import (
    is_catching_up,
    is_dispensable,
    kept_until,
    serves_unseen,
)
from etcdmesos.cluster.queries.seed_notes import holds_abandoned_seed
from etcdmesos.cluster.reason import Code, Reason, member_death_reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.tasks import TaskState


def reason_to_replace(model: Model, member: Member, now: float) -> Reason | None:
    """Return why `member` must be replaced, or None if it can stay."""
    name = member.name
    if model.has_exited(member):
        if restarts_in_place(model, member, now):
            return None
        return member_death_reason(name, model.tasks[member.tasks[-1].id])
    if member.id in corrupt_ids(model, now):
        return Reason(Code.MEMBER_CORRUPT, member=name)
    if holds_abandoned_seed(model, member):
        return Reason(Code.MEMBER_IS_ABANDONED_SEED, member=name)
    if has_new_address(model, member):
        return address_changed_reason(member)
    reason = _timeout_reason(model, member, now)
    return None if reason is None or now < kept_until(model, member, now) else reason


def _timeout_reason(model: Model, member: Member, now: float) -> Reason | None:
    """Return which timeout `member` has exceeded, or None."""
    name, settings = member.name, model.settings
    if member.step in (Step.VOTER, Step.REMOVING):
        return _absence_reason(model, member, now)
    # The member has not served as a voter yet.
    timeout = settings.member_timeout
    if member.role is Role.LEARNER and member.step is Step.LAUNCHING:
        # It has neither data nor a vote.  Mesos offers an agent until it notices that it is off.
        timeout = min(timeout, settings.probe_patience)
    if _lost_by_mesos_and_probes(model, member, now, timeout):
        return Reason(Code.MEMBER_TIMEOUT, member=name, seconds=timeout)
    if member.role is Role.VOTER and _start_timed_out(model, member, now):
        return Reason(Code.MEMBER_START_TIMEOUT, member=name, seconds=settings.bootstrap_limit)
    if is_dispensable(model, member, now):
        return _absence_reason(model, member, now)
    return None


def _lost_by_mesos_and_probes(model: Model, member: Member, now: float, timeout: float) -> bool:
    """Return whether `member` has been both unreachable and silent for `timeout` seconds."""
    times = (model.task_view(task.id).unreachable_since for task in member.tasks)
    unreachable_for = [now - since for since in times if since is not None]
    if not unreachable_for:
        return False
    lost_for = min(seconds_silent(model, member, now), *unreachable_for)
    return lost_for >= timeout


def _absence_reason(model: Model, member: Member, now: float) -> Reason | None:
    """Return a reason if the voter has not served with the others for too long, or else None."""
    since = model.member_view(member.name).disconnected_since
    # A stuck member answers but applies no writes.  Replacing it is optional.
    if since is None or (_is_stuck(model, member) and not model.settings.repair_slow_members):
        return None
    timeout = _absence_timeout(model, member)
    # The member may return, so it stays as long as no replacement could be launched.
    if now - since < timeout or launch_blocker(model) is not None:
        return None
    return Reason(Code.MEMBER_NOT_IN_QUORUM, member=member.name, seconds=timeout)


def replacement_due_at(model: Model, member: Member, now: float) -> float | None:
    """Return when an absent voter will be replaced unless it returns.

    The result is None if the replacement is already due, or depends on more than time.
    """
    since = model.member_view(member.name).disconnected_since
    if since is None or member.step is Step.REMOVING or reason_to_replace(model, member, now):
        return None
    dead = model.has_exited(member)
    if not dead and (is_catching_up(model, member, now) or serves_unseen(model, member, now)):
        return None
    due_at = since + (model.settings.member_timeout if dead else _absence_timeout(model, member))
    due_at = max(due_at, kept_until(model, member, now))
    # Look one second past the timeout, to see whether anything else would prevent the replacement.
    return due_at if reason_to_replace(model, member, due_at + 1) else None


def _is_stuck(model: Model, member: Member) -> bool:
    """Return whether `member` answered its last probe, but has stopped applying writes."""
    view = model.member_view(member.name)
    return view.failing_since is None and view.stalled_for >= model.settings.stuck_after


def _start_timed_out(model: Model, member: Member, now: float) -> bool:
    """Return whether `member`, which was never seen serving, has exceeded its start timeout."""
    task_statuses = statuses(model, member)
    if any(
        status.state is TaskState.RUNNING and status.healthy is not False
        for status in task_statuses
    ):
        return False  # its executor sees it serve before we do
    restart = model.member_view(member.name).restart
    restarted_at = restart.restarted_at if restart is not None else 0.0
    started_at = max(model.start_attempt_since, restarted_at)
    # A member cannot join without a quorum, so one must have served without it for a while.
    # `disconnected_since` is cleared when the quorum is lost, and starts again when it returns.
    grace_seconds = model.settings.watch_gap  # reused as a short delay
    had_time_to_join = model.member_view(member.name).disconnected_for(now) >= grace_seconds
    return had_time_to_join and now >= started_at + model.settings.bootstrap_limit


def _absence_timeout(model: Model, member: Member) -> float:
    """Return for how many seconds a voter may be cut off from the serving members.

    The timeout is short if the agent has left permanently: it has killed its executors, although
    Mesos does not report that.  The timeout is long while etcd loads or defragments its database,
    because a replacement would first have to copy that database.
    """
    settings, timeout = model.settings, model.settings.member_timeout
    if member.tasks and model.task_view(member.tasks[-1].id).agent_unregistered:
        timeout = min(2 * settings.probe_patience, timeout)
    elif is_loading_or_defragmenting(model, member):
        timeout = max(timeout, settings.bootstrap_limit + copy_seconds(model))
    # Never replace a voter while its last successful probe is still valid.
    return max(timeout, FRESH_INTERVALS * settings.probe_interval)


def reasons_to_replace(model: Model, now: float) -> Mapping[str, Reason]:
    """Return the reason for each member that must be replaced, by member name."""
    reasons = {
        member.name: reason_to_replace(model, member, now) for member in model.record.members
    }
    return {name: reason for name, reason in reasons.items() if reason is not None}
