"""The values of the cluster's settings by flag name: those in effect, and this scheduler's own."""

import hashlib
import shlex
from collections.abc import Callable, Mapping
from typing import Any

from etcdmesos.backups.retention import Keep
from etcdmesos.cluster.queries.configured import own_settings
from etcdmesos.cluster.state import constraints
from etcdmesos.cluster.state.cluster_config import (
    CLUSTER_FLAGS,
    MAX_CLUSTER_SIZE,
    ClusterConfig,
    public_keys,
)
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
        if name in own.given or value != CLUSTER_FLAGS[name].default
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
    "backup-public-key": lambda keys: ",".join(
        sorted(public_keys(ClusterConfig(backup_public_key=keys)))
    ),
    "backup-keep": lambda text: str(Keep.parse(text)),
}
"""The one spelling of each setting that is stored as it was typed."""


def settings_version(model: Model) -> str:
    """Return a hash of all that decides which values a request for other settings changes."""
    inputs = as_texts(values_in_effect(model)), as_texts(own_values(model))
    return hashlib.sha256(ascii(inputs).encode()).hexdigest()[:16]


def ignored_values(model: Model) -> dict[str, str]:
    """Return this scheduler's own values that differ from those in effect, as texts."""
    in_effect, own = as_texts(values_in_effect(model)), as_texts(own_values(model))
    return {name: text for name, text in own.items() if text != in_effect[name]}


def _values(config: ClusterConfig) -> dict[str, Any]:
    return {name: getattr(config, flag.key) for name, flag in CLUSTER_FLAGS.items()}
