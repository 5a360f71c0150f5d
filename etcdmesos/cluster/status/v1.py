"""Builds the bodies of /v1, which have the contents of `report` with consistent field names.

Points in time replace the durations of /stats.  A body therefore changes only when something
happens, and clients can watch it for changes.
"""

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from etcdmesos.cluster.queries.data_loss import unacknowledged_losses
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.mixed_versions import auth_enabled
from etcdmesos.cluster.queries.revocations import members_without_revocations
from etcdmesos.cluster.reason import join_reasons
from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Step
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.backups import backup_list, s3_settings
from etcdmesos.cluster.status.forecast import forecast_stats
from etcdmesos.cluster.status.lost_agents import mark_gone_advice
from etcdmesos.cluster.status.proxies import SeenProxy, proxy_list
from etcdmesos.cluster.status.rollout import rollout_state
from etcdmesos.cluster.status.schedulers import scheduler_list
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.units import iso
from etcdmesos.version import VERSION

_COUNTER_NAMES = {
    "launched_servers": "launched",
    "failed_servers": "failed",
    "cluster_livelocks": "quorum_losses",
    "cluster_reseeds": "reseeds",
}
"""The names that the counters of /stats have in /v1/status."""
_REDUNDANT_FIELDS = ("running_servers", "healthy", "phase_seconds", "reason", "quorum_lost_seconds")
"""Fields of /stats that repeat what other fields of /v1/status say."""
_LEGACY_MEMBER_FIELDS = ("rpcPort", "clientPort", "httpPort", "type")
"""/v1 omits these member fields of the original etcd-mesos.  The URLs contain the ports."""
_CAMEL_CASE_BOUNDARY = re.compile("(?<=[a-z])(?=[A-Z])")


def status(model: Model, now: float, proxies: Sequence[SeenProxy] = ()) -> dict[str, Any]:
    """Return the body of GET /v1/status."""
    stats = report.stats(model, now, proxies)
    counters = {name: stats.pop(old_name) for old_name, name in _COUNTER_NAMES.items()}
    for name in _REDUNDANT_FIELDS:
        del stats[name]
    return {
        "verdict": verdict(model, now),
        "next": forecast_stats(model, now),
        "mark_gone": mark_gone_advice(model, now),
        "data_loss": _data_loss_json(model),
        "security": security_json(model),
        "schedulers": scheduler_list(model),
        "proxies": proxy_list(proxies, model.unix_time(now)),
        "phase": stats.pop("phase"),
        "phase_since": _iso_time(model, model.phase_since),
        "pause": _pause_json(model, now),
        "rollout": rollout_state(model),
        "serving": assess(model, now).serving,
        **stats,
        "framework_name": model.settings.framework_name,
        "counters": counters,
        "backups": _convert_backup_stats(model, stats["backups"]),
        "members": [_convert_member(member) for member in stats["members"]],
    }


def _data_loss_json(model: Model) -> dict[str, str] | None:
    """Describe the data losses that the operator has not acknowledged, or return None."""
    losses = unacknowledged_losses(model.record)
    return {"at": losses[-1].about["at"], "text": join_reasons(losses)} if losses else None


def security_json(model: Model) -> dict[str, Any]:
    """Return whether the members enforce TLS and authentication.

    This may differ from the settings until a rollout.  `authentication` is None while it
    is unknown.
    """
    return {
        "tls": _tls_enforcement(model),
        "authentication": _auth_enforcement(model),
        "revoked": list(model.record.revoked),
        "revocation_pending": members_without_revocations(model),
    }


def _tls_enforcement(model: Model) -> str:
    """Return "on" if all members require TLS, "partial" if some accept it, or else "off"."""
    members = model.record.members
    if not members:  # the flags decide for the first members
        return "off" if model.settings.tls is None else "on"
    if all(member.scheme == "https" for member in members):
        return "on"
    # A member with a certificate may accept TLS without requiring it.
    if any(member.scheme == "https" or member.has_optional_tls for member in members):
        return "partial"
    return "off"


def _auth_enforcement(model: Model) -> bool | None:
    """Return whether etcd requires authentication, or None while that is unknown."""
    if auth_enabled(model):
        return True
    # Authentication is known to be off only once etcd has accepted a write and listed its members.
    probed = model.write_probe.committed_at is not None and model.membership.member_list is not None
    return False if probed else None


def _pause_json(model: Model, now: float) -> dict[str, Any] | None:
    """Describe the requested pause, even if it still waits for an operation to finish."""
    if (pause := model.active_pause(now)) is None:
        return None
    until = iso(pause.until) if pause.until else ""
    return {"since": iso(pause.since), "until": until, "reason": pause.reason}


def members(model: Model, now: float) -> dict[str, Any]:
    """Return the body of GET /v1/members."""
    return {"members": [_convert_member(member) for member in report.members(model, now)]}


def findings(model: Model, now: float, proxies: Sequence[SeenProxy] = ()) -> dict[str, Any]:
    """Return the body of GET /v1/findings."""
    return {"findings": report.stats(model, now, proxies)["findings"]}


def backups(model: Model, _now: float) -> dict[str, Any]:
    """Return the body of GET /v1/backups."""
    body = backup_list(model)
    return {**body, "backups": [_convert_backup(backup) for backup in body["backups"]]}


def record(model: Model, _now: float) -> dict[str, Any]:
    """Return the body of GET /v1/record."""
    return {"version": VERSION, "record": json.loads(encode(model.record))}


def targets(model: Model, now: float) -> list[dict[str, Any]]:
    """Return the body of GET /v1/targets: the voters, for Prometheus' HTTP service discovery."""
    return [
        {
            "targets": [_host_and_port(member["metricsURL"] or member["clientURL"])],
            "labels": {
                "__scheme__": (member["metricsURL"] or member["clientURL"]).partition(":")[0],
                "cluster": model.record.cluster_name,
                "member": member["name"],
                "hostname": member["hostname"],
            },
        }
        for member in report.members(model, now)
        if member["step"] == Step.VOTER.value
    ]


def _host_and_port(url: str) -> str:
    """Return a member's URL without its scheme."""
    return url.partition("://")[2]


def _convert_member(member: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a member of /members for /v1: use snake_case names, and drop the legacy fields."""
    renamed = {"slaveID": "agent_id"}
    return {
        renamed.get(name) or _CAMEL_CASE_BOUNDARY.sub("_", name).lower(): value
        for name, value in member.items()
        if name not in _LEGACY_MEMBER_FIELDS
    }


def _convert_backup_stats(model: Model, stats: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Convert `backups` of /stats for /v1: use timestamps, and add the S3 settings."""
    if stats is None:
        return None
    unchanged = {name: value for name, value in stats.items() if name != "next_in_seconds"}
    newest = _convert_backup(stats["newest"]) if stats["newest"] else None
    next_at = _iso_time(model, model.backups.due_at)
    return {**unchanged, **s3_settings(model), "newest": newest, "next_at": next_at}


def _convert_backup(backup: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a backup for /v1, where `taken_at` is an ISO timestamp."""
    return {**backup, "taken_at": iso(backup["taken_at"])}


def _iso_time(model: Model, at: float) -> str:
    """Convert a time on the model's clock to an ISO timestamp."""
    return iso(model.settings.wall_clock + at)
