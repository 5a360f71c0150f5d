"""Finds the clusters on one Mesos or below one path in ZooKeeper, and asks their schedulers.

All schedulers are asked at the same time, and none gets a token.
"""

import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

from attrs import evolve, frozen

from etcdmesos.adapters.zookeeper.client import ZooKeeperTls, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.sessions import ZooKeeperSessions
from etcdmesos.client.admin import ClientConfig, admin_identity
from etcdmesos.client.connection import (
    OTHER_CA_ADVICE,
    Connection,
    Schedulers,
    normalize_addresses,
)
from etcdmesos.client.master import ZOOKEEPER_SECONDS, cluster_label
from etcdmesos.client.status import Document
from etcdmesos.client.zookeeper import ZooKeeperSchedulers
from etcdmesos.errors import EtcdMesosError
from etcdmesos.mesos.master_state import ListedFramework

DEFAULT_PREFIX = "etcd-"
"""The prefix of a framework's default name."""
SCHEDULER_SECONDS = 5.0
"""The timeout for each response of a scheduler."""
MAX_SCHEDULER_REQUESTS = 64
"""How many requests may be in progress at the same time."""
_OTHER_CA = "it has its own CA: name its folder, or add the CA to -admin-ca-file"


@frozen(kw_only=True)
class Cluster:
    """What is known about a cluster.  After `ask_schedulers`, it has a `status` or a `problem`."""

    name: str = ""
    """The framework's name."""
    cluster_name: str = ""
    folder: str = ""
    access: ClientConfig | None = None
    """How to reach its schedulers.  If this is None, `problem` says why."""
    framework: ListedFramework | None = None
    """The master's entry with its tasks, if the cluster was found at the master."""
    status: Document | None = None
    dashboard: str = ""
    problem: str = ""


def in_zookeeper(config: ClientConfig) -> list[Cluster]:
    """Return the clusters that are registered below the zk:// URL in `config`."""
    with closing(ZooKeeperSchedulers(config.admin, config.zookeeper_tls_files())) as parent:
        urls = parent.clusters()
    return ask_schedulers([Cluster(name=n, access=evolve(config, admin=urls[n])) for n in urls])


def on_mesos(frameworks: Sequence[ListedFramework], admin_ca_file: str) -> list[Cluster]:
    """Return the clusters among `frameworks`, whose schedulers are at their web UI addresses."""
    candidates = [
        _cluster_of(framework, admin_ca_file)
        for framework in sorted(frameworks, key=lambda framework: framework.name)
        if cluster_label(framework.tasks) or framework.name.startswith(DEFAULT_PREFIX)
    ]
    # Without a task that has the cluster label, this may be another kind of framework.
    return [
        cluster
        for cluster in ask_schedulers(candidates)
        if cluster.cluster_name or cluster.problem == _OTHER_CA
    ]


def _cluster_of(framework: ListedFramework, admin_ca_file: str) -> Cluster:
    """Describe a cluster by its entry at the master."""
    url = framework.webui_url
    name = cluster_label(framework.tasks)
    cluster = Cluster(name=framework.name, cluster_name=name, framework=framework, dashboard=url)
    try:
        admin = normalize_addresses(url)
    except ValueError:
        problem = "-framework-weburi is not a scheduler's address: name the cluster's folder"
        return evolve(cluster, problem=problem)
    ca_file = "" if url.startswith("http://") else admin_ca_file
    return evolve(cluster, access=ClientConfig(admin=admin, admin_ca_file=ca_file))


def ask_schedulers(clusters: Sequence[Cluster]) -> list[Cluster]:
    """Return each cluster with its scheduler's status, or with the reason why it has none."""
    with closing(_Connections()) as connections, ThreadPoolExecutor(MAX_SCHEDULER_REQUESTS) as pool:
        return list(pool.map(partial(_with_status, connections), clusters))


class _Connections:
    """Connects to many clusters' schedulers.  Thread-safe.

    The clusters share their ZooKeeper sessions, as a server accepts only 60 from one machine.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._pools: dict[tuple[str, str, str] | None, ZooKeeperSessions] = {}
        """The sessions, by their TLS files."""

    def to(self, access: ClientConfig) -> Connection:
        """Return a connection that has no token.  Raises BadUsage."""
        identity = admin_identity(access.admin_ca_file)
        schedulers = self._schedulers(access)
        return Connection(schedulers, tls_identity=identity, seconds=SCHEDULER_SECONDS)

    def close(self) -> None:
        for sessions in self._pools.values():
            sessions.close()

    def _schedulers(self, access: ClientConfig) -> Schedulers:
        if not access.admin.startswith("zk://"):
            return access.admin
        files = access.zookeeper_tls_files()
        with self._lock:
            if files not in self._pools:
                tls = ZooKeeperTls(*files) if files else None
                self._pools[files] = ZooKeeperSessions(ZOOKEEPER_SECONDS, tls)
            session = self._pools[files].session_for(ZooKeeperUrl.parse(access.admin))
        return ZooKeeperSchedulers(access.admin, files, session)


def _with_status(connections: _Connections, cluster: Cluster) -> Cluster:
    """Ask a cluster's scheduler for its status."""
    if cluster.access is None:
        return cluster
    try:
        status, dashboard = connections.to(cluster.access).status_and_dashboard()
    except EtcdMesosError as error:
        has_other_ca = OTHER_CA_ADVICE in str(error) and "expired" not in str(error)
        problem = _OTHER_CA if has_other_ca and not cluster.folder else str(error)
        return evolve(cluster, problem=problem)
    if not _describes(status, cluster):
        # A scheduler has stopped, and another cluster's scheduler has taken its port.
        problem = f"the scheduler at {dashboard} manages another cluster: {status['cluster_name']}"
        return evolve(cluster, problem=problem)
    return evolve(cluster, cluster_name=status["cluster_name"], status=status, dashboard=dashboard)


def _describes(status: Document, cluster: Cluster) -> bool:
    """Return whether `status` has the name and the framework ID of `cluster`, as far as known."""
    if cluster.framework is not None and status["framework_id"] not in ("", cluster.framework.id):
        return False
    return bool(status["framework_name"] == cluster.name)
