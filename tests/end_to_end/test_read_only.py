"""Tests that do not change the cluster, and can therefore share one."""

import signal
import time

import pytest

from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.dashboards import ELEMENT_SHOWS
from tests.end_to_end.proxies import running_proxy
from tests.end_to_end.reseeds import suspended
from tests.end_to_end.schedulers import VERSION
from tests.end_to_end.stand import THREE_ZONES, executor_process
from tests.support import wall_clock_waits
from tests.support.browser import browser, needs_browser
from tests.support.real_mesos import needed
from tests.support.waiting import until

pytestmark = needed


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    agents = (*THREE_ZONES, "-agent-attributes=node:n%n;disk:ssd;city:M\udcfcnchen")
    constraints = "-constraints=node:UNLIKE:n1|n2,disk:CLUSTER:ssd,city:LIKE:M.nchen"
    with running_cluster(tmp_path_factory.mktemp("shared"), constraints, mesos=agents) as started:
        yield started


def test_members_run_only_on_agents_that_match_the_constraints(cluster):
    """The five agents 127.0.0.11 to .15 have the attributes node:n1 to node:n5.

    The fixture's constraints exclude n1 and n2.  They also match an attribute with a Latin-1 byte,
    which Mesos passes on unchanged.
    """
    hosts = {member["hostname"] for member in cluster.members().values()}
    assert hosts == {"127.0.0.13", "127.0.0.14", "127.0.0.15"}


def test_sigusr1_dumps_the_stacks_without_stopping_the_scheduler(cluster):
    """A bug report about a stuck scheduler needs these stacks."""

    def count_dumps():
        cluster.scheduler.signal(signal.SIGUSR1)  # A signal during a dump is dropped.
        return sum("runtime.py" in line and " in run" in line for line in daemon.drain())

    # Repeat it many times, to catch a dump that unsafely reads running threads.
    daemon = cluster.scheduler.daemon
    until(lambda: count_dumps() >= 200, "200 dumps show the loop's stack")
    assert cluster.wait_until_healthy()["role"] == "leader"


@wall_clock_waits.needed
def test_no_daemon_waits_for_a_deadline_on_the_wall_clock(cluster):
    """Such a wait would freeze if the clock is set back, and end early if it is set forward."""
    with running_proxy(cluster.stand.master, VERSION, "-cluster-name=mycluster") as proxy:
        proxy.put("key", "value")
        executor = executor_process(cluster.stand.folder, "etcd-1")
        pids = (cluster.scheduler.daemon.process.pid, proxy.daemon.process.pid, executor)
        for _ in range(300):
            assert [wall_clock_waits.wall_clock_waiters(pid) for pid in pids] == [set()] * 3
            time.sleep(0.01)


@needs_browser
def test_the_dashboard_shows_a_frozen_scheduler_as_unknown(cluster, tmp_path):
    """The scheduler's connections stay open, as those of a machine without power do."""
    with browser(tmp_path / "profile") as window:
        scheduler = cluster.scheduler
        window.open(f"http://{scheduler.admin}/")
        window.wait("document.documentElement.dataset.state === 'good'")
        window.run("document.querySelector('#members button').click()")
        window.wait("document.querySelector('.lines .info')")
        window.press("Close")
        with suspended(scheduler.daemon.process.pid):
            window.wait(ELEMENT_SHOWS.format("connection"), "No answer from the scheduler")
            assert window.run("return document.documentElement.dataset.state") == "unknown"
        window.wait("document.documentElement.dataset.state === 'good'")
