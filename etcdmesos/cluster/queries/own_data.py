"""Which members that ended can be restarted on the data that they left on their agents?

That is better than a reseed or a backup, because the data has every acknowledged write, and quicker
than a new member, which would need a copy of everything.  Pure; asks for nothing.
"""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import foreign_volume_role
from etcdmesos.cluster.queries.members import dead_names, statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import configurations, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, version_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import NO_VOLUME
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.tasks import TaskState

DRAINED = "REASON_AGENT_DRAINING"
DOWN = "Machine DOWN"
"""In Mesos' message when a machine goes down for maintenance."""
MAX_RESTARTS = 2
"""How many restarts of a member may fail in a row while others serve.  More than one, as the first
may fail for another reason than the data."""


def has_data(model: Model, member: Member) -> bool:
    """Whether `member` has ended and, as far as is known, its data is still on its agent."""
    return model.ended(member) and has_usable_data(model, member)


def has_usable_data(model: Model, member: Member) -> bool:
    """Whether `member` left data that a new task could use, once no other task does."""
    change = model.record.change
    # Its removal may never have been carried out; if it was, the restarted etcd exits at once.
    listed = member.step in (Step.JOINING, Step.VOTER) or (
        member.step is Step.REMOVING and change is not None and change.member == member.name
    )
    if not listed or not (member.sandbox or member.volume) or member.data_gone:
        return False
    last = model.tasks.get(member.tasks[-1].id)
    # If the operator says that the agent is gone for good, so is its disk.
    gone = last is not None and last.state is TaskState.GONE_BY_OPERATOR
    return not gone


def restarts_in_place(model: Model, member: Member, now: float) -> bool:
    """Whether a voter that ended is restarted on its data instead of being replaced, while the
    others serve.  It gets the same grace period as a silent one, unless restarting it has failed
    twice, its data is corrupt or not offered, or its machine is being emptied."""
    if member.role is not Role.VOTER or member.step is Step.REMOVING or member.leaves_alone:
        return False
    if not has_data(model, member) or foreign_volume_role(member, model.settings):
        return False
    launched = model.restarts.get(member.name)
    if member.id in corrupt_ids(model, now) or (
        launched is not None and launched.tries >= MAX_RESTARTS
    ):
        return False
    heard = statuses(model, member)
    emptied = any(status.reason == DRAINED or DOWN in status.message for status in heard)
    apart = now - model.apart_since.get(member.name, now)
    return not emptied and apart < model.settings.member_timeout


def awaited_until(model: Model, member: Member, now: float) -> float:
    """Until when a replacement, reseed or restore waits for `member` to return with its data; 0.0
    if it is not expected to."""
    settings, launched = model.settings, model.restarts.get(member.name)
    if model.quorum_watch is None and assess(model, now).serving:
        since = model.apart_since.get(member.name, now)
        return since + settings.member_timeout if restarts_in_place(model, member, now) else 0.0
    if has_data(model, member):
        since = now if model.quorum_watch is None else model.quorum_watch.waiting_since
        return since + settings.reseed_timeout
    if launched is None or model.ended(member):
        return 0.0
    return launched.at + settings.reseed_timeout


def members_awaited(model: Model, now: float) -> tuple[Member, ...]:
    """The members that may soon be restarted on their data, or have just been."""
    return tuple(m for m in model.record.members if now < awaited_until(model, m, now))


def wait_for(model: Model, members: Iterable[Member], now: float) -> tuple[Reason, float]:
    """(the reason that says that `members` are awaited, until when)"""
    members = tuple(members)
    until = min(awaited_until(model, member, now) for member in members)
    if (lacking := restart_blocker(model, now)) is not None:
        return lacking, until
    names = tuple(member.name for member in members)
    hosts = tuple(dict.fromkeys(member.hostname for member in members))
    why = Reason(Code.WAITING_FOR_OWN_DATA, members=names, hosts=hosts, left=until - now)
    return why, until


def restart_blocker(model: Model, now: float) -> Reason | None:
    """What this scheduler lacks to restart members needed for a quorum on their data: their version
    of etcd, or the role of their volumes; None if it has both."""
    if (lacking := missing_etcd_blocker(model, now)) is not None or not quorum_missing(model, now):
        return lacking
    return volume_role_blocker(model, (m for m in model.record.members if has_data(model, m)))


def volume_role_blocker(model: Model, members: Iterable[Member]) -> Reason | None:
    """That Mesos offers volumes of `members` to another role alone; None if there are none such."""
    missed = {member.name: foreign_volume_role(member, model.settings) for member in members}
    missed = {name: role for name, role in missed.items() if role}
    if not missed:
        return None
    roles = tuple(dict.fromkeys(missed.values()))
    return Reason(Code.VOLUMES_OF_OTHER_ROLE, members=tuple(missed), role=roles)


def missing_etcd_blocker(model: Model, now: float) -> Reason | None:
    """That members needed for a quorum can't be restarted on their data, because this scheduler
    lacks their version of etcd; None when it has it."""
    left = [
        m
        for m in model.record.members
        if has_data(model, m) and artifacts_without_quorum(model, m) is None
    ]
    if not left or not quorum_missing(model, now):
        return None
    ran = tuple(dict.fromkeys(version_of(member) for member in left))
    names, given = tuple(m.name for m in left), model.settings.artifacts.etcd_version
    return Reason(Code.ETCD_OF_THE_DATA, members=names, ran=ran, given=given)


@memoised
def quorum_missing(model: Model, now: float) -> bool:
    """Whether there is no quorum: too many members have ended, quorum is lost for another reason,
    or restarted members do not serve yet."""
    if seed_of(model.record) is not None:
        return True
    if quorum_impossible(configurations(model.record), dead_names(model), frozenset()):
        return model.record.served
    return quorum_gone(model, now) or (bool(model.restarts) and not assess(model, now).serving)


def lacks_capacity(model: Model, member: Member) -> bool:
    """Whether the agent of `member` is reachable with its data, but offers too little to run it."""
    lacking = model.short_of.get(member.name, "")
    return bool(lacking) and NO_VOLUME not in lacking and has_data(model, member)


def start_blocked_until(model: Model, member: Member) -> float:
    """If the last restart reached the member's agent, but the executor could not start etcd there:
    until when the data counts as reachable.  Each further such restart extends that.  Else 0.0."""
    restart = model.restarts.get(member.name)
    if restart is None or not has_data(model, member):
        return 0.0
    last = model.tasks[member.tasks[-1].id]
    blocked = last.state is TaskState.FAILED and last.source == "SOURCE_EXECUTOR"
    return restart.again_at + model.settings.reseed_timeout if blocked else 0.0
