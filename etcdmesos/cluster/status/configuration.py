"""Shows the cluster's settings, and how what runs differs from them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.configuration import size_flag_applies
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.queries.protections import weaker_protections_warning
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.rollout.running import outdated_voters, rollout_blocker
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, NEED_ROLLOUT
from etcdmesos.cluster.state.constraints import first_violated
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import RollingUpdate
from etcdmesos.flags import Flag, duration, mebibytes
from etcdmesos.units import exact_duration


def settings_report(model: Model, _now: float) -> dict[str, Any]:
    """Return the body of /v1/config."""
    own, values = _own_values(model), configured_values(model)
    warnings = (*configuration_warnings(model), weaker_protections_warning(model))
    return {
        "cluster_name": model.record.cluster_name,
        "applied": model.record.config is not None,
        "settings": [
            {
                "name": name,
                "value": value,
                "source": _source(model, name, is_own=own.get(name) == value),
                "overrides": own[name] if own.get(name, value) != value else "",
                "needs_rollout": name in NEED_ROLLOUT,
            }
            for name, value in values.items()
        ],
        "differences": [str(warning) for warning in warnings if warning is not None],
    }


def configured_values(model: Model) -> dict[str, str]:
    """Return the cluster's settings by flag name, as an operator would write them."""
    config, record = model.settings.config, model.record
    values = {name: getattr(config, flag.key) for name, flag in CLUSTER_FLAGS.items()}
    values["cluster-size"] = record.target_size
    values["auto-compaction-retention"] = record.auto_compaction or "0"
    return {name: _flag_text(CLUSTER_FLAGS[name], value) for name, value in values.items()}


def overridden_flags_warning(model: Model) -> str:
    """Name this scheduler's flags that the applied settings override, or return ""."""
    if model.record.config is None:
        return ""
    values = configured_values(model)
    flags = ", ".join(f"-{name}" for name, own in _own_values(model).items() if own != values[name])
    remedy = "to change them, run etcd-mesos-ctl config apply"
    return flags and f"the applied settings override this scheduler's {flags}: {remedy}"


def _own_values(model: Model) -> dict[str, str]:
    """Return the cluster's flags that this scheduler was started with, without the unset ones."""
    own = own_settings(model)
    return {
        name: _flag_text(flag, getattr(own.config, flag.key))
        for name, flag in CLUSTER_FLAGS.items()
        if name in own.from_file or getattr(own.config, flag.key) != flag.default
    }


def _source(model: Model, name: str, *, is_own: bool) -> str:
    """Return where the value of a flag comes from.  `is_own` is whether this scheduler sets it."""
    if model.record.config is not None:
        return "applied"
    if is_own:
        return "file" if name in model.settings.from_file else "flag"
    return "record" if name in ("cluster-size", "auto-compaction-retention") else "default"


def _flag_text(flag: Flag, value: object) -> str:
    match value:
        case bool():
            return str(value).lower()
        case float() | int() if flag.kind is duration:
            return exact_duration(value)
        case float() | int():
            return f"{value:.15g}MB" if flag.kind is mebibytes else f"{value:.15g}"
        case tuple():
            return " ".join(value) or "none"
        case _:
            return str(value) or "none"


def configuration_warnings(model: Model) -> Iterator[Reason]:
    """Yield each difference between the settings and the cluster that needs an operator."""
    if model.record.served and not model.store.rebuilding:
        yield from _size_warnings(model)
    if model.availability.commits:  # members cannot be changed during an outage
        yield from _outdated_member_warnings(model)
        yield from _spread_warnings(model)


def _size_warnings(model: Model) -> Iterator[Reason]:
    record, own = model.record, own_settings(model)
    if record.config is None and own.cluster_size_given and own.cluster_size != record.target_size:
        restart_helps = size_flag_applies(record, own.cluster_size, stood_by=False)
        restart = "stop all schedulers and start this one first" if restart_helps else ""
        yield Reason(
            Code.SIZE_DIFFERS, given=own.cluster_size, size=record.target_size, said=restart
        )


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
        return f"set -rolling-update=manual and {start}"
    return "" if rollout_blocker(model) else start
