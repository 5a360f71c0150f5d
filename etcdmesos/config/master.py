"""The settings that name a cluster, and that give access to its Mesos master and to ZooKeeper."""

import re
from functools import partial
from typing import Self

from attrs import evolve, field, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress
from etcdmesos.adapters.mesos.master_detection import FixedMaster, MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.secret_file import SecretFile, read_principal_secret, read_user
from etcdmesos.adapters.zookeeper.client import ZooKeeperTls, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.sessions import ZooKeeperSessions
from etcdmesos.config.field_types import check_types, check_values
from etcdmesos.config.master_fields import MasterFields
from etcdmesos.config.tls import tls_files
from etcdmesos.errors import BadUsage

NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?")
MAX_NAME_CHARS = 200
"""In characters.  A framework's name becomes part of a file name, which may have 255."""


@frozen(kw_only=True, slots=False)
class MasterConfig(MasterFields):
    """One cluster at one Mesos master.  Raises BadUsage for an invalid value."""

    def __attrs_post_init__(self) -> None:
        check_types(self)
        if not self.master:
            raise BadUsage(
                "-master is missing: set it to the Mesos master's host:port or zk://…/mesos"
            )
        # These two calls only validate: they raise if the address or a name is invalid.
        _master_address(self)
        framework_name(self.cluster_name, self.framework_name)
        if self.mesos_authentication_secret_file and not self.mesos_authentication_principal:
            raise BadUsage(
                "-mesos-authentication-secret-file needs -mesos-authentication-principal"
            )
        check_values(self)

    @property
    def framework(self) -> str:
        """The framework's name in Mesos: `framework_name`, or its default."""
        return framework_name(self.cluster_name, self.framework_name)


def _master_address(config: MasterConfig) -> str:
    """Return the master in its standard form, without a password.  Raises BadUsage."""
    if url := zookeeper_url("master", config.master):
        return str(url)
    try:
        address = MasterAddress.parse(config.master)
    except BadUsage as error:
        raise BadUsage(f"-master: {error}") from None
    return str(evolve(address, secure=address.secure or bool(config.mesos_ca_file)))


def master_hosts(master: str) -> tuple[str, ...]:
    """Return the addresses in -master: ZooKeeper's, or the master's.  Raises BadUsage."""
    url = zookeeper_url("master", master)
    return url.hosts if url else (_master_address(MasterConfig(master=master)),)


def framework_name(cluster_name: str, chosen: str = "") -> str:
    """Return `chosen`, or the default name.  Raises BadUsage, also for a bad cluster name."""
    _check_name("cluster-name", cluster_name)
    name = chosen or f"etcd-{cluster_name}"
    _check_name("framework-name", name)
    return name


def _check_name(flag: str, name: str) -> None:
    """Raise BadUsage unless `name` is safe to use in paths, addresses and etcd's flags."""
    if not NAME.fullmatch(name):
        raise BadUsage(f"-{flag}={name[:MAX_NAME_CHARS]}: use letters, digits, '.', '-' and '_'")
    if len(name) > MAX_NAME_CHARS:
        raise BadUsage(f"-{flag}: has {len(name)} characters, but the limit is {MAX_NAME_CHARS}")


def zookeeper_url(
    flag: str, text: str, login: tuple[str, str] | None = None
) -> ZooKeeperUrl | None:
    """Parse `text` if it is a zk:// URL.  One without a user gets `login`.  Raises BadUsage."""
    if not text.startswith("zk://"):
        return None
    try:
        url = ZooKeeperUrl.parse(text)
    except BadUsage as error:
        raise BadUsage(f"-{flag}: {error}") from None
    return url if url.user or login is None else url.with_credentials(*login)


def password_warnings(flag: str, text: str) -> list[str]:
    """Return a warning if `text`, which was on a command line, is a zk:// URL with a password."""
    url = zookeeper_url(flag, text)
    warning = (
        f"-{flag} contains a password, which every user of this machine can see in the process "
        "list: use -zk-authentication-file instead"
    )
    return [warning] if url is not None and url.user else []


@frozen(kw_only=True)
class MasterAccess:
    """What the files of a MasterConfig contain.  Read it only once, as a file may be a pipe."""

    master: str
    """The master's address or zk:// URL, without a password."""
    zookeeper: ZooKeeperUrl | None
    """Where the masters register, if the master is a zk:// URL."""
    credentials: Credentials | None
    tls_identity: IdentityProvider | None
    zookeeper_login: tuple[str, str] | None = field(repr=False)
    zookeeper_tls: ZooKeeperTls | None
    session_timeout: float

    @classmethod
    def read(cls, config: MasterConfig) -> Self:
        """Read the secrets and certificates, and connect to nothing.  Raises BadUsage."""
        path = config.zk_authentication_file
        login = read_user("zk-authentication-file", path) if path else None
        url, credentials = zookeeper_url("master", config.master, login), _credentials(config)
        zookeeper = tls_files("zk", config.zk_ca_file, config.zk_cert_file, config.zk_key_file)
        mesos = tls_files(
            "mesos", config.mesos_ca_file, config.mesos_cert_file, config.mesos_key_file
        )
        return cls(
            master=str(url) if url else _master_address(config),
            zookeeper=url,
            credentials=credentials,
            tls_identity=identity_from_files(*mesos, keep_valid=True) if mesos else None,
            zookeeper_login=login,
            zookeeper_tls=ZooKeeperTls(*zookeeper) if zookeeper else None,
            session_timeout=config.zk_session_timeout_seconds,
        )

    def new_sessions(self) -> ZooKeeperSessions:
        """Return a new set of ZooKeeper sessions, which the caller must close."""
        return ZooKeeperSessions(self.session_timeout, self.zookeeper_tls)

    def start_detector(self, sessions: ZooKeeperSessions) -> MasterDetector:
        """Start to look for the leading master.  The caller must close the result."""
        secure = self.tls_identity is not None
        if self.zookeeper is None:
            return FixedMaster(self.master, secure=secure)
        detector = ZooKeeperMaster(
            sessions.session_for(self.zookeeper), self.zookeeper.path, secure=secure
        )
        detector.start()
        return detector


def _credentials(config: MasterConfig) -> Credentials | None:
    principal, path = config.mesos_authentication_principal, config.mesos_authentication_secret_file
    if not path:
        return None
    flag = "mesos-authentication-secret-file"
    secret = SecretFile(flag, path, partial(read_principal_secret, principal, flag, path))
    return Credentials(principal=principal, secret=secret.current(), reread=secret.current)
