"""Builds the bodies of /stats, /members and /healthz from the model.

The fields of the original etcd-mesos come first, and their names never change.
"""

from collections.abc import Sequence
from typing import Any

from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.membership.client_drain import is_draining
from etcdmesos.cluster.membership.leader_transfer import seconds_until_transfer
from etcdmesos.cluster.queries.alarms import alarm_kinds
from etcdmesos.cluster.queries.health import Assessment, assess, fresh_view
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.queries.readiness import knows_cluster
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import join_reasons
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.status import backups, leftovers, progress, reseed
from etcdmesos.cluster.status.closing import closure_stats
from etcdmesos.cluster.status.corruption import comparison_stats
from etcdmesos.cluster.status.defrag import defrag_stats
from etcdmesos.cluster.status.entry import verdict_label
from etcdmesos.cluster.status.findings import Finding, findings
from etcdmesos.cluster.status.migration import external_member_stats
from etcdmesos.cluster.status.progress import progress_of
from etcdmesos.cluster.status.proxies import SeenProxy
from etcdmesos.cluster.status.restore import restore_stats
from etcdmesos.cluster.status.volumes import volumes
from etcdmesos.cluster.status.why import describe_standby, reasons, why
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

STANDBY = "standby"


def stats(model: Model, now: float, proxies: Sequence[SeenProxy] = ()) -> dict[str, Any]:
    """Return the body of GET /stats.  `proxies` affect only its findings."""
    state = assess(model, now)
    record = model.record
    phase_reasons = reasons(model, now)
    operation = progress_of(model, now)
    running = [m for m in record.members if _task_state(model, m) is TaskState.RUNNING]
    return {
        "running_servers": len(running),
        "launched_servers": model.counters.launched,
        "failed_servers": model.counters.failed,
        "cluster_livelocks": record.quorum_losses,
        "cluster_reseeds": record.reseed_count,
        "healthy": int(_accepts_writes(model, now)),
        "role": role(model),
        "holder": model.leadership.holder,
        "phase": model.phase,
        "phase_seconds": round(now - model.phase_since, 3),
        "why": join_reasons(phase_reasons),
        "reason": str(phase_reasons[0].code),
        "reasons": [reason.to_json() for reason in phase_reasons],
        "cluster_name": record.cluster_name,
        "cluster_size": record.target_size,
        "cluster_id": record.cluster_id,
        "generation": record.generation,
        "epoch": record.epoch,
        "framework_id": record.framework_id,
        "first_framework_id": record.installation_id,
        "framework_name": model.settings.framework_name,
        "knows_cluster": knows_cluster(model),
        "master": model.mesos.master,
        "leader": _leader_name(record.members, state),
        "leader_transfer_in_seconds": seconds_until_transfer(model, now),
        "failure_tolerance": max(0, len(state.agreeing) - quorum(state.voters)),
        "under_way": operation.to_json() if operation is not None else None,
        "highest_revision": highest_revision(model),
        **reseed.reseed_stats(model, now),
        **restore_stats(model),
        "closure": closure_stats(model, now),
        "backups": backups.backup_stats(model, now),
        "comparison": comparison_stats(model),
        "defrag": defrag_stats(model),
        "volumes": volumes(model, now),
        "leftovers": leftovers.leftover_stats(model),
        "outside": external_member_stats(model),
        "findings": [
            {
                "name": finding.kind.value,
                "member": finding.member,
                "text": finding.text,
                "reason": str(finding.reason.code),
            }
            for finding in current_findings(model, now, proxies)
        ],
        "members": members(model, now),
    }


def current_findings(model: Model, now: float, proxies: Sequence[SeenProxy] = ()) -> list[Finding]:
    """Return the cluster's findings.  A standby has none, because it does not probe the members."""
    return [] if role(model) == STANDBY else findings(model, assess(model, now), now, proxies)


def members(model: Model, now: float) -> list[dict[str, Any]]:
    """Return the body of GET /members.

    During a restore it lists the lost members, because the new member does not serve yet.
    """
    state = assess(model, now)
    record = model.record
    return [
        _member_json(model, member, state, now)
        for member in (record.members if active_restore(model) is None else record.lost_members)
    ]


def health(model: Model, now: float) -> tuple[bool, str]:
    """Return whether the cluster serves reads and writes, and a one-line explanation."""
    if role(model) == STANDBY:
        return False, f"not known to this scheduler: {describe_standby(model)}"
    state = assess(model, now)
    verdict = verdict_label(availability(model, now).state.value)
    label = verdict if model.phase == "healthy" else model.phase
    if not _accepts_writes(model, now):
        problem = "refuses writes" if state.serving else "not serving"
        return False, f"{problem}, {label}: {why(model, now)}"
    if state.healthy:
        problems = "; ".join(finding.text for finding in findings(model, state, now))
        summary = f"{verdict}: {len(state.agreeing)} of {state.voters} members"
        return True, summary + (f", but {problems}" if problems else "")
    explanation = progress.describe_planned_work(model, now) or why(model, now)
    return True, f"serving, {label}: {explanation}"


def _accepts_writes(model: Model, now: float) -> bool:
    """Return whether a quorum is seen to serve, and nothing makes it refuse clients' writes."""
    state = assess(model, now)
    return state.serving and not state.alarms and availability(model, now).writable is not False


def role(model: Model) -> str:
    """Return "leader", "standby", or "suspended" if this scheduler's leadership is in doubt."""
    if model.leadership.held:
        return "leader"
    has_led_before = bool(model.leadership.epoch)  # a scheduler claims an epoch when it takes over
    return "suspended" if has_led_before else STANDBY


def _member_json(model: Model, member: Member, state: Assessment, now: float) -> dict[str, Any]:
    """Describe one member for GET /members."""
    latest = model.member_view(member.name).latest
    if latest is not None and latest.cluster_id != model.record.cluster_id:
        latest = None  # from another cluster, or from a new one that is not announced yet
    task_state = _task_state(model, member)
    launched_at = member.tasks[-1].launched_at if member.tasks else 0.0
    return {
        "name": member.name,
        "host": member.host,
        "rpcPort": member.peer_port,
        "clientPort": member.client_port,
        "httpPort": member.client_port,
        "type": member.initial_state,
        "slaveID": member.agent_id,
        "id": member.id,
        "role": member.role.value,
        "step": member.step.value,
        "leaving": member.replace_reason,
        "renewal": member.restart_reason,
        "draining": is_draining(model, member, now),
        "serving": member.name in state.agreeing and state.serving and not member.corrupt,
        "slow": member.name in state.performance.slow,
        "corrupt": member.corrupt,
        "leader": bool(member.id) and member.id == state.leader,
        "peerURL": member.peer_url,
        "clientURL": member.advertised_url,
        "metricsURL": member.metrics_url,
        "hostname": member.hostname,
        "zone": member.zone,
        "version": member.etcd_version,
        "task": member.tasks[-1].id if member.tasks else "",
        "taskState": task_state.value if task_state else "",
        "sandbox": member.sandbox,
        "revision": latest.revision if latest else None,
        "dbSize": latest.db_size if latest else None,
        "dbQuota": quota_of(member, model.settings),
        "applyLag": _apply_lag(latest) if latest and fresh_view(model, member, now) else None,
        "launchedAt": iso(launched_at) if launched_at else "",
        "alarms": alarm_kinds(model, member, now),
    }


def _apply_lag(latest: MemberHealth) -> int:
    """Return how many entries the member knows to be committed but has not applied.

    Only the member's own response is used.  The others responded at other times, when more entries
    may have been committed.
    """
    return max(0, latest.commit_index - latest.applied_index)


def _task_state(model: Model, member: Member) -> TaskState | None:
    """Return the state of the member's last task, or None if Mesos has not reported one."""
    status = model.tasks.get(member.tasks[-1].id) if member.tasks else None
    return status.state if status else None


def _leader_name(members: tuple[Member, ...], state: Assessment) -> str:
    return next((m.name for m in members if m.id and m.id == state.leader), "")
