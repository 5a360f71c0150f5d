"""After a power cut of a whole Apache Mesos, the cluster restarts from the agents' disks."""

from __future__ import annotations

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
    move,
    power_cut,
    reboot,
    rename,
)
from tests.end_to_end.schedulers import healthy, stand_on_master
from tests.end_to_end.stand import get, until
from tests.end_to_end.volumes import FLAGS
from tests.end_to_end.writer import Writer, lost_revisions
from tests.support.real_mesos import mesos, needed
from tests.support.real_zookeeper import line, zookeeper
from tests.support.waiting import LIMIT

pytestmark = needed


where_the_data_is = pytest.mark.parametrize(
    "flags",
    [pytest.param((), id="sandboxes"), pytest.param(FLAGS, id="volumes", marks=pytest.mark.long)],
)


def nothing(_real: ApacheMesos) -> None:
    """Leave the agents unchanged."""


@pytest.mark.parametrize(
    ("meanwhile", "flags"),
    [
        pytest.param(nothing, (), id="sandboxes", marks=pytest.mark.long),
        pytest.param(reboot, (), id="sandboxes-reboot", marks=pytest.mark.long),
        pytest.param(rename, (), id="sandboxes-rename"),
        pytest.param(move, (), id="sandboxes-move", marks=pytest.mark.long),
        pytest.param(nothing, FLAGS, id="volumes", marks=pytest.mark.long),
        pytest.param(reboot, FLAGS, id="volumes-reboot"),
        pytest.param(rename, FLAGS, id="volumes-rename", marks=pytest.mark.long),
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
