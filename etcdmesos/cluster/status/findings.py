"""Lists what is wrong with the cluster: one named finding for each problem, with its reason.

Findings are computed from the model on every call.  They are not stored, and no decision depends on
them.
"""

import enum
from collections.abc import Iterable, Iterator, Sequence

from attrs import Factory, field, frozen

from etcdmesos.backups.times import MAX_SKEW_SECONDS
from etcdmesos.cluster.backups.checks import backup_check_problem
from etcdmesos.cluster.backups.drills import drill_problem
from etcdmesos.cluster.backups.schedule import backup_problem
from etcdmesos.cluster.corruption.alarm import corrupt_alarm_next_step
from etcdmesos.cluster.corruption.comparing import why_not_compared
from etcdmesos.cluster.health.availability import (
    is_absent_as_planned,
    is_up,
    leader_transfer_settling,
)
from etcdmesos.cluster.health.lost_revisions import lost_revision_warning
from etcdmesos.cluster.membership.replacement import foreign_entries
from etcdmesos.cluster.placement.zones import zone_warnings
from etcdmesos.cluster.queries.addresses import address_changed_reason, has_new_address
from etcdmesos.cluster.queries.alarms import CORRUPT, NOSPACE
from etcdmesos.cluster.queries.closing_alarm import is_closing_alarm
from etcdmesos.cluster.queries.data_loss import unacknowledged_losses
from etcdmesos.cluster.queries.expiry import certificate_expired_at
from etcdmesos.cluster.queries.health import (
    Assessment,
    assess,
    health_unknown,
    probed_recently,
    progressing,
)
from etcdmesos.cluster.queries.known_backups import other_target_warning
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.mixed_versions import mixed_versions_warning
from etcdmesos.cluster.queries.open_files import open_file_warnings
from etcdmesos.cluster.queries.own_data import missing_etcd_blocker, volume_role_blocker
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.quota import quota_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.replication import has_joined_unseen, is_catching_up, serves_unseen
from etcdmesos.cluster.queries.versions import running_versions, version_blocker
from etcdmesos.cluster.reason import (
    Code,
    Reason,
    mebibytes,
    member_death_reason,
    task_status_reason,
)
from etcdmesos.cluster.state.elections import FLAPPING_WINDOW_SECONDS, MAX_TERM_RISES
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member, Role
from etcdmesos.cluster.status.auth_tokens import auth_token_warnings
from etcdmesos.cluster.status.certificates import certificate_warnings
from etcdmesos.cluster.status.change_log import log_lag_warning
from etcdmesos.cluster.status.closing import closure_reason
from etcdmesos.cluster.status.configuration import configuration_warnings
from etcdmesos.cluster.status.corruption import corruption_reasons
from etcdmesos.cluster.status.defrag import nospace_remedy
from etcdmesos.cluster.status.leftovers import lost_write_warnings
from etcdmesos.cluster.status.performance import slow_disk_warnings, slow_member_warnings
from etcdmesos.cluster.status.proxies import SeenProxy, lockout_of, proxy_certificate_warning
from etcdmesos.cluster.status.reseed import last_copy_warnings, quorum_loss_reasons
from etcdmesos.cluster.status.space import quota_warnings, reseed_space_warnings
from etcdmesos.cluster.status.starts import (
    has_delay_cause,
    not_started_reason,
    raised_memory_warnings,
)
from etcdmesos.cluster.status.timelines import earlier_cluster_warnings
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.etcd.members import UNKNOWN_MEMBER_ID, Alarm, MemberList
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.units import iso

MAX_APPLY_LAG_ENTRIES = 5000
"""etcd refuses requests when it lags by more raft entries (maxGapBetweenApplyAndCommitIndex)."""


class FindingKind(enum.Enum):
    """The name of a finding.  Tools rely on the values, so they never change."""

    NO_QUORUM = "no_quorum"
    DEAD = "dead"
    OUT_OF_REACH = "out_of_reach"
    UNMANAGED = "unmanaged"
    LAST_COPIES = "last_copies"
    SILENT = "silent"
    SCHEDULER_PATH = "scheduler_path"
    CATCHING_UP = "catching_up"
    STARTING = "starting"
    LEARNER = "learner"
    NO_LEADER = "no_leader"
    DIVERGING_LEADERS = "diverging_leaders"
    TERM_FLAPPING = "term_flapping"
    CLUSTER_ID_MISMATCH = "cluster_id_mismatch"
    STUCK_COMMIT_INDEX = "stuck_commit_index"
    STUCK_APPLIED_INDEX = "stuck_applied_index"
    SLOW_DISK = "slow_disk"
    SLOW_MEMBER = "slow_member"
    OPEN_FILES = "open_files"
    ZONE_MAJORITY = "zone_majority"
    NEAR_QUOTA = "near_quota"
    RESEED_SPACE = "reseed_space"
    NOSPACE = "nospace"
    CORRUPT = "corrupt"
    CLOSED = "closed"
    NOT_COMPARED = "not_compared"
    NO_ACCESS = "no_access"
    AUTH_TOKENS = "auth_tokens"
    BACKUP = "backup"
    EARLIER_CLUSTER = "earlier_cluster"
    DRILL = "drill"
    CHANGE_LOG = "change_log"
    PRINCIPAL = "principal"
    ETCD_VERSION = "etcd_version"
    MIXED_VERSIONS = "mixed_versions"
    QUOTA = "quota"
    RECORD_EXPOSED = "record_exposed"
    CERTIFICATE = "certificate"
    PROXY_CERTIFICATE = "proxy_certificate"
    ROLE = "role"
    LOST_WRITES = "lost_writes"
    MEMORY = "memory"
    DATA_LOSS = "data_loss"
    BACKUP_TARGET = "backup_target"
    CLOCK = "clock"
    CONFIGURATION = "configuration"


@frozen(kw_only=True)
class Finding:
    """One problem of the cluster or of a member."""

    kind: FindingKind
    member: str = ""
    """The name of the affected member, or "" if the whole cluster is affected."""
    text: str
    reason: Reason = field(
        default=Factory(lambda self: Reason(Code.FINDING, said=self.text), takes_self=True)
    )
    """The reason is more specific than the kind, and has the details."""


def _finding(kind: FindingKind, reason: Reason, member: str = "") -> Finding:
    """Return a problem to show in `status`.  Without `member`, it is about the whole cluster."""
    return Finding(kind=kind, member=member, text=str(reason), reason=reason)


def findings(
    model: Model, health: Assessment, now: float, proxies: Sequence[SeenProxy] = ()
) -> list[Finding]:
    """Return everything that is wrong with the cluster, and with `proxies`."""
    return list(_all_findings(model, health, now, tuple(proxies)))


@memoised
def _all_findings(
    model: Model, health: Assessment, now: float, proxies: tuple[SeenProxy, ...]
) -> list[Finding]:
    """Collect the findings, which several parts of one status report need."""
    if model.record.uninstalling:
        return []  # the members are being stopped on purpose
    configuration = (
        lockout_of(proxies, model.unix_time(now)) if r.code is Code.ROLLOUT_REQUIRES_TLS else r
        for r in configuration_warnings(model)
    )
    return [
        *_quorum_findings(model, now),
        *_cluster_findings(FindingKind.LAST_COPIES, last_copy_warnings(model, now)),
        *_non_serving_voter_findings(model, health, now),
        *_unreachable_agent_findings(model, health),
        *_learner_findings(model, now),
        *_closure_findings(model, now),
        *_corruption_findings(model),
        *_alarm_findings(model, health, now),
        *_findings_by_member(FindingKind.NEAR_QUOTA, quota_warnings(model, health, now)),
        *_findings_by_member(FindingKind.RESEED_SPACE, reseed_space_warnings(model, now)),
        *_raft_progress_findings(model, health, now),
        *_findings_by_member(FindingKind.SLOW_DISK, slow_disk_warnings(model, now)),
        *_findings_by_member(FindingKind.SLOW_MEMBER, slow_member_warnings(model, now)),
        *_findings_by_member(FindingKind.OPEN_FILES, open_file_warnings(model, now)),
        *_findings_by_member(FindingKind.MEMORY, raised_memory_warnings(model)),
        *_cluster_findings(FindingKind.ZONE_MAJORITY, zone_warnings(model, now)),
        *_access_findings(model),
        *_member_list_findings(model),
        *_raft_term_findings(model, now),
        *_backup_findings(model, now),
        *_cluster_findings(FindingKind.EARLIER_CLUSTER, earlier_cluster_warnings(model)),
        *_cluster_findings(FindingKind.CLOCK, _clock_warnings(model)),
        *_principal_findings(model),
        *_role_findings(model),
        *_launch_findings(model, now),
        *_mixed_version_findings(model),
        *_cluster_findings(FindingKind.AUTH_TOKENS, auth_token_warnings(model, now)),
        *_security_findings(model, now),
        *_findings_by_member(FindingKind.LOST_WRITES, lost_write_warnings(model)),
        *_cluster_findings(FindingKind.DATA_LOSS, unacknowledged_losses(model.record)),
        *_cluster_findings(FindingKind.CONFIGURATION, configuration),
        *_proxy_findings(proxies, model.unix_time(now)),
    ]


def _clock_warnings(model: Model) -> Iterable[Reason]:
    """Yield a warning if this scheduler's clock differs from the master's."""
    if abs(lead := model.maintenance.clock_lead) >= MAX_SKEW_SECONDS:
        side = "ahead of" if lead > 0 else "behind"
        yield Reason(Code.MASTER_CLOCK_DIFFERS, seconds=abs(lead), said=side)


def _cluster_findings(kind: FindingKind, warnings: Iterable[Reason]) -> list[Finding]:
    """Convert warnings about the whole cluster to findings."""
    return [_finding(kind, reason) for reason in warnings]


def _findings_by_member(kind: FindingKind, warnings: Iterable[tuple[str, Reason]]) -> list[Finding]:
    """Convert pairs of a member's name and a warning to findings."""
    return [_finding(kind, reason, name) for name, reason in warnings]


def _quorum_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield a finding if quorum is lost."""
    if loss_reasons := quorum_loss_reasons(model, now):
        # The first reason states the loss.  The others are about the coming reseed.
        yield _finding(FindingKind.NO_QUORUM, loss_reasons[0])


def _proxy_findings(proxies: Sequence[SeenProxy], unix_now: float) -> Iterator[Finding]:
    """Yield at most one finding, however many proxies need a new certificate."""
    if (reason := proxy_certificate_warning(proxies, unix_now)) is not None:
        yield _finding(FindingKind.PROXY_CERTIFICATE, reason)


def _closure_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield a finding from the operator's `close` (stop all writes) until `reopen` is done."""
    if (reason := closure_reason(model, now)) is not None:
        yield _finding(FindingKind.CLOSED, reason)


def _non_serving_voter_findings(model: Model, health: Assessment, now: float) -> Iterator[Finding]:
    """Yield a finding for each voter that does not serve.

    Planned work is not a finding, as long as the cluster commits writes.
    """
    leader_is_moving = leader_transfer_settling(model, now) and progressing(model, now)
    for member in voters(model.record):
        if member.name in health.agreeing:
            continue
        if leader_is_moving and is_up(model, member, now):
            continue  # it may not have learned of the new leader yet
        if health.serving and is_absent_as_planned(model, member, now):
            continue
        yield diagnose_member(model, member, now)


def _unreachable_agent_findings(model: Model, health: Assessment) -> Iterator[Finding]:
    """Yield a finding for each member that serves although Mesos cannot reach its agent.

    Such a member stays in the cluster, but commands do not reach its executor.
    """
    for member in model.record.members:
        if member.name not in health.agreeing:
            continue
        if member.replace_reason == BY_NEW_AGENT:
            reason = Reason(Code.MEMBER_UNMANAGED, member=member.name, hostname=member.hostname)
            yield _finding(FindingKind.UNMANAGED, reason, member.name)
            continue
        for status in statuses(model, member):
            if status.unreachable:
                reason = task_status_reason(Code.AGENT_UNREACHABLE, member.name, status)
                yield _finding(FindingKind.OUT_OF_REACH, reason, member.name)


def _learner_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield a finding if the learner is dead, is unreachable, or is kept from starting.

    A learner that is only catching up is not a finding.
    """
    for member in model.record.members:
        if member.role is not Role.LEARNER or not member.tasks:
            continue
        finding = diagnose_member(model, member, now)
        view = model.member_view(member.name)
        responds = view.latest is not None and view.failing_since is None
        dead_or_unreachable = any(
            status.dead or status.unreachable for status in statuses(model, member)
        )
        start_delayed = finding.kind is FindingKind.STARTING and has_delay_cause(finding.reason)
        path_broken = finding.kind is FindingKind.SCHEDULER_PATH
        if dead_or_unreachable or path_broken or (start_delayed and not responds):
            yield finding


def diagnose_member(model: Model, member: Member, now: float) -> Finding:
    """Return the finding that explains why the member does not serve, or seems not to."""
    return _diagnose_progress(model, member, now) or _diagnose_failure(model, member, now)


def _diagnose_progress(model: Model, member: Member, now: float) -> Finding | None:
    """Return a finding if the member makes progress that its probes do not show, or else None."""
    name = member.name
    view = model.member_view(name)
    if model.has_exited(member):
        return None
    if is_catching_up(model, member, now):
        received = view.replication.received_bytes
        size = mebibytes(received) if received else ""
        return _finding(
            FindingKind.CATCHING_UP, Reason(Code.MEMBER_CATCHING_UP, member=name, size=size), name
        )
    if serves_unseen(model, member, now) or has_joined_unseen(model, member, now):
        reason = Reason(
            Code.SCHEDULER_PATH_BROKEN, member=name, url=member.client_url, said=view.failure
        )
        return _finding(FindingKind.SCHEDULER_PATH, reason, name)
    return None


def _diagnose_failure(model: Model, member: Member, now: float) -> Finding:
    """Return the finding for a member that neither serves nor makes progress."""
    name = member.name
    view = model.member_view(member.name)
    status = _current_task_status(model, member)
    silent = view.failing_since is not None
    if status is None:
        return _diagnose_unreported_member(model, member, view, now)
    if status.dead:
        return _finding(FindingKind.DEAD, member_death_reason(name, status), name)
    if status.unreachable:
        probe_failure = view.failure if silent else ""
        unreachable = task_status_reason(
            Code.MEMBER_UNREACHABLE, name, status, answer=probe_failure
        )
        return _finding(FindingKind.OUT_OF_REACH, unreachable, name)
    # A new address does no harm to the member that starts a new cluster.
    if has_new_address(model, member) and member != seed_of(model.record):
        return _finding(FindingKind.SILENT, address_changed_reason(member), name)
    if (until := certificate_expired_at(model, member, now)) is not None:
        expired = Reason(Code.MEMBER_EXPIRED, member=name, until=iso(until))
        return _finding(FindingKind.CERTIFICATE, expired, name)
    if status.state in (TaskState.STAGING, TaskState.STARTING):
        return _finding(FindingKind.STARTING, not_started_reason(model, member, status, now), name)
    if silent:
        details = "; ".join(filter(None, (view.failure, status.health_problem)))
        # If the member has never answered, its address may be the cause.
        url = member.client_url if view.latest is None else ""
        reason = Reason(Code.MEMBER_SILENT, member=name, url=url, said=details)
        return _finding(FindingKind.SILENT, reason, name)
    return _diagnose_responding_member(model, member, view, now)


def _current_task_status(model: Model, member: Member) -> TaskStatus | None:
    """Return the status of the member's newest task that is not dead, or else of its newest."""
    task_statuses = statuses(model, member)
    for status in reversed(task_statuses):
        if not status.dead:
            return status
    return task_statuses[-1] if task_statuses else None


def _diagnose_unreported_member(
    model: Model, member: Member, view: MemberView, now: float
) -> Finding:
    """Return why a member does not serve, when Mesos has reported no task for it.

    The member need not be starting.  It may run outside Mesos, or Mesos may have yet to answer our
    question about its task.
    """
    name = member.name
    silent = view.failing_since is not None
    awaits_reconciliation = any(task.id in model.mesos.unreconciled_tasks for task in member.tasks)
    if silent and (member.is_external or awaits_reconciliation):
        reason = Reason(Code.MEMBER_SILENT, member=name, said=view.failure)
        return _finding(FindingKind.SILENT, reason, name)
    if member.is_external:
        return _diagnose_responding_member(model, member, view, now)
    reason = not_started_reason(model, member, status=None, now=now)
    return _finding(FindingKind.STARTING, reason, name)


def _diagnose_responding_member(
    model: Model, member: Member, view: MemberView, now: float
) -> Finding:
    """Return why a member does not serve, although its probes have not failed."""
    name = member.name
    latest = view.latest
    own_cluster_id = model.record.cluster_id
    if view.refusal:
        distrusts = view.failure_kind is FailureKind.BAD_CERTIFICATE
        code = Code.MEMBER_DISTRUSTS if distrusts else Code.MEMBER_REFUSES
        refuses = Reason(code, member=name, said=view.refusal)
        return _finding(FindingKind.NO_ACCESS, refuses, name)
    if latest is None:
        return _finding(FindingKind.STARTING, Reason(Code.MEMBER_NOT_PROBED, member=name), name)
    if not probed_recently(model, member, now):
        return _finding(FindingKind.SILENT, Reason(Code.MEMBER_NOT_PROBED, member=name), name)
    if own_cluster_id and latest.cluster_id != own_cluster_id:
        reseed = model.record.reseed
        if reseed is not None and reseed.seed == name:
            # A reseed starts a new cluster on this member, so another cluster ID is expected.
            return _finding(FindingKind.STARTING, Reason(Code.SEED_STARTING, member=name), name)
        wrong_cluster = Reason(
            Code.MEMBER_OF_OTHER_CLUSTER, member=name, cluster_id=latest.cluster_id
        )
        return _finding(FindingKind.CLUSTER_ID_MISMATCH, wrong_cluster, name)
    if latest.learner:
        return _finding(FindingKind.LEARNER, Reason(Code.MEMBER_IS_LEARNER, member=name), name)
    if not latest.leader:
        return _finding(FindingKind.NO_LEADER, _no_leader_reason(model, member), name)
    health = assess(model, now)
    if name in health.performance.stuck:
        committed = max(latest.commit_index, _commit_index(model, health))
        stuck = Reason(
            Code.MEMBER_STUCK,
            member=name,
            seconds=model.settings.stuck_after,
            applied=latest.applied_index,
            committed=committed,
            count=max(0, committed - latest.applied_index),
        )
        return _finding(FindingKind.STUCK_APPLIED_INDEX, stuck, name)
    disagrees = Reason(Code.MEMBER_DISAGREES, member=name, leader=latest.leader, term=latest.term)
    return _finding(FindingKind.DIVERGING_LEADERS, disagrees, name)


def _no_leader_reason(model: Model, member: Member) -> Reason:
    """Return that `member` has no leader, and name any voter that was added to a cluster of one."""
    report = model.last_task_view(member).copy_report
    stored = report.members if report is not None and len(voters(model.record)) == 1 else ()
    listing = MemberList(cluster_id=model.record.cluster_id, members=stored)
    added = tuple(
        f"{entry.id} ({', '.join(entry.peer_urls)})"
        for entry in foreign_entries(model.record, listing)
        if not entry.learner
    )
    if added:
        return Reason(Code.FOREIGN_VOTER_MISSING, member=member.name, members=added)
    return Reason(Code.MEMBER_WITHOUT_LEADER, member=member.name)


_ALARM_FINDINGS = {
    NOSPACE: (FindingKind.NOSPACE, Code.ALARM_NOSPACE),
    CORRUPT: (FindingKind.CORRUPT, Code.ALARM_CORRUPT),
}


def _alarm_findings(model: Model, health: Assessment, now: float) -> Iterator[Finding]:
    """Yield a finding for each NOSPACE or CORRUPT alarm, except the one that `close` raises."""
    name_by_id = {member.id: member.name for member in model.record.members if member.id}
    attributed_kinds = {
        alarm.kind for alarm in health.alarms if alarm.member_id != UNKNOWN_MEMBER_ID
    }
    if model.record.closure is not None:
        attributed_kinds.add(CORRUPT)  # `close` stops writes by raising a CORRUPT alarm
    for alarm in health.alarms:
        if is_closing_alarm(alarm) or alarm.kind not in _ALARM_FINDINGS:
            continue
        # A member that does not know our auth token yet reports an alarm without a member ID.
        # Skip that alarm if another of the same kind is already accounted for.
        member_unknown = alarm.member_id == UNKNOWN_MEMBER_ID
        if member_unknown and alarm.kind in attributed_kinds:
            continue
        yield _alarm_finding(model, alarm, name_by_id.get(alarm.member_id, ""), now)


def _alarm_finding(model: Model, alarm: Alarm, name: str, now: float) -> Finding:
    """Return the finding for `alarm`.  `name` is the current member that raised it, or ""."""
    kind, code = _ALARM_FINDINGS[alarm.kind]
    is_nospace = code is Code.ALARM_NOSPACE
    if name:
        display_name = name
    elif alarm.member_id == UNKNOWN_MEMBER_ID:
        display_name = "a member" if is_nospace else ""
    else:
        display_name = f"former member {alarm.member_id}"
    next_action = nospace_remedy(model, now) if is_nospace else corrupt_alarm_next_step(model)
    return _finding(kind, Reason(code, member=display_name, remedy=(next_action,)), name)


def _corruption_findings(model: Model) -> Iterator[Finding]:
    """Yield findings for members whose data differs, and for comparisons that keep failing."""
    if (warning := lost_revision_warning(model)) is not None:
        yield _finding(FindingKind.CORRUPT, warning)
    for name, reason in corruption_reasons(model):
        yield _finding(FindingKind.CORRUPT, reason, name)
    if failure := why_not_compared(model):
        yield _finding(FindingKind.NOT_COMPARED, Reason(Code.NOT_COMPARED, said=failure))


def tls_blocks_test_writes(model: Model, health: Assessment) -> bool:
    """Return whether a quorum has a leader, but the test write fails in its TLS handshake.

    The write uses gRPC, whose TLS is stricter than that of the other probes and of most clients.
    """
    has_leader = has_quorum(len(health.agreeing), health.voters)
    return has_leader and model.write_probe.failure_kind is FailureKind.BAD_CERTIFICATE


def _raft_progress_findings(model: Model, health: Assessment, now: float) -> Iterator[Finding]:
    """Yield a finding if the cluster commits nothing, or else one for each member that lags."""
    if health.agreeing and not progressing(model, now):
        if tls_blocks_test_writes(model, health):
            reason = Reason(Code.MEMBER_DISTRUSTS, member="etcd", said=model.write_probe.failure)
            yield _finding(FindingKind.NO_ACCESS, reason)
        elif not health_unknown(model, health, now):
            failure = model.write_probe.failure or "not tried yet"
            yield _finding(FindingKind.STUCK_COMMIT_INDEX, Reason(Code.NO_PROGRESS, said=failure))
        return
    committed = _commit_index(model, health)
    for name in health.agreeing:
        latest = model.member_view(name).latest
        if latest is None or latest.defragmenting or name == model.comparison.hashing:
            continue  # etcd applies nothing while it defragments or hashes
        applied = latest.applied_index
        if (lag := committed - applied) > MAX_APPLY_LAG_ENTRIES:
            reason = Reason(
                Code.MEMBER_BEHIND, member=name, applied=applied, committed=committed, count=lag
            )
            previous = model.member_view(name).previous
            gains = previous is not None and (
                previous.defragmenting
                or latest.commit_index - applied < previous.commit_index - previous.applied_index
            )
            kind = FindingKind.CATCHING_UP if gains else FindingKind.STUCK_APPLIED_INDEX
            yield _finding(kind, reason, name)


def _commit_index(model: Model, health: Assessment) -> int:
    """Return the highest commit index of the serving voters, or 0 if none serves."""
    answers = (model.member_view(name).latest for name in health.agreeing)
    return max((answer.commit_index for answer in answers if answer), default=0)


def _access_findings(model: Model) -> Iterator[Finding]:
    """Yield a finding if etcd denies the scheduler access to the member list."""
    listing = model.membership.member_list
    if listing is not None and listing.refusal:
        yield _finding(FindingKind.NO_ACCESS, Reason(Code.ETCD_ACCESS_DENIED, said=listing.refusal))


def _member_list_findings(model: Model) -> Iterator[Finding]:
    """Yield a finding if the member list came from another cluster."""
    listing = model.membership.member_list
    own_cluster_id = model.record.cluster_id
    if listing is not None and own_cluster_id and listing.cluster_id != own_cluster_id:
        reason = Reason(Code.LIST_OF_OTHER_CLUSTER, cluster_id=listing.cluster_id)
        yield _finding(FindingKind.CLUSTER_ID_MISMATCH, reason)


def _raft_term_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield a finding if etcd has held too many elections recently."""
    if model.terms.is_flapping(now):
        reason = Reason(
            Code.TERM_FLAPPING,
            rises=MAX_TERM_RISES,
            seconds=FLAPPING_WINDOW_SECONDS,
            term=model.terms.highest,
        )
        yield _finding(FindingKind.TERM_FLAPPING, reason)


def _backup_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield findings for backups, restore drills and the change log."""
    if (reason := other_target_warning(model)) is not None:
        yield _finding(FindingKind.BACKUP_TARGET, reason)
    if (reason := backup_check_problem(model)) is not None:
        yield _finding(FindingKind.BACKUP, reason)
    if (reason := backup_problem(model)) is not None:
        yield _finding(FindingKind.BACKUP, reason)
    if (reason := drill_problem(model)) is not None:
        yield _finding(FindingKind.DRILL, reason)
    if (reason := log_lag_warning(model, now)) is not None:
        yield _finding(FindingKind.CHANGE_LOG, reason)


def _principal_findings(model: Model) -> Iterator[Finding]:
    """Yield a finding if the Mesos master has refused the scheduler's principal."""
    if model.mesos.principal_refused:
        yield _finding(FindingKind.PRINCIPAL, Reason(Code.PRINCIPAL_REFUSED))


def _role_findings(model: Model) -> Iterator[Finding]:
    """Yield a finding if Mesos offers the members' volumes only to another role."""
    if (reason := volume_role_blocker(model, model.record.members)) is not None:
        yield _finding(FindingKind.ROLE, reason)


def _launch_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield findings for an etcd version or a quota that keeps members from being launched."""
    if (reason := missing_etcd_blocker(model, now) or version_blocker(model)) is not None:
        yield _finding(FindingKind.ETCD_VERSION, reason)
    if (reason := quota_blocker(model)) is not None:
        yield _finding(FindingKind.QUOTA, reason)


def _mixed_version_findings(model: Model) -> Iterator[Finding]:
    """Yield a finding if etcd 3.4 and 3.5 are mixed while authentication is enabled."""
    if (reason := mixed_versions_warning(model, running_versions(model))) is not None:
        yield _finding(FindingKind.MIXED_VERSIONS, reason)


def _security_findings(model: Model, now: float) -> Iterator[Finding]:
    """Yield findings for a record that other ZooKeeper users can access, and for certificates."""
    if model.record_exposure:
        reason = Reason(Code.RECORD_EXPOSED, said=model.record_exposure)
        yield _finding(FindingKind.RECORD_EXPOSED, reason)
    for reason in certificate_warnings(model, now):
        yield _finding(FindingKind.CERTIFICATE, reason)
