"""Flags about backups: where they go, how many are kept, and what is restored from them.

Shared by the scheduler and etcd-mesos-ctl.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import unquote, urlsplit

from attrs import evolve

from etcdmesos.adapters import moments
from etcdmesos.adapters.backups.target_url import VIRTUAL, Access, TargetUrl
from etcdmesos.adapters.secret_file import read_secret
from etcdmesos.backups.manifest import is_name
from etcdmesos.backups.retention import Keep
from etcdmesos.backups.source import Source, shown
from etcdmesos.cluster.state.settings import BackupSettings, RestoreSettings
from etcdmesos.errors import BadUsage
from etcdmesos.version import VERSION

from . import encryption_flags
from . import flags as f

_HEADER = re.compile("^authorization: *", re.IGNORECASE)
"""Some people put the header's name into the file, too."""
LEAST_INTERVAL = 60.0
"""Seconds.  A backup can take a good part of that."""
CREDENTIALS = "backup-credentials-file"
RESTORE_CREDENTIALS = "restore-credentials-file"
S3_SETTINGS = ("s3_endpoint", "s3_region", "s3_addressing")
"""Each has a flag that starts with -backup, and one that starts with -restore."""
_ADDRESSING = f.OneOf(("path", VIRTUAL))


def _keep(text: str) -> str:
    """`text`, if it says how many backups are kept.  Raises ValueError."""
    Keep.parse(text)
    return text


def _backup_names(text: str) -> str:
    """`text`, if it is a list of backups.  Raises ValueError."""
    if text and not all(map(is_name, text.split(","))):
        raise ValueError("must name backups: copy the value from etcd-mesos-ctl status")
    return text


TARGET_FLAGS = (
    f.Flag("backup-url", f.address, "", "where to store backups: s3://bucket/prefix, "
           "hdfs://namenode:port/path, https://host/path, or file:///path for a folder that the "
           "scheduler and agents share.  For HDFS, use the HTTP port; for high availability, "
           "separate several NameNodes with commas"),
    f.Flag("backup-credentials-file", f.text, "", "file with the credentials for the backup "
           "target.  S3: KEY:SECRET; without a file, the credentials of the AWS tools are used.  "
           "HTTP: the Authorization header; an optional second line sets a different header for "
           "executors.  HDFS: a delegation token",
           needs="backup-url or -restore-from"),
    f.Flag("backup-s3-endpoint", f.address, "", "S3 server, http(s)://host:port", unset="AWS"),
    f.Flag("backup-s3-region", f.text, "", "S3 region", unset="from the AWS configuration"),
    f.Flag("backup-s3-addressing", _ADDRESSING, "", "where S3 requests name the bucket: in the "
           "path, or in the host name (virtual)", unset="path"),
)  # fmt: skip
SOURCE_FLAGS = (
    f.Flag(RESTORE_CREDENTIALS, f.text, "", "file with the credentials for a backup that is given "
           "by its URL; same format as -backup-credentials-file"),
    f.Flag("restore-s3-endpoint", f.address, "", "S3 server of a backup that is given by its URL",
           unset="as for backups"),
    f.Flag("restore-s3-region", f.text, "", "S3 region of a backup that is given by its URL",
           unset="as for backups"),
    f.Flag("restore-s3-addressing", _ADDRESSING, "", "S3 addressing style for a backup that is "
           "given by its URL", unset="as for backups"),
)  # fmt: skip
FLAGS = (
    *TARGET_FLAGS,
    f.Flag("backup-interval", f.duration, 1800.0, "time between backups", needs="backup-url"),
    f.Flag("change-log-interval", f.duration, 10.0, "maximum time until a write is stored in the "
           "change log; 0 disables the change log", needs="backup-url"),
    f.Flag("backup-drill-interval", f.duration, 86400.0, "time between restore drills, which test "
           "the newest backup by restoring it on this machine; 0 disables drills",
           needs="backup-url"),
    f.Flag(
        "backup-keep",
        _keep,
        "48",
        "what stays restorable: the period that a number of scheduled backups cover (48), an age "
        "(7d), or one backup per period (hourly=24, daily=7, weekly=4, monthly=12); a list such as "
        "48,daily=7 keeps what any entry keeps",
        needs="backup-url",
    ),
    encryption_flags.PUBLIC,
    encryption_flags.PRIVATE,
)  # fmt: skip
RESTORE_FLAGS = (
    f.Flag("scratch-dir", f.text, "", "folder in which backups are tested during a drill or before "
           "a restore; needs free space of twice the database size", unset="the temporary folder"),
    f.Flag("restore-from", f.address, "", "start a new cluster from a backup: latest, the URL of "
           "any cluster's backup, or the file:///path of a snapshot or data directory on this "
           "host"),
    f.Flag("restore-at", f.text, "", "point in time to restore with -restore-from: "
           f"{moments.FORMS}",
           needs="restore-from", takes="MOMENT",
           unset="the end of the change log for latest, otherwise the time of the snapshot"),
    *SOURCE_FLAGS,
    f.Flag("restore-policy", f.OneOf(("auto", "manual")), "manual", "what to do when all members "
           "are dead: restore the newest backup (auto), or wait for etcd-mesos-ctl restore "
           "(manual)"),
    f.Flag("restore-older", f.boolean, False, "if the newest backup is damaged, restore the "
           "previous one"),
    f.Flag("start-empty", _backup_names, "", "give up an earlier cluster that was never "
           "uninstalled, so that an empty one can start.  Name its newest backup, as the status "
           "shows it; separate several with commas.  No data or backup is deleted", takes="BACKUP"),
)  # fmt: skip


def access(values: Mapping[str, Any]) -> Access | None:
    """Where backups go; None when nowhere.  Raises BadUsage."""
    text = values["backup_url"]
    if not text:
        return None
    try:
        url = TargetUrl.parse(text)
    except BadUsage as error:
        raise BadUsage(f"-backup-url: {error}") from None
    return _access(values, url, CREDENTIALS, "backup")


def elsewhere(values: Mapping[str, Any], folder: str) -> tuple[Access, str]:
    """Access to the folder of another cluster, at an address given by the operator, and that
    cluster's name.  Raises BadUsage."""
    place, _, cluster = folder.rpartition("/")
    url, own = TargetUrl.parse(place), access(values)
    if values["restore_credentials_file"]:
        return _access(values, url, RESTORE_CREDENTIALS, "restore"), unquote(cluster)
    if own is None or own.url.same_place(url):
        user = url.user or (own.url.user if own is not None else "")
        return _access(values, evolve(url, user=user), CREDENTIALS, "restore"), unquote(cluster)
    # Credentials are never sent to another host than theirs.
    return _access(values, url, "", "restore"), unquote(cluster)


def _s3_settings(values: Mapping[str, Any], side: str) -> dict[str, Any]:
    """The S3 settings of the `side` "backup" or "restore".  Raises BadUsage."""
    found = {
        name: values.get(f"{side}_{name}") or values.get(f"backup_{name}", "")
        for name in S3_SETTINGS
    }
    flag = f"-{side if values.get(f'{side}_s3_endpoint') else 'backup'}-s3-endpoint"
    host = _host_of(found["s3_endpoint"], flag) if found["s3_endpoint"] else ""
    if found["s3_addressing"] == VIRTUAL and re.fullmatch(r"[\d.]+|.*:.*", host):
        raise BadUsage(f"{flag} is an IP address: use a host name, or -{side}-s3-addressing=path")
    return found


def _access(values: Mapping[str, Any], url: TargetUrl, flag: str, side: str) -> Access:
    """Access to `url` with the credentials in the file given by `flag`, if any, and the S3 settings
    of `side`.  Raises BadUsage."""
    s3 = _s3_settings(values, side)
    virtual = url.scheme == "s3" and s3["s3_addressing"] == VIRTUAL
    if virtual and not re.fullmatch(r"[a-z0-9][a-z0-9.-]*", url.host):
        raise BadUsage(
            f"the bucket {url.host} is not a valid host name: set -{side}-s3-addressing=path"
        )
    path = values[flag.replace("-", "_")] if flag else ""

    def secrets() -> tuple[str, ...]:
        lines = [line.strip() for line in read_secret(flag, path).splitlines()]
        return _of_aws(lines) or tuple(_HEADER.sub("", line) for line in lines if line)

    now = secrets() if path else ()
    try:
        return Access(
            url=url,
            secrets=now,
            members_user=values.get("mesos_user", ""),
            **s3,
            reread=secrets if path else None,
        )
    except BadUsage as error:
        raise BadUsage(f"-{flag}={path}: {error}") from None


def _of_aws(lines: Sequence[str]) -> tuple[str, ...]:
    """KEY:SECRET from a credentials file of the AWS tools with a single profile; () for any other.
    Temporary credentials, which have a session token, are no good for a daemon."""
    told = [line.replace(" ", "").partition("=") for line in lines]
    values = {name: value for name, _, value in told}
    if len(values) != len(told) or "aws_session_token" in values:
        return ()
    key, secret = (values.get(f"aws_{one}") for one in ("access_key_id", "secret_access_key"))
    return (f"{key}:{secret}",) if key and secret else ()


def settings(values: Mapping[str, Any]) -> BackupSettings | None:
    """The controller's settings for backups.  Raises BadUsage."""
    found = access(values)
    if values["backup_interval"] < LEAST_INTERVAL:
        raise BadUsage(f"-backup-interval must be at least {LEAST_INTERVAL:g} s")
    encryption_flags.check(values)
    if found is None:
        return None
    return BackupSettings(
        target=str(found.url),
        tool=f"etcd-mesos {VERSION}",
        **_s3_settings(values, "backup"),
        environment=_proxies(os.environ),
        change_log_interval=values["change_log_interval"],
        drill_interval=values["backup_drill_interval"],
        interval=values["backup_interval"],
        keep=Keep.parse(values["backup_keep"]),
    )


def _proxies(environment: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """The proxy for https:// here, which agents need as well.  One with a password is left out, as
    everybody can read what a task is launched with."""
    found = {name: environment.get(name) or environment.get(name.lower()) for name in _PROXIES}
    told = {name: value for name, value in found.items() if value and "@" not in value}
    return tuple(told.items()) if _PROXIES[0] in told else ()


_PROXIES = ("HTTPS_PROXY", "NO_PROXY")


def restore_settings(values: Mapping[str, Any]) -> RestoreSettings:
    """The controller's settings for restoring.  Raises BadUsage."""
    found, text = access(values), values["restore_from"]
    target = str(found.url) if found is not None else ""
    if values["restore_policy"] == "auto" and not target:
        raise BadUsage("-restore-policy=auto needs -backup-url")
    s3 = _s3_settings(values, "restore")
    other_s3 = s3["s3_endpoint"] != values["backup_s3_endpoint"]
    try:
        source = (
            Source.parse(text, target, values["cluster_name"], other_s3=other_s3) if text else None
        )
        if source is not None and source.folder:
            elsewhere(values, source.folder)
    except BadUsage as error:
        raise BadUsage(f"-restore-from={shown(text)}: {error}") from None
    restore = RestoreSettings(
        source=source,
        automatic=values["restore_policy"] == "auto",
        older=values["restore_older"],
        **s3,
    )
    return _at_moment(restore, values["restore_at"])


def _at_moment(restore: RestoreSettings, text: str) -> RestoreSettings:
    """`restore` with the moment of -restore-at, which is resolved now.  Raises BadUsage."""
    if not text or restore.source is None:
        return restore
    try:
        typed = moments.moment(text)
    except moments.ClockChange as error:
        # That depends on the day, and must not keep an existing cluster's scheduler from starting.
        source = evolve(restore.source, at=error.near)
        return evolve(restore, source=source, refusal=f"-restore-at: {error}")
    except ValueError as error:
        raise BadUsage(f"-restore-at: {error}") from None
    return evolve(restore, source=evolve(restore.source, at=typed.moment), meaning=typed.meaning)


def _host_of(endpoint: str, flag: str) -> str:
    """Raises BadUsage."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(endpoint)
        if parts.scheme in ("http", "https") and parts.hostname and "@" not in parts.netloc:
            return parts.hostname
    raise BadUsage(f"{flag}: must be http(s)://host:port")
