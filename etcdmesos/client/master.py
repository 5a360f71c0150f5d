"""Reads the frameworks and agents from the leading Mesos master, for an operator's commands."""

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from attrs import evolve

from etcdmesos.adapters.mesos.http import MasterAddress, https_hint
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import (
    MAX_TASKS,
    SUMMARY_PATHS,
    MasterReader,
    Unreadable,
    master_paths,
)
from etcdmesos.client.admin import Client
from etcdmesos.cluster.tasks.labels import CLUSTER
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.machines import MasterSummary, SummaryParser
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, TasksParser

ZOOKEEPER_SECONDS = 10.0
"""The timeout for finding the leading master, and for sessions."""
MAX_MASTER_REQUESTS = 4  # at the same time


def master_of(client: Client) -> str:
    """Return host:port of the scheduler's Mesos master, which may use HTTPS.  Raises BadUsage."""
    master: str = client.get("status")["master"]
    if not master:
        raise BadUsage("the scheduler at -admin is not connected to Mesos: set -master")
    return master


def cluster_label(tasks: Sequence[ListedTask]) -> str:
    """Return the cluster's name from the labels of `tasks`, or "" if they are not ours."""
    return next((task.labels[CLUSTER] for task in tasks if CLUSTER in task.labels), "")


def _read_summary(reader: MasterReader, machines: Sequence[str]) -> MasterSummary:
    """Return the agents on `machines`, and all frameworks.

    A cluster has all its tasks, including completed ones.  Other frameworks have at most one.
    """

    def read_tasks(framework_id: str, limit: int) -> Sequence[ListedTask]:
        paths = master_paths("/tasks", framework_id=framework_id, limit=limit)
        return reader.read(paths, TasksParser()).get(framework_id, ())

    def with_tasks(framework: ListedFramework) -> ListedFramework:
        # A cluster may have any framework name.  All its tasks have the label, so one is enough to
        # tell it from a framework that may have 50,000.
        tasks = read_tasks(framework.id, 1)
        if cluster_label(tasks):
            tasks = read_tasks(framework.id, MAX_TASKS)
        return framework.with_tasks(tasks)

    summary = reader.read(SUMMARY_PATHS, SummaryParser(machines))
    with ThreadPoolExecutor(MAX_MASTER_REQUESTS) as pool:
        return evolve(summary, frameworks=tuple(pool.map(with_tasks, summary.frameworks)))


@contextmanager
def read_master(
    config: MasterConfig, machines: Sequence[str] = (), *, try_https: bool = False
) -> Iterator[tuple[MasterReader, MasterSummary]]:
    """Yield a reader of the leading master, and its summary.  Raises BadUsage and Unreadable.

    With `try_https`, retry if the master seems to need HTTPS.
    """
    access = MasterAccess.read(config)
    with master_detector(access) as detector:
        reader = MasterReader(
            detector, credentials=access.credentials, tls_identity=access.tls_identity
        )
        try:
            summary = _read_summary(reader, machines)
        except Unreadable as error:
            may_retry = try_https and not config.mesos_ca_file
            if not (may_retry and https_hint(MasterAddress.parse(config.master), str(error))):
                raise
        else:
            yield reader, summary
            return
    with read_master(evolve(config, master=f"https://{config.master}"), machines) as over_https:
        yield over_https


@contextmanager
def master_detector(access: MasterAccess) -> Iterator[MasterDetector]:
    """Yield a detector that has had time to find the leading master."""
    with closing(access.new_sessions()) as sessions:
        detector = access.start_detector(sessions)
        if isinstance(detector, ZooKeeperMaster):
            detector.wait(ZOOKEEPER_SECONDS)
        yield detector
