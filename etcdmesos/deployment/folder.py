"""Creates the folder that has everything for the schedulers and proxies of one cluster."""

import hashlib
import json
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from attrs import fields_dict, frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.targets.directory import nearest_existing
from etcdmesos.adapters.small_files import read_small_file
from etcdmesos.certificates.contents import CLIENT_LIFETIME, client_contents
from etcdmesos.config.master import MasterConfig
from etcdmesos.config.proxy import ProxyConfig
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.target import target_url
from etcdmesos.deployment.account import Account, Action
from etcdmesos.deployment.config_text import PROXY, SCHEDULER, FlagTexts, config_text
from etcdmesos.deployment.new_files import NewFiles, all_or_nothing
from etcdmesos.deployment.plan import Plan, file_name, plan, with_defaults
from etcdmesos.deployment.services import Service
from etcdmesos.errors import BadUsage

Parse = Callable[[FlagTexts], SchedulerConfig]
"""Parses settings as the scheduler does.  Raises BadUsage."""

_SCHEDULER_LOGINS = (
    "mesos-authentication-principal",
    "mesos-authentication-secret-file",
    "mesos-cert-file",
    "mesos-key-file",
    "zk-authentication-file",
    "zk-cert-file",
    "zk-key-file",
)
"""With these, an application's machine could remove the framework, or overwrite its record."""


@frozen(kw_only=True)
class ClusterFolder:
    """What `create` has written."""

    path: Path
    scheduler: Service
    record_url: str
    members_user: str
    reseed_policy: str
    files: tuple[str, ...]
    proxy_files: tuple[str, ...]
    copies: Mapping[str, str]
    """The original's path for each file that was copied."""
    restore_also_needs: str
    """What a restore at another site needs besides `files`, or ""."""
    proxy_valid_until: float
    is_new: bool
    """False if an earlier run with the same flags has written the folder."""


def create(
    folder: Path, user_flags: FlagTexts, account: Account, parse: Parse, *, dry_run: bool = False
) -> ClusterFolder:
    """Write a new cluster's configs, secrets and systemd units into `folder`, all or nothing.

    `user_flags` has the flags that the operator has set, with absolute paths.  Raises BadUsage.
    """
    folder, now = Path(os.path.abspath(folder)), datetime.now(UTC).timestamp()
    if not str(folder).isprintable():
        raise BadUsage(f"{str(folder)!r} has characters that systemd rejects: choose another name")
    planned = plan(folder, user_flags, parse(with_defaults(user_flags)), account, now)
    # The stamp identifies the flags, even after the operator has edited the settings.
    digest = hashlib.sha256(json.dumps([user_flags, account.name], sort_keys=True).encode())
    stamp, exists = f"# init knows its flags again by this line: {digest.hexdigest()[:16]}", False
    with suppress(OSError):
        exists = stamp.encode() in read_small_file(str(folder / "scheduler.yaml"))
    with all_or_nothing(account, dry_run=dry_run, exist=exists) as new_files:
        new_files.create_folder(folder)
        setup = _write_secrets(new_files, folder, planned, user_flags, parse)
        name, authority = setup.config.cluster_name, setup.certificates.authority
        assert authority is not None
        issued = authority.issue(client_contents("proxy", now, CLIENT_LIFETIME))
        new_files.create_file(folder / "proxy.crt", issued.certificate)
        new_files.create_file(folder / "proxy.key", issued.key, private=True)

        proxy_settings = _proxy_settings(planned, user_flags)
        proxy = Service.of_proxy(folder, name, proxy_settings)
        proxy_units = proxy.units(account.name)
        new_files.create_file(
            proxy.config_path, config_text(proxy.program.name, PROXY, proxy_settings).encode()
        )

        settings = {**planned.settings, "backup-public-key": _public_keys(setup)}
        scheduler = Service.of_scheduler(folder, setup.config, settings)
        for path, unit in (proxy_units | scheduler.units(account.name)).items():
            new_files.create_file(path, unit.encode())
        # This file is the last, so that no scheduler can start from an unfinished folder.
        text = config_text(scheduler.program.name, SCHEDULER, settings)
        new_files.create_file(scheduler.config_path, f"{text}\n{stamp}\n".encode())
        if not exists:
            _give_access(new_files, account, scheduler)
    proxy_files = (str(value) for flag, value in proxy_settings.items() if flag.endswith("-file"))
    return ClusterFolder(
        path=folder,
        scheduler=scheduler,
        record_url=setup.config.zk_framework_persist,
        members_user=setup.task_user,
        reseed_policy=setup.config.reseed_policy,
        files=tuple(sorted(path.name for path in new_files.files)),
        proxy_files=(proxy.config_path.name, *proxy_files, *(path.name for path in proxy_units)),
        copies={
            file_name(flag): str(user_flags[flag]) for flag in planned.files if flag in user_flags
        },
        restore_also_needs=_restore_also_needs(setup.config),
        proxy_valid_until=min(now + CLIENT_LIFETIME, authority.chain_until),
        is_new=not exists,
    )


def _restore_also_needs(config: SchedulerConfig) -> str:
    """Describe what a restore at another site needs besides the config folder, or return ""."""
    target = target_url(config)
    assert target is not None
    if target.scheme == "file":
        return f"the backups in {target.path}"
    if target.scheme == "s3" and not config.backup_credentials_file:
        return "credentials for S3, because -backup-credentials-file is not set"
    return ""


def _write_secrets(
    new_files: NewFiles, folder: Path, planned: Plan, user_flags: FlagTexts, parse: Parse
) -> SchedulerSetup:
    """Write the token, keys and certificates, and read them back as the scheduler will."""
    paths = {}
    for flag, content in planned.files.items():
        # The file with an operator's certificate may also contain its key.
        public = flag == "ca-cert-file" and flag not in user_flags
        path = new_files.create_file(folder / file_name(flag), content, private=not public)
        paths[flag] = str(path)
    try:
        # The key that -restore-policy=auto requires is added later, by `_public_keys`.
        return SchedulerSetup.read(parse({**planned.settings, **paths, "restore-policy": "manual"}))
    except BadUsage as error:
        message = str(error)
        # Name the operator's file: our copy is removed.
        for flag in paths.keys() & user_flags.keys():
            message = message.replace(paths[flag], str(user_flags[flag]))
        raise BadUsage(message) from None


def _public_keys(setup: SchedulerSetup) -> tuple[str, ...]:
    """Return the public keys for which backups are encrypted.

    These are the operator's keys.  If the scheduler has the private key for none of them, its own
    are added, so that it can decrypt backups to test them.
    """
    operator_keys = setup.backups.public_keys
    scheduler_keys = tuple(map(age.public_key_of, setup.backups.private_keys.read()))
    return (
        operator_keys
        if set(scheduler_keys) & set(operator_keys)
        else (*scheduler_keys, *operator_keys)
    )


def _proxy_settings(planned: Plan, user_flags: FlagTexts) -> FlagTexts:
    """Return the settings for proxy.yaml.

    The proxy shares the operator's flags for reaching Mesos, apart from the scheduler's logins.
    """
    shared = [
        flag
        for flag in user_flags
        if flag.replace("-", "_") in fields_dict(MasterConfig) and flag not in _SCHEDULER_LOGINS
    ]
    return {
        **{flag: planned.settings[flag] for flag in ("cluster-name", "ca-cert-file", *shared)},
        "listen-client-urls": str(fields_dict(ProxyConfig)["listen_client_urls"].default),
        "listen-metrics-urls": "http://0.0.0.0:9379",
        "cert-file": "proxy.crt",
        "key-file": "proxy.key",
    }


def _give_access(new_files: NewFiles, account: Account, scheduler: Service) -> None:
    """Ensure that `account` can run the scheduler, read its config and write to its folders.

    Folders that the account could not create itself are created for it.  Raises BadUsage.
    """
    if account.is_current:
        return  # `etcd-mesos-ctl check` reports missing access, which we could not grant

    def require(action: Action, path: Path) -> None:
        if path.exists() and not account.can(action, path):
            raise BadUsage(
                f"the services run as {account.name}, who cannot {action} {path}: give that user "
                "access to it and its parents, choose another path, or set -service-user"
            )

    require("read", scheduler.config_path)
    require("run", nearest_existing(scheduler.folder))  # a dry run has no file to read
    require("run", scheduler.program)
    for folder in scheduler.writable_folders:
        if not account.can("write", nearest_existing(folder)):
            new_files.create_folder(folder, private=True)
            require("write", folder)
