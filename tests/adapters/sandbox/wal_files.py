"""Writes etcd's write-ahead log from single records."""

from etcdmesos.adapters.etcd_files.protobuf import encode_message
from etcdmesos.adapters.sandbox import wal


def entry_record(term, index, data=b"x"):
    return wal.ENTRY, encode_message({1: 0, 2: term, 3: index, 4: data})


def state_record(term, commit):
    return wal.STATE, encode_message({1: term, 2: 0, 3: commit})


def snapshot_record(term, index):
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


FIRST_RECORDS = [
    entry_record(2, 1),
    state_record(2, 1),
    entry_record(2, 2),
    entry_record(2, 3),
    entry_record(2, 4),
]
