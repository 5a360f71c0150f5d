"""An uninstall waits for a lost agent, whose return would otherwise abort the Mesos master."""

import json
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import SchedulerProcess, Stand, stand_on_master, wait_until_healthy
from tests.end_to_end.stand import until
from tests.support.real_mesos import mesos, needed
from tests.support.waiting import LIMIT

pytestmark = needed


@pytest.fixture
def apache_mesos(tmp_path: Path) -> Iterator[ApacheMesos]:
    pings = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": "7"}
    with mesos(tmp_path, agents=4, master=pings) as started_mesos:
        yield started_mesos


@pytest.fixture
def stand(apache_mesos: ApacheMesos, tmp_path: Path) -> Iterator[Stand]:
    with stand_on_master(tmp_path, apache_mesos.master.address) as started_stand:
        yield started_stand


def agent_of_first_member(apache_mesos: ApacheMesos):
    return next(a for a in apache_mesos.agents if "Launching task 'etcd-1-1'" in a.log())


def awaited_agent_id(scheduler: SchedulerProcess) -> str:
    """Wait until the uninstall waits for one agent, and return the ID that the status shows."""
    until(lambda: "tasks_unreachable" in scheduler.reasons(), "the uninstall waits for an agent")
    (agent_id,) = scheduler.stats()["reasons"][0]["about"]["agents"]
    return agent_id


def assert_master_survives(apache_mesos: ApacheMesos) -> None:
    time.sleep(5)
    assert "Removing framework" in apache_mesos.master.log()
    assert "Check failed" not in apache_mesos.master.log()
    assert apache_mesos.master.running


def test_an_uninstall_stops_a_member_when_its_agent_returns(
    apache_mesos: ApacheMesos, stand: Stand
) -> None:
    scheduler = stand.start_scheduler(token_flag(stand.folder))
    wait_until_healthy(scheduler)
    agent = agent_of_first_member(apache_mesos)
    agent.pause()
    scheduler.ctl("uninstall", "mycluster", "-yes")
    awaited_agent_id(scheduler)
    assert not stand.framework_ids("completed_frameworks")
    agent.resume()
    until(lambda: "uninstalled" in scheduler.reasons(), "the cluster is uninstalled")
    assert_master_survives(apache_mesos)


def test_an_uninstall_ends_when_the_agent_of_a_replaced_member_is_marked_gone(
    apache_mesos: ApacheMesos, stand: Stand
) -> None:
    """The scheduler that uninstalls has never heard of the member's task."""
    first = stand.start_scheduler(token_flag(stand.folder))
    wait_until_healthy(first)
    agent = agent_of_first_member(apache_mesos)
    agent.pause()
    until(lambda: first.members_with_finding("out_of_reach"), "the member is unreachable")
    first.ctl("replace", "etcd-1", "-wait")
    first.kill()
    scheduler = stand.start_scheduler(token_flag(stand.folder))
    scheduler.wait_until_active()
    scheduler.ctl("uninstall", "mycluster")
    gone = {"agent_id": {"value": awaited_agent_id(scheduler)}}
    request = urllib.request.Request(
        f"http://{apache_mesos.master.address}/api/v1",
        json.dumps({"type": "MARK_AGENT_GONE", "mark_agent_gone": gone}).encode(),
        {"Content-Type": "application/json"},
    )
    urllib.request.urlopen(request, timeout=LIMIT).close()
    until(lambda: "uninstalled" in scheduler.reasons(), "the cluster is uninstalled")
    agent.resume()
    until(lambda: "already marked gone" in apache_mesos.master.log(), "the agent is rejected")
    assert_master_survives(apache_mesos)
