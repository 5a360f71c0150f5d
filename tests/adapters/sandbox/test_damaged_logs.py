"""The check of a write-ahead log accepts every generated tail on which a real etcd starts."""

import random
import shutil
import struct

import pytest

from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.own_data import log_damage
from tests.adapters.etcd.peers import post
from tests.adapters.sandbox.etcd_helpers import FAST_ELECTION
from tests.adapters.sandbox.wal_files import entry_record, state_record, write_log
from tests.support.real_etcd import VERSIONS, etcd_cluster, wait_until_idle
from tests.support.waiting import until

pytestmark = pytest.mark.real

SECTOR = 512


@pytest.fixture(scope="module", params=VERSIONS)
def member(request, tmp_path_factory):
    """Yield a stopped member.  Its folder `intact` has its data, and the log has no free space."""
    with etcd_cluster(request.param, 1, tmp_path_factory.mktemp("etcd"), *FAST_ELECTION) as cluster:
        [member] = cluster.members
        wait_until_idle(member.client_url)
        post(member.client_url, "/v3/kv/put", {"key": "aw=="})
        member.process.terminate()
        member.process.wait()
        intact = (member.folder / "data").rename(member.folder / "intact")
        path, last = next(wal.read_backwards(intact))
        with path.open("r+b") as log:
            log.truncate(last.end)
        yield member


def more_writes(data, rng):
    """Return the frames of some further puts, each followed by a hard state."""
    end = wal.read_log_end(data)
    crc = next(wal.read_backwards(data))[1].crc
    frames = bytearray()
    for index in range(end.last_index + 1, end.last_index + rng.randint(3, 6)):
        put = encode_message({1: b"k", 2: b"x" * rng.randint(300, 1500)})
        request = encode_message({100: encode_message({1: index}), 4: put})
        for kind, record in (
            entry_record(end.term, index, request),
            state_record(end.term, end.commit_index),
        ):
            frame, crc = wal.encode_frame(kind, record, crc)
            frames += frame
    return frames


def append_garbage(log, _start, rng):
    log += rng.randbytes(rng.randint(1, 2000))


def append_half_written_garbage(log, _start, rng):
    log += struct.pack("<Q", rng.randint(1000, 3000)) + rng.randbytes(rng.randint(1, 500))


def append_framed_garbage(log, _start, rng):
    record = rng.choice([b"", b"\x08\x02", b"\x08\x03\x1a", b"\x1a"]) + rng.randbytes(40)
    log += struct.pack("<Q", 40) + record[:40]


def cut_off(log, start, rng):
    del log[rng.randint(start, len(log)) :]


def zero_a_sector(log, start, rng):
    _overwrite_a_sector(log, start, rng, bytes(SECTOR))


def garble_a_sector(log, start, rng):
    _overwrite_a_sector(log, start, rng, rng.randbytes(SECTOR))


def _overwrite_a_sector(log, start, rng, content):
    offset = (rng.randint(start, len(log)) // SECTOR + 1) * SECTOR
    log[offset : offset + SECTOR] = content


FAULTS = (
    append_garbage,
    append_half_written_garbage,
    append_framed_garbage,
    cut_off,
    zero_a_sector,
    garble_a_sector,
)


def etcd_starts(member):
    member.start(f"{member.name}={member.peer_url}", options=FAST_ELECTION)
    try:
        until(lambda: not member.running or member.leader(), "etcd serves or exits")
        return member.running
    finally:
        member.kill()


@pytest.mark.parametrize(
    "seeds", [range(30), pytest.param(range(30, 600), marks=pytest.mark.slow)], ids=["few", "many"]
)
def test_etcd_does_not_start_on_a_log_that_is_called_damaged(member, seeds):
    """Each seed appends writes to a real member's WAL, and applies one to three random faults.

    Whenever `log_damage` reports damage, the real etcd must fail to start too.
    """
    data = member.folder / "data"
    started_by_seed = {}
    for seed in seeds:
        rng = random.Random(seed)
        shutil.rmtree(data, ignore_errors=True)
        shutil.copytree(member.folder / "intact", data, ignore=shutil.ignore_patterns("*.tmp"))
        [path] = wal.log_files(data)
        intact = path.read_bytes()
        log = bytearray(intact + more_writes(data, rng))
        for fault in rng.choices(FAULTS, k=rng.randint(1, 3)):
            fault(log, len(intact), rng)
        path.write_bytes(log + bytes(rng.choice([0, 8192, 8192])))
        if log_damage(data):
            started_by_seed[seed] = etcd_starts(member)
    assert [seed for seed, started in started_by_seed.items() if started] == []
    assert started_by_seed, "no tail was compared"


def test_etcd_starts_on_the_generated_writes_without_a_fault(member):
    """This is the control for the test of damaged logs, which applies faults to `more_writes`.

    If etcd refused those writes even when intact, that test would prove nothing.
    """
    data = member.folder / "data"
    shutil.rmtree(data, ignore_errors=True)
    shutil.copytree(member.folder / "intact", data)
    [path] = wal.log_files(data)
    path.write_bytes(path.read_bytes() + more_writes(data, random.Random(0)))
    assert etcd_starts(member)


@pytest.mark.parametrize(("later_writes", "damaged"), [(0, False), (3, True)])
def test_garbage_counts_as_damage_if_synced_writes_follow_it(tmp_path, later_writes, damaged):
    """The third entry is overwritten.

    As the last entry, it may be a torn write, which is harmless.
    """
    indexes = range(1, 4 + later_writes)
    write_log(
        tmp_path, [record for n in indexes for record in (entry_record(1, n), state_record(1, n))]
    )
    [path] = wal.log_files(tmp_path)
    log = bytearray(path.read_bytes())
    third = [offset for kind, offset in wal.frames(log) if kind == wal.ENTRY][2]
    log[third - 8 : third + 8] = b"x" * 16
    path.write_bytes(log)
    assert bool(log_damage(tmp_path)) == damaged
