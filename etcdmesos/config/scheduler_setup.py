"""Reads the files that a SchedulerConfig names, and derives the controller's settings."""

import contextlib
import getpass
import os
import pwd
from collections.abc import Mapping
from functools import partial
from typing import Self, TypedDict

from attrs import evolve, field, frozen

from etcdmesos.adapters.admin_tokens import TokenFile
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.own_token import OwnToken
from etcdmesos.adapters.secret_file import read_user
from etcdmesos.adapters.zookeeper.client import ZooKeeperUrl
from etcdmesos.cluster.state.cluster_config import DEFAULT_SIZE
from etcdmesos.cluster.state.settings import (
    PROBE_JITTER,
    Artifacts,
    Settings,
    TlsSettings,
)
from etcdmesos.config import syntax
from etcdmesos.config.backups import BackupSetup, OpenTarget
from etcdmesos.config.certificates import Certificates
from etcdmesos.config.master import MasterAccess, zookeeper_url
from etcdmesos.config.scheduler import SchedulerConfig, certificate_lifetime
from etcdmesos.errors import BadUsage

FILES_READ_ONCE = ("ca_cert_file", "ca_key_file", "zk_authentication_file")
"""A change in these files needs a restart.  The CA is part of the members' launch configuration,
and the ZooKeeper user owns the record and the election's session."""


class EtcdAccess(TypedDict):
    """The arguments with which every adapter for etcd authenticates."""

    user: EtcdUser | None
    tls_identity: IdentityProvider | None
    external_tls_identity: IdentityProvider | None


@frozen(kw_only=True)
class SchedulerSetup:
    """A config together with its secrets, certificates and keys."""

    config: SchedulerConfig
    master: MasterAccess
    record_zookeeper: ZooKeeperUrl | None
    """`zk_framework_persist` with its user, if it is a zk:// URL."""
    task_user: str
    certificates: Certificates
    etcd_user: EtcdUser | None
    admin_tokens: Mapping[str, str] = field(repr=False)
    backups: BackupSetup

    @classmethod
    def read(cls, config: SchedulerConfig, open_target: OpenTarget | None = None) -> Self:
        """Read and check the secrets, certificates and keys that `config` names.

        This starts no program and opens no connection.  Raises BadUsage and Unavailable.
        """
        master, task_user = MasterAccess.read(config), config.mesos_user or _current_user()
        return cls(
            config=config,
            master=master,
            record_zookeeper=zookeeper_url(
                "zk-framework-persist", config.zk_framework_persist, master.zookeeper_login
            ),
            task_user=task_user,
            certificates=Certificates.read(config),
            etcd_user=read_etcd_user(config),
            admin_tokens=read_admin_tokens(config),
            backups=BackupSetup.read(config, task_user, open_target),
        )

    @property
    def etcd_access(self) -> EtcdAccess:
        return EtcdAccess(
            user=self.etcd_user,
            tls_identity=self.certificates.tls_identity,
            external_tls_identity=self.certificates.external_tls_identity,
        )

    def settings(
        self, artifacts: Artifacts, *, elected: bool = False, wall_clock: float = 0.0
    ) -> Settings:
        """Return the controller's settings.  The arguments are fields of Settings."""
        settings = settings_without_files(self.config)
        tls, authority = settings.tls, self.certificates.authority
        if tls is not None and authority is not None:
            tls = evolve(tls, authorities=authority.fingerprints, until=authority.chain_until)
            tls = evolve(tls, serials=authority.serials)
        return evolve(
            settings,
            artifacts=artifacts,
            elected=elected,
            tls=tls,
            task_user=self.task_user,
            wall_clock=wall_clock,
            backups=self.backups.settings,
            restore=self.backups.restore,
        ).with_config(self.config)


def settings_without_files(config: SchedulerConfig) -> Settings:
    """Return the settings that depend on no file, program or backup target."""
    return Settings(
        cluster_name=config.cluster_name,
        framework_name=config.framework,
        cluster_size=DEFAULT_SIZE,
        artifacts=Artifacts(executor_uri="", etcd_uri="", etcd_sha256="", etcd_version=""),
        role=config.mesos_role,
        principal=config.mesos_authentication_principal,
        adopt=tuple(map(syntax.client_url, config.adopt)),
        adopt_accept=config.adopt_accept,
        start_empty=config.start_empty,
        tls=_tls_settings(config),
        probe_jitter=PROBE_JITTER,
    ).with_config(config)


def _tls_settings(config: SchedulerConfig) -> TlsSettings | None:
    if not config.ca_cert_file:
        return None
    return TlsSettings(
        lifetime=certificate_lifetime(config),
        optional=config.tls_optional,
        domain=config.certificate_domain.lower(),
    )


def read_admin_tokens(config: SchedulerConfig) -> Mapping[str, str]:
    """Return the tokens by operator name.  Raises BadUsage."""
    path = config.admin_token_file
    return TokenFile("admin-token-file", path) if path else OwnToken()


def read_etcd_user(config: SchedulerConfig) -> EtcdUser | None:
    """Return the scheduler's user in etcd, if it has one.  Raises BadUsage."""
    path = config.etcd_credentials_file
    read = partial(read_user, "etcd-credentials-file", path)
    return EtcdUser(read, read()) if path else None


def _current_user() -> str:
    """Return the name of the current user.  Raises BadUsage if the uid has no name."""
    # $LOGNAME may still name the user who ran su, so it is used only for a uid without a name.
    with contextlib.suppress(KeyError):
        return pwd.getpwuid(os.getuid()).pw_name
    try:
        return getpass.getuser()
    except OSError:
        raise BadUsage(
            f"-mesos-user is missing: this process runs as user {os.getuid()}, which has no name, "
            "and Mesos needs a user name to run tasks"
        ) from None
