"""After a power cut of a whole Apache Mesos, the cluster restarts from the agents' disks."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient

from etcdmesos.adapters.zookeeper.client import ZooKeeperSession, ZooKeeperUrl
from etcdmesos.local_mesos.apache import ApacheMesos
from tests.end_to_end.schedulers import Stand, healthy, stand_on_master
from tests.end_to_end.stand import executor_process, get, until
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support.real_mesos import mesos, needed
from tests.support.real_zookeeper import line, zookeeper
from tests.support.waiting import LIMIT

pytestmark = needed

INITIAL_MEMBERS = ("etcd-1", "etcd-2", "etcd-3")
PERSISTENT_REGISTRY = {"registry": "replicated_log"}
"""Master flags that keep the agent registry across restarts, as in production."""


VOLUMES = ("-mesos-role=etcd", "-volume-size=512MB", "-sandbox-disk-limit=256MB")
where_the_data_is = pytest.mark.parametrize(
    "flags",
    [pytest.param((), id="sandboxes"), pytest.param(VOLUMES, id="volumes", marks=pytest.mark.long)],
)


def power_cut(real: ApacheMesos, here: Stand) -> None:
    """Send SIGKILL to all executors and agents, the master and the scheduler at the same time."""
    daemons = [daemon.process for daemon in (real.master, *real.agents)]
    pids = [executor_process(here.folder, name) for name in INITIAL_MEMBERS]
    pids += [process.pid for process in daemons if process is not None]
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    here.started[-1].kill()
    for daemon in (real.master, *real.agents):
        daemon.kill()


def reboot(real: ApacheMesos) -> None:
    """Simulate a reboot by changing the boot ID that each agent has saved."""
    for agent in real.agents:
        (boot_id_file,) = agent.folder.rglob("meta/boot_id")
        boot_id_file.write_text("another boot")


def rename(real: ApacheMesos) -> None:
    """Give each agent a new ID and a new hostname, but keep its sandboxes.

    An agent gets a new ID when it finds no checkpoint, and a new hostname when DNS is down.
    """
    for agent in real.agents:
        (latest,) = agent.folder.rglob("meta/slaves/latest")
        latest.unlink()
        agent.flags["hostname"] = f"{agent.folder.name}.example"


def move(real: ApacheMesos) -> None:
    """Rename the agents and move their work folders, as an operator would for larger disks."""
    rename(real)
    for agent in real.agents:
        larger = agent.folder.with_name(f"{agent.folder.name}-larger")
        larger.mkdir()
        (agent.folder / "agents").rename(larger / "agents")
        agent.flags["work_dir"] = str(larger)


def nothing(_real: ApacheMesos) -> None:
    """Leave the agents unchanged."""


@pytest.mark.parametrize(
    ("meanwhile", "flags"),
    [
        pytest.param(nothing, (), id="sandboxes", marks=pytest.mark.long),
        pytest.param(reboot, (), id="sandboxes-reboot", marks=pytest.mark.long),
        pytest.param(rename, (), id="sandboxes-rename"),
        pytest.param(move, (), id="sandboxes-move", marks=pytest.mark.long),
        pytest.param(nothing, VOLUMES, id="volumes", marks=pytest.mark.long),
        pytest.param(reboot, VOLUMES, id="volumes-reboot"),
        pytest.param(rename, VOLUMES, id="volumes-rename", marks=pytest.mark.long),
    ],
)
def test_a_power_cut_loses_no_member_and_no_acknowledged_write(
    tmp_path: Path, meanwhile: Callable[[ApacheMesos], None], flags: tuple[str, ...]
) -> None:
    with (
        mesos(tmp_path, master=PERSISTENT_REGISTRY) as real,
        stand_on_master(tmp_path, real.master.address) as here,
    ):
        before = healthy(here.scheduler(*flags))
        with Writer([member["clientURL"] for member in before["members"]]) as writer:
            power_cut(real, here)
        meanwhile(real)
        real.master.start()
        scheduler = here.scheduler(*flags)
        for agent in real.agents:
            agent.start()
        began = time.monotonic()
        until(lambda: scheduler.stats()["healthy"], "it serves")
        took = time.monotonic() - began
        after = healthy(scheduler)
        assert after["cluster_id"] == before["cluster_id"]
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]
        assert (after["cluster_reseeds"], after["generation"]) == (0, before["generation"])
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []
        print(f"served {took:.1f} s after the last agent was back")


@pytest.mark.long
@where_the_data_is
def test_a_member_whose_agent_never_returns_is_replaced(
    tmp_path: Path, flags: tuple[str, ...]
) -> None:
    """The other members serve in the meantime."""
    with mesos(tmp_path, agents=4) as real, stand_on_master(tmp_path, real.master.address) as here:
        before = healthy(here.scheduler(*flags))
        hosts = {member["name"]: member["hostname"] for member in before["members"]}
        with Writer([member["clientURL"] for member in before["members"]]) as writer:
            power_cut(real, here)
        real.master.start()
        scheduler = here.scheduler("-member-timeout=10", *flags)
        for agent in real.agents:
            if not agent.address.startswith(hosts["etcd-1"]):
                agent.start()
        until(lambda: scheduler.stats()["healthy"], "the others serve")
        after = healthy(scheduler)
        assert sorted(member["name"] for member in after["members"]) == [
            "etcd-2",
            "etcd-3",
            "etcd-4",
        ]
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []


def tasks(real: ApacheMesos) -> list[Any]:
    """Return all tasks that the master lists."""
    frameworks = json.loads(get(real.master.address, "/state")[1])["frameworks"]
    return [task for framework in frameworks for task in framework["tasks"]]


def test_writes_survive_a_power_cut_even_if_zookeeper_was_unreachable_during_bootstrap(
    tmp_path: Path,
) -> None:
    """ZooKeeper is unreachable while a new cluster starts, and then the power fails."""
    with (
        zookeeper(1, tmp_path / "zk") as servers,
        line(servers) as between,
        mesos(tmp_path, master=PERSISTENT_REGISTRY) as real,
        stand_on_master(tmp_path, real.master.address) as here,
        closing(ZooKeeperSession(ZooKeeperUrl.parse(servers.url("/etcd")))) as store,
    ):
        here.scheduler(f"-zk-framework-persist={between.url('/etcd')}")
        # Tasks are launched after the record is saved.  Cut before they report their start.
        until(lambda: len(tasks(real)) == 3, "members are launched", pause=0.0)
        between.cut()
        ask = partial(KazooClient.get_async, path="/etcd/etcd-mycluster/record")
        record = json.loads(store.send_request(ask, wait_seconds=LIMIT)[0])
        assert not record["served"]
        addresses = [f"http://{m['host']}:{m['client_port']}" for m in record["members"]]
        with Writer(addresses) as writer:
            power_cut(real, here)
        reboot(real)
        real.master.start()
        second = here.scheduler(f"-zk-framework-persist={servers.url('/etcd')}")
        for agent in real.agents:
            agent.start()
        after = healthy(second)
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []
