"""The model as operators and their tools see it: the bodies of /stats, /members and /healthz.

The fields of the original etcd-mesos come first, and their names never change.  Pure; reads the
model, changes nothing.
"""

from __future__ import annotations

from typing import Any

from etcdmesos.cluster.queries.alarms import alarm_kinds
from etcdmesos.cluster.queries.health import Assessment, assess, fresh_view
from etcdmesos.cluster.queries.kept_data import kept_data_hosts
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.queries.recovery_attempt import active_restore
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import sentence
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DestroyVolume
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.status import backups, leftovers, progress, reseed
from etcdmesos.cluster.status.closing import closure_stats
from etcdmesos.cluster.status.corruption import comparison_stats
from etcdmesos.cluster.status.defrag import defrag_stats
from etcdmesos.cluster.status.findings import Finding, findings
from etcdmesos.cluster.status.migration import outside
from etcdmesos.cluster.status.progress import progress_of
from etcdmesos.cluster.status.restore import restore_stats
from etcdmesos.cluster.status.why import reasons, standing_by, why
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

STANDBY = "standby"


def stats(model: Model, now: float) -> dict[str, Any]:
    """The body of GET /stats."""
    state, record, told = assess(model, now), model.record, reasons(model, now)
    running = [m for m in record.members if _task_state(model, m) is TaskState.RUNNING]
    return {
        "running_servers": len(running),
        "launched_servers": model.counters.launched,
        "failed_servers": model.counters.failed,
        "cluster_livelocks": record.quorum_losses,
        "cluster_reseeds": record.reseed_count,
        "healthy": int(state.serving),
        "role": role(model),
        "holder": model.leadership.holder,
        "phase": model.phase,
        "phase_seconds": round(now - model.phase_since, 3),
        "why": sentence(told),
        "reason": str(told[0].code),
        "reasons": [reason.to_json() for reason in told],
        "cluster_name": record.cluster_name,
        "cluster_size": record.target_size,
        "cluster_id": record.cluster_id,
        "generation": record.generation,
        "epoch": record.epoch,
        "framework_id": record.framework_id,
        "master": model.mesos.master,
        "leader": _leader_name(record.members, state),
        "failure_tolerance": max(0, len(state.agreeing) - quorum(state.voters)),
        "under_way": doing.to_json() if (doing := progress_of(model, now)) is not None else None,
        "highest_revision": highest_revision(model),
        **reseed.reseed_stats(model, now),
        **restore_stats(model),
        "closure": closure_stats(model, now),
        "backups": backups.backup_stats(model, now),
        "comparison": comparison_stats(model),
        "defrag": defrag_stats(model),
        "volumes": volumes(model, now),
        "leftovers": leftovers.described(model),
        "outside": outside(model),
        "findings": [
            {
                "name": f.kind.value,
                "member": f.member,
                "text": f.text,
                "reason": str(f.reason.code),
            }
            for f in found(model, now)
        ],
        "members": members(model, now),
    }


def found(model: Model, now: float) -> list[Finding]:
    """What is wrong, as far as this scheduler knows: a standby probes no members."""
    return [] if role(model) == STANDBY else findings(model, assess(model, now), now)


def members(model: Model, now: float) -> list[dict[str, Any]]:
    """The body of GET /members: every member on record, but none being restored before it
    serves."""
    state, record = assess(model, now), model.record
    return [
        _member(model, member, state, now)
        for member in (record.members if active_restore(model) is None else record.lost_members)
    ]


def volumes(model: Model, now: float) -> list[dict[str, Any]]:
    """The persistent volumes of members and of former members."""
    record, kept = model.record, kept_data_hosts(model)
    found = [
        (one.name, one.hostname, one.volume, "member is dead" if model.ended(one) else "in use")
        for one in record.members
    ]
    found += [(one.name, one.hostname, one.volume, "kept") for one in record.lost_members]
    for left in record.volumes_left:
        stays = left.member in kept and not gate.allows(model, DestroyVolume(left), now)
        found.append(
            (left.member, left.hostname, left.size, "kept" if stays else "to be destroyed")
        )
    return [
        {
            "member": name,
            "hostname": hostname,
            "size": round(size),
            "state": state,
            "until": leftovers.kept_until(model, name, now) if state == "kept" else "",
        }
        for name, hostname, size, state in found
        if size
    ]


def health(model: Model, now: float) -> tuple[bool, str]:
    """Whether the *cluster* serves reads and writes, and one line that says how."""
    if role(model) == STANDBY:
        return False, f"not known to this scheduler: {standing_by(model)}"
    state = assess(model, now)
    if state.serving and state.alarms:
        return False, f"refuses writes, {model.phase}: {why(model, now)}"
    if state.healthy:
        noted = "; ".join(f.text for f in findings(model, state, now))
        counted = f"healthy: {len(state.agreeing)} of {state.voters} members"
        return True, counted + (f", but {noted}" if noted else "")
    if state.serving:
        how = progress.planned_work(model, now) or why(model, now)
        return True, f"serving, {model.phase}: {how}"
    return False, f"not serving, {model.phase}: {why(model, now)}"


def role(model: Model) -> str:
    """What this scheduler is to the cluster: leader, standby, or suspended in between."""
    if model.leadership.held:
        return "leader"
    return "suspended" if model.leadership.epoch else STANDBY


def _member(model: Model, member: Member, state: Assessment, now: float) -> dict[str, Any]:
    latest = model.view(member.name).latest
    if latest is not None and latest.cluster_id != model.record.cluster_id:
        latest = None  # from another cluster, or from a new one that is not announced yet
    task = _task_state(model, member)
    launched = member.tasks[-1].launched_at if member.tasks else 0.0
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
        "leaving": member.leaving,
        "renewal": member.renewal,
        "serving": member.name in state.agreeing and state.serving and not member.corrupt,
        "corrupt": member.corrupt,
        "leader": bool(member.id) and member.id == state.leader,
        "peerURL": member.peer_url,
        "clientURL": member.advertised_url,
        "metricsURL": member.metrics_url,
        "hostname": member.hostname,
        "version": member.etcd_version,
        "task": member.tasks[-1].id if member.tasks else "",
        "taskState": task.value if task else "",
        "sandbox": member.sandbox,
        "revision": latest.revision if latest else None,
        "dbSize": latest.db_size if latest else None,
        "dbQuota": quota_of(member, model.settings),
        "applyLag": _lag(latest) if latest and fresh_view(model, member, now) else None,
        "launchedAt": iso(launched) if launched else "",
        "alarms": alarm_kinds(model, member, now),
    }


def _lag(latest: MemberHealth) -> int:
    """Entries that this member knows to be committed, but has not applied.

    Only its own answer is used: the others answered at other moments, when more was committed.
    """
    return max(0, latest.commit_index - latest.applied_index)


def _task_state(model: Model, member: Member) -> TaskState | None:
    status = model.tasks.get(member.tasks[-1].id) if member.tasks else None
    return status.state if status else None


def _leader_name(members: tuple[Member, ...], state: Assessment) -> str:
    return next((m.name for m in members if m.id and m.id == state.leader), "")
