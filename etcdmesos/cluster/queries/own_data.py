"""These queries decide whether a member that exited can restart with the data on its agent.

A restart is safer than a reseed or a restore, because the data has every acknowledged write.  It is
faster than a replacement, which has to copy the whole database.
"""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.cluster.queries.addresses import readdressed_names
from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.expiry import locked_out
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import foreign_volume_role
from etcdmesos.cluster.queries.members import dead_names, reachable_members, statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.missing_data import found_no_data
from etcdmesos.cluster.queries.protections import reseed_timeout
from etcdmesos.cluster.queries.quorum import configurations, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, version_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import ShortageKind
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.tasks import TaskState

DRAINED = "REASON_AGENT_DRAINING"
DOWN = "Machine DOWN"
"""A task's status message contains this text when its machine goes down for maintenance."""
MAX_RESTARTS = 2
"""This many restarts of a member may fail in a row while the others serve.

The first failure may have a cause other than the data.
"""


def has_data(model: Model, member: Member) -> bool:
    """Return whether `member` has exited, and its data is believed to be still on its agent."""
    return model.has_exited(member) and has_usable_data(model, member)


def has_usable_data(model: Model, member: Member) -> bool:
    """Return whether a new task could use the member's data after the current task has exited."""
    return left_data(model, member) and not written_off(model, member)


def left_data(model: Model, member: Member) -> bool:
    """Return whether etcd may still list `member`, and the location of its data is known."""
    change = model.record.change
    # Its removal may never have been carried out; if it was, the restarted etcd exits at once.
    listed = member.step in (Step.JOINING, Step.VOTER) or (
        member.step is Step.REMOVING and change is not None and change.member == member.name
    )
    return listed and bool(member.sandbox or member.volume)


def written_off(model: Model, member: Member) -> bool:
    """Return whether the member's data was not found, or the operator has declared it dead."""
    last = model.tasks.get(member.tasks[-1].id)
    return member.data_gone or (last is not None and last.state is TaskState.GONE_BY_OPERATOR)


def may_turn_up(model: Model, member: Member) -> bool:
    """Return whether the member's data is written off, and a new task could look for it."""
    return (
        left_data(model, member)
        and written_off(model, member)
        and model.known_dead(member.tasks[-1].id)
    )


def restarts_in_place(model: Model, member: Member, now: float) -> bool:
    """Return whether an exited voter restarts with its data while the other voters serve.

    The voter gets the same timeout as a silent voter.  It is replaced earlier if two restarts have
    failed, its data is corrupt or not offered, or its machine is being drained.
    """
    if member.role is not Role.VOTER or member.step is Step.REMOVING or member.leaves_individually:
        return False
    if not has_data(model, member) or foreign_volume_role(member, model.settings):
        return False
    restart = model.restarts.get(member.name)
    if member.id in corrupt_ids(model, now) or (
        restart is not None and restart.tries >= MAX_RESTARTS
    ):
        return False
    task_statuses = statuses(model, member)
    draining = any(status.reason == DRAINED or DOWN in status.message for status in task_statuses)
    absent_for = now - model.disconnected_since.get(member.name, now)
    return not draining and absent_for < model.settings.member_timeout


def awaited_until(model: Model, member: Member, now: float) -> float:
    """Return until when a replacement, reseed or restore waits for `member` and its data.

    The result is 0.0 if the member is not expected to return.
    """
    if member.data_gone:
        return 0.0  # otherwise each look for the data would extend the wait
    settings, restart = model.settings, model.restarts.get(member.name)
    if model.quorum_watch is None and assess(model, now).serving:
        since = model.disconnected_since.get(member.name, now)
        return since + settings.member_timeout if restarts_in_place(model, member, now) else 0.0
    if has_data(model, member):
        since = now if model.quorum_watch is None else model.quorum_watch.waiting_since
        return since + reseed_timeout(model)
    if restart is None or model.has_exited(member) or _restart_is_over(model, member):
        return 0.0
    return restart.restarted_at + reseed_timeout(model)


def _restart_is_over(model: Model, member: Member) -> bool:
    """Return whether a restart has had its result, and waiting longer cannot restore a quorum.

    The restart stays in the model for longer, to slow down a member that keeps crashing.
    """
    if member not in reachable_members(model):
        # Retries that find no data must not extend the wait for an unreachable earlier task.
        last = model.tasks.get(member.tasks[-1].id)
        return last is not None and found_no_data(last)
    readdressed = readdressed_names(model)
    if model.restarts[member.name].quorum_served or member.name in readdressed:
        return True
    return quorum_impossible(configurations(model.record), frozenset(), readdressed)


def members_awaited(model: Model, now: float) -> tuple[Member, ...]:
    """Return the members that may soon restart with their data, or have just restarted."""
    return tuple(m for m in model.record.members if now < awaited_until(model, m, now))


def wait_for(model: Model, members: Iterable[Member], now: float) -> tuple[Reason, float]:
    """Return the reason and the deadline of the wait for `members`."""
    members = tuple(members)
    until = min(awaited_until(model, member, now) for member in members)
    if (blocker := restart_blocker(model, now)) is not None:
        return blocker, until
    exited = [member for member in members if model.has_exited(member)]
    names = tuple(member.name for member in exited or members)
    if not exited:
        return Reason(Code.WAITING_FOR_RESTARTED, members=names, left=until - now), until
    hosts = tuple(dict.fromkeys(member.hostname for member in exited))
    reason = Reason(Code.WAITING_FOR_OWN_DATA, members=names, hosts=hosts, left=until - now)
    return reason, until


def restart_blocker(model: Model, now: float) -> Reason | None:
    """Return why this scheduler cannot restart the members that a quorum needs, or None.

    The scheduler may lack their etcd version, or the role of their volumes.
    """
    if (blocker := missing_etcd_blocker(model, now)) is not None or not quorum_missing(model, now):
        return blocker
    return volume_role_blocker(model, (m for m in model.record.members if has_data(model, m)))


def volume_role_blocker(model: Model, members: Iterable[Member]) -> Reason | None:
    """Return a blocker if Mesos offers volumes of `members` only to another role, or None."""
    foreign_roles = {member.name: foreign_volume_role(member, model.settings) for member in members}
    foreign_roles = {name: role for name, role in foreign_roles.items() if role}
    if not foreign_roles:
        return None
    roles = tuple(dict.fromkeys(foreign_roles.values()))
    return Reason(Code.VOLUMES_OF_OTHER_ROLE, members=tuple(foreign_roles), role=roles)


def missing_etcd_blocker(model: Model, now: float) -> Reason | None:
    """Return a blocker if a quorum needs members whose etcd this scheduler lacks, or None."""
    blocked = [
        m
        for m in model.record.members
        if has_data(model, m) and artifacts_without_quorum(model, m) is None
    ]
    if not blocked or not quorum_missing(model, now):
        return None
    versions = tuple(dict.fromkeys(version_of(member) for member in blocked))
    names, configured = tuple(m.name for m in blocked), model.settings.artifacts.etcd_version
    return Reason(Code.ETCD_OF_THE_DATA, members=names, ran=versions, given=configured)


@memoised
def quorum_missing(model: Model, now: float) -> bool:
    """Return whether the cluster has no quorum.

    That includes the time in which a seed or restarted members do not serve yet.
    """
    if seed_of(model.record) is not None or locked_out(model, now):
        return True
    if quorum_impossible(configurations(model.record), dead_names(model), frozenset()):
        return model.record.served
    return quorum_gone(model, now) or (bool(model.restarts) and not assess(model, now).serving)


def lack_of(model: Model, member: Member) -> ShortageKind | None:
    """Return what the reachable agent of an exited member lacks for a restart, or None."""
    shortage = model.restart_shortages.get(member.name)
    return shortage.lack if shortage is not None and has_data(model, member) else None


def start_blocked_until(model: Model, member: Member) -> float:
    """Return until when the member's data counts as reachable although etcd does not start.

    Each restart that reaches the agent and then fails in the executor extends this time.  The
    result is 0.0 if the last restart did not fail in that way.
    """
    restart = model.restarts.get(member.name)
    if restart is None or not has_data(model, member):
        return 0.0
    last = model.tasks[member.tasks[-1].id]
    blocked = last.state is TaskState.FAILED and last.source == "SOURCE_EXECUTOR"
    return restart.retry_at + reseed_timeout(model) if blocked and not found_no_data(last) else 0.0
