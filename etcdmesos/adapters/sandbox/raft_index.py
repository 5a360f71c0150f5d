"""Raises the raft index of a data directory that `snapshot restore` has just written.

`etcd/seed_index.py` explains why.  The result looks like the data of a follower that has received a
snapshot from its leader: raft's snapshot file, the write-ahead log and the database all name the
new index.  No key or revision changes.

In protobuf, the last value of a field wins.  New values are therefore appended to etcd's messages,
which keeps the fields that only some etcd versions write.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.adapters.sandbox import wal
from etcdmesos.adapters.sandbox.files import write_atomically
from etcdmesos.etcd import buckets
from etcdmesos.etcd.bbolt import NotReadable, damaged_file_error

# Field numbers of snappb.Snapshot, raftpb.Snapshot and its metadata, walpb.Snapshot and HardState.
_FILE_CRC, _FILE_SNAPSHOT = 1, 2
_SNAPSHOT_DATA, _SNAPSHOT_METADATA = 1, 2
_METADATA_INDEX, _METADATA_TERM = 2, 3
_LOG_SNAPSHOT_INDEX = 1
_STATE_COMMIT = 3


def known_indexes(snapshot: Path, former_data: Path) -> Iterator[int]:
    """Yield the raft index of `snapshot`, and that of the data directory that it replaces.

    An index that cannot be read is skipped.
    """
    with suppress(NotReadable, OSError), snapshot.open("rb") as database:
        index, _ = _consistent_index(database.fileno())
        yield index
    with suppress(wal.UnreadableLog):
        yield wal.read_log_end(former_data).last_index


def raise_index(data: Path, index: int) -> None:
    """Make the restored `data`, on which etcd has never run, start at the raft index `index`.

    Raises EtcdMesosError and OSError.  The data is then unusable, and must be restored again.
    """
    log_file, log_end, frames = _frames_to_append(data, index)
    with open(data / wal.FOLDER / log_file, "r+b") as log:
        _overwrite(log.fileno(), log_end, frames)
    for path in sorted((data / "member/snap").glob("*.snap")):
        _replace_raft_snapshot(path, index)
    with open(data / "member/snap/db", "r+b") as database:
        # bbolt has checksums only for its meta pages, so a value can be changed in place.
        _, offset = _consistent_index(database.fileno())
        _overwrite(database.fileno(), offset, buckets.NUMBER.pack(index))


def _frames_to_append(data: Path, index: int) -> tuple[str, int, bytes]:
    """Return the log's last file, its end, and the frames that commit a snapshot at `index`."""
    records = list(wal.read_backwards(data))
    # The records are newest first, so in reverse the newest of each kind wins.
    newest = {record.kind: record.data for _, record in reversed(records)}
    if not {wal.SNAPSHOT, wal.STATE} <= newest.keys():
        raise wal.UnreadableLog("the write-ahead log lacks a snapshot or a hard state")
    file, last = records[0]
    # In protobuf a field's last value wins, so appending the field overrides it.
    snapshot = newest[wal.SNAPSHOT] + encode_message({_LOG_SNAPSHOT_INDEX: index})
    state = newest[wal.STATE] + encode_message({_STATE_COMMIT: index})
    snapshot_frame, crc = wal.encode_frame(wal.SNAPSHOT, snapshot, last.crc)
    state_frame, _ = wal.encode_frame(wal.STATE, state, crc)
    return file.name, last.end, snapshot_frame + state_frame


def _replace_raft_snapshot(path: Path, index: int) -> None:
    """Replace the file of a raft snapshot by one with the same members at `index`."""
    old = Message(Message(path.read_bytes()).get_bytes(_FILE_SNAPSHOT))
    # In protobuf a field's last value wins, so appending the index overrides the old one.
    metadata = old.get_bytes(_SNAPSHOT_METADATA) + encode_message({_METADATA_INDEX: index})
    snapshot = encode_message(
        {_SNAPSHOT_DATA: old.get_bytes(_SNAPSHOT_DATA), _SNAPSHOT_METADATA: metadata}
    )
    content = encode_message({_FILE_CRC: wal.crc32c(0, snapshot), _FILE_SNAPSHOT: snapshot})
    term = Message(metadata).get_int(_METADATA_TERM)
    path.unlink()
    write_atomically(path.with_name(f"{term:016x}-{index:016x}.snap"), [content])


def _consistent_index(descriptor: int) -> tuple[int, int]:
    """Return the index of the last entry that a database has applied, and its file offset."""
    for name, value, offset in Reader(descriptor).entries_with_offsets(buckets.META):
        if name == buckets.CONSISTENT_INDEX and len(value) == buckets.NUMBER.size:
            return buckets.NUMBER.unpack(value)[0], offset
    raise damaged_file_error("it has no consistent index")


def _overwrite(descriptor: int, offset: int, content: bytes) -> None:
    if os.pwrite(descriptor, content, offset) != len(content):
        raise OSError("a write was incomplete")
    os.fsync(descriptor)
