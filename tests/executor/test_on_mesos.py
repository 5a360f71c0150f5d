"""The executor with a real etcd on either Mesos, launched as a scheduler launches it."""

import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from attrs import frozen

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.local_mesos.embedded import running
from tests.executor.executor_process import process_exited
from tests.executor.mesos_tasks import TASK, etcd_pid, launch_member, wait_for_update
from tests.local_mesos.embedded.conftest import QUICK
from tests.local_mesos.embedded.scheduler import Json, RawScheduler, control
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.real_mesos import mesos as apache_mesos
from tests.support.real_mesos import needed
from tests.support.waiting import until

pytestmark = pytest.mark.real


@frozen
class Mesos:
    """A master's address, and functions that kill and restart its only agent."""

    master: str
    kill_agent: Callable[[], object]
    start_agent: Callable[[], object]


@pytest.fixture(params=["embedded", pytest.param("apache", marks=needed)])
def mesos(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Mesos]:
    if request.param == "apache":
        with apache_mesos(tmp_path / "mesos", agents=1) as real:
            yield Mesos(real.master.address, real.agents[0].kill, real.agents[0].start)
        return
    long_timeouts = {
        "executor_registration_timeout": 30.0,
        "executor_reregistration_timeout": 5.0,
        "executor_shutdown_grace_period": 10.0,
    }
    with running(tmp_path / "mesos", agents=1, **{**QUICK, **long_timeouts}) as embedded:
        yield Mesos(
            embedded.master,
            lambda: control(embedded, "agent/kill", agent="agent1"),
            lambda: control(embedded, "agent/return", agent="agent1"),
        )


def latest_status(scheduler: RawScheduler) -> Json:
    statuses = [e["update"]["status"] for e in list(scheduler.events) if e["type"] == "UPDATE"]
    status: Json = statuses[-1]
    return status


def test_a_task_reports_starting_running_and_killed_and_its_executor_exits_with_0(
    mesos: Mesos,
) -> None:
    with RawScheduler(mesos.master) as scheduler:
        spec = launch_member(scheduler)
        pid = etcd_pid(wait_for_update(scheduler, "TASK_RUNNING", healthy=True))
        assert Gateway(spec.client_url, REQUEST_TIMEOUT).status().is_serving_voter
        scheduler.call("KILL", task_id={"value": TASK})
        wait_for_update(scheduler, "TASK_KILLED")
        assert process_exited(pid)
        assert scheduler.wait_for_executor_failure(TASK)["status"] == 0
        states = [e["update"]["status"]["state"] for e in scheduler.events if "update" in e]
        assert states == ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLED"]


def test_shutdown_makes_the_executor_stop_etcd_and_report_killed(mesos: Mesos) -> None:
    """etcd stops before the agent has to enforce the shutdown."""
    with RawScheduler(mesos.master) as scheduler:
        launch_member(scheduler)
        running_status = wait_for_update(scheduler, "TASK_RUNNING")
        agent_id = running_status["agent_id"]
        scheduler.call("SHUTDOWN", executor_id={"value": TASK}, agent_id=agent_id)
        wait_for_update(scheduler, "TASK_KILLED", source="SOURCE_EXECUTOR")
        assert process_exited(etcd_pid(running_status))


def test_a_killed_executor_leaves_no_etcd(mesos: Mesos) -> None:
    """The agent reports TASK_FAILED, and no unsupervised member keeps serving."""
    with RawScheduler(mesos.master) as scheduler:
        launch_member(scheduler)
        pid = etcd_pid(wait_for_update(scheduler, "TASK_RUNNING"))
        parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        os.kill(parent, signal.SIGKILL)
        failed = wait_for_update(scheduler, "TASK_FAILED")
        assert failed["reason"] == "REASON_EXECUTOR_TERMINATED"
        until(lambda: process_exited(pid), "etcd is gone")


def test_a_crash_during_an_agent_outage_is_reported_afterwards(mesos: Mesos) -> None:
    """The outage itself does not stop etcd."""
    with RawScheduler(mesos.master) as scheduler:
        spec = launch_member(scheduler)
        pid = etcd_pid(wait_for_update(scheduler, "TASK_RUNNING", healthy=True))
        since = len(scheduler.events)
        mesos.kill_agent()
        assert Gateway(spec.client_url, REQUEST_TIMEOUT).status().is_serving_voter
        os.kill(pid, signal.SIGKILL)
        mesos.start_agent()
        unhealthy = wait_for_update(scheduler, "TASK_RUNNING", since, healthy=False)
        assert "signal 9" in unhealthy["message"]
        # The agent may repeat the earlier TASK_RUNNING, if it died before it could store the
        # acknowledgement.
        until(
            lambda: etcd_pid(latest_status(scheduler)) not in (0, pid),
            "a new etcd process is reported",
        )
        assert latest_status(scheduler)["healthy"]
        scheduler.call("KILL", task_id={"value": TASK})
        wait_for_update(scheduler, "TASK_KILLED", since)
