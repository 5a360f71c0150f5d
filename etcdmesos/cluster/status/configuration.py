"""Shows the cluster's settings, and how what runs differs from them."""

import shlex
from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.queries.known_backups import other_target_warning
from etcdmesos.cluster.queries.setting_values import (
    as_texts,
    ignored_values,
    own_values,
    settings_version,
    values_in_effect,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.rollout.running import outdated_voters, rollout_blocker
from etcdmesos.cluster.state.cluster_config import NEED_ROLLOUT
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.cluster.status.rollout import lockout_warnings


def settings_report(model: Model, _now: float) -> dict[str, Any]:
    """Return the body of /v1/config."""
    own, values = as_texts(own_values(model)), as_texts(values_in_effect(model))
    warnings = (*configuration_warnings(model), other_target_warning(model))
    applied = model.record.config is not None
    return {
        "cluster_name": model.record.cluster_name,
        "applied": applied,
        "version": settings_version(model),
        "settings": [
            {
                "name": name,
                "value": value,
                "source": "applied" if applied else "flag" if name in own else "default",
                "overrides": own[name] if own.get(name, value) != value else "",
                "needs_rollout": name in NEED_ROLLOUT,
            }
            for name, value in values.items()
        ],
        "differences": [str(warning) for warning in warnings if warning is not None],
    }


def ignored_settings_warning(model: Model) -> Reason | None:
    """Return a warning if this scheduler was started with other values than the record has."""
    if model.record.config is None or model.rebuilding:
        return None
    arguments = [f"{name}={text}" for name, text in ignored_values(model).items()]
    return Reason(Code.SETTINGS_DIFFER, flags=shlex.join(arguments)) if arguments else None


def configuration_warnings(model: Model) -> Iterator[Reason]:
    """Yield each difference between the settings and the cluster that needs an operator."""
    if warning := ignored_settings_warning(model):
        yield warning
    if model.availability.commits:  # members cannot be changed during an outage
        yield from _outdated_member_warnings(model)
        yield from lockout_warnings(model)
        yield from _spread_warnings(model)


def _spread_warnings(model: Model) -> Iterator[Reason]:
    """Name the newest member that violates a constraint only because of where the others run.

    A rollout replaces the members that violate one by themselves.
    """
    members, constraints = model.record.members, model.settings.constraints
    is_changing = len(members) != model.record.target_size or any(m.replace_reason for m in members)
    if is_changing or model.record.move or any(first_violated(constraints, m, ()) for m in members):
        return
    for member in reversed(members):
        others = [other for other in members if other is not member]
        if violated := first_violated(constraints, member, others):
            yield Reason(Code.MEMBER_MISPLACED, member=member.name, said=str(violated))
            return


def _outdated_member_warnings(model: Model) -> Iterator[Reason]:
    """Yield a warning for each group of members that differ from the settings in one way."""
    if not (command := _rollout_advice(model)):
        return
    outdated = outdated_voters(model)
    groups: dict[tuple[str, ...], list[str]] = {}
    for member in model.record.members:
        if member.name in outdated and not (model.has_exited(member) or member.replace_reason):
            groups.setdefault(outdated[member.name], []).append(member.name)
    for changes, names in groups.items():
        text = ", ".join(changes)
        yield Reason(Code.MEMBERS_OUTDATED, members=tuple(names), said=text, command=command)


def _rollout_advice(model: Model) -> str:
    """Return how to update the members, or "" if that is in progress, needless or blocked.

    What blocks it, such as too small a quota, is a finding of its own.
    """
    rollout = model.record.rollout
    if rollout is not None and not rollout.stop_reason:
        return "run etcd-mesos-ctl rollout resume" if rollout.paused else ""
    start = "run etcd-mesos-ctl rollout start"
    if model.settings.rolling_update is RollingUpdate.OFF:
        return f"run etcd-mesos-ctl config set rolling-update=manual, and {start}"
    return "" if rollout_blocker(model) else start
