"""Tests of finding the end of a write-ahead log, in cases that a real etcd rarely produces."""

import pytest

from etcdmesos.adapters.sandbox import wal
from tests.adapters.sandbox.wal_files import (
    FIRST_RECORDS,
    entry_record,
    snapshot_record,
    state_record,
    write_log,
)

LOGS = {
    "above the commit index": ([FIRST_RECORDS], (2, 4)),
    "an election without entries": ([[*FIRST_RECORDS, state_record(9, 1)]], (2, 4)),
    "overwritten by a shorter log": ([[*FIRST_RECORDS, entry_record(3, 2)]], (3, 2)),
    "a new file without entries": ([FIRST_RECORDS, [state_record(2, 1)]], (2, 4)),
    "its own snapshot": ([[*FIRST_RECORDS, snapshot_record(2, 1), state_record(2, 2)]], (2, 4)),
    "the leader's snapshot": (
        [[*FIRST_RECORDS, snapshot_record(3, 9), state_record(4, 9)]],
        (3, 9),
    ),
    "a snapshot that replaces a longer log": (
        [[*FIRST_RECORDS, snapshot_record(3, 3), state_record(3, 3)]],
        (3, 3),
    ),
    "a snapshot that was never committed": (
        [[*FIRST_RECORDS, snapshot_record(3, 9), state_record(4, 1)]],
        (2, 4),
    ),
    "a value of zeros": ([[*FIRST_RECORDS, entry_record(2, 5, bytes(2000))]], (2, 5)),
}


@pytest.mark.parametrize("name", LOGS)
def test_reading_the_wal_returns_the_term_and_index_of_its_last_entry(name, tmp_path):
    """Each case in LOGS has the records of each WAL file, and the expected last term and index.

    The cases cover uncommitted entries, overwritten entries and snapshots.
    """
    files, last = LOGS[name]
    write_log(tmp_path, *files)
    end = wal.read_log_end(tmp_path)
    assert (end.last_term, end.last_index) == last


@pytest.mark.parametrize("following", [0, 2000], ids=["the end", "one sector"])
def test_reading_the_wal_stops_before_a_record_torn_by_a_power_cut(following, tmp_path):
    """The second sector is zeroed.

    Later records do not count, even if they reached the disk.  `size` moves the end of entry 2
    across the sector boundary, and the entry counts only if it ends before that.  The records take
    a term, and an index or a commit index.
    """
    for size in range(300, 500, 4):
        data = tmp_path / str(size)
        first = [entry_record(2, 1), state_record(2, 1), entry_record(2, 2, b"x" * size + b"end")]
        log = write_log(
            data, [*first, entry_record(2, 3, b"y" * 1500), entry_record(2, 4), state_record(2, 4)]
        )
        whole = log.read_bytes()
        log.write_bytes(whole[:512] + bytes(512) + whole[1024:][:following] + bytes(4096))
        end = wal.read_log_end(data)
        assert (end.commit_index, end.last_index) == (1, 2 if b"end" in whole[:512] else 1)


def test_garbage_that_begins_within_a_record_is_damage(tmp_path):
    """etcd refuses such a log.  Cutting it off would make the data look older than it is."""
    log = write_log(
        tmp_path, [*FIRST_RECORDS, entry_record(2, 5, b"x" * 600), entry_record(2, 6, b"y" * 600)]
    )
    whole = log.read_bytes()
    log.write_bytes(whole[:512] + b"?" * 512 + whole[1024:])
    with pytest.raises(wal.UnreadableLog, match="no record at offset"):
        wal.read_log_end(tmp_path)
