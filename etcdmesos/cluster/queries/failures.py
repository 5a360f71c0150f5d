"""Which members have failed, and have to be replaced.  Pure."""

from __future__ import annotations

from collections.abc import Mapping

from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.busy_members import busy_with_data, copy_seconds
from etcdmesos.cluster.queries.health import FRESH_INTERVALS
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.members import silent_for, statuses
from etcdmesos.cluster.queries.own_data import restarts_in_place
from etcdmesos.cluster.reason import Code, Reason, of_an_end
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.tasks import TaskState


def reason_to_replace(model: Model, member: Member, now: float) -> Reason | None:
    """Why `member` has to be replaced; None when it does not."""
    name, settings = member.name, model.settings
    if model.ended(member):
        if restarts_in_place(model, member, now):
            return None
        return of_an_end(name, model.tasks[member.tasks[-1].id])
    if member.id in corrupt_ids(model, now):
        return Reason(Code.MEMBER_CORRUPT, member=name)
    if member.step in (Step.VOTER, Step.REMOVING):
        patience = _absence_timeout(model, member)
        apart = now - model.apart_since.get(name, now)
        # It may come back, so it stays as long as no replacement could be launched.
        if apart >= patience and launch_blocker(model) is None:
            return Reason(Code.MEMBER_NOT_IN_QUORUM, member=name, seconds=patience)
        return None
    away = [now - at for t in member.tasks if (at := model.out_of_reach.get(t.id)) is not None]
    if away and min(silent_for(model, member, now), *away) >= settings.member_timeout:
        return Reason(Code.MEMBER_TIMEOUT, member=name, seconds=settings.member_timeout)
    if member.role is Role.VOTER and _late_to_start(model, member, now):
        return Reason(Code.MEMBER_START_TIMEOUT, member=name, seconds=settings.bootstrap_limit)
    return None


def replaced_at(model: Model, member: Member, now: float) -> float | None:
    """When a voter that does not serve is replaced, unless it returns.  None if that is already
    due, or needs more than time."""
    since = model.apart_since.get(member.name)
    if since is None or member.step is Step.REMOVING or reason_to_replace(model, member, now):
        return None
    dead = model.ended(member)
    at = since + (model.settings.member_timeout if dead else _absence_timeout(model, member))
    return at if reason_to_replace(model, member, at + 1) else None


def _late_to_start(model: Model, member: Member, now: float) -> bool:
    """Whether `member`, which was never seen serving, had the time for it."""
    heard = statuses(model, member)
    if any(one.state is TaskState.RUNNING and one.healthy is not False for one in heard):
        return False  # its executor sees it serve before we do
    restart = model.restarts.get(member.name)
    since = max(model.attempt_since, restart.at if restart is not None else 0.0)
    # Without the others nobody can join: after a loss of quorum it needs a moment.
    together = now - model.apart_since.get(member.name, now) >= model.settings.watch_gap
    return together and now >= since + model.settings.bootstrap_limit


def _absence_timeout(model: Model, member: Member) -> float:
    """How long a voter may be cut off from those that serve.

    Not long once its agent has left for good: the agent kills its executors, but Mesos drops their
    last status updates.  Longer while its etcd reads or rewrites all its data, and so answers
    nobody: another member would have to get a copy of that first.
    """
    settings, patience = model.settings, model.settings.member_timeout
    if any(task.id in model.abandoned for task in member.tasks):
        patience = min(2 * settings.probe_patience, patience)
    elif busy_with_data(model, member):
        patience = max(patience, settings.bootstrap_limit + copy_seconds(model))
    # Its last answer as one of those that serve is valid for this long.
    return max(patience, FRESH_INTERVALS * settings.probe_interval)


def reasons_to_replace(model: Model, now: float) -> Mapping[str, Reason]:
    """By name, the members that have to be replaced, and why."""
    found = {member.name: reason_to_replace(model, member, now) for member in model.record.members}
    return {name: why for name, why in found.items() if why is not None}
