"""Warnings about values that are valid, but probably do not mean what their author intended.

They depend on how a value was typed, which a config does not show.  None changes a value.
"""

import os
import re
import stat
from collections.abc import Iterable, Iterator, Mapping

from etcdmesos import units
from etcdmesos.flags import Flag

from .flags import value_placeholder
from .settings import FlagValues, Setting

IF_EMPTY = {
    "config": "no configuration file is read",
    "admin-ca-file": "the admin interface is used without TLS, unless -admin has https://",
    "mesos-ca-file": "Mesos is used without TLS, unless -master has https://",
    "zk-ca-file": "ZooKeeper is used without TLS",
    "prefix": "it does not limit the command to some keys",
    "member": "it does not limit the command to one member",
    "backup": "it selects no backup",
}
"""The consequence of an empty value, by flag.

A template with an undefined variable produces such values.
"""
IF_EMPTY_IN_A_DAEMON = IF_EMPTY | {
    "admin-token-file": "the scheduler makes its own token",
    "backup-private-key-file": "encrypted backups cannot be tested or restored",
    "backup-public-key": "it does not enable the encryption of backups",
    "backup-url": "this scheduler takes no backups",
    "ca-cert-file": "etcd is used without TLS",
    "constraints": "members may run on any agent",
    "etcd-credentials-file": "etcd is used without a password",
    "mesos-authentication-secret-file": "Mesos is used without authentication",
    "zk-authentication-file": "ZooKeeper is used without authentication, unless its URL has a user",
    "zk-framework-persist": "the record is in its default place",
}
_FREE_TEXT = ("key", "prefix", "reason")
_DAY = units.SECONDS["d"]
_NUMBER = re.compile(r"[0-9]*\.?[0-9]+")
_PERHAPS_MONTHS = re.compile(r"([1-9]|1[0-2]|18|24|36)m")


def about_values(
    flags: Iterable[Flag], values: FlagValues, if_empty: Mapping[str, str] = IF_EMPTY_IN_A_DAEMON
) -> Iterator[str]:
    """Yield one line for each suspicious value.  Only numbers are quoted, so no secret is."""
    for flag in flags:
        setting = values.settings.get(flag.name)
        if setting is None or (any(setting.texts) and flag.name in _FREE_TEXT):
            continue
        if flag.name == "constraints" and not setting.texts:
            continue  # an empty list is deliberate, and config export writes one
        if not setting.text and flag.name in if_empty:
            yield f"{setting.origin()} is empty, so {if_empty[flag.name]}: set it, or remove it"
        elif setting.shell_syntax_hint:
            yield f"{setting.origin()}: {setting.shell_syntax_hint}"
        elif value_placeholder(flag) == "TIME":
            yield from _duration_warnings(setting, flag.usual_minimum)


def _duration_warnings(setting: Setting, usual_minimum: float) -> Iterator[str]:
    """Yield a warning if the duration was probably meant in another unit."""
    text = setting.text
    prefix = f"{setting.origin()}={text} means {text.removesuffix('m')}"
    seconds = float(text) if _NUMBER.fullmatch(text) else 0.0
    if units.as_unix_time(seconds):
        yield f"{prefix} seconds ({units.duration(seconds)}), not a Unix time"
    elif 0 < seconds < usual_minimum:
        unit = "d" if usual_minimum >= _DAY else "h"
        yield f"{prefix} seconds, because it has no unit: add one, as in {text}{unit} or {text}s"
    elif usual_minimum >= _DAY and _PERHAPS_MONTHS.fullmatch(text):
        # The text ends in "m", so these suggestions end in "mo" and "min".
        yield f"{prefix} minutes: write {text}o for months, or {text}in for minutes"


def about_retention(values: FlagValues) -> Iterator[str]:
    """Warn if -backup-keep was probably meant in days or months, and covers less than a day."""
    setting = values.settings.get("backup-keep")
    if setting is not None and values["backup_url"]:
        yield from about_backup_keep(setting, values["backup_interval"])


def about_backup_keep(setting: Setting, interval: float) -> Iterator[str]:
    """Do the same for a cluster that is known to take a backup every `interval` seconds."""
    text = setting.text
    if not text.isdecimal():
        yield from _duration_warnings(setting, _DAY)
    elif int(text) < _DAY / interval:
        yield (
            f"{setting.origin()}={text} means {text} backups, which cover only "
            f"{units.duration(max(int(text) - 1, 0) * interval)}: for days, write {text}d"
        )


def about_file(values: FlagValues) -> Iterator[str]:
    """Warn if the file of -config has no effect, or shows a password to every local user."""
    path = values.get("config", "")
    if path and not values.from_file:
        yield f"-config={path} has no effect: it is empty, or all its keys are overridden"
    for setting in values.from_file.values():
        has_password = re.match(r"\w+://[^/]*:[^/]*@", setting.text)
        if has_password and os.path.isfile(path) and os.stat(path).st_mode & stat.S_IROTH:
            yield (
                f"{setting.origin()} contains a password, which every user of this machine can "
                f"read: run chmod o= {path}"
            )
