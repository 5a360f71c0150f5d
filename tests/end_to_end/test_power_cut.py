"""After a power cut of a whole Apache Mesos, the cluster restarts from the agents' disks."""

import json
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
from tests.end_to_end.power_cuts import (
    PERSISTENT_REGISTRY,
    cut_power,
    move_work_folders,
    reboot_agents,
    rename_agents,
)
from tests.end_to_end.schedulers import stand_on_master, wait_until_healthy
from tests.end_to_end.stand import get, until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support.real_mesos import mesos, needed
from tests.support.real_zookeeper import line, zookeeper
from tests.support.waiting import LIMIT

pytestmark = needed


on_sandboxes_and_volumes = pytest.mark.parametrize(
    "flags",
    [
        pytest.param((), id="sandboxes"),
        pytest.param(VOLUME_FLAGS, id="volumes", marks=pytest.mark.long),
    ],
)


def leave_agents_unchanged(_real: ApacheMesos) -> None:
    """Leave the agents unchanged."""


@pytest.mark.parametrize(
    ("change_agents", "flags"),
    [
        pytest.param(leave_agents_unchanged, (), id="sandboxes", marks=pytest.mark.long),
        pytest.param(reboot_agents, (), id="sandboxes-reboot", marks=pytest.mark.long),
        pytest.param(rename_agents, (), id="sandboxes-rename"),
        pytest.param(move_work_folders, (), id="sandboxes-move", marks=pytest.mark.long),
        pytest.param(leave_agents_unchanged, VOLUME_FLAGS, id="volumes", marks=pytest.mark.long),
        pytest.param(reboot_agents, VOLUME_FLAGS, id="volumes-reboot"),
        pytest.param(rename_agents, VOLUME_FLAGS, id="volumes-rename", marks=pytest.mark.long),
    ],
)
def test_a_power_cut_loses_no_member_and_no_acknowledged_write(
    tmp_path: Path, change_agents: Callable[[ApacheMesos], None], flags: tuple[str, ...]
) -> None:
    """The master, the agents, the executors and the scheduler are killed while a client writes.

    `change_agents` then simulates a reboot, a new agent ID or a moved work folder.  The same
    members must restart from their data, without a reseed.
    """
    with (
        mesos(tmp_path, master=PERSISTENT_REGISTRY) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        before = wait_until_healthy(stand.start_scheduler(*flags))
        with Writer([member["clientURL"] for member in before["members"]]) as writer:
            cut_power(apache_mesos, stand)
        change_agents(apache_mesos)
        apache_mesos.master.start()
        scheduler = stand.start_scheduler(*flags)
        for agent in apache_mesos.agents:
            agent.start()
        began = time.monotonic()
        until(lambda: scheduler.stats()["healthy"], "the cluster serves")
        seconds = time.monotonic() - began
        after = wait_until_healthy(scheduler)
        assert after["cluster_id"] == before["cluster_id"]
        assert [m["id"] for m in after["members"]] == [m["id"] for m in before["members"]]
        assert (after["cluster_reseeds"], after["generation"]) == (0, before["generation"])
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []
        print(f"served {seconds:.1f} s after the last agent was back")


@pytest.mark.long
@on_sandboxes_and_volumes
def test_a_member_whose_agent_never_returns_is_replaced(
    tmp_path: Path, flags: tuple[str, ...]
) -> None:
    """After a power cut, all agents start again except that of etcd-1.

    The other two members serve, and etcd-4 replaces etcd-1 on the fourth agent.
    """
    flags = ("-member-timeout=10", *flags)
    with (
        mesos(tmp_path, agents=4) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
    ):
        before = wait_until_healthy(stand.start_scheduler(*flags))
        hosts = {member["name"]: member["hostname"] for member in before["members"]}
        with Writer([member["clientURL"] for member in before["members"]]) as writer:
            cut_power(apache_mesos, stand)
        apache_mesos.master.start()
        scheduler = stand.start_scheduler(*flags)
        for agent in apache_mesos.agents:
            if not agent.address.startswith(hosts["etcd-1"]):
                agent.start()
        until(lambda: scheduler.stats()["healthy"], "the other members serve")
        after = wait_until_healthy(scheduler)
        assert sorted(member["name"] for member in after["members"]) == [
            "etcd-2",
            "etcd-3",
            "etcd-4",
        ]
        assert (after["cluster_id"], after["cluster_reseeds"]) == (before["cluster_id"], 0)
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []


def listed_tasks(apache_mesos: ApacheMesos) -> list[Any]:
    """Return all tasks that the master lists."""
    frameworks = json.loads(get(apache_mesos.master.address, "/state")[1])["frameworks"]
    return [task for framework in frameworks for task in framework["tasks"]]


def test_writes_survive_a_power_cut_even_if_zookeeper_was_unreachable_during_bootstrap(
    tmp_path: Path,
) -> None:
    """The scheduler loses ZooKeeper before it can save that the new cluster has served.

    Clients write anyway, and then the power fails.  The next scheduler must keep the members' data,
    although the record says that they never served.
    """
    with (
        zookeeper(1, tmp_path / "zk") as servers,
        line(servers) as link,
        mesos(tmp_path, master=PERSISTENT_REGISTRY) as apache_mesos,
        stand_on_master(tmp_path, apache_mesos.master.address) as stand,
        closing(ZooKeeperSession(ZooKeeperUrl.parse(servers.url("/etcd")))) as store,
    ):
        stand.start_scheduler(f"-zk-framework-persist={link.url('/etcd')}")
        # Tasks are launched after the record is saved.  Cut before they report their start.
        until(lambda: len(listed_tasks(apache_mesos)) == 3, "members are launched", pause=0.0)
        link.cut()
        read_record = partial(KazooClient.get_async, path="/etcd/etcd-mycluster/record")
        record = json.loads(store.send_request(read_record, wait_seconds=LIMIT)[0])
        assert not record["served"]
        addresses = [f"http://{m['host']}:{m['client_port']}" for m in record["members"]]
        with Writer(addresses) as writer:
            cut_power(apache_mesos, stand)
        reboot_agents(apache_mesos)
        apache_mesos.master.start()
        second = stand.start_scheduler(f"-zk-framework-persist={servers.url('/etcd')}")
        for agent in apache_mesos.agents:
            agent.start()
        after = wait_until_healthy(second)
        assert lost_revisions([writer], after["members"][0]["clientURL"]) == []
