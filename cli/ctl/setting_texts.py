"""Reads the arguments of `config set` and `unset`, and writes the file of `config export`."""

import difflib
import math
import re
import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import yaml

from etcdmesos import flags as f
from etcdmesos.cli import scheduler_flags
from etcdmesos.cli.flags import parse_settings
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS
from etcdmesos.config.applied_settings import ETCD_OPTION
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import option_name


def without_dash(argument: str) -> str:
    """Rewrite -NAME=VALUE as NAME=VALUE if NAME is a setting, as the manual writes them."""
    is_setting = option_name(argument).replace("_", "-") in CLUSTER_FLAGS
    return argument.lstrip("-") if is_setting else argument


def parse_assignments(arguments: Iterable[str]) -> FlagValues:
    """Parse arguments of the form NAME=VALUE.  Raises BadUsage."""
    texts: dict[str, list[str]] = {}
    for argument in arguments:
        key, equals, text = argument.partition("=")
        flag = _flag("set", key)
        if not equals:
            raise BadUsage(f"config set: {flag.name} has no value: write {flag.name}=VALUE")
        if flag.name in texts and not flag.repeatable:
            raise BadUsage(f"config set: {flag.name} is given twice: remove one of them")
        texts.setdefault(flag.name, []).extend(_items(flag.name, text.strip()))
    settings = {name: Setting(name, tuple(values)) for name, values in texts.items()}
    return parse_settings(scheduler_flags.FLAGS, settings)


def _items(name: str, text: str) -> list[str]:
    """Split a value in the form in which `config show` prints a list.  Return any other whole."""
    if name == "constraints" and text in ("", f.NONE):
        return []
    if name == ETCD_OPTION:
        with suppress(ValueError):  # an unclosed quotation mark
            words = shlex.split(text)
            is_list = len(words) > 1 or text.startswith("'")
            if is_list and all(re.match(r"[a-z0-9-]+=", word) for word in words):
                return words
    return [text]


def parse_names(arguments: Iterable[str]) -> list[str]:
    """Parse the names of settings, or etcd-option=NAME for one option.  Raises BadUsage."""
    names = []
    for argument in arguments:
        key, equals, option = argument.partition("=")
        name = _flag("unset", key).name
        if equals and not (name == ETCD_OPTION and option):
            raise BadUsage(f"config unset: {name} takes no value: write only its name")
        names.append(f"{name}{equals}{option}")
    return names


def _flag(action: str, key: str) -> f.Flag:
    """Return the cluster's flag that `key` names.  Raises BadUsage."""
    name = key.replace("_", "-")
    if name in CLUSTER_FLAGS:
        return CLUSTER_FLAGS[name]
    if any(flag.name == key or flag.name == name for flag in scheduler_flags.FLAGS):
        raise BadUsage(
            f"config {action}: {name} cannot be applied: change it in every scheduler's file, and "
            "restart the schedulers"
        )
    plain = name.lower().removeprefix("etcd-mesos-")
    nearest = difflib.get_close_matches(plain[:100], CLUSTER_FLAGS, n=1)
    advice = f"did you mean {nearest[0]}?" if nearest else "config show lists the names."
    if plain not in CLUSTER_FLAGS:
        advice += f"  For an option of etcd, put {ETCD_OPTION}= before it"
    raise BadUsage(f"config {action}: unknown setting '{key:.50}': {advice}")


def file_entries(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the values of the HTTP API to those of a file, which have units."""
    flags = {n: flag for n, flag in CLUSTER_FLAGS.items() if flag.kind in (f.duration, f.mebibytes)}
    return {n: f.value_text(flags[n], v) if n in flags else v for n, v in settings.items()}


def to_yaml(entries: Mapping[str, Any]) -> str:
    """Return the text of a file, with each value on one line."""
    return yaml.safe_dump(dict(entries), sort_keys=False, width=math.inf)
