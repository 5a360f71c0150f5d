"""Decides the settings and secrets of a new cluster.  `folder` writes them."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from attrs import field, frozen

from etcdmesos.adapters.admin_tokens import new_token
from etcdmesos.adapters.backups import age
from etcdmesos.adapters.certificates.authority import new_authority
from etcdmesos.adapters.processes.programs import etcd_version
from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.certificates.contents import CA_LIFETIME, CLOCK_SKEW_SECONDS
from etcdmesos.config.default_places import default_record_url
from etcdmesos.config.master import framework_name, master_hosts, zookeeper_url
from etcdmesos.config.programs import find_etcd
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.target import reject_private_key
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.config_text import FlagTexts
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.versions import format_version, loses_writes
from etcdmesos.flags import mebibytes

_REQUIRED = {
    "master": "the Mesos master's host:port or zk://…/mesos",
    "backup-url": "an s3://, hdfs://, https:// or file:// URL",
}
_LOOPBACK = re.compile(r"(localhost|127[\d.]+|\[::1\]):\d+")
_FILE_NAMES = {
    "admin-token-file": "token",
    "ca-cert-file": "ca.crt",
    "ca-key-file": "ca.key",
    "backup-private-key-file": "backup.key",
}


def file_name(flag: str) -> str:
    """Return the name that the file of `flag` has in the cluster's folder."""
    return _FILE_NAMES.get(flag, flag.removesuffix("-file"))


@frozen(kw_only=True)
class Plan:
    """The scheduler's settings, and the content of the files that they name."""

    settings: FlagTexts
    files: Mapping[str, bytes] = field(repr=False)
    """By flag."""


def with_defaults(user_flags: FlagTexts) -> FlagTexts:
    """Validate the operator's flags, `user_flags`, and add a new cluster's defaults.

    Raises BadUsage.
    """
    for flag, value in _REQUIRED.items():
        if not user_flags.get(flag):
            raise BadUsage(f"-{flag} is missing: set it to {value}")
    if "adopt-dry-run" in user_flags:
        raise BadUsage(
            "-adopt-dry-run would apply to every start: pass it to the scheduler instead"
        )
    if ("ca-cert-file" in user_flags) != ("ca-key-file" in user_flags):
        raise BadUsage("-ca-cert-file and -ca-key-file must be set together")
    defaults = {"admin-tls": "true", **_FILE_NAMES, **volume_defaults(user_flags)}
    with suppress(BadUsage):  # `check` reports that etcd is missing
        defaults["etcd-bin"] = os.path.abspath(find_etcd(""))  # systemd has another PATH
    # `user_flags` comes first to keep the order of its keys, and last so that its values win.
    return {**user_flags, **defaults, **user_flags}


def volume_defaults(user_flags: FlagTexts) -> dict[str, str]:
    """Return the flags that give a new cluster its own role and volumes, unless it is to have none.

    `user_flags` must be valid, and are to override the result.
    """
    size = str(user_flags.get("volume-size", "4GB"))
    if user_flags.get("mesos-role") == "*" or not mebibytes(size):
        return {}
    cluster = str(user_flags.get("cluster-name", "default"))
    role = framework_name(cluster, str(user_flags.get("framework-name", "")))
    return {"mesos-role": role, "volume-size": size, "sandbox-disk-limit": "512MB"}


def plan(
    folder: Path, user_flags: FlagTexts, config: SchedulerConfig, account: Account, now: float
) -> Plan:
    """Return all settings of a new cluster, with its generated secrets.  Raises BadUsage.

    `config` is the operator's flags, parsed after `with_defaults`.
    """
    _reject_passwords(config)
    version = None
    with suppress(EtcdMesosError):  # `check` reports that etcd does not run
        version = etcd_version(find_etcd(config.etcd_bin))
    if version and loses_writes(version):
        problem = f"etcd {format_version(version)} can lose acknowledged writes"
        raise BadUsage(f"{problem}: set -etcd-bin to etcd 3.5.3 or newer")
    settings = {"cluster-name": config.cluster_name, **with_defaults(user_flags)}
    authority = new_authority(now - CLOCK_SKEW_SECONDS, now + CA_LIFETIME)
    files = {
        "admin-token-file": f"{new_token()}\n".encode(),
        "ca-cert-file": authority.certificate,
        "ca-key-file": authority.key,
        "backup-private-key-file": age.new_key_file().encode(),
    }
    settings.setdefault("mesos-user", _members_user(config, account))
    if not config.zk_framework_persist:
        settings["zk-framework-persist"] = url = default_record_url(config, str(folder))
        # A path that the operator chose may be shared, and a new password would lock others out.
        if url.startswith("zk://"):
            files["zk-authentication-file"] = f"etcd-mesos:{new_token()}\n".encode()
    files |= _read_user_files(user_flags)
    return Plan(settings=settings | {flag: file_name(flag) for flag in files}, files=files)


def _members_user(config: SchedulerConfig, account: Account) -> str:
    """Return the Unix user that the members run as: normally "nobody", which every agent has.

    With a Mesos on this machine, it is the current user.  Such a trial Mesos works in the
    operator's folders, which other users cannot enter.
    """
    is_local = all(map(_LOOPBACK.fullmatch, master_hosts(config.master)))
    return account.name if is_local and account.is_current else "nobody"


def _reject_passwords(config: SchedulerConfig) -> None:
    urls = {"master": config.master, "zk-framework-persist": config.zk_framework_persist}
    for flag, text in urls.items():
        if (url := zookeeper_url(flag, text)) and url.user:
            raise BadUsage(
                f"-{flag} contains a password: move user:password into a -zk-authentication-file"
            )


def _read_user_files(user_flags: FlagTexts) -> Iterator[tuple[str, bytes]]:
    """Yield each `-…-file` flag that the operator has set, with the content of its file.

    The files are copied into the cluster's folder, so that a standby scheduler needs nothing else.
    """
    for flag, path in user_flags.items():
        if flag.endswith("-file") and isinstance(path, str):
            reject_private_key(flag, path, "use the path of a file that contains it")
            try:
                yield flag, read_small_file(path)
            except OSError as error:
                raise BadUsage(f"-{flag}={path}: {error.strerror}") from None
