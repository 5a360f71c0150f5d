"""Gives each story a healthy cluster, and checks Mesos, the ledger, Prometheus and the firewalls.

Stories share one installation, because it takes minutes.  After a failure, the logs are saved, and
the next story gets new machines.
"""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from tests.hosts import prometheus
from tests.hosts.bed import Bed, running_bed
from tests.hosts.cluster import SIZE, Cluster, NoActiveScheduler
from tests.hosts.folders import FAILURES
from tests.hosts.installation import Downloads
from tests.hosts.run import is_isolated
from tests.hosts.shell import report, write_file
from tests.support.mesos_aborts import fail_on

FAILED = pytest.StashKey[bool]()


class SharedBed:
    """The machines and the cluster that are in use.  Each is created when a story needs it."""

    def __init__(self) -> None:
        self.bed: Bed | None = None
        self.cluster: Cluster | None = None
        self._stack = ExitStack()

    def boot(self) -> Bed:
        self.bed = self.bed or self._stack.enter_context(running_bed())
        return self.bed

    def install(self, downloads: Downloads) -> Cluster:
        self.cluster = self.cluster or Cluster(self.boot(), downloads)
        return self.cluster

    def save_logs(self, story: str) -> None:
        folder = FAILURES / story
        if self.cluster:
            with suppress(NoActiveScheduler):
                write_file(folder / "status.json", json.dumps(self.cluster.status(), indent=2))
        if self.bed:
            self.bed.save_logs(folder)
            report(f"the logs are in {folder}; firewalls dropped: {self.bed.take_dropped()}")

    def check_for_aborts(self) -> None:
        if self.bed:
            fail_on(self.bed.take_aborts())

    def discard(self) -> None:
        try:
            self.check_for_aborts()
        finally:
            self.bed = None
            self.cluster = None
            self._stack.close()


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "everyday: no alert may page during this story")


@pytest.fixture(scope="session")
def _session_bed() -> Iterator[SharedBed]:
    if not is_isolated():
        pytest.fail("these stories need their own namespaces: run `make test-hosts`", pytrace=False)
    shared = SharedBed()
    yield shared
    shared.discard()


@pytest.fixture
def shared_bed(_session_bed: SharedBed, request: pytest.FixtureRequest) -> Iterator[SharedBed]:
    """Yield the shared bed.  A story that cannot leave it healthy calls `discard` on it."""
    print()
    yield _session_bed
    if request.node.stash.get(FAILED, False):
        try:
            _session_bed.save_logs(request.node.name)
        finally:
            _session_bed.discard()


@pytest.fixture
def cluster(shared_bed: SharedBed) -> Cluster:
    installed = shared_bed.install(Downloads())
    installed.wait_until_healthy()
    return installed


@pytest.fixture
def bed(cluster: Cluster) -> Bed:
    return cluster.bed


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item):
    """Run the checks that end every story, as a part of the story."""
    started_at = time.time()
    shared = item.funcargs["shared_bed"]
    try:
        result = yield
        if shared.cluster:
            check_cluster(shared.cluster, started_at, item)
    finally:
        # Also after a failure, which an abort may have caused.
        shared.check_for_aborts()
    return result


def check_cluster(cluster: Cluster, started_at: float, story: pytest.Item) -> None:
    cluster.wait_until_healthy()
    acknowledged = len(cluster.ledger.acknowledged())
    assert cluster.ledger.missing() == [], "acknowledged writes are missing"
    prometheus.wait_for_scrapes(cluster.bed, members=SIZE)
    if story.get_closest_marker("everyday"):
        # Restarts of the schedulers add up over several stories.
        pages = prometheus.pages_since(cluster.bed, started_at) - {"EtcdSchedulerCrashLooping"}
        assert not pages, "an everyday procedure has paged"
    assert cluster.bed.take_dropped() == [], "the manual's table of ports lacks these"
    report(
        f"all {acknowledged} acknowledged writes are there;"
        f" the story's longest pause was {cluster.ledger.longest_pause(started_at):.1f} s"
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    outcome = yield
    if outcome.failed:
        item.stash[FAILED] = True
    return outcome
