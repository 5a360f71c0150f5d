"""The change log restores a cluster with TLS and users that takes 200 writes a second.

Restores are compared with the source cluster at the same revision, and with the acknowledged
writes.
"""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.adapters.etcd.client import etcd3
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.etcd.users import Users
from tests.end_to_end.change_logs import (
    ONLY_ROOT,
    ClusterState,
    assert_leases_restored,
    cluster_with_change_log,
    read_state,
    wait_for_backup_with,
    wait_until_logged,
)
from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.credentials import ROOT
from tests.end_to_end.load import mixed_load_writer
from tests.end_to_end.schedulers import member_names
from tests.end_to_end.stand import until
from tests.end_to_end.writer import KEY_PREFIX, Writer, connect_client
from tests.support.age_keys import Key
from tests.support.real_etcd import REQUEST_TIMEOUT, EtcdProcess, binary, etcd_cluster
from tests.support.waiting import LIMIT

LOG_INTERVAL = 10.0
"""The default of -change-log-interval: at most this many seconds of writes may be lost."""
rpc = etcd3.etcdrpc


def users_of(client: Any) -> set[str]:
    return set(
        rpc.AuthStub(client.channel).UserList(rpc.AuthUserListRequest(), REQUEST_TIMEOUT).users
    )


def move_leader(cluster: RealCluster) -> None:
    before = until(lambda: (stats := cluster.stats())["leader"] and stats, "a leader")
    [leader] = (member for member in before["members"] if member["leader"])
    other = next(member for member in before["members"] if not member["leader"])
    user = EtcdUser(lambda: ("root", "secret"))
    gateway = Gateway(leader["clientURL"], REQUEST_TIMEOUT, user, cluster.identity)

    def try_move() -> bool:
        with suppress(GatewayError):  # the leadership may have moved already
            gateway.move_leader(other["id"])
        return cluster.stats()["leader"] not in ("", leader["name"])

    until(try_move, "another leader")


@contextmanager
def restored_copy(cluster: RealCluster, at: str) -> Iterator[Any]:
    """Fetch the state at `at`, restore it with etcdctl into a separate etcd, and yield a client."""
    folder = cluster.folder / "fetched"
    with etcd_cluster(cluster.version, 0, folder) as etcd:
        member, file = EtcdProcess(cluster.version, "m", folder), folder / "snapshot.db"
        member.folder.mkdir(parents=True)
        key_flag = [flag for flag in cluster.flags if flag.startswith("-backup-private-key-file")]
        cluster.ctl("backup", "fetch", f"-at={at}", f"-to={file}", *key_flag)
        restore = (
            *(binary(cluster.version, "etcdctl"), "snapshot", "restore", file, "--name=m"),
            f"--data-dir={member.folder}/data",
            f"--initial-cluster=m={member.peer_url}",
            f"--initial-advertise-peer-urls={member.peer_url}",
        )
        subprocess.run(restore, check=True, timeout=LIMIT, env={"ETCDCTL_API": "3"})
        etcd.members.append(member)
        member.start(f"m={member.peer_url}", options=("--election-timeout=500",))
        with connect_client([member.client_url], ROOT) as client:
            yield client


def revision_of(client: Any) -> int:
    return int(client.get_response("any").header.revision)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("version", "key"),
    [("3.5.30", Key.new()), ("3.4.23", None)],
    ids=["3.5.30-encrypted", "3.4.23"],
)
def test_point_in_time_restores_match_the_source_cluster_exactly(
    tmp_path: Path, version: str, key: Key | None
) -> None:
    """Three restore points are taken under load, around a new user, leader and scheduler.

    A copy that is fetched for each point must have the source's keys, hash, leases and users.  The
    cluster is then restored to the second point, and once more after it loses all members.
    """
    with cluster_with_change_log(tmp_path, version, key) as cluster:
        with mixed_load_writer(cluster, name="first") as writer:
            restore_points = _create_restore_points(cluster, writer)
        states = [_assert_fetch_matches_source(cluster, writer, *point) for point in restore_points]
        _assert_restores_to(cluster, writer, states[1])
        _assert_restores_after_total_loss(cluster, states[1])
        files = (tmp_path / "backups").rglob("*.seg")
        # The log's segments show the written keys only if no `key` encrypts them.
        assert any(KEY_PREFIX.encode() in file.read_bytes() for file in files) == (key is None)


def _create_restore_points(
    cluster: RealCluster, writer: Writer
) -> list[tuple[str, range, set[str]]]:
    """Return three restore points, each as (-at value, possible revisions, users).

    They lie before a user is added, after a leader change, and after a scheduler restart.
    """
    first = writer.wait_for(200).revision
    with cluster.client() as client:
        writer.wait_for(400)
        request = rpc.AuthUserAddRequest(name="shop", password="secret")
        rpc.AuthStub(client.channel).UserAdd(request, REQUEST_TIMEOUT)
    base = wait_for_backup_with(cluster, Users(ONLY_ROOT.revision + 1, enabled=True))

    move_leader(cluster)
    second = writer.wait_for(200).revision

    cluster.scheduler.kill()
    third = writer.wait_for(200).revision
    cluster.start()
    wait_until_logged(cluster, third)
    now = datetime.now(UTC).isoformat()
    with cluster.client() as client:
        newest = revision_of(client)
    assert wait_until_logged(cluster, writer.wait_for(50).revision) == base
    return [
        (str(first), range(first, first + 1), {"root"}),
        (str(second), range(second, second + 1), {"root", "shop"}),
        (now, range(third, newest + 1), {"root", "shop"}),
    ]


def _assert_fetch_matches_source(
    cluster: RealCluster, writer: Writer, at: str, revisions: range, users: set[str]
) -> ClusterState:
    with restored_copy(cluster, at) as copy, cluster.client() as source:
        revision = revision_of(copy)
        assert revision in revisions
        state = read_state(source, revision)
        assert read_state(copy, revision) == state
        assert_leases_restored(copy, state, writer)
        assert users_of(copy) == users
    return state


def _assert_restores_to(cluster: RealCluster, writer: Writer, state: ClusterState) -> None:
    """Restore the cluster to `state`, and check its keys, leases and users."""
    cluster.ctl("restore", "-over-living", f"-at={state.revision}", "-wait")
    cluster.wait_until_healthy()
    with cluster.client() as client:
        restored = read_state(client, 0)
        assert restored.entries == state.entries
        assert_leases_restored(client, state, writer)
        assert users_of(client) == {"root", "shop"}
        later = sorted(write for write in writer.acknowledged if write.revision > state.revision)
        assert writer.missing(client) == later


def _assert_restores_after_total_loss(cluster: RealCluster, earlier_state: ClusterState) -> None:
    """Destroy all members, and assert that a restore loses only the last log interval."""
    base = wait_until_logged(cluster, 1)
    with mixed_load_writer(cluster, name="second") as writer:
        began = writer.wait_for(1).at
        until(lambda: writer.wait_for(1).at > began + 1.2 * LOG_INTERVAL, "enough writes")
        members = member_names(cluster.scheduler)
        assert wait_until_logged(cluster, 1) == base
        cluster.scheduler.kill()
        cluster.destroy(*members)
    cluster.restart_scheduler()
    cluster.wait_for_phase("lost")
    cluster.ctl("restore", "-wait")
    cluster.wait_until_healthy()

    with cluster.client() as client:
        missing, entries = writer.missing(client), read_state(client, 0).entries
    last = max(write.at for write in writer.acknowledged)
    seconds = last - min((write.at for write in missing), default=last)
    print(f"lost {len(missing)} of {len(writer.acknowledged)} writes, of {seconds:.1f} s")
    assert seconds <= LOG_INTERVAL
    assert missing == sorted(writer.acknowledged)[len(writer.acknowledged) - len(missing) :]
    assert [
        entry for entry in entries if entry.mod_revision <= earlier_state.revision
    ] == earlier_state.entries
