"""A snapshot's file shows what etcd itself would, whatever was written, deleted and compacted."""

import random

import pytest

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.keys import KeyClient
from etcdmesos.adapters.etcd_files.database import Database, NotReadable
from etcdmesos.backups.keys import Difference, Entry
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, etcd_cluster, etcdctl


def create_keys(keys: KeyClient, texts: dict[bytes, bytes]) -> None:
    """Write all of `texts`.  None of the keys may exist yet."""
    entries = [Entry(key=key, value=value) for key, value in texts.items()]
    for first in range(0, len(entries), 100):
        batch = [
            Difference(in_backup=entry, in_cluster=None) for entry in entries[first : first + 100]
        ]
        assert keys.put_back(batch) == []


@pytest.mark.real
@pytest.mark.parametrize("version", VERSIONS)
def test_a_snapshot_is_read_as_etcd_reads_it(tmp_path, version):
    """After puts, deletes and a compaction, the snapshot has the same keys as the live etcd."""
    rng = random.Random(version)
    with etcd_cluster(version, 1, tmp_path / "etcd") as cluster:
        gateway = Gateway(cluster.members[0].client_url, REQUEST_TIMEOUT)
        keys = KeyClient([gateway])
        texts = {
            f"/{n % 7}/{n:05}".encode(): rng.randbytes(rng.choice((0, 10, 5000)))
            for n in range(3000)
        }
        create_keys(keys, texts)
        etcdctl(version, gateway.client_url, "del", "--prefix", "/3/")
        etcdctl(version, gateway.client_url, "put", "/3/00003", "again")
        gateway.compact(keys.revision(b"/") - 1)
        etcdctl(version, gateway.client_url, "del", "/5/00005")
        path = tmp_path / "snapshot.db"
        etcdctl(version, gateway.client_url, "snapshot", "save", str(path))
        with Database(path) as database:
            for prefix in (b"/", b"/3/", b"/5/", b"/none/"):
                entries = list(database.newest(prefix))
                assert entries == list(keys.read_prefix(prefix))
        # `entries` is left from the last prefix, /none/.
        assert len(entries) == 0


def test_a_file_that_is_not_a_snapshot_is_rejected(tmp_path):
    for content in (b"", b"text", b"\0" * 8192):
        path = tmp_path / "file"
        path.write_bytes(content)
        with pytest.raises(NotReadable):
            Database(path)
