"""Lists the clusters on one Mesos, or below one path in ZooKeeper."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

from attrs import evolve, frozen

from etcdmesos.adapters.mesos.http import MasterAddress, https_hint
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import STATE_PATHS, MasterReader, Unreadable
from etcdmesos.client.admin import Client
from etcdmesos.client.connection import OTHER_CA_ADVICE, Connection, normalize_addresses
from etcdmesos.client.zookeeper import ZooKeeperSchedulers
from etcdmesos.cluster.status.entry import phase_and_why
from etcdmesos.cluster.tasks.labels import CLUSTER, LEFTOVER, PREFIX
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.mesos.master_state import FrameworkSearch, MatchedFramework
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import counted

DEFAULT_PREFIX = "etcd-"
"""The prefix of a framework's default name."""
ZOOKEEPER_SECONDS = 10.0
"""The timeout for finding the leading master."""
_OTHER_CA = "it has its own CA: for its status, use its -config"


@frozen(kw_only=True)
class ClusterSummary:
    """One cluster.  If none of its schedulers responds, `phase` is empty."""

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
        try:
            schedulers = normalize_addresses(framework.webui_url)
        except ValueError:
            why = "-framework-weburi is not a scheduler's address: set -admin to query it"
            summary = ClusterSummary(name=framework.name, cluster_name="", why=why)
        else:
            summary = _summary(client.connection.for_other_cluster(schedulers), framework.name)
        if summary.phase:
            yield summary
        # Without a task that has the cluster label, this may be another kind of framework.
        elif framework.value or summary.why == _OTHER_CA:
            yield _summary_from_master(framework, summary.why)


def _summary_from_master(framework: MatchedFramework, problem: str) -> ClusterSummary:
    """Describe a cluster whose scheduler cannot be queried, because of `problem`."""
    running = sum(
        task.state is TaskState.RUNNING and PREFIX + LEFTOVER not in task.labels
        for task in framework.tasks
    )
    scheduler = "connected" if framework.connected else "disconnected"
    return ClusterSummary(
        name=framework.name,
        cluster_name=framework.value,
        dashboard=framework.webui_url,
        why=f"{counted(running, 'member')} running, scheduler {scheduler}; {problem}",
    )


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
    with master_detector(access) as detector:
        reader = MasterReader(
            detector, credentials=access.credentials, tls_identity=access.tls_identity
        )
        return reader.read(STATE_PATHS, FrameworkSearch(CLUSTER, DEFAULT_PREFIX))


@contextmanager
def master_detector(access: MasterAccess) -> Iterator[MasterDetector]:
    """Yield a detector that has had time to find the leading master."""
    with closing(access.new_sessions()) as sessions:
        detector = access.start_detector(sessions)
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(ZOOKEEPER_SECONDS)
        yield detector


def _summary(connection: Connection, framework: str) -> ClusterSummary:
    """Query a cluster's scheduler."""
    try:
        status, dashboard = connection.get("status"), connection.dashboard_url()
    except EtcdMesosError as error:
        why = _OTHER_CA if OTHER_CA_ADVICE in str(error) and "expired" not in str(error) else error
        return ClusterSummary(name=framework, cluster_name="", why=str(why))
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
