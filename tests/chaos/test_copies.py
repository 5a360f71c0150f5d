"""The driver reads from the files of a real etcd exactly the writes that were committed."""

import subprocess
from pathlib import Path

import pytest

from tests.chaos import copies
from tests.support.free_ports import free_port
from tests.support.real_etcd import ETCDCTL_TIMEOUT_FLAGS, VERSIONS, binary, etcd_cluster, etcdctl
from tests.support.waiting import until

FIRST, SECOND, UNCOMMITTED = (copies.value("c0", number) for number in range(3))


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_checker_reads_only_committed_writes_from_data_directories_and_snapshots(
    tmp_path: Path, version: str
) -> None:
    # The leader keeps leading without its follower for at least one election timeout.
    with etcd_cluster(version, 1, tmp_path, "--election-timeout=3000") as cluster:
        [leader] = cluster.members
        data, snapshot = leader.folder / "data", leader.folder / "snapshot.db"
        etcdctl(version, leader.client_url, "put", "k", FIRST)
        etcdctl(version, leader.client_url, "snapshot", "save", str(snapshot))
        etcdctl(version, leader.client_url, "put", "k", SECOND)

        # A second voter that never starts takes the quorum away.
        absent = f"--peer-urls=http://127.0.0.1:{free_port()}"
        etcdctl(version, leader.client_url, "member", "add", "m1", absent)
        put = [
            binary(version, "etcdctl"),
            f"--endpoints={leader.client_url}",
            *ETCDCTL_TIMEOUT_FLAGS,
            "put",
        ]
        with subprocess.Popen([*put, "k", UNCOMMITTED], stderr=subprocess.DEVNULL) as waiting:
            [log] = (data / "member" / "wal").glob("*.wal")
            until(lambda: UNCOMMITTED.encode() in log.read_bytes(), "the log has the proposal")
            waiting.kill()
        leader.kill()

        assert set(copies.below(tmp_path)) == {data, snapshot}
        assert copies.values_in(snapshot) == {FIRST}
        assert copies.values_in(data) == {FIRST, SECOND}
        (data / "member" / "snap" / "db").unlink()
        assert copies.values_in(data) == {FIRST, SECOND}, "the log alone has them"
