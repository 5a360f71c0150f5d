"""The values of the cluster's settings by flag name: those in effect, and this scheduler's own."""

import hashlib
import operator
import shlex
from collections.abc import Callable, Mapping
from typing import Any

from etcdmesos.backups.retention import Keep, Retention
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.state import constraints
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, MAX_CLUSTER_SIZE, ClusterConfig
from etcdmesos.cluster.state.model import Model
from etcdmesos.etcd.options import compaction_option, option_name
from etcdmesos.flags import NONE, value_text


def values_in_effect(model: Model) -> dict[str, Any]:
    """Return the value of each setting.  The record has the size and the auto-compaction."""
    return _values(model.settings.config) | {
        "cluster-size": model.record.target_size,
        "auto-compaction-retention": model.record.auto_compaction or "0",
    }


def exported_values(model: Model) -> dict[str, Any]:
    """Return the values in effect, in a form that `config apply` accepts."""
    values = values_in_effect(model)
    if values["cluster-size"] > MAX_CLUSTER_SIZE:  # an adopted cluster can be that large
        del values["cluster-size"]
    if compaction_option(values["etcd-option"]):
        del values["auto-compaction-retention"]
    return values


def own_values(model: Model) -> dict[str, Any]:
    """Return the settings that this scheduler was started with, without the unset ones."""
    own = own_settings(model)
    return {
        name: value
        for name, value in _values(own.config).items()
        if name in own.from_file or value != CLUSTER_FLAGS[name].default
    }


def as_texts(values: Mapping[str, Any]) -> dict[str, str]:
    """Return `values` as `config set` reads them.  Only equal values get equal texts."""
    normal = {name: form(values[name]) for name, form in _NORMAL_FORMS.items() if name in values}
    return {name: value_text(CLUSTER_FLAGS[name], v) for name, v in {**values, **normal}.items()}


_NORMAL_FORMS: Mapping[str, Callable[[Any], str]] = {
    "constraints": constraints.to_text,
    # Earlier releases stored the word for "no image" as the name of an image.
    "container-image": lambda image: f"{image}:latest" if image == NONE else image,
    # If an option is repeated, etcd uses its last value.
    "etcd-option": lambda all_: shlex.join({option_name(o): o.lstrip("-") for o in all_}.values()),
    "backup-keep": lambda text: str(Keep.parse(text)),
}
"""The one spelling of each setting that is stored as it was typed."""


def settings_version(model: Model) -> str:
    """Return a hash of all that decides which values a request for other settings changes."""
    own = own_settings(model)
    inputs = (
        as_texts(values_in_effect(model)),
        model.record.config is None,
        as_texts(own_values(model)),
        sorted(own.from_file.intersection(CLUSTER_FLAGS)),
    )
    return hashlib.sha256(ascii(inputs).encode()).hexdigest()[:16]


def overridden_safer_values(model: Model) -> dict[str, Any]:
    """Return this scheduler's own values that are safer than the applied ones."""
    if model.record.config is None:
        return {}
    applied = values_in_effect(model)
    rules = dict(_IS_SAFER)
    if model.settings.backups is not None:
        rules |= _backup_rules(applied["backup-interval"])
    return {
        name: own
        for name, own in own_values(model).items()
        if name in rules and own != applied[name] and rules[name](own, applied[name])
    }


def _values(config: ClusterConfig) -> dict[str, Any]:
    return {name: getattr(config, flag.key) for name, flag in CLUSTER_FLAGS.items()}


def _is_more_often(own: float, applied: float) -> bool:
    """Compare two intervals, of which 0 means never."""
    return 0 < own < applied or not applied


def _has_more_constraints(own: tuple[str, ...], applied: tuple[str, ...]) -> bool:
    own_rules, applied_rules = (
        {str(rule) for text in texts for rule in constraints.parse(text)}
        for texts in (own, applied)
    )
    return own_rules > applied_rules


_Rules = Mapping[str, Callable[[Any, Any], bool]]
_IS_SAFER: _Rules = {
    "cluster-size": operator.gt,
    "failover-timeout-seconds": operator.gt,
    "single-instance-per-slave": lambda own, _: own,
    "constraints": _has_more_constraints,
    "volume-size": lambda _, applied: not applied,
    "auto-defrag": lambda own, _: not own,
    "compare-interval": _is_more_often,
    "plain-metrics": lambda own, _: not own,
    "rolling-update": lambda _, applied: applied == "auto",
    "allow-mixed-versions": lambda own, _: not own,
    "auto-reseed": lambda own, _: not own,
    "reseed-timeout": operator.gt,
    "reseed-policy": lambda own, _: own == "proven",
}
"""Whether a scheduler's own value is safer than a different applied one.

Settings such as the member timeout are missing, because neither direction is safer.
"""


def _backup_rules(interval: float) -> _Rules:
    """Return the rules that need a backup target.  `interval` is the time between backups."""

    def keeps_more(own: str, applied: str) -> bool:
        own_retention = Retention(Keep.parse(own), interval)
        return not Retention(Keep.parse(applied), interval).keeps_as_much_as(own_retention)

    return {
        "backup-interval": _is_more_often,
        "change-log-interval": _is_more_often,
        "backup-drill-interval": _is_more_often,
        "backup-keep": keeps_more,
        "restore-policy": lambda own, _: own == "manual",
        "restore-older": lambda own, _: not own,
    }
