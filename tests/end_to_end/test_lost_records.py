"""A lost or damaged record, or a removed framework, never starts a second cluster.

The status tells the operator what to do.
"""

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
from tests.end_to_end.schedulers import SESSION_FLAG, Scheduler, Stand, healthy, names, stand
from tests.end_to_end.stand import until
from tests.support.real_zookeeper import ZooKeeperServers, zookeeper

GANG = ["etcd-1", "etcd-2", "etcd-3"]
RECORD = "/etcd/etcd-mycluster/record"
GARBAGE = b"\x00 what a disk full of errors leaves"


@contextmanager
def operator_at(servers: ZooKeeperServers) -> Iterator[Any]:
    """Yield a ZooKeeper client for an operator's manual changes."""
    client = KazooClient(hosts=",".join(f"{host}:{port}" for host, port in servers.addresses))
    try:
        client.start(timeout=30)
        yield client
    finally:
        client.stop()
        client.close()


def beside(client: Any) -> dict[str, bytes]:
    """Return the contents of the record's znode and its siblings, by name."""
    folder = RECORD.rpartition("/")[0]
    return {name: client.get(f"{folder}/{name}")[0] for name in client.get_children(folder)}


def test_wiped_or_damaged_scheduler_state_is_rebuilt_only_on_request(tmp_path: Path) -> None:
    """Until -rebuild-record is given, `why` names the problem and the remedy.

    No member is launched or killed, and the unreadable record is kept.
    """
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


def test_a_scheduler_with_stale_state_kills_no_members(
    tmp_path: Path,
) -> None:
    """A member was replaced after the copy was made, so the copy does not list the new member."""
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
    return here.scheduler(f"-zk-framework-persist={url}", SESSION_FLAG, *flags, artifact_port=0)


def test_after_a_framework_teardown_a_new_cluster_starts_only_after_the_forget_command(
    tmp_path: Path,
) -> None:
    """The status reports the removal, and `forget` moves the record aside."""
    flags = (token_flag(tmp_path),)
    with stand(tmp_path) as here:
        first = here.scheduler(*flags)
        healthy(first)
        first.ctl("forget", "mycluster", status=1)
        framework = here.record()["framework_id"]
        first.kill()
        # This stands in for the failover timeout, which is too long for a test.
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


def test_ctl_uninstall_removes_the_framework_without_a_scheduler_restart(tmp_path: Path) -> None:
    """`etcd-mesos-ctl uninstall` removes the tasks and the framework.

    A restarted scheduler then starts nothing, and a scheduler with -uninstall deletes the record.
    """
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
def test_uninstall_leaves_nothing_in_zookeeper(tmp_path: Path) -> None:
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
