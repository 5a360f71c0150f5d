"""Explains why the cluster is in its phase, and what the scheduler is waiting for.

The reasons come from the code that decides.  This module only collects them, in the order in which
an operator should read them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping

from etcdmesos.cluster.defrag.running import current_defrag_step
from etcdmesos.cluster.health.availability import (
    availability,
    voters_hidden_from_scheduler,
    voters_missed_by_scheduler,
)
from etcdmesos.cluster.lifecycle.uninstall import tasks_to_stop
from etcdmesos.cluster.lost_record.plan import rebuild_blocker
from etcdmesos.cluster.membership.bootstrap import reason_to_abandon_bootstrap
from etcdmesos.cluster.membership.client_drain import drain_blocker
from etcdmesos.cluster.membership.departure import (
    LEAVING_EXPLANATIONS,
    departure_reason,
    leaving_voters,
)
from etcdmesos.cluster.membership.next_change import membership_change_blocker
from etcdmesos.cluster.migration.adoption import wants_to_adopt
from etcdmesos.cluster.placement import offered
from etcdmesos.cluster.queries.damage import has_damaged_data
from etcdmesos.cluster.queries.expiry import expiry_blocks_clients
from etcdmesos.cluster.queries.health import Assessment, assess, health_unknown
from etcdmesos.cluster.queries.members import (
    external_members,
    lost_tasks,
    refuses_status,
    seconds_silent,
    statuses,
)
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.new_cluster import name_conflict_blocker
from etcdmesos.cluster.queries.own_data import restart_blocker
from etcdmesos.cluster.queries.quorum import has_quorum, learner, voters
from etcdmesos.cluster.queries.quorum_loss import unreachable_majority
from etcdmesos.cluster.queries.readiness import readiness_blocker, reconciliation_blocker
from etcdmesos.cluster.reason import Code, Reason, join_reasons
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BootstrapEmpty, RestoreLost, UseOriginFlag
from etcdmesos.cluster.safety.origin import origin_flag_pending
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.constraints import describe_exclusions
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.phases import Phase
from etcdmesos.cluster.state.record import BY_MOVE, ChangeKind, Step
from etcdmesos.cluster.status.backups import newest_backup_reason
from etcdmesos.cluster.status.certificates import expiry_recovery_reason
from etcdmesos.cluster.status.closing import closure_reason
from etcdmesos.cluster.status.findings import FindingKind, findings, tls_blocks_test_writes
from etcdmesos.cluster.status.ignored_flags import ignored_origin_flags
from etcdmesos.cluster.status.leftovers import deactivated_leftover_reasons, kept_data_reasons
from etcdmesos.cluster.status.migration import adoption_reasons, move_reasons
from etcdmesos.cluster.status.reseed import (
    quorum_loss_reasons,
    reseed_reasons,
    unreported_loss_reasons,
)
from etcdmesos.cluster.status.restore import (
    abandoned_restore_reason,
    data_left_behind_reasons,
    newer_data_warning,
    pending_restore_reasons,
    pending_rollback_reasons,
    restore_reasons,
)
from etcdmesos.cluster.status.rollout import rollout_reasons
from etcdmesos.cluster.status.starts import kept_options_reasons
from etcdmesos.cluster.storage.agent_operations import agent_wait_reasons
from etcdmesos.cluster.storage.doubtful_volumes import doubtful_volume_warnings
from etcdmesos.cluster.storage.volumes import abandoned_volume_warnings
from etcdmesos.cluster.tasks.stopping import stray_kill_blockers, unstopped_member_warnings
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

_ADVISES_STARTING_OVER = frozenset({
    Code.CLUSTER_EXISTED, Code.ORIGIN_FLAG_MISSING, Code.EARLIER_CLUSTER_HAS_BACKUPS,
    Code.ORIGIN_FLAG_USED, Code.ORIGIN_FLAG_MAY_BE_OLD,
    Code.NO_TASKS_TO_REBUILD_FROM, Code.COPIES_OUTDATED,
    Code.EARLIER_CLUSTER_HAS_VOLUMES, Code.VOLUME_OWNER_UNKNOWN, Code.LEARNERS_NEED_CONSENT,
    Code.RESTORE_NOT_AUTOMATIC, Code.RESTORE_FAILED_BEFORE, Code.LOST_AGAIN, Code.BACKUPS_MISSING,
    Code.RESTORE_GIVEN_UP,
})  # fmt: skip
_DETAILS_WITH_THAT_ADVICE = {
    Code.READING_COPIES: ("source", "cluster"),
    Code.DATA_HIDDEN: ("cluster",),
    Code.SEVERAL_FRAMEWORKS: ("origins",),
}


def why(model: Model, now: float) -> str:
    """Return what the scheduler is waiting for, as one sentence."""
    return join_reasons(reasons(model, now))


@memoised
def reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return the reasons why the scheduler is in its current phase.

    Expired certificates, blocked agents, kept data that leaves no room, and doubtful volumes are
    added in any phase.  A warning about the agents' disks follows any advice to restore or to start
    empty.
    """
    phase_reasons = tuple(_REASONS_BY_PHASE[model.phase](model, now))
    if not phase_reasons:
        phase_reasons = (Reason(Code.PHASE_OVER),)  # nothing is left to wait for in this phase
    recovery = expiry_recovery_reason(model, now)
    if recovery is not None and recovery not in phase_reasons:
        phase_reasons += (recovery,)
    has_no_cluster = model.phase in ("recovering", "bootstrapping", "lost")
    if has_no_cluster and any(map(_advises_starting_over, phase_reasons)):
        phase_reasons += (newer_data_warning(model),)
    phase_reasons += (*agent_wait_reasons(model, now), *kept_data_reasons(model, now))
    return (*phase_reasons, *doubtful_volume_warnings(model.record))


def _advises_starting_over(reason: Reason) -> bool:
    """Return whether `reason` advises a restore or an empty start."""
    details = _DETAILS_WITH_THAT_ADVICE.get(reason.code, ())
    is_optional = any(map(reason.about.get, details)) or reason.about.get("command") == "restore"
    return is_optional or reason.code in _ADVISES_STARTING_OVER


def describe_standby(model: Model) -> str:
    """Return why this scheduler does not act.  The cluster itself may be healthy."""
    # The time matters only for a rebuild of the record, which a standby never does.
    return join_reasons(_recovering_reasons(model, now=0.0))


def _recovering_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield why this scheduler is not ready to manage the cluster yet."""
    leadership = model.leadership
    store = model.store
    if leadership.held and model.rebuilding:
        yield Reason(Code.REBUILDING_RECORD)
        yield rebuild_blocker(model, now)
        return
    blocker = readiness_blocker(model) or reconciliation_blocker(model)
    if blocker is not None:
        yield blocker
    yield from _resource_shortage_reasons(model)
    is_standby = not leadership.held and not leadership.epoch  # a former leader has an epoch
    if is_standby and store.reason:
        yield Reason(Code.RECORD_UNAVAILABLE, said=store.reason)
    if blocker is not None and blocker.code is Code.FRAMEWORK_REMOVED:
        yield from data_left_behind_reasons(model.record)


def _bootstrapping_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield what the start of a new cluster is waiting for, or why its attempt is abandoned."""
    members = model.record.members
    if origin_flag_pending(model) and (blocker := gate.blocker(model, UseOriginFlag(), now)):
        # The scheduler was started with -restore-from or -adopt, but may not act on that yet.
        if (restore_failure := abandoned_restore_reason(model)) is not None:
            yield restore_failure
        yield blocker
    elif wants_to_adopt(model):
        yield from adoption_reasons(model)
    elif (restore_failure := abandoned_restore_reason(model)) is not None:
        yield restore_failure
    elif not members:
        yield from _bootstrap_wait_reasons(model, now)
    else:
        yield from _bootstrap_attempt_reasons(model, now)


def _bootstrap_attempt_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield what the first members of a new cluster are waiting for, or why they are abandoned."""
    members = model.record.members
    if any(m.step is Step.REMOVING for m in members):
        yield Reason(Code.ATTEMPT_GIVEN_UP)
        still_running = tuple(m.name for m in members if not model.has_exited(m))
        yield Reason(Code.WAITING_FOR_END, members=still_running)
    elif (reason := reason_to_abandon_bootstrap(model, now)) is not None:
        # If an earlier scheduler launched the members, `plan_bootstrap` first asks Mesos about
        # them, and may then keep them.
        inherited = model.start_attempt_inherited
        yield Reason(Code.CHECKING_ATTEMPT if inherited else Code.ATTEMPT_GIVEN_UP)
        yield reason
    else:
        yield Reason(Code.WAITING_FOR_MEMBERS)
        yield from _unconnected_member_reasons(model, now)
        yield from _finding_reasons(model, assess(model, now), now)
        if model.record.failed_attempts:
            yield from _previous_failure_reasons(model.bootstrap.last_failure)


FIRST_ELECTION_SECONDS = 90.0
"""The seconds that new members get to elect a leader: a minute to fetch etcd, and some elections.
"""


def _unconnected_member_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield a warning if a quorum of new members is running but is late in electing a leader.

    The likely cause is that they cannot reach each other's ports.
    """
    starting = tuple(
        member.name
        for member in model.record.members
        if seconds_silent(model, member, now)
        and any(
            status.state is TaskState.STARTING and status.healthy is not False
            for status in statuses(model, member)
        )
    )
    late = now > model.start_attempt_since + FIRST_ELECTION_SECONDS
    if late and len(starting) > 1 and has_quorum(len(starting), len(model.record.members)):
        yield Reason(Code.MEMBERS_APART, members=starting)


def _bootstrap_wait_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield why no bootstrap is launched yet: a blocker, a retry delay, or too few offers."""
    if (blocker := gate.blocker(model, BootstrapEmpty(), now)) is not None:
        yield blocker
        return
    if model.bootstrap.shortfalls and not model.offers:
        # The last offers were too few for all members, and no new ones have arrived.  So that
        # failure is still the current reason.
        yield from model.bootstrap.last_failure
        return
    if now < model.bootstrap.retry_at:
        yield Reason(Code.BOOTSTRAP_BACKOFF, attempt=model.record.failed_attempts + 1)
    else:
        size = model.record.target_size
        placed = offered.count_placeable_members(model, size, now)
        excluded_agents = describe_exclusions(offered.excluded_agent_reasons(model, size, now))
        yield Reason(Code.WAITING_FOR_OFFERS, placed=placed, size=size, excluded=excluded_agents)
    yield from _previous_failure_reasons(model.bootstrap.last_failure)


def _previous_failure_reasons(failure: tuple[Reason, ...]) -> Iterator[Reason]:
    """Yield why the last attempt to bootstrap or to add a member failed, if it did."""
    if failure:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=failure)


def _healthy_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield that all members are healthy if they are, then any findings and pending changes."""
    problems = tuple(_finding_reasons(model, assess(model, now), now))
    if not problems or availability(model, now).state is State.HEALTHY:
        yield Reason(Code.ALL_MEMBERS_HEALTHY, size=assess(model, now).voters)
    defrag_step = current_defrag_step(model)
    # The finding for a NOSPACE alarm already names the step of the defragmentation.
    has_nospace_finding = any(reason.code is Code.ALARM_NOSPACE for reason in problems)
    if defrag_step is not None and not has_nospace_finding:
        yield drain_blocker(model, now) or defrag_step
    yield from problems
    yield from move_reasons(model)
    yield from _requested_change_reasons(model, now)
    yield from _membership_blockers(model, now)


def _degraded_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield how many members serve, what is wrong, and what the repair is waiting for."""
    health = assess(model, now)
    loss = quorum_loss_reasons(model, now)
    quorum_lost_headline = loss[:1]  # both are empty while there is a quorum
    reseed_waits = loss[1:]
    yield from quorum_lost_headline
    yield _serving_count_reason(model, health, now)
    problems = (reason for reason in _finding_reasons(model, health, now) if reason not in loss)
    unreported_loss = () if health.serving else unreported_loss_reasons(model, now)
    pending_changes = (
        *move_reasons(model),
        *_requested_change_reasons(model, now),
        *_membership_blockers(model, now),
    )
    waits = [
        *kept_options_reasons(model),  # a restart is harmless, so it goes before a reseed
        *reseed_waits,
        *_resource_shortage_reasons(model),
        *stray_kill_blockers(model, now),
        *unreported_loss,
        *problems,
        *pending_changes,
    ]
    yield from waits or [Reason(Code.WAITING_FOR_STABLE_LEADER)]


def _resource_shortage_reasons(model: Model) -> Iterator[Reason]:
    """Yield a reason for each dead member whose agent offers too little to restart it."""
    for member in model.record.members:
        if shortage := model.member_view(member.name).restart_shortage:
            details = {"member": member.name, "hostname": member.hostname, "lacking": shortage.text}
            yield Reason(Code.TOO_LITTLE_OFFERED, **details)


def _reconfiguring_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the membership change in progress, followed by pending changes and findings."""
    health = assess(model, now)
    change = model.record.change
    failure = model.membership.failure
    loss = quorum_loss_reasons(model, now)
    quorum_lost_headline = loss[:1]  # both are empty while there is a quorum
    reseed_waits = loss[1:]
    yield from quorum_lost_headline
    if change is not None:
        member_name = change.member or f"member {change.id}"
        yield Reason(_CHANGE_CODES[change.kind], member=member_name, said=failure)
    elif (joining := learner(model.record)) is not None:
        yield Reason(Code.WAITING_FOR_LEARNER, member=joining.name, said=failure)
    elif (draining := drain_blocker(model, now)) is not None:
        yield draining
    yield _serving_count_reason(model, health, now)
    yield from move_reasons(model)
    yield from _requested_change_reasons(model, now)
    yield from kept_options_reasons(model)
    yield from reseed_waits
    yield from _resource_shortage_reasons(model)
    yield from (reason for reason in _finding_reasons(model, health, now) if reason not in loss)


def _requested_change_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the requested changes that are not done yet, such as replacements and restarts."""
    all_voters = voters(model.record)
    target_size = model.record.target_size
    yield from (
        departure_reason(model, member)
        for member in leaving_voters(model.record)
        if member.replace_reason != BY_MOVE  # `move_reasons` reports those
    )
    for member in all_voters:
        if restart_reason := member.restart_reason:
            cause = LEAVING_EXPLANATIONS.get(restart_reason, restart_reason)
            yield Reason(Code.MEMBER_TO_RESTART, member=member.name, said=cause)
    yield from rollout_reasons(model, now)
    yield from pending_rollback_reasons(model, now)
    yield from pending_restore_reasons(model, now)
    # A planned replacement needs one extra voter for a while.
    extra_voters_allowed = 1 if leaving_voters(model.record) else 0
    if len(all_voters) > target_size + extra_voters_allowed:
        yield Reason(Code.MEMBERS_TOO_MANY, size=target_size)


def _serving_count_reason(model: Model, health: Assessment, now: float) -> Reason:
    """Return how many members serve, or why the scheduler cannot tell."""
    if expiry_blocks_clients(model, now):
        return Reason(Code.CLIENTS_LOCKED_OUT)
    if health_unknown(model, health, now):
        return Reason(Code.CHECKING_MEMBERS)
    wanted = model.record.target_size
    counts = {
        "serving": len(health.agreeing),
        "size": max(health.voters, wanted),
        "voters": health.voters,
    }
    if not health.serving:
        return _serving_unknown_reason(model, health, now) or Reason(Code.NOT_SERVING, **counts)
    if wanted > health.voters:  # MEMBERS_TOO_MANY covers the opposite case
        counts["wanted"] = wanted
    return Reason(Code.MEMBERS_MISSING, **counts)


def _serving_unknown_reason(model: Model, health: Assessment, now: float) -> Reason | None:
    """Return why a quorum may be serving although this scheduler sees none, or None."""
    # Members that reject this scheduler, or that it cannot reach, may still serve clients.
    refusing = sum(refuses_status(model, member) for member in voters(model.record))
    if refusing and has_quorum(len(health.agreeing) + refusing, health.voters):
        return Reason(Code.SERVING_UNKNOWN, refusing=refusing, voters=health.voters)
    if tls_blocks_test_writes(model, health):
        return Reason(Code.SERVING_UNKNOWN, refusing=len(health.agreeing), voters=health.voters)
    hidden = voters_hidden_from_scheduler(model, now)
    if hidden and has_quorum(len(health.agreeing) + len(hidden), health.voters):
        return Reason(Code.MEMBERS_UNSEEN, members=hidden)
    if voters_missed_by_scheduler(model) and availability(model, now).state is not State.DOWN:
        return Reason(Code.CHECKING_MEMBERS)
    cut_off = unreachable_majority(model)
    return Reason(Code.MEMBERS_MAY_SERVE, members=cut_off) if cut_off else None


def _finding_reasons(model: Model, health: Assessment, now: float) -> Iterator[Reason]:
    """Return the reasons of all findings, but only the first warning about the quota.

    The members' databases fill up together, so one such warning is enough.  Settings that await an
    operator explain no phase, and are left out too.
    """
    all_findings = findings(model, health, now)
    near_quota = [finding for finding in all_findings if finding.kind is FindingKind.NEAR_QUOTA]
    settings = [finding for finding in all_findings if finding.kind is FindingKind.CONFIGURATION]
    extra_warnings = near_quota[1:] + settings
    return (finding.reason for finding in all_findings if finding not in extra_warnings)


def _membership_blockers(model: Model, now: float) -> Iterator[Reason]:
    """Yield why a necessary membership change does not start, and etcd's last refusal."""
    if (blocker := membership_change_blocker(model, now)) is not None:
        yield blocker
        members = model.record.members
        if len(members) < model.record.target_size or any(m.leaves_individually for m in members):
            yield from _previous_failure_reasons(model.add_attempts.last_failure)
    if model.membership.failure:
        yield Reason(Code.ETCD_REFUSED, said=model.membership.failure)


_CHANGE_CODES = {
    ChangeKind.ADD: Code.ADDING_LEARNER,
    ChangeKind.PROMOTE: Code.PROMOTING_LEARNER,
    ChangeKind.REMOVE: Code.REMOVING_MEMBER,
}


def _uninstalling_reasons(model: Model, _now: float) -> Iterator[Reason]:
    """Yield the current step of the uninstall, or its result, and the last failure."""
    remaining_tasks = tuple(sorted(tasks_to_stop(model)))
    if model.framework_uninstalled:
        record = model.record
        moved = record.is_moving_out and external_members(record) == record.members
        code = Code.MOVED_OUT if moved else Code.UNINSTALLED
        yield Reason(code, cluster=model.settings.cluster_name)
        yield from unstopped_member_warnings(model)
        yield from abandoned_volume_warnings(record)
        yield from ignored_origin_flags(model)
    elif remaining_tasks:
        yield Reason(Code.UNINSTALLING, tasks=remaining_tasks)
    elif lost := lost_tasks(model):
        yield Reason(Code.TASKS_UNREACHABLE, tasks=tuple(lost), agents=tuple(lost.values()))
    elif model.mesos.master_state is None:
        yield Reason(Code.WAITING_FOR_MASTER_STATE)
    elif volumes := model.record.former_volumes:
        members = tuple(volume.member for volume in volumes)
        hosts = tuple(dict.fromkeys(volume.hostname for volume in volumes))
        yield Reason(Code.DESTROYING_VOLUMES, members=members, hosts=hosts)
    else:
        yield Reason(Code.REMOVING_FRAMEWORK)
    if model.operator_task.failure:
        yield Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=model.operator_task.failure)


def _paused_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the details of the pause, followed by the cluster's health."""
    if (pause := model.active_pause(now)) is not None:
        until = iso(pause.until) if pause.until else ""
        yield Reason(Code.PAUSED, since=iso(pause.since), until=until, said=pause.reason)
    health = assess(model, now)
    if not health.healthy:
        yield _serving_count_reason(model, health, now)
    elif availability(model, now).state is State.HEALTHY:
        yield Reason(Code.ALL_MEMBERS_HEALTHY, size=health.voters)
        return
    yield from _finding_reasons(model, health, now)


def _closed_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield the progress of `close` (stop all writes) or `reopen`, then the members' problems."""
    health = assess(model, now)
    closure = closure_reason(model, now)
    if closure is not None:
        yield closure
    if not health.healthy:
        yield _serving_count_reason(model, health, now)
    yield from _resource_shortage_reasons(model)
    yield from (reason for reason in _finding_reasons(model, health, now) if reason != closure)


def _lost_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield why a cluster whose members are all dead is not back yet, and what data is left."""
    # The record may be from before another framework took this cluster's place.
    if (name_conflict := name_conflict_blocker(model)) is not None:
        yield name_conflict
    if (cannot_restart := restart_blocker(model, now)) is not None:
        yield cannot_restart
    else:
        damaged = tuple(m.name for m in model.record.members if has_damaged_data(model, m))
        yield (
            Reason(Code.DATA_DAMAGED, members=damaged) if damaged else Reason(Code.ALL_MEMBERS_GONE)
        )
        yield from deactivated_leftover_reasons(model)
        blocker = gate.blocker(model, RestoreLost(), now) or Reason(Code.RESTORING_SOON)
        if reading_source := pending_restore_reasons(model, now):
            yield from reading_source
        elif blocker != newest_backup_reason(model):  # avoid a duplicate: it is yielded last
            yield blocker
        yield from _resource_shortage_reasons(model)
    yield from stray_kill_blockers(model, now)
    yield from data_left_behind_reasons(model.record)
    if gone := tuple(member.name for member in model.record.members if member.data_gone):
        yield Reason(Code.DATA_GONE, members=gone)
    for reason in (abandoned_restore_reason(model), newest_backup_reason(model)):
        if reason is not None:
            yield reason


def _restoring_reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return what the restore waits for.  A rollback of a running cluster is saved as a reseed."""
    if model.record.restore is None:
        return reseed_reasons(model, now)
    return restore_reasons(model, now)


_REASONS_BY_PHASE: Mapping[Phase, Callable[[Model, float], Iterable[Reason]]] = {
    "recovering": _recovering_reasons,
    "bootstrapping": _bootstrapping_reasons,
    "healthy": _healthy_reasons,
    "degraded": _degraded_reasons,
    "reconfiguring": _reconfiguring_reasons,
    "reseeding": reseed_reasons,
    "restoring": _restoring_reasons,
    "paused": _paused_reasons,
    "closed": _closed_reasons,
    "lost": _lost_reasons,
    "uninstalling": _uninstalling_reasons,
}
