"""The format of etcd's write-ahead log (server/storage/wal), and where a log ends.

A log is a series of files of frames.  A frame has an 8-byte little-endian length, and a protobuf
record of type, CRC and data.  The length is in the lowest 56 bits.  If the highest bit is set, the
three above bit 56 count the bytes of padding.  Each CRC covers the data of all records so far.
Every file begins with metadata and, except for the first, with raft's hard state.

CRCs are checked only to find a torn write.  etcd checks the others when it starts.  A tail
that etcd would cut off must never count as damage, or an intact member would stay down.
"""

import mmap
import os
import struct
from array import array
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from etcdmesos.adapters.etcd_files.protobuf import (
    Message,
    StreamFailed,
    decode_varint,
    encode_message,
)
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.model import LogEnd

FOLDER = "member/wal"
"""The log's path within a data directory."""
METADATA, ENTRY, STATE, SNAPSHOT = 1, 2, 3, 5
"""Types of records."""
REQUEST, MEMBERSHIP_CHANGE = 0, 1
"""Raft entry types: EntryNormal and EntryConfChange."""
ADD_VOTER, REMOVE_MEMBER, UPDATE_MEMBER, ADD_LEARNER = 0, 1, 2, 3
"""Types of membership changes."""
# Protobuf field numbers of raftpb.HardState and walpb.Snapshot.
_STATE_TERM, _STATE_COMMIT = 1, 3
_SNAPSHOT_INDEX, _SNAPSHOT_TERM = 1, 2
_LENGTH = struct.Struct("<Q")
_SIZE_MASK = (1 << 56) - 1
_SECTOR_BYTES = 512
_HEAD_BYTES = 4096
"""The metadata is within this many bytes from the start of each file."""

Content = mmap.mmap | bytes


class UnreadableLog(EtcdMesosError):
    """The write-ahead log is missing or damaged.  The one-line message says why."""


class Record(NamedTuple):
    """One record of a file."""

    kind: int
    crc: int
    data: bytes
    end: int
    """The offset of the next frame."""


class Entry(NamedTuple):
    """A raft entry.  The fields are in the order of their protobuf numbers."""

    kind: int
    term: int
    raft_index: int
    """The entry's raft index."""
    data: bytes


def read_log_end(data_directory: Path) -> LogEnd:
    """Return the hard state and last log position of a stopped etcd.  Raises UnreadableLog."""
    state: Message | None = None
    last_entry: Entry | None = None
    # The candidates for the log's last (term, index).
    ends = [(0, 0)]
    with _translate_errors(FOLDER):
        for _, record in read_backwards(data_directory):
            if record.kind == STATE and state is None:
                state = Message(record.data)
            elif record.kind == ENTRY and last_entry is None:
                last_entry = parse_entry(record)
                ends.append((last_entry.term, last_entry.raft_index))
            elif record.kind == SNAPSHOT and state is not None:
                # A snapshot from the leader replaces the log, once a hard state has committed it.
                snapshot = Message(record.data)
                if snapshot.get_int(_SNAPSHOT_INDEX) <= state.get_int(_STATE_COMMIT):
                    ends.append(
                        (snapshot.get_int(_SNAPSHOT_TERM), snapshot.get_int(_SNAPSHOT_INDEX))
                    )
            if state is not None and last_entry is not None:
                break
    if state is None:
        raise UnreadableLog("the write-ahead log has no hard state")
    last_term, last_index = max(ends)
    member_id, cluster_id = read_ids(data_directory)
    return LogEnd(
        term=state.get_int(_STATE_TERM),
        commit_index=state.get_int(_STATE_COMMIT),
        last_term=last_term,
        last_index=last_index,
        cluster_id=cluster_id,
        member_id=member_id,
    )


def read_ids(data_directory: Path) -> tuple[str, str]:
    """Return the member id and the cluster id.  Safe while etcd runs.  Raises UnreadableLog."""
    for file in reversed(log_files(data_directory)):
        with _translate_errors(file.name), open(file, "rb") as log:
            head = log.read(_HEAD_BYTES)
            for kind, offset in frames(head):
                if kind == METADATA:
                    ids = Message(record_at(head, offset).data)
                    # In etcd's protobuf Metadata, field 1 is NodeID and field 2 is ClusterID.
                    return f"{ids.get_int(1):016x}", f"{ids.get_int(2):016x}"
    raise UnreadableLog("the write-ahead log has no metadata")


def log_files(data_directory: Path) -> list[Path]:
    """Return the files of the log, oldest first.  Raises UnreadableLog."""
    if files := sorted((data_directory / FOLDER).glob("*.wal")):
        return files
    raise UnreadableLog("there is no write-ahead log")


def read_backwards(data_directory: Path) -> Iterator[tuple[Path, Record]]:
    """Yield (file, record), newest first, skipping a torn tail as etcd does.

    Raises UnreadableLog.
    """
    files = log_files(data_directory)
    for file in reversed(files):
        with map_file(file) as log:
            for offset in reversed(record_offsets(log, is_newest=file == files[-1])):
                yield file, record_at(log, offset)


def entries_backwards(data_directory: Path, *, last: int, after: int) -> Iterator[Entry]:
    """Yield the entries from index `last` down to the one above `after`.  Skip overwritten ones."""
    next_index = last
    for _, record in read_backwards(data_directory):
        if next_index <= after:
            return
        if record.kind == ENTRY and (entry := parse_entry(record)).raft_index == next_index:
            yield entry
            next_index -= 1


@contextmanager
def map_file(path: Path) -> Iterator[Content]:
    """Map a file into memory.  Errors in reading or parsing it are raised as UnreadableLog."""
    with _translate_errors(path.name), open(path, "rb") as file:
        if os.fstat(file.fileno()).st_size == 0:
            yield b""  # an empty file cannot be mapped
            return
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            yield content


@contextmanager
def _translate_errors(name: str) -> Iterator[None]:
    try:
        yield
    except StreamFailed:
        raise UnreadableLog(f"{name}: a record is damaged") from None
    except (OSError, ValueError, IndexError) as error:
        raise UnreadableLog(f"{name}: {error}") from error


def frames(log: Content) -> Iterator[tuple[int, int]]:
    """Yield the type and the offset of each record.  Raises ValueError."""
    offset = _LENGTH.size
    while offset < len(log):
        size, end = _record_extent(log, offset)
        # After a crash, the length may be on the disk without the next sector.
        if size == 0 or log[offset] == 0:
            return
        # A record starts with 0x08, the protobuf tag of its type.
        if log[offset] != 0x08:
            raise ValueError(f"no record at offset {offset}")
        if end > len(log) or offset + 1 == len(log):
            return
        yield kind_at(log, offset), offset
        offset = end + _LENGTH.size


def kind_at(log: Content, offset: int) -> int:
    """Return the type of the record at `offset`, which is its second byte."""
    return log[offset + 1]


def _record_extent(log: Content, offset: int) -> tuple[int, int]:
    """Return the size of the record at `offset`, and the offset at which its padding ends."""
    (length,) = _LENGTH.unpack_from(log, offset - _LENGTH.size)
    size = length & _SIZE_MASK
    # If the top bit of the length is set, bits 56 to 58 hold the number of padding bytes.
    padding = (length >> 56) & 0b111 if length >> 63 else 0
    return size, offset + size + padding


def record_at(log: Content, offset: int) -> Record:
    """Parse the type, CRC and data (fields 1 to 3) at `offset`.  Raises StreamFailed."""
    size, end = _record_extent(log, offset)
    fields = Message(log[offset : offset + size])
    return Record(fields.get_int(1), fields.get_int(2), fields.get_bytes(3), end)


def parse_entry(record: Record) -> Entry:
    """Parse a raft entry's type, term, index and data (fields 1 to 4).  Raises StreamFailed."""
    fields = Message(record.data)
    return Entry(fields.get_int(1), fields.get_int(2), fields.get_int(3), fields.get_bytes(4))


def record_offsets(log: Content, *, is_newest: bool) -> Sequence[int]:
    """Return the offset of each record.  Only the newest file can have a torn tail to skip.

    Raises ValueError and StreamFailed.
    """
    if not is_newest:
        return array("Q", (offset for _, offset in frames(log)))
    offsets = array("Q")
    try:
        for _, offset in frames(log):
            offsets.append(offset)
        return offsets[: _first_torn(log, offsets, _start_of_last_batch(log, offsets))]
    except ValueError, StreamFailed:
        # etcd stops at the first torn record, and never sees the garbage after it.
        intact = _first_torn(log, offsets, 1)
        if intact == len(offsets) and not _is_followed_by_torn_frame(log, offsets):
            raise
        if _has_synced_writes_after(log, offsets[:intact]):
            raise
        return offsets[:intact]


def _has_synced_writes_after(log: Content, offsets: Sequence[int]) -> bool:
    """Return whether the garbage after these records is in the middle of the log, and no tail.

    etcd would cut off committed entries there, and then stall.  The proof is a later hard state
    that commits such entries, followed by an entry, which etcd writes only after a sync.
    """
    entries = (record_at(log, o) for o in reversed(offsets) if kind_at(log, o) == ENTRY)
    last_index = next((parse_entry(entry).raft_index for entry in entries), 0)
    offset = offsets[-1]
    while (offset := log.find(bytes((0x08, STATE)), offset + 1)) != -1:
        if _record_extent(log, offset)[1] + _LENGTH.size >= len(log):
            continue
        with suppress(StreamFailed, IndexError):  # the bytes only resemble a record
            state = record_at(log, offset)
            following = state.end + _LENGTH.size
            commits_more = Message(state.data).get_int(_STATE_COMMIT) > last_index
            is_entry = kind_at(log, following) == ENTRY
            if commits_more and is_entry and _has_valid_crc(log, following, offset):
                return True
    return False


def _start_of_last_batch(log: Content, offsets: Sequence[int]) -> int:
    """Return the position in `offsets` from which a power cut can have torn the records.

    etcd syncs after each batch of entries and its hard state.  So only the last batch can be torn,
    and the hard states around it.
    """

    def is_entry(position: int) -> bool:
        return kind_at(log, offsets[position]) == ENTRY

    # Step back, but never to record 0: checking a record needs the previous record's CRC.
    first = len(offsets)
    while first > 1 and not is_entry(first - 1):  # the records after the last batch
        first -= 1
    while first > 1 and is_entry(first - 1):  # the last batch
        first -= 1
    while first > 1 and not is_entry(first - 1):  # the records between it and the previous batch
        first -= 1
    return first


def _first_torn(log: Content, offsets: Sequence[int], start: int) -> int:
    """Return the position of the first torn record from `start` on, or else the records' count.

    Raises StreamFailed if it meets a record that is neither torn nor readable.
    """
    for position in range(start, len(offsets)):
        offset = offsets[position]
        if not _looks_unfinished(log, offset):
            Message(record_at(log, offset).data)
        elif not _has_valid_crc(log, offset, offsets[position - 1]):
            return position
    return len(offsets)


def _is_followed_by_torn_frame(log: Content, offsets: Sequence[int]) -> bool:
    """Return whether etcd would take the garbage after these records for a torn write.

    It does not if the garbage begins within the last record.
    """
    if len(offsets) < 2 or not _has_valid_crc(log, offsets[-1], offsets[-2]):
        return False
    _, end = _record_extent(log, offsets[-1])
    return _looks_unfinished(log, end + _LENGTH.size)


def _has_valid_crc(log: Content, offset: int, previous_offset: int) -> bool:
    try:
        record = record_at(log, offset)
    except StreamFailed:
        return False
    return record.crc == crc32c(record_at(log, previous_offset).crc, record.data)


def _looks_unfinished(log: Content, offset: int) -> bool:
    """Return whether etcd cuts the log off at this record if it is invalid, instead of exiting."""
    size, end = _record_extent(log, offset)
    if end > len(log):
        return True
    sectors = range(offset - offset % _SECTOR_BYTES, end, _SECTOR_BYTES)
    parts = (log[max(offset, start) : min(end, start + _SECTOR_BYTES)] for start in sectors)
    has_zeroed_sector = not all(any(part) for part in parts)
    return has_zeroed_sector or _ends_within_a_field(log[offset : offset + size])


def _ends_within_a_field(record: bytes) -> bool:
    """Return whether Go's protobuf may report "unexpected EOF", as for a file that is cut off."""
    offset = 0
    try:
        while offset < len(record):
            tag, offset = decode_varint(record, offset)
            match tag & 7:  # the wire type
                case 0:
                    _, offset = decode_varint(record, offset)
                case 1:
                    offset += 8
                case 2:
                    size, offset = decode_varint(record, offset)
                    offset += size
                case 3:  # a group, whose end Go searches
                    return True
                case 5:
                    offset += 4
                case _:
                    return False
    except IndexError:
        return True
    return offset > len(record)


def encode_frame(kind: int, data: bytes, previous_crc: int) -> tuple[bytes, int]:
    """Return a new frame and its CRC, which continues from `previous_crc`."""
    crc = crc32c(previous_crc, data)
    record = encode_message({1: kind, 2: crc, 3: data})
    # Pad to 8 bytes.  The length's top byte then has its high bit set, and counts the padding.
    padding = -len(record) % 8
    length = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return _LENGTH.pack(length) + record + bytes(padding), crc


def crc32c(previous: int, data: bytes) -> int:
    """Compute CRC-32C, which the standard library lacks.  It takes about 0.1 s per MiB."""
    table = _crc_table()
    crc = previous ^ 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


@cache
def _crc_table() -> list[int]:
    """Return the lookup table for CRC-32C, whose reversed polynomial is 0x82F63B78."""
    table = list(range(256))
    for _ in range(8):
        table = [crc >> 1 ^ (0x82F63B78 if crc & 1 else 0) for crc in table]
    return table
