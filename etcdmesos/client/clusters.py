"""Lists the clusters on one Mesos, or below one path in ZooKeeper."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

from attrs import evolve, frozen

from etcdmesos.adapters.mesos.http import MasterAddress, https_hint
from etcdmesos.adapters.mesos.master_detection import ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader, Unreadable
from etcdmesos.client.admin import Client
from etcdmesos.client.connection import Connection, normalize_addresses
from etcdmesos.client.zookeeper import ZooKeeperSchedulers
from etcdmesos.cluster.status.entry import phase_and_why
from etcdmesos.cluster.tasks.labels import CLUSTER
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import FrameworkSearch, MatchedFramework

DEFAULT_PREFIX = "etcd-"
"""The prefix of a framework's default name."""
ZOOKEEPER_SECONDS = 10.0
"""The timeout for finding the leading master."""


@frozen(kw_only=True)
class ClusterSummary:
    """One cluster.  If none of its schedulers responds, `phase` is empty and `why` is the error."""

    name: str
    """The framework's name."""
    cluster_name: str
    verdict: str = ""
    phase: str = ""
    serving: str = ""
    dashboard: str = ""
    why: str


def in_zookeeper(client: Client) -> Iterator[ClusterSummary]:
    """Yield a summary of each cluster that is registered below the client's zk:// URL."""
    files = client.config.zookeeper_tls_files()
    with closing(ZooKeeperSchedulers(client.config.admin, files)) as parent:
        for framework, url in parent.clusters().items():
            with closing(ZooKeeperSchedulers(url, files)) as schedulers:
                yield _summary(client.connection.for_other_cluster(schedulers), framework)


def master_of(client: Client) -> str:
    """Return host:port of the scheduler's Mesos master, which may use HTTPS.  Raises BadUsage."""
    master: str = client.get("status")["master"]
    if not master:
        raise BadUsage("the scheduler at -admin is not connected to Mesos: set -master")
    return master


def on_mesos(client: Client, config: MasterConfig, *, try_https: bool) -> Iterator[ClusterSummary]:
    """Yield the clusters at a Mesos master.  Raises BadUsage and Unreadable."""
    for framework in _frameworks(config, try_https=try_https):
        # `value` is the cluster label of its tasks, or "" if only the framework's name matched.
        name, cluster, url = framework.name, framework.value, framework.webui_url
        try:
            schedulers = normalize_addresses(url)
        except ValueError:
            if cluster:
                why = "-framework-weburi is not a scheduler's address: set -admin to query it"
                yield ClusterSummary(name=name, cluster_name=cluster, dashboard=url, why=why)
            continue
        summary = _summary(client.connection.for_other_cluster(schedulers), name, cluster)
        # With neither a scheduler's response nor a cluster label, this may be another framework.
        if summary.phase or cluster:
            yield summary


def _frameworks(config: MasterConfig, *, try_https: bool) -> tuple[MatchedFramework, ...]:
    """List the master's etcd frameworks.  With `try_https`, retry if it seems to need HTTPS."""
    try:
        return _read_frameworks(config)
    except Unreadable as error:
        may_retry = try_https and not config.mesos_ca_file
        if not (may_retry and https_hint(MasterAddress.parse(config.master), str(error))):
            raise
    return _read_frameworks(evolve(config, master=f"https://{config.master}"))


def _read_frameworks(config: MasterConfig) -> tuple[MatchedFramework, ...]:
    """Ask the leading master for frameworks with a cluster label or the default name prefix."""
    access = MasterAccess.read(config)
    with closing(access.new_sessions()) as sessions:
        detector = access.start_detector(sessions)
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(ZOOKEEPER_SECONDS)
        reader = MasterReader(
            detector, credentials=access.credentials, tls_identity=access.tls_identity
        )
        return reader.read(STATE_PATHS, FrameworkSearch(CLUSTER, DEFAULT_PREFIX))


def _summary(connection: Connection, framework: str, cluster: str = "") -> ClusterSummary:
    """Query a cluster's scheduler.  `cluster` is the name to use if no scheduler responds."""
    try:
        status, dashboard = connection.get("status"), connection.dashboard_url()
    except EtcdMesosError as error:
        return ClusterSummary(name=framework, cluster_name=cluster, why=str(error))
    voters = [member for member in status["members"] if member["role"] == "voter"]
    return ClusterSummary(
        name=framework,
        cluster_name=status["cluster_name"],
        verdict=status.get("verdict", {}).get("label", ""),
        phase=status["phase"],
        serving=f"{sum(voter['serving'] for voter in voters)} of {len(voters)}",
        dashboard=dashboard,
        why=phase_and_why(status)[1],
    )
