"""The executor with a real etcd on either Mesos, launched as a scheduler launches it."""

from __future__ import annotations

import json
import os
import signal
import sys
from base64 import b64decode
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from attrs import frozen

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.local_mesos.embedded import running
from etcdmesos.mesos.resources import Resource
from etcdmesos.mesos.tasks import Task, task_info
from etcdmesos.protocol.member_spec import MemberSpec
from tests.executor.test_daemon import process_exited
from tests.local_mesos.embedded.conftest import QUICK
from tests.local_mesos.embedded.scheduler import Json, Scheduler, control
from tests.support.free_ports import free_port
from tests.support.real_etcd import PATIENCE, VERSIONS, binary
from tests.support.real_mesos import mesos as apache_mesos
from tests.support.real_mesos import needed
from tests.support.waiting import until

pytestmark = pytest.mark.real

TASK = "etcd-1-1"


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
    patient = {
        "executor_registration_timeout": 30.0,
        "executor_reregistration_timeout": 5.0,
        "executor_shutdown_grace_period": 10.0,
    }
    with running(tmp_path / "mesos", agents=1, **{**QUICK, **patient}) as embedded:
        yield Mesos(
            embedded.master,
            lambda: control(embedded, "agent/kill", agent="agent1"),
            lambda: control(embedded, "agent/return", agent="agent1"),
        )


def launch(
    scheduler: Scheduler,
    task_id: str = TASK,
    program: str = "-m etcdmesos.cli.executor",
    disk: float = 1024.0,
) -> MemberSpec:
    """Launch a single-member cluster.  `program` is passed to Python, and `disk` is in MiB."""
    offer = scheduler.offer()
    peer_port = free_port()
    host = offer["hostname"]
    spec = MemberSpec(
        name="etcd-1",
        generation=1,
        epoch=1,
        token="test",
        initial_cluster=f"etcd-1=http://{host}:{peer_port}",
        initial_cluster_state="new",
        scheme="http",
        host=host,
        peer_port=peer_port,
        client_port=free_port(),
        quota_bytes=16 << 20,
        grace_seconds=5.0,
    )
    small = (
        Resource(name="cpus", amount=0.1, tags={}),
        Resource(name="mem", amount=32.0, tags={}),
    )
    task = Task(
        id=task_id,
        name="etcd-server",
        agent_id=offer["agent_id"]["value"],
        executor_id=task_id,
        command=f"exec {sys.executable} {program} -etcd-bin={binary(VERSIONS[-1])}",
        uris=(),
        resources=(*small, Resource(name="disk", amount=disk, tags={})),
        executor_resources=small,
        labels=(),
        discovery_name="etcd-server",
        ports=(),
        data=spec.to_json(),
        grace_seconds=5.0,
    )
    scheduler.accept(offer, task_info(task, scheduler.framework_id))
    return spec


def update(scheduler: Scheduler, state: str, since: int = 0, **wanted: Any) -> Json:
    """Wait for a status update with this state and these fields, and return it."""

    def matches(event: Json) -> bool:
        status = event.get("update", {}).get("status", {})
        return status.get("state") == state and all(status.get(k) == v for k, v in wanted.items())

    status: Json = scheduler.wait(matches, since, 90.0)["update"]["status"]
    return status


def latest(scheduler: Scheduler) -> Json:
    told = [e["update"]["status"] for e in list(scheduler.events) if e["type"] == "UPDATE"]
    status: Json = told[-1]
    return status


def etcd_pid(status: Json) -> int:
    return int(json.loads(b64decode(status["data"])).get("pid", 0))


def test_a_task_reports_starting_running_and_killed_and_its_executor_exits_with_0(
    mesos: Mesos,
) -> None:
    with Scheduler(mesos.master) as scheduler:
        spec = launch(scheduler)
        pid = etcd_pid(update(scheduler, "TASK_RUNNING", healthy=True))
        assert Gateway(spec.client_url, PATIENCE).status().is_serving_voter
        scheduler.call("KILL", task_id={"value": TASK})
        update(scheduler, "TASK_KILLED")
        assert process_exited(pid)
        assert scheduler.failure(TASK)["status"] == 0
        states = [e["update"]["status"]["state"] for e in scheduler.events if "update" in e]
        assert states == ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLED"]


def test_shutdown_makes_the_executor_stop_etcd_and_report_killed(mesos: Mesos) -> None:
    """etcd stops before the agent has to enforce the shutdown."""
    with Scheduler(mesos.master) as scheduler:
        launch(scheduler)
        running_as = update(scheduler, "TASK_RUNNING")
        agent_id = running_as["agent_id"]
        scheduler.call("SHUTDOWN", executor_id={"value": TASK}, agent_id=agent_id)
        update(scheduler, "TASK_KILLED", source="SOURCE_EXECUTOR")
        assert process_exited(etcd_pid(running_as))


def test_a_killed_executor_leaves_no_etcd(mesos: Mesos) -> None:
    """The agent reports TASK_FAILED, and no unsupervised member keeps serving."""
    with Scheduler(mesos.master) as scheduler:
        launch(scheduler)
        pid = etcd_pid(update(scheduler, "TASK_RUNNING"))
        parent = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
        os.kill(parent, signal.SIGKILL)
        failed = update(scheduler, "TASK_FAILED")
        assert failed["reason"] == "REASON_EXECUTOR_TERMINATED"
        until(lambda: process_exited(pid), "etcd is gone")


def test_a_crash_during_an_agent_outage_is_reported_afterwards(mesos: Mesos) -> None:
    """The outage itself does not stop etcd."""
    with Scheduler(mesos.master) as scheduler:
        spec = launch(scheduler)
        pid = etcd_pid(update(scheduler, "TASK_RUNNING", healthy=True))
        since = len(scheduler.events)
        mesos.kill_agent()
        assert Gateway(spec.client_url, PATIENCE).status().is_serving_voter
        os.kill(pid, signal.SIGKILL)
        mesos.start_agent()
        unwell = update(scheduler, "TASK_RUNNING", since, healthy=False)
        assert "signal 9" in unwell["message"]
        # The RUNNING from before may come once more, if the agent had no time to note that it was
        # acknowledged.
        until(lambda: etcd_pid(latest(scheduler)) not in (0, pid), "a new etcd is told of")
        assert latest(scheduler)["healthy"]
        scheduler.call("KILL", task_id={"value": TASK})
        update(scheduler, "TASK_KILLED", since)
