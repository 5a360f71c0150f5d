"""Snapshots and segments are stored with zstd, and unpacking them is bounded."""

import hashlib
import math
import shutil
import subprocess
import tracemalloc
from compression import zstd

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.compressed import Undecodable, compress, decompress_if_compressed
from etcdmesos.adapters.backups.repository import BackupRepository, Damaged
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.targets.plain_http import HttpTarget
from etcdmesos.backups.changes import MAX_SEGMENT_BYTES, BadSegment, Extent
from etcdmesos.backups.manifest import decode
from tests.adapters.backups.peers import TOKEN, Handler, file_server
from tests.adapters.backups.places import snapshot_like
from tests.released.stored_data import COMPRESSED_REPOSITORY

MANIFEST = max(COMPRESSED_REPOSITORY.glob("shop/*.json"))
BACKUP = decode(MANIFEST.read_bytes(), "shop", MANIFEST.stem)


def unpacked(*blocks):
    return b"".join(decompress_if_compressed(iter(blocks), math.inf))


@given(st.lists(st.binary(max_size=100)), st.integers(1, 50), st.sampled_from([1, 9000]))
def test_a_stream_is_unpacked_whole_however_it_is_split(blocks, step, repeats):
    blocks = [block * repeats for block in blocks]
    packed = b"".join(compress(blocks))
    assert unpacked(*(packed[at : at + step] for at in range(0, len(packed), step))) == b"".join(
        blocks
    )
    for damaged in ([packed[:-1]], [packed + b"x"], [packed, b"x"]):
        with pytest.raises(Undecodable):
            unpacked(*damaged)


def test_unpacking_stops_at_the_size_in_the_manifest(tmp_path):
    (tmp_path / f"{BACKUP.name}.db").write_bytes(b"".join(compress([bytes(1 << 20)] * 1024)))
    repository = BackupRepository(DirectoryTarget(tmp_path), "shop", lambda: 0.0)
    with pytest.raises(Damaged, match=f"it has more than {BACKUP.size} bytes"):
        repository.fetch(evolve(BACKUP, encryption=None), tmp_path / "fetched", seconds=60)
    assert len(list(tmp_path.iterdir())) == 1


@pytest.mark.parametrize(("pack", "version"), [(zstd.compress, 3), (bytes, 1)])
def test_the_manifest_says_how_the_executor_has_stored_the_snapshot(pack, version, tmp_path):
    """An executor of 30e420d1 does not compress."""
    content = snapshot_like(100_000)
    size = (tmp_path / f"{BACKUP.name}.db").write_bytes(pack(content))
    sent = evolve(BACKUP, encryption=None, size=100_000, sha256=hashlib.sha256(content).hexdigest())
    repository = BackupRepository(DirectoryTarget(tmp_path), "shop", lambda: 0.0)
    stored = repository.verify_and_commit(sent, seconds=60)
    assert (stored.format, stored.compressed_size) == (version, size if version == 3 else 0)
    assert repository.catalogue().backups == (stored,)
    repository.fetch(stored, tmp_path / "fetched", seconds=60)
    assert (tmp_path / "fetched").read_bytes() == content


def test_an_oversized_segment_is_refused_without_being_held_in_memory(tmp_path):
    extent = Extent(after=1, last=2, since=1.0, until=2.0)
    packed = b"".join(compress([bytes(1 << 20)] * ((MAX_SEGMENT_BYTES >> 20) + 1)))
    DirectoryTarget(tmp_path).below(f"{BACKUP.name}.log").write(extent.file_name, packed)
    tracemalloc.start()
    try:
        with pytest.raises(BadSegment, match="it has more than"):
            ChangeLog(DirectoryTarget(tmp_path)).read(BACKUP.name, "c1", extent)
        assert tracemalloc.get_traced_memory()[1] < 100 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("takes_chunks", [True, False])
def test_a_server_that_needs_the_length_of_an_upload_gets_it(takes_chunks, tmp_path):
    with file_server(tmp_path, Handler) as server:
        server.takes_chunks = takes_chunks
        target = HttpTarget(server.url, authorization=TOKEN, upload_authorization=TOKEN)
        upload = target.prepare_upload(f"{BACKUP.name}.db", size=1, seconds=60)
        assert upload.takes_unknown_size is takes_chunks
        assert not list(tmp_path.glob("chunked*"))


@pytest.mark.skipif(not all(map(shutil.which, ("age", "zstd"))), reason="needs age and zstd")
def test_age_and_zstd_alone_give_the_snapshot():
    key, file = COMPRESSED_REPOSITORY / "test-only.key", MANIFEST.with_suffix(".db")
    packed = subprocess.check_output(["age", "-d", "-i", key, file])
    plain = subprocess.check_output(["zstd", "-d"], input=packed)
    assert (len(packed), hashlib.sha256(plain).hexdigest()) == (
        BACKUP.compressed_size,
        BACKUP.sha256,
    )
