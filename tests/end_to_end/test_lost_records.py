"""A lost or damaged record, or a removed framework, never starts a second cluster.

The status tells the operator what to do.
"""

import re
import signal
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient

from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.commands import CTL, execute
from tests.end_to_end.credentials import token_flag
from tests.end_to_end.schedulers import (
    SESSION_FLAG,
    SchedulerProcess,
    Stand,
    member_names,
    running_stand,
    wait_until_healthy,
)
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.support.real_zookeeper import ZooKeeperServers, zookeeper

MEMBERS = ["etcd-1", "etcd-2", "etcd-3"]
RECORD = "/etcd/etcd-mycluster/record"
GARBAGE = b"\x00 what a disk full of errors leaves"


@contextmanager
def zookeeper_client(servers: ZooKeeperServers) -> Iterator[Any]:
    """Yield a ZooKeeper client for an operator's manual changes."""
    client = KazooClient(hosts=",".join(f"{host}:{port}" for host, port in servers.addresses))
    try:
        client.start(timeout=30)
        yield client
    finally:
        client.stop()
        client.close()


def record_and_siblings(client: Any) -> dict[str, bytes]:
    """Return the contents of the record's znode and its siblings, by name."""
    folder = RECORD.rpartition("/")[0]
    return {name: client.get(f"{folder}/{name}")[0] for name in client.get_children(folder)}


def assert_dry_run_lists(scheduler: SchedulerProcess, members: Iterable[str]) -> None:
    output = scheduler.ctl("rebuild", "-dry-run")
    assert set(re.findall(r"(etcd-\d+) on ", output)) >= set(members)


def assert_rebuilds(scheduler: SchedulerProcess) -> None:
    """Run `rebuild -wait`, which must report its result, and leave the order in the history."""
    orders = scheduler.ctl("events").count("requested rebuild: ")
    assert "rebuilt the record" in scheduler.ctl("rebuild", "-wait").splitlines()[-1]
    assert scheduler.ctl("events").count("requested rebuild: ") > orders
    wait_until_healthy(scheduler)


def test_wiped_or_damaged_scheduler_state_is_rebuilt_only_on_request(tmp_path: Path) -> None:
    """The record in ZooKeeper is deleted, rebuilt, overwritten with garbage, and rebuilt again.

    Until `rebuild` is run, `why` names the problem and the remedy.  No member is launched
    or killed, and the unreadable record is kept.
    """
    with (
        zookeeper(1, tmp_path / "zookeeper") as servers,
        zookeeper_client(servers) as client,
        running_stand(tmp_path) as stand,
    ):
        url = servers.url("/etcd")
        wait_until_healthy(start_zookeeper_scheduler(stand, url))
        framework, pids = stand.framework_ids(), stand.etcd_pids(*MEMBERS)
        for damage, problem in (("wiped", "running tasks"), ("garbage", "record is damaged")):
            stand.schedulers[-1].kill()
            if damage == "wiped":
                client.delete("/etcd", recursive=True)
            else:
                client.set(RECORD, GARBAGE)
            scheduler = start_zookeeper_scheduler(stand, url)
            scheduler.wait_for_rebuild_advice()
            assert problem in scheduler.stats()["why"]
            assert_dry_run_lists(scheduler, MEMBERS)
            assert scheduler.stats()["members"] == []
            assert (stand.etcd_pids(*MEMBERS), stand.framework_ids()) == (pids, framework)
            if damage == "garbage":
                assert record_and_siblings(client)["record"] == GARBAGE
            assert_rebuilds(scheduler)
            assert scheduler.stats()["framework_id"] == framework[0]
            assert stand.etcd_pids(*MEMBERS) == pids
            assert member_names(scheduler) == MEMBERS
            aside = [
                data
                for name, data in record_and_siblings(client).items()
                if name.startswith("record-")
            ]
            assert aside == ([GARBAGE] if damage == "garbage" else [])


def test_a_scheduler_with_stale_state_kills_no_members(
    tmp_path: Path,
) -> None:
    """The record is replaced by an older copy, which does not list the new member etcd-4.

    The scheduler reports that member's task, and `rebuild` keeps all members running.
    """
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler()
        wait_until_healthy(first)
        copy = stand.record_file.read_bytes()
        stand.destroy_member("etcd-1")
        until(lambda: member_names(first) == ["etcd-2", "etcd-3", "etcd-4"], "etcd-1 is replaced")
        wait_until_healthy(first)
        pids = stand.etcd_pids(*member_names(first))
        first.kill()
        stand.record_file.write_bytes(copy)
        second = stand.start_scheduler(token_flag(tmp_path))
        until(
            lambda: "does not list etcd-4-1" in second.stats()["why"],
            "the status names the unlisted task",
        )
        assert_dry_run_lists(second, pids)
        assert_rebuilds(second)
        assert sorted(member_names(second)) == sorted(pids)
        assert stand.etcd_pids(*pids) == pids


def start_zookeeper_scheduler(stand: Stand, url: str, *flags: str) -> SchedulerProcess:
    """Start a scheduler that stores its record at the ZooKeeper `url`."""
    flags = (f"-zk-framework-persist={url}", SESSION_FLAG, token_flag(stand.folder), *flags)
    return stand.start_scheduler(*flags, artifact_port=0)


def test_a_rebuild_takes_the_settings_from_a_backup_and_replaces_a_removed_framework(
    tmp_path: Path,
) -> None:
    """The record is lost after a setting has changed.  Later, Mesos removes the framework."""
    flags = (*VOLUME_FLAGS, f"-backup-url=file://{tmp_path}/backups")
    with running_cluster(tmp_path, *flags, size=1) as cluster:
        cluster.etcdctl("put", "order", "paid")
        assert "nothing shows that the record" in cluster.ctl("rebuild", status=1)
        cluster.back_up()
        cluster.ctl("config", "set", "backup-keep=7d")
        until(lambda: "for new settings" in cluster.ctl("backup", "list"), "a backup has them")
        settings, cluster_id = cluster.ctl("config", "export"), cluster.stats()["cluster_id"]
        cluster.scheduler.kill()
        cluster.stand.record_file.unlink()
        cluster.restart_scheduler()
        cluster.scheduler.wait_for_rebuild_advice()
        assert_dry_run_lists(cluster.scheduler, ["etcd-1"])
        assert_rebuilds(cluster.scheduler)
        assert cluster.ctl("config", "export") == settings

        [removed] = cluster.stand.framework_ids()
        urlopen(
            f"http://{cluster.stand.master}/teardown", f"frameworkId={removed}".encode()
        ).close()
        until(lambda: "framework_removed" in cluster.scheduler.reasons(), "the removal is seen")
        assert "a new framework is registered" in cluster.ctl("rebuild", "-dry-run")
        assert "serves under a new framework" in cluster.ctl("rebuild", "-wait")
        assert cluster.stand.framework_ids() == [cluster.stats()["framework_id"]] != [removed]
        assert cluster.value("order") == "paid"
        assert cluster.wait_until_healthy()["cluster_id"] == cluster_id
        assert cluster.ctl("config", "export") == settings


def test_after_a_framework_teardown_a_new_cluster_starts_only_after_the_forget_command(
    tmp_path: Path,
) -> None:
    """The status reports the removal, and `forget` moves the record aside."""
    flags = (token_flag(tmp_path),)
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(*flags)
        wait_until_healthy(first)
        # `forget` is rejected while the framework exists.
        first.ctl("forget", "mycluster", status=1)
        framework = stand.record()["framework_id"]
        first.kill()
        # This stands in for the failover timeout, which is too long for a test.
        torn_down = urlopen(f"http://{stand.master}/teardown", f"frameworkId={framework}".encode())
        assert torn_down.status == 200
        until(
            lambda: stand.framework_ids("completed_frameworks") == [framework],
            "the framework is removed",
        )
        second = stand.start_scheduler(*flags)
        until(lambda: "framework_removed" in second.reasons(), "the scheduler reports the removal")
        assert framework in second.stats()["why"]
        assert stand.framework_ids() == []
        assert "manages cluster mycluster" in second.ctl("forget", "yourcluster", status=1)
        result = execute(CTL, *second.access, "forget", "mycluster")
        assert (result.returncode, result.stderr) == (0, "")
        assert second.wait_for_exit() == 0
        assert framework in stand.record_file.with_name("record-1.json").read_text()
        third = stand.start_scheduler(*flags)
        wait_until_healthy(third)
        assert stand.framework_ids() == [stand.record()["framework_id"]] != [framework]


def test_ctl_uninstall_removes_the_framework_without_a_scheduler_restart(tmp_path: Path) -> None:
    """`etcd-mesos-ctl uninstall` removes the tasks and the framework.

    A restarted scheduler then starts nothing, and `forget` archives the record.
    """
    with running_stand(tmp_path) as stand:
        first = stand.start_scheduler(token_flag(tmp_path))
        wait_until_healthy(first)
        framework = stand.framework_ids()
        result = execute(CTL, *first.access, "uninstall", "mycluster")
        assert (result.returncode, result.stderr) == (0, "")
        until(lambda: "uninstalled" in first.reasons(), "the cluster is uninstalled")
        assert stand.framework_ids() == []
        assert stand.framework_ids("completed_frameworks") == framework
        first.daemon.end(signal.SIGTERM)
        second = stand.start_scheduler(token_flag(tmp_path))
        until(lambda: "uninstalled" in second.reasons(), "the next scheduler reports the uninstall")
        assert stand.framework_ids() == []
        second.ctl("forget", "mycluster")
        assert second.wait_for_exit() == 0
        assert not stand.record_file.exists()


def assert_only_notes_for_state_folders(client: Any) -> None:
    """These empty znodes cancel the notes in the state folders of other schedulers."""
    assert client.exists(RECORD) is None
    notes = client.get_children("/etcd/etcd-mycluster/endings")
    assert {note.rpartition("-")[2] for note in notes} == {"copied"}


@pytest.mark.long
def test_uninstall_and_forget_leave_only_empty_notes_in_zookeeper(
    tmp_path: Path,
) -> None:
    with (
        zookeeper(1, tmp_path / "zookeeper") as servers,
        zookeeper_client(servers) as client,
        running_stand(tmp_path) as stand,
    ):
        first = start_zookeeper_scheduler(stand, servers.url("/etcd"))
        wait_until_healthy(first)
        first.uninstall_and_forget()
        assert_only_notes_for_state_folders(client)
        # With backups, a note stays until a scheduler can mark the end at the target.
        target = f"-backup-url=file://{tmp_path}/backups"
        # Each round starts a cluster, waits for its backup, and uninstalls it.  Only the second
        # uninstall knows the target.
        for count, flags in ((1, ()), (2, (target,))):
            scheduler = start_zookeeper_scheduler(stand, servers.url("/etcd"), target)
            until(lambda n=count: len(list(tmp_path.glob("backups/*/*-e1.json"))) >= n, "a backup")
            scheduler.daemon.end(signal.SIGTERM)
            last = start_zookeeper_scheduler(stand, servers.url("/etcd"), *flags)
            last.uninstall_and_forget("-without-backup")
        assert_only_notes_for_state_folders(client)
