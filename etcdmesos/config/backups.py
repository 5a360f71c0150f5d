"""What the scheduler needs for backups and restores: the target, the keys and the settings."""

import os
from collections.abc import Callable, Mapping, Sequence
from typing import Self

from attrs import evolve, frozen

from etcdmesos.adapters import moments
from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.target_url import opener
from etcdmesos.backups.source import Source, redact_source
from etcdmesos.cluster.state.cluster_config import public_keys
from etcdmesos.cluster.state.settings import CUSTOM_TARGET, BackupSettings, RestoreSettings
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.target import (
    PRIVATE_KEY_FILE,
    private_keys,
    reject_private_key,
    s3_settings,
    source_access,
    target_access,
)
from etcdmesos.errors import BadUsage
from etcdmesos.version import VERSION

OpenTarget = Callable[[], Target]
"""Opens the folder with one cluster's backups.  It may be slow, and may raise TargetFailed."""
PUBLIC_KEY = "backup-public-key"
_PROXY_VARIABLES = ("HTTPS_PROXY", "NO_PROXY")


@frozen(kw_only=True)
class BackupSetup:
    """The part of a SchedulerSetup that is about backups."""

    open_target: OpenTarget | None
    settings: BackupSettings | None
    """Both are None if the cluster takes no backups."""
    restore: RestoreSettings
    public_keys: tuple[str, ...]
    private_keys: age.PrivateKeys

    @classmethod
    def read(cls, config: SchedulerConfig, task_user: str, open_target: OpenTarget | None) -> Self:
        """Read the backup credentials and keys that `config` names.  Raises BadUsage.

        `open_target`, if set, replaces the target at `backup_url`.
        """
        url = CUSTOM_TARGET if open_target else ""
        if access := target_access(config):
            url = str(access.url)
            open_target = open_target or opener(
                evolve(access, members_user=task_user), config.cluster_name
            )
        public, private = _public_keys(config), private_keys(config)
        if (
            config.restore_policy == "auto"
            and public
            and not _has_matching_key(private.read(), public)
        ):
            raise BadUsage(
                f"-restore-policy=auto needs a -{PRIVATE_KEY_FILE} with the private key of a "
                f"-{PUBLIC_KEY}"
            )
        return cls(
            open_target=open_target,
            settings=backup_settings(config, url, _proxy_environment(os.environ)) if url else None,
            restore=restore_settings(config, url),
            public_keys=public,
            # etcd-mesos-ctl shows this advice, so it must say that the flag is the scheduler's.
            private_keys=evolve(private, advice=f"start the scheduler with -{PRIVATE_KEY_FILE}"),
        )

    def warnings(self) -> list[str]:
        """Return a warning if the private keys do not match the public keys."""
        private = self.private_keys.read()
        if not (private and self.settings) or _has_matching_key(private, self.public_keys):
            return []
        file = f"-{PRIVATE_KEY_FILE}"
        if not self.public_keys:
            return [f"{file} only decrypts: set -{PUBLIC_KEY} to encrypt new backups"]
        return [f"{file} cannot decrypt new backups: it has no key for any -{PUBLIC_KEY}"]

    def lacks_key_for(self, public_keys: Sequence[str]) -> bool:
        """Return whether there are private keys, but none for a backup with these `public_keys`."""
        private = self.private_keys.read()
        return bool(private and public_keys) and not _has_matching_key(private, public_keys)


def _public_keys(config: SchedulerConfig) -> tuple[str, ...]:
    keys = []
    for text in public_keys(config):
        reject_private_key(PUBLIC_KEY, text, "use the public key, which age-keygen -y FILE prints")
        try:
            keys.append(age.public_key(text))
        except BadUsage as error:
            raise BadUsage(f"-{PUBLIC_KEY}={text:.70}: {error}") from None
    return tuple(keys)


def _has_matching_key(private: Sequence[str], public: Sequence[str]) -> bool:
    """Return whether one of the `private` keys belongs to one of the `public` keys."""
    return any(age.public_key_of(key) in public for key in private)


def backup_settings(
    config: SchedulerConfig,
    target: str,
    environment: tuple[tuple[str, str], ...] = (),
) -> BackupSettings:
    """Return where backups are stored.  `Settings.with_config` adds schedule and retention."""
    return BackupSettings(
        target=target,
        tool=f"etcd-mesos {VERSION}",
        **s3_settings(config, "backup"),
        environment=environment,
    )


def _proxy_environment(environment: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Return the variables for this machine's HTTPS proxy, which agents need as well.

    A proxy with a password is omitted, because a task's environment is public.
    """
    variables = {
        name: environment.get(name) or environment.get(name.lower()) for name in _PROXY_VARIABLES
    }
    public = {name: value for name, value in variables.items() if value and "@" not in value}
    return tuple(public.items()) if "HTTPS_PROXY" in public else ()


def restore_settings(config: SchedulerConfig, target: str) -> RestoreSettings:
    """Return how backups are restored.  `target` is "" without backups.  Raises BadUsage."""
    text = config.restore_from
    if config.restore_policy == "auto" and not target:
        raise BadUsage("-restore-policy=auto needs -backup-url")
    s3 = s3_settings(config, "restore")
    other_s3 = s3["s3_endpoint"] != config.backup_s3_endpoint
    try:
        source = (
            Source.parse(text, target, config.cluster_name, other_s3=other_s3) if text else None
        )
        if source is not None and source.folder:
            # Only check the URL and the credentials, so that a mistake is reported now.
            source_access(config, source.folder)
    except BadUsage as error:
        raise BadUsage(f"-restore-from={redact_source(text)}: {error}") from None
    restore = RestoreSettings(
        source=source,
        typed_at=config.restore_at if source else "",
        **s3,
    )
    return _with_restore_at(restore, config.restore_at)


def _with_restore_at(restore: RestoreSettings, text: str) -> RestoreSettings:
    """Return `restore` with the moment of -restore-at, which is resolved now.  Raises BadUsage."""
    if not text or restore.source is None:
        return restore
    try:
        parsed = moments.parse_moment(text)
    except moments.ClockChange as error:
        # A daylight saving change affects this local time.  That depends on the day, so refuse only
        # the restore, and let an existing cluster's scheduler start.
        source = evolve(restore.source, at=error.near)
        return evolve(restore, source=source, refusal=f"-restore-at: {error}")
    except ValueError as error:
        raise BadUsage(f"-restore-at: {error}") from None
    return evolve(restore, source=evolve(restore.source, at=parsed.moment), meaning=parsed.meaning)
