"""The bodies of /v1: what `report` says, with consistent field names.

Points in time replace the durations of /stats: a body changes only when something happens, so that
clients can follow it.  Pure; nothing is decided here.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

from etcdmesos.cluster.data_loss import unacknowledged
from etcdmesos.cluster.queries.mixed_versions import auth_enabled
from etcdmesos.cluster.reason import sentence
from etcdmesos.cluster.state.codec import encode
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Step
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.backups import listed, s3_server
from etcdmesos.cluster.status.forecast import forecast_stats
from etcdmesos.cluster.status.schedulers import scheduler_list
from etcdmesos.cluster.status.verdict import verdict
from etcdmesos.units import iso
from etcdmesos.version import VERSION

_COUNTERS = {
    "launched_servers": "launched",
    "failed_servers": "failed",
    "cluster_livelocks": "quorum_losses",
    "cluster_reseeds": "reseeds",
}
_NOT_SHOWN = ("running_servers", "healthy", "phase_seconds", "reason", "quorum_lost_seconds")
"""Fields of /stats that repeat what other fields of /v1/status say."""
_NOT_OF_A_MEMBER = ("rpcPort", "clientPort", "httpPort", "type")
"""Fields of the original etcd-mesos; the URLs contain the same."""
_WORDS = re.compile("(?<=[a-z])(?=[A-Z])")


def status(model: Model, now: float) -> dict[str, Any]:
    """The body of GET /v1/status."""
    told = report.stats(model, now)
    counters = {name: told.pop(old) for old, name in _COUNTERS.items()}
    serving = bool(told["healthy"])
    for name in _NOT_SHOWN:
        del told[name]
    return {
        "verdict": verdict(model, now),
        "next": forecast_stats(model, now),
        "data_loss": _data_loss(model),
        "security": _security(model),
        "schedulers": scheduler_list(model),
        "phase": told.pop("phase"),
        "phase_since": _moment(model, model.phase_since),
        "pause": _pause(model, now),
        "serving": serving,
        **told,
        "framework_name": model.settings.framework_name,
        "counters": counters,
        "backups": _backups(model, told["backups"]),
        "members": [_member(one) for one in told["members"]],
    }


def _data_loss(model: Model) -> dict[str, str] | None:
    losses = unacknowledged(model.record)
    return {"at": losses[-1].about["at"], "text": sentence(losses)} if losses else None


def _security(model: Model) -> dict[str, Any]:
    """What the members enforce, which may differ from the scheduler's flags until a rollout."""
    members = model.record.members
    enforced = [m.scheme == "https" for m in members] or [model.settings.tls is not None]
    offered = any(enforced) or any(member.certified for member in members)
    probed = model.progress.made_at is not None and model.membership.listing is not None
    return {
        "tls": "on" if all(enforced) else "partial" if offered else "off",
        "authentication": auth_enabled(model) or (False if probed else None),
    }


def _pause(model: Model, now: float) -> dict[str, Any] | None:
    """The one that was asked for, also while it waits for what is under way."""
    if (pause := model.pause(now)) is None:
        return None
    until = iso(pause.until) if pause.until else ""
    return {"since": iso(pause.since), "until": until, "reason": pause.reason}


def members(model: Model, now: float) -> dict[str, Any]:
    """The body of GET /v1/members."""
    return {"members": [_member(one) for one in report.members(model, now)]}


def findings(model: Model, now: float) -> dict[str, Any]:
    """The body of GET /v1/findings."""
    return {"findings": report.stats(model, now)["findings"]}


def backups(model: Model, _now: float) -> dict[str, Any]:
    """The body of GET /v1/backups."""
    told = listed(model)
    return {**told, "backups": [_backup(one) for one in told["backups"]]}


def record(model: Model, _now: float) -> dict[str, Any]:
    """The body of GET /v1/record."""
    return {"version": VERSION, "record": json.loads(encode(model.record))}


def targets(model: Model, now: float) -> list[dict[str, Any]]:
    """The body of GET /v1/targets: the members as Prometheus wants to be told of them."""
    return [
        {
            "targets": [_place(one["metricsURL"] or one["clientURL"])],
            "labels": {
                "__scheme__": (one["metricsURL"] or one["clientURL"]).partition(":")[0],
                "cluster": model.record.cluster_name,
                "member": one["name"],
                "hostname": one["hostname"],
            },
        }
        for one in report.members(model, now)
        if one["step"] == Step.VOTER.value
    ]


def _place(url: str) -> str:
    """host:port of a member's URL."""
    return url.partition("://")[2]


def _member(told: Mapping[str, Any]) -> dict[str, Any]:
    renamed = {"slaveID": "agent_id"}
    return {
        renamed.get(name) or _WORDS.sub("_", name).lower(): value
        for name, value in told.items()
        if name not in _NOT_OF_A_MEMBER
    }


def _backups(model: Model, told: Mapping[str, Any] | None) -> dict[str, Any] | None:
    if told is None:
        return None
    rest = {name: value for name, value in told.items() if name != "next_in_seconds"}
    newest = told["newest"] and _backup(told["newest"])
    next_at = _moment(model, model.backups.due_at)
    return {**rest, **s3_server(model), "newest": newest, "next_at": next_at}


def _backup(told: Mapping[str, Any]) -> dict[str, Any]:
    return {**told, "taken_at": iso(told["taken_at"])}


def _moment(model: Model, at: float) -> str:
    """`at` is on the clock of the model."""
    return iso(model.settings.wall_clock + at)


# Which sandbox has a member's logs.  Pure.
