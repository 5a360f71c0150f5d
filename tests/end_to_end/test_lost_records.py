"""A record that is gone, damaged, or of a framework that is over: no second cluster, and the
operator is told what can be done."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient

from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import OF_SESSION, Scheduler, Stand, healthy, names, stand
from tests.end_to_end.stand import until
from tests.support.real_zookeeper import ZooKeeperServers, zookeeper

GANG = ["etcd-1", "etcd-2", "etcd-3"]
RECORD = "/etcd/etcd-mycluster/record"
GARBAGE = b"\x00 what a disk full of errors leaves"


@contextmanager
def operator_at(servers: ZooKeeperServers) -> Iterator[Any]:
    """A client of ZooKeeper, to do what an operator's hand does."""
    client = KazooClient(hosts=",".join(f"{host}:{port}" for host, port in servers.addresses))
    try:
        client.start(timeout=30)
        yield client
    finally:
        client.stop()
        client.close()


def beside(client: Any) -> dict[str, bytes]:
    """What lies in the folder of the record."""
    folder = RECORD.rpartition("/")[0]
    return {name: client.get(f"{folder}/{name}")[0] for name in client.get_children(folder)}


def test_a_record_in_zookeeper_is_lost_beside_a_living_cluster(tmp_path: Path) -> None:
    """Wiped, and then damaged.  `why` says what was found and what can be done, and nothing is
    changed: no member is launched or ended, and what cannot be read stays as it is.  Then it is
    made anew."""
    with (
        zookeeper(1, tmp_path / "zookeeper") as servers,
        operator_at(servers) as by_hand,
        stand(tmp_path) as here,
    ):
        url = servers.url("/etcd")
        healthy(in_zookeeper(here, url))
        framework, pids = here.frameworks(), here.etcds(*GANG)
        for damage, says in (("wiped", "running tasks"), ("garbage", "record is damaged")):
            here.started[-1].kill()
            if damage == "wiped":
                by_hand.delete("/etcd", recursive=True)
            else:
                by_hand.set(RECORD, GARBAGE)
            next_one = in_zookeeper(here, url)
            until(lambda at=next_one: "-rebuild-record" in at.stats()["why"], "it says what to do")
            assert says in next_one.stats()["why"]
            assert next_one.stats()["members"] == []
            assert (here.etcds(*GANG), here.frameworks()) == (pids, framework)
            if damage == "garbage":
                assert beside(by_hand)["record"] == GARBAGE
            next_one.daemon.end(signal.SIGTERM)
            last = in_zookeeper(here, url, "-rebuild-record")
            healthy(last)
            assert last.stats()["framework_id"] == framework[0]
            assert here.etcds(*GANG) == pids
            assert names(last) == GANG
            aside = [data for name, data in beside(by_hand).items() if name.startswith("record-")]
            assert aside == ([GARBAGE] if damage == "garbage" else [])


def test_an_old_copy_takes_the_place_of_the_record(tmp_path: Path) -> None:
    """A member was replaced since it was made.  Nobody is killed for not being on it."""
    with stand(tmp_path) as here:
        first = here.scheduler()
        healthy(first)
        copy = here.file.read_bytes()
        here.end_member("etcd-1")
        until(lambda: names(first) == ["etcd-2", "etcd-3", "etcd-4"], "etcd-1 is replaced")
        healthy(first)
        pids = here.etcds(*names(first))
        first.kill()
        here.file.write_bytes(copy)
        second = here.scheduler()
        until(lambda: "does not list etcd-4-1" in second.stats()["why"], "it says what is wrong")
        second.kill()
        third = here.scheduler("-rebuild-record")
        until(lambda: sorted(names(third)) == sorted(pids), "the record is rebuilt")
        healthy(third)
        assert here.etcds(*pids) == pids


def in_zookeeper(here: Stand, url: str, *flags: str) -> Scheduler:
    return here.scheduler(f"-zk-framework-persist={url}", OF_SESSION, *flags, artifact_port=0)


def test_a_framework_that_mesos_removed(tmp_path: Path) -> None:
    """It is said, nothing is begun, and only the operator's word puts the record aside; then there
    is a new cluster."""
    flags = (token_flag(tmp_path),)
    with stand(tmp_path) as here:
        first = here.scheduler(*flags)
        healthy(first)
        first.ctl("forget", "mycluster", status=1)
        framework = here.record()["framework_id"]
        first.kill()
        # As the failover time-out would; that is never as short as a test.
        torn_down = urlopen(f"http://{here.master}/teardown", f"frameworkId={framework}".encode())
        assert torn_down.status == 200
        until(lambda: here.frameworks("completed_frameworks") == [framework], "it is removed")
        second = here.scheduler(*flags)
        until(lambda: "framework_removed" in second.reasons(), "it says so")
        assert framework in second.stats()["why"]
        assert here.frameworks() == []
        assert "manages cluster mycluster" in second.ctl("forget", "yourcluster", status=1)
        right = execute(CTL, *second.access, "forget", "mycluster")
        assert (right.returncode, right.stderr) == (0, "")
        assert second.ended() == 0
        assert framework in here.file.with_name("record-1.json").read_text()
        third = here.scheduler(*flags)
        healthy(third)
        assert here.frameworks() == [here.record()["framework_id"]] != [framework]


def test_a_cluster_is_uninstalled_without_a_restart(tmp_path: Path) -> None:
    """etcd-mesos-ctl asks for it: tasks and framework end, and whoever is started again begins
    nothing; one that is told to uninstall deletes the record."""
    with stand(tmp_path) as here:
        first = here.scheduler(token_flag(tmp_path))
        healthy(first)
        framework = here.frameworks()
        asked = execute(CTL, *first.access, "uninstall", "mycluster")
        assert (asked.returncode, asked.stderr) == (0, "")
        until(lambda: "uninstalled" in first.reasons(), "it is uninstalled")
        assert here.frameworks() == []
        assert here.frameworks("completed_frameworks") == framework
        first.daemon.end(signal.SIGTERM)
        second = here.scheduler()
        until(lambda: "uninstalled" in second.reasons(), "it knows")
        assert here.frameworks() == []
        second.daemon.end(signal.SIGTERM)
        assert here.scheduler("-uninstall=mycluster").ended() == 0
        assert not here.file.exists()


@pytest.mark.long
def test_nothing_is_left_in_zookeeper(tmp_path: Path) -> None:
    """Of a cluster that was uninstalled, and nobody else uses the folder."""
    with (
        zookeeper(1, tmp_path / "zookeeper") as servers,
        operator_at(servers) as by_hand,
        stand(tmp_path) as here,
    ):
        first = in_zookeeper(here, servers.url("/etcd"))
        healthy(first)
        first.daemon.end(signal.SIGTERM)
        assert in_zookeeper(here, servers.url("/etcd"), "-uninstall=mycluster").ended() == 0
        assert by_hand.get_children("/etcd") == []
        # With backups, a note stays until a scheduler can mark the end at the target.
        target = f"-backup-url=file://{tmp_path}/backups"
        for count, flags in ((1, ()), (2, (target,))):
            scheduler = in_zookeeper(here, servers.url("/etcd"), target)
            until(lambda n=count: len(list(tmp_path.glob("backups/*/*-e1.json"))) >= n, "a backup")
            scheduler.daemon.end(signal.SIGTERM)
            last = in_zookeeper(here, servers.url("/etcd"), "-uninstall=mycluster", *flags)
            assert last.ended() == 0
        assert by_hand.get_children("/etcd") == []
