"""A snapshot of a real etcd, revisions to add to it, and a check of the restored etcd."""

from pathlib import Path

import pytest

from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.backups.changes import Change, Revision
from tests.adapters.etcd.recorded_etcd import ALL_KEYS, Etcd, running
from tests.support.real_etcd import VERSIONS

SNAPSHOT_REVISION = 41
"""The revision of the `snapshot` fixture."""


def put_revision(
    number: int, key: bytes = b"key", size: int = 1, lease: int = 0, ttl: int = 0
) -> Revision:
    """Return revision `number`, which puts `key` with a value of `size` bytes."""
    entry = encode_message({1: key, 2: number, 3: number, 4: 1, 5: bytes(size), 6: lease})
    return Revision(number, 0.0, (Change(False, entry),), ((lease, ttl),) if lease else ())


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory) -> Path:
    """Return a snapshot with branch, overflow and free pages, and inline buckets.

    It also has lease 1, with a TTL of 1,000 s.
    """
    folder = tmp_path_factory.mktemp("snapshot")
    with running(VERSIONS[-1], folder) as etcd:
        etcd.call("Lease/LeaseGrant", {1: 1000, 2: 1})
        for n in range(2, SNAPSHOT_REVISION + 1):
            etcd.call("KV/Put", {1: b"%d" % (n % 9), 2: bytes(5000 if n % 9 == 0 else 300), 3: 1})
        etcd.compact(20)
        return etcd.save(folder / "snapshot.db")


def assert_usable(etcd: Etcd) -> None:
    """Assert that etcd can change or free every page of keys, and then defragment."""
    revision = etcd.revision()
    etcd.call("KV/Put", {1: b"new", 2: b"1"})
    etcd.call("KV/DeleteRange", ALL_KEYS)
    etcd.call("KV/Put", {1: b"new", 2: b"2"})
    etcd.compact(revision + 3)
    etcd.call("Maintenance/Defragment")
    assert etcd.keys() == [(b"new", b"2", revision + 3, revision + 3, 1, 0)]
