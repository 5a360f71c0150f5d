"""Shows the cluster's settings, and how what runs differs from them."""

import shlex
from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.configuration import size_flag_applies
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.queries.protections import weaker_protections_warning
from etcdmesos.cluster.queries.setting_values import (
    as_texts,
    overridden_safer_values,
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
    warnings = (*configuration_warnings(model), weaker_protections_warning(model))
    return {
        "cluster_name": model.record.cluster_name,
        "applied": model.record.config is not None,
        "version": settings_version(model),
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


def overridden_flags_warning(model: Model) -> str:
    """Name this scheduler's flags that the applied settings override, or return ""."""
    if model.record.config is None:
        return ""
    own, values = as_texts(own_values(model)), as_texts(values_in_effect(model))
    flags = ", ".join(f"-{name}" for name in own if own[name] != values[name])
    remedy = "to change them, run etcd-mesos-ctl config set"
    return flags and f"the applied settings override this scheduler's {flags}: {remedy}"


def overridden_safer_warning(model: Model) -> Reason | None:
    """Return a warning if this scheduler was started with safer values than the applied ones."""
    arguments = [f"{n}={text}" for n, text in as_texts(overridden_safer_values(model)).items()]
    return Reason(Code.SAFER_VALUE_OVERRIDDEN, flags=shlex.join(arguments)) if arguments else None


def _source(model: Model, name: str, *, is_own: bool) -> str:
    """Return where the value of a flag comes from.  `is_own` is whether this scheduler sets it."""
    if model.record.config is not None:
        return "applied"
    if is_own:
        return "file" if name in model.settings.from_file else "flag"
    return "record" if name in ("cluster-size", "auto-compaction-retention") else "default"


def configuration_warnings(model: Model) -> Iterator[Reason]:
    """Yield each difference between the settings and the cluster that needs an operator."""
    if model.record.served and not model.store.rebuilding:
        yield from _size_warnings(model)
    if warning := overridden_safer_warning(model):
        yield warning
    if model.availability.commits:  # members cannot be changed during an outage
        yield from _outdated_member_warnings(model)
        yield from lockout_warnings(model)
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
