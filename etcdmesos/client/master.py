"""Reads the frameworks and agents from the leading Mesos master, for an operator's commands."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from attrs import evolve, frozen

from etcdmesos.adapters.mesos.http import MasterAddress, https_hint
from etcdmesos.adapters.mesos.master_detection import MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.master_reading import (
    AGENTS_PATHS,
    SUMMARY_PATHS,
    MasterReader,
    Unreadable,
)
from etcdmesos.client.admin import Client
from etcdmesos.cluster.tasks.labels import CLUSTER
from etcdmesos.config.master import MasterAccess, MasterConfig
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.machines import ListedAgent, MasterSummary, SummaryParser
from etcdmesos.mesos.master_state import ListedFramework, ListedTask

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


@frozen
class Master:
    """The leading Mesos master.  Its methods raise Unreadable."""

    _reader: MasterReader

    def summary(self, machines: Sequence[str]) -> MasterSummary:
        """Return the agents on `machines`, and all frameworks.

        A cluster has all its tasks, including completed ones.  Other frameworks have at most one.
        """
        summary = self._reader.read(SUMMARY_PATHS, SummaryParser(machines))
        with ThreadPoolExecutor(MAX_MASTER_REQUESTS) as pool:
            return evolve(summary, frameworks=tuple(pool.map(self._with_tasks, summary.frameworks)))

    def agents(self, machines: Sequence[str]) -> tuple[ListedAgent, ...]:
        """Return the agents on `machines` with their volumes, also those that are still awaited."""
        return self._reader.read(AGENTS_PATHS, SummaryParser(machines)).agents

    def _with_tasks(self, framework: ListedFramework) -> ListedFramework:
        # A cluster may have any framework name.  All its tasks have the label, so one is enough to
        # tell it from a framework that may have 50,000.
        tasks = self._reader.tasks(framework.id, limit=1).get(framework.id, ())
        if cluster_label(tasks):
            tasks = self._reader.tasks(framework.id).get(framework.id, ())
        return framework.with_tasks(tasks)


@contextmanager
def read_master(
    config: MasterConfig, machines: Sequence[str] = (), *, try_https: bool = False
) -> Iterator[tuple[Master, MasterSummary]]:
    """Yield the leading master and its summary.  Raises BadUsage and Unreadable.

    With `try_https`, retry if the master seems to need HTTPS.
    """
    access = MasterAccess.read(config)
    with master_detector(access) as detector:
        master = Master(
            MasterReader(detector, credentials=access.credentials, tls_identity=access.tls_identity)
        )
        try:
            summary = master.summary(machines)
        except Unreadable as error:
            may_retry = try_https and not config.mesos_ca_file
            if not (may_retry and https_hint(MasterAddress.parse(config.master), str(error))):
                raise
        else:
            yield master, summary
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
