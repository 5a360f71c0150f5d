"""These queries decide whether a member that exited can restart with the data on its agent.

A restart is safer than a reseed or a restore, because the data has every acknowledged write.  It is
faster than a replacement, which has to copy the whole database.
"""

from collections.abc import Iterable

from etcdmesos.cluster.queries.addresses import names_at_new_address
from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.damage import has_damaged_data, is_given_up, survivors
from etcdmesos.cluster.queries.expiry import expiry_blocks_clients
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.launch_config import foreign_volume_role, pending_options
from etcdmesos.cluster.queries.members import (
    all_members_exited,
    dead_names,
    down_reason,
    is_learner,
    is_silent,
    reachable_members,
    statuses,
)
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.missing_data import found_no_data, lost_data_while_others_serve
from etcdmesos.cluster.queries.quorum import possible_voter_sets, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.restart_config import artifacts_without_quorum, last_etcd_version
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import RestartView
from etcdmesos.cluster.state.placement import ShortageKind
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.mesos.master_state import DEACTIVATION
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.member_spec import Down

DRAINED = "REASON_AGENT_DRAINING"
MACHINE_DOWN_TEXT = "Machine DOWN"
"""A task's status message contains this text when its machine goes down for maintenance."""
MAX_RESTARTS = 2
"""This many restarts of a member may fail in a row while the others serve.

The first failure may have a cause other than the data.
"""
CRASH_REPORT_SECONDS = 120.0
"""Within this time, a new task reports that etcd keeps failing.  Its pauses alone take 31 s."""


def exited_with_data(model: Model, member: Member) -> bool:
    """Return whether `member` has exited, and its data is believed to be still on its agent."""
    return model.has_exited(member) and has_usable_data(model, member)


def is_down_with_data(model: Model, member: Member) -> bool:
    """Return whether the member's etcd is down, and a new task could start it on its data.

    Its task has exited, or else neither the executor nor the probes see etcd serve.
    """
    if not member.tasks or not has_usable_data(model, member):
        return False
    if model.has_exited(member):
        return True
    seen_serving = any(status.healthy for status in statuses(model, member) if not status.dead)
    return member in survivors(model) and is_silent(model, member) and not seen_serving


def has_usable_data(model: Model, member: Member) -> bool:
    """Return whether a new task could use the member's data after the current task has exited."""
    unusable = is_data_presumed_lost(model, member) or is_given_up(member)
    return is_listed_with_data(model, member) and not unusable


def is_listed_with_data(model: Model, member: Member) -> bool:
    """Return whether etcd may still list `member`, and the location of its data is known."""
    change = model.record.change
    # etcd may never have applied the removal.  If it has, the restarted etcd exits at once.
    removal_unconfirmed = (
        member.step is Step.REMOVING and change is not None and change.member == member.name
    )
    may_be_listed = member.step in (Step.JOINING, Step.VOTER) or removal_unconfirmed
    return may_be_listed and bool(member.sandbox or member.volume_size)


def is_data_presumed_lost(model: Model, member: Member) -> bool:
    """Return whether the member's data was not found, or the operator has declared it dead."""
    last_status = model.tasks.get(member.tasks[-1].id)
    declared_dead = last_status is not None and last_status.state is TaskState.GONE_BY_OPERATOR
    return member.data_gone or declared_dead


def data_may_reappear(model: Model, member: Member) -> bool:
    """Return whether the member's data is presumed lost, but a new task could search for it."""
    return (
        is_listed_with_data(model, member)
        and is_data_presumed_lost(model, member)
        and model.known_dead(member.tasks[-1].id)
    )


def restarts_in_place(model: Model, member: Member, now: float) -> bool:
    """Return whether an exited voter restarts with its data while the other voters serve.

    The voter gets the same timeout as a silent voter.  It is replaced earlier if two restarts have
    failed, its data is missing, corrupt or not offered, or its machine is being drained.
    """
    if member.role is not Role.VOTER or member.step is Step.REMOVING or member.leaves_individually:
        return False
    if not exited_with_data(model, member) or foreign_volume_role(member, model.settings):
        return False
    if lost_data_while_others_serve(model, member, now):
        return False
    view = model.member_view(member.name)
    if member.id in corrupt_ids(model, now) or view.restart_count >= MAX_RESTARTS:
        return False
    draining = _was_drained(model, member)
    return not draining and view.disconnected_for(now) < model.settings.member_timeout


def _was_drained(model: Model, member: Member) -> bool:
    """Return whether a task of `member` ended because its machine was drained or taken down."""
    return any(
        status.reason == DRAINED or MACHINE_DOWN_TEXT in status.message
        for status in statuses(model, member)
    )


def return_deadline(model: Model, member: Member, now: float) -> float:
    """Return until when a replacement, reseed or restore waits for `member` and its data.

    The result is 0.0 if the member is not expected to return.
    """
    if member.data_gone:
        return 0.0  # it is restarted repeatedly to look for its data, so the wait would never end
    settings, view = model.settings, model.member_view(member.name)
    outage = model.quorum_watch  # None until a loss of quorum is confirmed
    if outage is None and assess(model, now).serving:
        # The others serve, so the alternative to waiting is a replacement.
        since = now if view.disconnected_since is None else view.disconnected_since
        return since + settings.member_timeout if restarts_in_place(model, member, now) else 0.0
    # Without a quorum, the alternative is a reseed or restore.
    if exited_with_data(model, member):
        since = now if outage is None else outage.waiting_since
        return since + model.settings.reseed_timeout
    # A member that was just restarted gets time to rejoin.
    restart = view.restart
    if restart is None or model.has_exited(member) or _is_waiting_futile(model, member, restart):
        return 0.0
    # If its old options make etcd fail, a short timeout must not end before that is known.
    at_least = CRASH_REPORT_SECONDS if pending_options(model, member) else 0.0
    return restart.restarted_at + max(model.settings.reseed_timeout, at_least)


def _is_waiting_futile(model: Model, member: Member, restart: RestartView) -> bool:
    """Return whether it is futile to wait for the restarted `member` to bring the quorum back.

    `restart` may be over.  It is remembered longer, to slow down a member that keeps crashing.
    """
    if member not in reachable_members(model):
        # It may yet return, unless its newest task has already looked for the data in vain.
        last_status = model.tasks.get(member.tasks[-1].id)
        return last_status is not None and found_no_data(last_status)
    if has_damaged_data(model, member):
        return True
    at_new_address = names_at_new_address(model)
    if restart.quorum_served:
        return True  # a quorum has served since the restart, so this outage has another cause
    if member.name in at_new_address:
        return True  # it cannot rejoin, because its peers connect to the old address
    # Even with this member, too few voters may be left at their old addresses.  `held` takes the
    # members that are alive but cannot vote.
    return quorum_impossible(
        possible_voter_sets(model.record), dead=frozenset(), held=at_new_address
    )


def members_expected_back(model: Model, now: float) -> tuple[Member, ...]:
    """Return the members that may soon restart with their data, or have just restarted."""
    return tuple(m for m in model.record.members if now < return_deadline(model, m, now))


def only_doubtful_data_is_left(model: Model, now: float) -> bool:
    """Return whether the operator may prefer a backup to the members that still have tasks.

    The cluster has lost revisions.  Or quorum is lost, no exited member is expected back, and each
    other member cannot start, is corrupt, or is a learner.
    """
    reachable = reachable_members(model)
    if not all_members_exited(model, ignored=[member.name for member in reachable]):
        return False  # a member may be running that the scheduler cannot stop
    if model.record.lost_revision:
        return True
    if any(map(model.has_exited, members_expected_back(model, now))):
        return False
    return is_quorum_lost(model, now) and all(
        down_reason(model, m) in (Down.CRASHING, Down.DATA_GONE)
        or m.corrupt
        or is_learner(model, m)
        for m in reachable
    )


def describe_restart_wait(
    model: Model, members: Iterable[Member], now: float
) -> tuple[Reason, float]:
    """Return (reason, earliest deadline) of the wait for `members` to restart with their data."""
    members = tuple(members)
    until = min(return_deadline(model, member, now) for member in members)
    if (blocker := restart_blocker(model, now) or deactivated_agents_blocker(model)) is not None:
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

    The scheduler may lack their etcd version, or the Mesos role that owns their volumes.
    """
    if (blocker := missing_etcd_blocker(model, now)) is not None:
        return blocker
    if not lacks_usable_quorum(model, now):
        return None
    return volume_role_blocker(
        model, (m for m in model.record.members if exited_with_data(model, m))
    )


def volume_role_blocker(model: Model, members: Iterable[Member]) -> Reason | None:
    """Return a blocker if Mesos offers volumes of `members` only to another role, or None."""
    foreign_roles = {member.name: foreign_volume_role(member, model.settings) for member in members}
    foreign_roles = {name: role for name, role in foreign_roles.items() if role}
    if not foreign_roles:
        return None
    roles = tuple(dict.fromkeys(foreign_roles.values()))
    return Reason(Code.VOLUMES_OF_OTHER_ROLE, members=tuple(foreign_roles), role=roles)


def missing_etcd_blocker(model: Model, now: float) -> Reason | None:
    """Return a blocker if this scheduler lacks the etcd version of members that a quorum needs."""
    blocked = [
        m
        for m in model.record.members
        if exited_with_data(model, m) and artifacts_without_quorum(model, m) is None
    ]
    if not blocked or not lacks_usable_quorum(model, now):
        return None
    versions = tuple(dict.fromkeys(last_etcd_version(member) for member in blocked))
    names = tuple(m.name for m in blocked)
    configured = model.settings.artifacts.etcd_version
    return Reason(Code.ETCD_OF_THE_DATA, members=names, ran=versions, given=configured)


@memoised
def lacks_usable_quorum(model: Model, now: float) -> bool:
    """Return whether the cluster has no quorum that clients can use.

    That includes the time until a reseeded, restored or restarted cluster serves.
    """
    # A new cluster is still starting, or expired certificates keep all clients out.
    if seed_of(model.record) is not None or expiry_blocks_clients(model, now):
        return True
    if quorum_impossible(possible_voter_sets(model.record), dead_names(model), held=frozenset()):
        return model.record.served  # a cluster that never served clients had no quorum to lose
    if is_quorum_lost(model, now):
        return True
    return has_recent_restarts(model) and not assess(model, now).serving


def has_recent_restarts(model: Model) -> bool:
    """Return whether a member was restarted with its data, and is not stable yet."""
    return any(view.restart for view in model.member_views.values())


def restart_shortage_kind(model: Model, member: Member) -> ShortageKind | None:
    """Return what the reachable agent of an exited member lacks for a restart, or None."""
    shortage = model.member_view(member.name).restart_shortage
    return shortage.kind if shortage is not None and exited_with_data(model, member) else None


def is_agent_deactivated(model: Model, member: Member) -> bool:
    """Return whether the member's agent is deactivated, as after a drain, and makes no offers."""
    state = model.mesos.master_state
    return state is not None and state.withheld.get(member.agent_id) == DEACTIVATION


def deactivated_agents_blocker(model: Model) -> Reason | None:
    """Return a blocker if exited members have their data on deactivated agents, or None."""
    exited = (member for member in model.record.members if exited_with_data(model, member))
    return deactivated_agents_reason(model, Code.AGENTS_DEACTIVATED, exited)


def deactivated_agents_reason(model: Model, code: Code, members: Iterable[Member]) -> Reason | None:
    """Return `code` with those of `members` whose agents are deactivated, or None if none is."""
    affected = [member for member in members if is_agent_deactivated(model, member)]
    if not affected:
        return None
    return Reason(
        code,
        members=tuple(member.name for member in affected),
        hosts=tuple(dict.fromkeys(member.hostname for member in affected)),
    )


def start_blocked_until(model: Model, member: Member) -> float:
    """Return until when to keep waiting for a member whose restarts fail on an offered agent.

    Mesos has refused the launch, or the executor could not start etcd.  The agent is reachable and
    may have the data, so each such failure extends the wait.  Otherwise the result is 0.0.
    """
    restart = model.member_view(member.name).restart
    if restart is None or not exited_with_data(model, member):
        return 0.0
    last_status = model.tasks[member.tasks[-1].id]
    failed_in_executor = (
        last_status.state is TaskState.FAILED and last_status.source == "SOURCE_EXECUTOR"
    )
    refused = last_status.state is TaskState.ERROR
    if refused or (failed_in_executor and not found_no_data(last_status)):
        return restart.retry_at + model.settings.reseed_timeout
    return 0.0
