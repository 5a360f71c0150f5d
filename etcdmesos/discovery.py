"""Lets applications find a cluster's members and endpoints, connect to it, and watch for changes.

    from etcdmesos import discovery

    cluster = discovery.discover("zk://zk1:2181,zk2:2181/mesos", "mycluster")
    cluster.endpoints                      # ("10.0.0.1:31001", "10.0.0.2:31001", …)
    client = discovery.connect(cluster)    # an etcd3.Etcd3Client that fails over between endpoints
    client.put("key", "value")

    for cluster in discovery.watch("zk://zk1:2181,zk2:2181/mesos", "mycluster"):
        ...                                # once at the start, then after each change

Endpoints are the started voters of the current cluster.  After a reseed, they change as soon as
the scheduler announces the new cluster.  To make several calls, or to stop a watch from another
thread, create a `Discovery`.
"""

import threading
import time
from collections.abc import Generator, Iterator, Sequence
from typing import Any, Self

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider, identity_from_files
from etcdmesos.adapters.locator.cluster_finder import ClusterFinder
from etcdmesos.adapters.mesos.http import CREDENTIAL_FLAGS, Credentials
from etcdmesos.adapters.mesos.master_detection import FixedMaster, MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperTls, ZooKeeperUrl
from etcdmesos.certificates.contents import members_name
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import MemberList
from etcdmesos.locator.choice import Cluster, NotFound, Voter
from etcdmesos.locator.finder import LookupTarget
from etcdmesos.loggers import get_logger
lazy from etcdmesos.adapters.etcd.client import cluster_client

# For python-etcd3's exceptions and types.  A program's own `import etcd3` before `connect`
# would fail where protobuf is newer than 3.20.
lazy from etcdmesos.adapters.etcd.client import etcd3 as etcd3
lazy from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway

__all__ = [
    "Cluster",
    "Credentials",
    "Discovery",
    "NotFound",
    "Voter",
    "connect",
    "discover",
    "watch",
]

log = get_logger(__name__)

_RETRY_SECONDS = 0.5
"""The delay between lookups while the cluster is not found.  Master queries have their own
delay."""
_ARGUMENT_BY_FLAG = {
    CREDENTIAL_FLAGS: "credentials=discovery.Credentials(principal=…, secret=…)",
    "-admin-urls": "admin_urls",
    "-master=": "master=",
    "-mesos-ca-file": "mesos_ca_file",
}
"""The library argument that corresponds to each flag of the proxy."""


class Discovery:
    """Looks for one cluster at one Mesos master.  A context manager.

    Use it from one thread at a time.  Any thread may call `close`.
    """

    def __init__(
        self,
        master: str,
        cluster_name: str = "default",
        *,
        framework_name: str = "",
        admin_urls: Sequence[str] = (),
        credentials: Credentials | None = None,
        ca_file: str = "",
        cert_file: str = "",
        key_file: str = "",
        mesos_ca_file: str = "",
        mesos_cert_file: str = "",
        mesos_key_file: str = "",
        zk_ca_file: str = "",
        zk_cert_file: str = "",
        zk_key_file: str = "",
    ) -> None:
        """`master` is `host:port`, `https://host:port` or `zk://host:port,host:port/mesos`.

        `framework_name` defaults to `etcd-<cluster_name>`.  If the master does not know the
        schedulers' URLs (`http://host:23400`), pass them in `admin_urls`, as a sequence or a
        comma-separated string.  Pass `credentials` if the master requires authentication for reads.

        If the members use TLS, pass the `ca_file`, `cert_file` and `key_file` that
        `etcd-mesos-ctl client-cert` creates.  `mesos_ca_file` enables HTTPS to the masters, and
        `zk_ca_file` enables TLS to ZooKeeper.  Add the matching certificate and key files if those
        servers require a client certificate.  Raises BadUsage.
        """
        self._session: ZooKeeperSession | None = None
        self._zookeeper: ZooKeeperMaster | None = None
        # A string is also a sequence, and each of its characters would be treated as a host.
        urls = admin_urls.split(",") if isinstance(admin_urls, str) else admin_urls
        wanted = LookupTarget(
            cluster_name=cluster_name,
            framework_name=framework_name or f"etcd-{cluster_name}",
            admin_urls=tuple(filter(None, map(str.strip, urls))),
        )
        self._closed = threading.Event()
        server_name = members_name(wanted.framework_name)
        mesos_identity = _tls_identity(mesos_ca_file, mesos_cert_file, mesos_key_file)
        zookeeper_files = (zk_ca_file, zk_cert_file, zk_key_file)
        zookeeper_uses_tls = _tls_identity(*zookeeper_files) is not None  # also checks the files
        zookeeper_tls = ZooKeeperTls(*zookeeper_files) if zookeeper_uses_tls else None
        tls_identity = _tls_identity(ca_file, cert_file, key_file, server_name)
        # `_master_detector` may open a ZooKeeper session, so it comes after all checks.  If
        # one of them raised later, the caller would have no object with which to close it.
        self._finder = ClusterFinder(
            wanted,
            self._master_detector(master, secure=mesos_identity is not None, tls=zookeeper_tls),
            credentials=credentials,
            tls_identity=tls_identity,
            mesos_tls_identity=mesos_identity,
            list_for_user=_list_members_over_grpc,
        )

    def _master_detector(
        self, master: str, *, secure: bool, tls: ZooKeeperTls | None
    ) -> MasterDetector:
        """Return a detector for the leading master.  A zk:// URL opens a ZooKeeper session."""
        if not master.startswith("zk://"):
            return FixedMaster(master, secure=secure)
        url = ZooKeeperUrl.parse(master)
        self._session = ZooKeeperSession(url, tls=tls)
        self._zookeeper = ZooKeeperMaster(self._session, url.path, secure=secure)
        self._zookeeper.start()
        return self._zookeeper

    def _find(self) -> Cluster:
        """Look up the cluster once.  Raises NotFound.

        The proxy uses the same finder, whose messages advise the user to set the proxy's flags.
        They are reworded here to name the arguments of `Discovery` instead.
        """
        try:
            return self._finder.find()
        except NotFound as error:
            message = str(error)
            for flag, argument in _ARGUMENT_BY_FLAG.items():
                message = message.replace(flag, argument)
            error.args = (message,)
            raise

    def cluster(self, wait_seconds: float = 30.0) -> Cluster:
        """Return the current cluster.

        Waits up to `wait_seconds` for the cluster, but always finishes a lookup in progress.
        Raises NotFound, which says what is missing.
        """
        deadline = time.monotonic() + wait_seconds
        while True:
            try:
                return self._find()
            except NotFound:
                remaining = deadline - time.monotonic()
                if remaining <= 0 or self._closed.wait(min(remaining, _RETRY_SECONDS)):
                    raise

    def changes(self, every_seconds: float = 2.0) -> Iterator[Cluster]:
        """Yield the cluster now and after each change, until `close` is called.

        Polls at intervals of `every_seconds`.  Failed lookups are logged at INFO level.
        """
        last_yielded: Cluster | None = None
        logged_errors = set[str]()
        while not self._closed.is_set():
            try:
                cluster = self._find()
            except NotFound as error:
                if str(error) not in logged_errors:
                    logged_errors.add(str(error))
                    log.info("the cluster cannot be found: %s", error)
            else:
                logged_errors.clear()
                if cluster != last_yielded:
                    last_yielded = cluster
                    yield cluster
            self._closed.wait(every_seconds)

    def close(self) -> None:
        """Stop all lookups and watches.  Takes a few seconds at most."""
        self._closed.set()
        self._finder.close()
        if self._zookeeper is not None:
            self._zookeeper.close()
        if self._session is not None:
            self._session.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def discover(
    master: str, cluster_name: str = "default", *, wait_seconds: float = 30.0, **options: Any
) -> Cluster:
    """Find the named cluster.  `options` go to `Discovery`.  Raises NotFound and BadUsage."""
    with Discovery(master, cluster_name, **options) as discovery:
        return discovery.cluster(wait_seconds)


def watch(
    master: str, cluster_name: str = "default", *, every_seconds: float = 2.0, **options: Any
) -> Generator[Cluster]:
    """Yield the named cluster now and after each change.

    `options` go to `Discovery`.  Raises BadUsage.
    """
    with Discovery(master, cluster_name, **options) as discovery:
        yield from discovery.changes(every_seconds)


def connect(
    cluster: Cluster,
    *,
    timeout_seconds: float = 5.0,
    user: str = "",
    password: str = "",
    ca_file: str = "",
    cert_file: str = "",
    key_file: str = "",
) -> etcd3.Etcd3Client:
    """Return a python-etcd3 client for all of the cluster's endpoints, over IPv4.

    The client fails over between endpoints.  Create a new client when the cluster changes.
    With `user`, the client logs in again whenever etcd requires it.  `timeout_seconds` applies to
    each request, and the files are the same as for `Discovery`.  Raises EtcdMesosError if no host
    name resolves, and python-etcd3's exception if authentication fails.
    """
    tls_identity = _tls_identity(ca_file, cert_file, key_file, cluster.server_name)
    return cluster_client(cluster.client_urls, timeout_seconds, user, password, tls_identity)


def _list_members_over_grpc(url: str, seconds: float, tls_identity: IdentityProvider) -> MemberList:
    """Read the member list with the gRPC client, as the user that the certificate names."""
    listing = GrpcGateway(url, seconds, tls_identity=tls_identity).list_members()
    # This tells the caller that other requests may be denied, although the list was read.
    return evolve(listing, refusal="authentication is enabled")


def _tls_identity(
    ca_file: str, cert_file: str, key_file: str, server_name: str = ""
) -> IdentityProvider | None:
    """Return the TLS identity in these files, or None if no file is set.  Raises BadUsage."""
    if not ca_file:
        if cert_file or key_file:
            raise BadUsage(f"{cert_file or key_file}: the CA certificate is also required")
        return None
    return identity_from_files(ca_file, cert_file, key_file, server_name)
