"""etcd-mesos-local prints, injects faults and cleans up alike on Apache and embedded Mesos."""

import json
import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from etcdmesos.backups.manifest import origin_in
from tests.end_to_end.commands import ctl, run
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.stand import (
    BIN,
    BOTH_MESOS_KINDS,
    control,
    etcd_mesos_local,
    etcd_process,
    executor_process,
    get,
    processes_below,
    read_mesos_addresses,
    until,
)
from tests.support import real_mesos
from tests.support.admin_stand import TOKEN
from tests.support.real_etcd import binary
from tests.support.real_zookeeper import shared_servers
from tests.support.waiting import LIMIT


def agent_states(address: str) -> dict[str, tuple[str, bool]]:
    """Return each agent's state and whether it is registered, by name."""
    listed = json.loads(get(address, "/control/agents")[1])["agents"]
    return {agent["agent"]: (agent["state"], agent["registered"]) for agent in listed}


@pytest.mark.parametrize("mesos", BOTH_MESOS_KINDS)
def test_the_control_api_injects_and_repairs_agent_and_master_faults(
    tmp_path: Path, mesos: str
) -> None:
    """Each call returns the agent's new state, and all agents return after a master failover."""
    flags = ("-mesos-only", "-agents=2", "-agent-ping-timeout-seconds=1")
    with etcd_mesos_local(tmp_path, *flags, mesos=mesos) as daemon:
        master, address = read_mesos_addresses(daemon)
        # Each value is the agent's state and whether it is registered with the master.
        assert agent_states(address) == {"agent1": ("up", True), "agent2": ("up", True)}
        for fault, state, repair in (
            ("lose", "cut", "return"),
            ("pause", "paused", "resume"),
            ("kill", "down", "restart"),
            ("gone", "down", "return"),
        ):
            # An agent can also be named by its address.
            status, body = control(address, f"agent/{fault}", agent="127.0.0.11")
            assert (status, body["agent"], body["state"]) == (200, "agent1", state), fault
            assert control(address, f"agent/{repair}", agent="agent1")[0] == 200
            until(lambda: agent_states(address)["agent1"] == ("up", True), f"up after {fault}")
        control(address, "agent/lose", agent="agent2")
        until(
            lambda: agent_states(address)["agent2"] == ("cut", False),
            "the master has unregistered the agent",
        )
        control(address, "agent/return", agent="agent2")
        until(lambda: agent_states(address)["agent2"] == ("up", True), "the agent is back")
        status, body = control(address, "master/failover")
        assert body["id"] == json.loads(get(master, "/state")[1])["id"]
        until(lambda: set(agent_states(address).values()) == {("up", True)}, "all agents are back")
        assert control(address, "agent/kill", agent="agent9") == (
            400,
            "no agent 'agent9'; there are agent1, agent2\n",
        )
        assert daemon.end(signal.SIGINT) == 0
    assert processes_below(tmp_path) == []


def test_a_member_restarts_from_its_volume_on_the_embedded_mesos(tmp_path: Path) -> None:
    """The cluster has only one member, so the data can come only from the persistent volume."""
    flags = ("-agents=1", "-cluster-size=1", f"-etcd-bin={binary('3.5.30')}")
    with etcd_mesos_local(tmp_path, *flags, mesos="embedded") as daemon:
        url = daemon.wait_for("client endpoints: ")
        put(url, "greeting", "hello")
        executor, etcd = executor_process(tmp_path, "etcd-1"), etcd_process(tmp_path, "etcd-1")
        data = Path(f"/proc/{executor}/cwd/data/etcd-1").resolve()
        assert data.is_relative_to(tmp_path / "run/mesos/agent1/volumes/roles/etcd-default")
        os.kill(executor, signal.SIGKILL)
        until(lambda: not Path(f"/proc/{etcd}").exists(), "etcd has exited")
        until(
            lambda: keys(url, "greeting") == {"greeting": "hello"},
            "the member restarts with its data",
        )


@real_mesos.needed
def test_rescinding_offers_is_rejected_on_the_real_mesos(tmp_path: Path) -> None:
    """The error names -mesos=embedded, which supports it."""
    with etcd_mesos_local(tmp_path, "-mesos-only", "-agents=0", mesos="real") as daemon:
        _, address = read_mesos_addresses(daemon)
        status, body = control(address, "offers/rescind")
        assert (status, "-mesos=embedded" in body) == (400, True)


def test_an_admin_port_in_use_is_rejected_before_anything_starts(tmp_path: Path) -> None:
    """Otherwise etcd-mesos-local could show another scheduler's cluster as its own."""
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        command = [
            str(BIN / "etcd-mesos-local"),
            f"-admin-port={port}",
            f"-work-dir={tmp_path}/run",
        ]
        result = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT)
    assert result.returncode == 2
    assert f"port {port} on 127.0.0.1 is in use" in result.stderr
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize("mesos", BOTH_MESOS_KINDS)
def test_the_scheduler_finds_the_master_in_zookeeper(tmp_path: Path, mesos: str) -> None:
    """The master registers in ZooKeeper as in production, and again after a failover."""
    flags = (
        *("-agents=1", "-cluster-size=1", f"-etcd-bin={binary('3.5.30')}"),
        f"-zk={shared_servers(1).url(f'/local-{mesos}')}",
    )
    with etcd_mesos_local(tmp_path, *flags, mesos=mesos) as daemon:
        _, address = read_mesos_addresses(daemon)
        admin = daemon.wait_for("dashboard: http://").split("/")[0]
        subscribed = "subscribed: "
        before = get(admin, "/events")[1].count(subscribed)
        assert control(address, "master/failover")[0] == 200
        until(
            lambda: get(admin, "/events")[1].count(subscribed) > before,
            "the scheduler subscribes again",
        )


def test_the_tutorials_backup_and_restore_work_a_second_time(tmp_path: Path) -> None:
    """The backups of earlier runs neither block a new cluster nor make `latest` ambiguous."""
    etcd = Path(binary("3.5.30"))
    target = (f"-backup-url=file://{tmp_path}/backups", "-cluster-name=demo")
    (tmp_path / "token").write_text(TOKEN)
    flags = ("-agents=1", "-cluster-size=1", f"-etcd-bin={etcd}", *target)
    for restore in ([], ["-restore-from=latest"], []):
        with etcd_mesos_local(
            tmp_path, *flags, f"-admin-token-file={tmp_path}/token", *restore
        ) as daemon:
            endpoints = daemon.wait_for("client endpoints: ").strip()
            admin = daemon.wait_for("dashboard: http://").split("/")[0]
            if not restore:
                run(etcd.with_name("etcdctl"), f"--endpoints={endpoints}", "put", "greeting", "hi")
            backup_output = ctl(
                f"-admin={admin}", f"-token-file={tmp_path}/token", "backup", "now", "-wait"
            )
    latest = json.loads(ctl("backup", "verify", *target, "-o=json"))["name"]
    # A backup's origin identifies its framework, so `latest` belongs to the third run.
    assert origin_in(latest) in backup_output
