"""Tests of finding the end of a write-ahead log, in cases that a real etcd rarely produces."""

from __future__ import annotations

import pytest

from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.adapters.sandbox import wal


def entry(term, index, data=b"x"):
    return wal.ENTRY, encode_message({1: 0, 2: term, 3: index, 4: data})


def state(term, commit):
    return wal.STATE, encode_message({1: term, 2: 0, 3: commit})


def snapshot(term, index):
    return wal.SNAPSHOT, encode_message({1: index, 2: term})


def write_log(data, *files):
    """Write one log file for each list of records in `files`, and return the last path."""
    (data / wal.FOLDER).mkdir(parents=True)
    crc = 0
    for number, records in enumerate(files):
        path = data / wal.FOLDER / f"{number:016x}-{0:016x}.wal"
        with path.open("wb") as file:
            for kind, record in [(wal.METADATA, encode_message({1: 1, 2: 2})), *records]:
                frame, crc = wal.encode_frame(kind, record, crc)
                file.write(frame)
    return path


START = [entry(2, 1), state(2, 1), entry(2, 2), entry(2, 3), entry(2, 4)]
LOGS = {
    "above the commit index": ([START], (2, 4)),
    "an election without entries": ([[*START, state(9, 1)]], (2, 4)),
    "overwritten by a shorter log": ([[*START, entry(3, 2)]], (3, 2)),
    "a new file without entries": ([START, [state(2, 1)]], (2, 4)),
    "its own snapshot": ([[*START, snapshot(2, 1), state(2, 2)]], (2, 4)),
    "the leader's snapshot": ([[*START, snapshot(3, 9), state(4, 9)]], (3, 9)),
    "a snapshot that replaces a longer log": ([[*START, snapshot(3, 3), state(3, 3)]], (3, 3)),
    "a snapshot that was never committed": ([[*START, snapshot(3, 9), state(4, 1)]], (2, 4)),
    "a value of zeros": ([[*START, entry(2, 5, bytes(2000))]], (2, 5)),
}


@pytest.mark.parametrize("name", LOGS)
def test_reading_the_wal_returns_the_term_and_index_of_its_last_entry(name, tmp_path):
    files, last = LOGS[name]
    write_log(tmp_path, *files)
    end = wal.read_log_end(tmp_path)
    assert (end.last_term, end.last_index) == last


@pytest.mark.parametrize("following", [0, 2000], ids=["the end", "one sector"])
def test_reading_the_wal_stops_before_a_record_torn_by_a_power_cut(following, tmp_path):
    """Later records do not count, even if they reached the disk."""
    for size in range(300, 500, 4):
        data = tmp_path / str(size)
        first = [entry(2, 1), state(2, 1), entry(2, 2, b"x" * size + b"end")]
        log = write_log(data, [*first, entry(2, 3, b"y" * 1500), entry(2, 4), state(2, 4)])
        whole = log.read_bytes()
        log.write_bytes(whole[:512] + bytes(512) + whole[1024:][:following] + bytes(4096))
        end = wal.read_log_end(data)
        assert (end.commit_index, end.last_index) == (1, 2 if b"end" in whole[:512] else 1)


def test_garbage_that_begins_within_a_record_is_damage(tmp_path):
    """etcd refuses such a log.  Cutting it off would make the data look older than it is."""
    log = write_log(tmp_path, [*START, entry(2, 5, b"x" * 600), entry(2, 6, b"y" * 600)])
    whole = log.read_bytes()
    log.write_bytes(whole[:512] + b"?" * 512 + whole[1024:])
    with pytest.raises(wal.UnreadableLog, match="no record at offset"):
        wal.read_log_end(tmp_path)
