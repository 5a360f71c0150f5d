"""Combines a scheduler's own config with the applied settings, and with requests to change them.

The functions that return a config raise BadUsage if a scheduler would not accept it.
"""

import json
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from attrs import asdict, evolve, fields_dict

from etcdmesos.cluster.state.cluster_config import (
    CLUSTER_FLAGS,
    MAX_CLUSTER_SIZE,
    ClusterConfig,
    cluster_values,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import compaction_option, option_name
from etcdmesos.flags import NONE, Flag, flags_of

MAX_BYTES = 8 * 1024
"""The limit of the settings as JSON.  The record repeats etcd's options for every task."""
ETCD_OPTION = "etcd-option"


def in_effect(own: SchedulerConfig, model: Model) -> SchedulerConfig:
    """Return `own` with the applied settings and the size that the record of `model` has."""
    size = model.record.target_size
    # An adopted cluster can be larger than any value of the flag.
    return _edited(
        own, model.record.config, {"cluster_size": size if size <= MAX_CLUSTER_SIZE else None}
    )


def with_new_file(
    own: SchedulerConfig, applied: ClusterConfig | None, values: Mapping[str, Any]
) -> SchedulerConfig:
    """Return `own` with `values`, and the defaults of all other settings of the cluster.

    The size and the backups' public keys have no default, so they stay unless `values` has them.
    """
    defaults = ClusterConfig(backup_public_key=(applied or own).backup_public_key)
    return _edited(own, defaults, _fields(values))


def with_values(
    own: SchedulerConfig, applied: ClusterConfig | None, values: Mapping[str, Any]
) -> SchedulerConfig:
    """Return the settings in effect with `values`.  An etcd option replaces only its namesake."""
    changes = _fields(values)
    options = {option_name(option): option for option in (applied or own).etcd_option}
    if ETCD_OPTION in values:
        for option in _options(changes["etcd_option"]):  # NONE removes the options before it
            options = {} if option == NONE else options | {option_name(option): option}
        changes["etcd_option"] = tuple(options.values())
    if changes.get("auto_compaction_retention") == "0" and compaction_option([*options.values()]):
        changes["auto_compaction_retention"] = ""  # 0 is shown while an etcd option does the job
    return _within_limit(_edited(own, applied, changes))


def without_values(
    own: SchedulerConfig, applied: ClusterConfig | None, names: Iterable[str]
) -> SchedulerConfig:
    """Return the settings in effect, with the defaults for `names`.

    The name `etcd-option=NAME` removes that option.
    """
    changes, removed_options = {}, set()
    for name in names:
        if name.startswith(f"{ETCD_OPTION}="):
            removed_options.add(option_name(name.partition("=")[2]))
        else:
            changes[_flag(name).key] = _flag(name).default
    options = changes.get("etcd_option", (applied or own).etcd_option)
    changes["etcd_option"] = tuple(o for o in options if option_name(o) not in removed_options)
    return _within_limit(_edited(own, applied, changes))


def check_size(values: Mapping[str, Any]) -> None:
    """Raise BadUsage if the settings are too large for the record, which omits the defaults."""
    stored = {
        name: value
        for name, value in values.items()
        if name not in CLUSTER_FLAGS or value not in (CLUSTER_FLAGS[name].default, [])
    }
    if len(json.dumps(stored)) > MAX_BYTES:
        raise BadUsage(f"the settings are larger than {MAX_BYTES // 1024} KiB: shorten them")


def scheduler_flag_rows(own: SchedulerConfig, from_file: Collection[str]) -> list[dict[str, Any]]:
    """Describe the flags that cannot be applied, so that a client can compare a file with them."""
    return [
        {"name": name, "value": text, "from_file": name in from_file}
        for name, text in scheduler_flag_texts(asdict(own, recurse=False)).items()
    ]


def scheduler_flag_texts(values: Mapping[str, Any]) -> dict[str, str]:
    """Format the flags that cannot be applied, without passwords.  `values` has them by key."""
    texts = {}
    for name, flag in flags_of(SchedulerConfig).items():
        # Addresses differ between machines.  The one-time flag -adopt may contain passwords.
        if name not in CLUSTER_FLAGS and not name.endswith("address") and name != "adopt":
            show = fields_dict(SchedulerConfig)[flag.key].repr
            texts[name] = show(values[flag.key]) if callable(show) else ""
    return texts


def _edited(
    own: SchedulerConfig, applied: ClusterConfig | None, changes: Mapping[str, Any]
) -> SchedulerConfig:
    """Return `own` with `applied` and then `changes`.  The size stays unless `changes` has it."""
    return evolve(own, **{**cluster_values(applied or own), "cluster_size": None, **changes})


def _within_limit(config: SchedulerConfig) -> SchedulerConfig:
    check_size({name: getattr(config, flag.key) for name, flag in CLUSTER_FLAGS.items()})
    return config


def _fields(values: Mapping[str, Any]) -> dict[str, Any]:
    """Convert JSON values by flag name to the fields of a config."""
    check_size(values)
    fields = {}
    for name, value in values.items():
        flag = _flag(name)
        items = value if isinstance(value, list) else [value]
        if not all(_is_valid(item, flag.default) for item in items):
            raise BadUsage(f"-{name}: the value is not valid for this flag")
        fields[flag.key] = tuple(value) if isinstance(value, list) else value
    return fields


def _flag(name: str) -> Flag:
    if name not in CLUSTER_FLAGS:
        raise BadUsage(f"{name[:50]!r} cannot be applied: config show lists what can")
    return CLUSTER_FLAGS[name]


def _options(value: object) -> tuple[str, ...]:
    if not (isinstance(value, tuple) and all(isinstance(item, str) for item in value)):
        raise BadUsage(f"-{ETCD_OPTION} must be a list of NAME=VALUE")
    return value


def _is_valid(value: object, default: object) -> bool:
    """Return False for JSON that passes a config's type check, but that no flag's parser gives."""
    match value:
        case bool():
            return isinstance(default, bool)
        case int() | float():
            return 0 <= value < 2**53
        case _:
            return isinstance(value, str) and value.isprintable()
