"""A restore without leased keys: what a member gets, also from the next scheduler."""

from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import Source
from tests.adapters.backups.places import CLUSTER
from tests.adapters.etcd.recorded_etcd import running
from tests.adapters.etcd_files.snapshots import assert_usable
from tests.adapters.restore.restore_harness import (
    BackupCreator,
    download,
    fetch_command,
    restore_tools,
    scheduler,
)
from tests.support.real_etcd import VERSIONS, etcdctl

pytestmark = pytest.mark.real

LEASE = 7


def save_with_locks(version: str, file: Path) -> None:
    """Save a snapshot.  Revision 5 has the data, and revision 6 deletes and retakes a lock."""
    with running(version, file.with_suffix(".etcd")) as etcd:
        etcd.call("Lease/LeaseGrant", {1: 1000, 2: LEASE})
        for key, lease in (b"lock", 0), (b"lock", LEASE), (b"data", LEASE), (b"data", 0):
            etcd.call("KV/Put", {1: key, 2: b"holder" if lease else b"plain", 3: lease})
        steps = (
            {3: encode_message({1: b"lock", 2: b"\0"})},
            {2: encode_message({1: b"lock", 3: LEASE})},
        )
        etcd.call("KV/Txn", b"".join(encode_message({2: encode_message(step)}) for step in steps))
        etcdctl(version, etcd.url, "snapshot", "save", str(file))


@pytest.mark.parametrize("version", VERSIONS)
def test_a_restore_without_leased_keys_survives_a_scheduler_failover(
    version: str, tmp_path: Path
) -> None:
    """The snapshot has "lock" with a lease, and "data", which had a lease only in the past.

    Leased values are "holder".  The first scheduler checks the restore, and the second must publish
    the same snapshot.
    """
    file, target = tmp_path / "saved.db", DirectoryTarget(tmp_path / CLUSTER)
    save_with_locks(version, file)
    BackupCreator(target).add(file.read_bytes(), revision=6)
    for source, revision in (Source(), 6), (Source(path=str(file), at=Moment(revision=5)), 5):
        with scheduler(lambda: target, restore_tools(version)) as first:
            point = first.assert_restorable(evolve(source, without_leased=True))
        sandbox = tmp_path / str(revision)
        with scheduler(lambda: target, restore_tools(version)) as second:
            second.assert_restorable(source)  # it must not reuse this snapshot, which has the locks
            published = second.publish(point)
            assert published.point == point
            snapshot = sandbox / download(fetch_command(published), sandbox).path
        assert b"holder" not in snapshot.read_bytes()
        with running(version, sandbox / "etcd", snapshot) as etcd:
            # The fields are the key, value, create revision, mod revision, version and lease.
            assert (etcd.revision(), etcd.keys()) == (revision, [(b"data", b"plain", 4, 5, 2, 0)])
            assert "found 0 leases" in etcdctl(version, etcd.url, "lease", "list")
            etcd.call("KV/Put", {1: b"lock", 2: b"new"})
            assert_usable(etcd)
