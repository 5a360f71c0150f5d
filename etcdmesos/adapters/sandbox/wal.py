"""The format of etcd's write-ahead log (server/storage/wal), and where a log ends.

A log is a series of files of frames.  A frame has an 8-byte little-endian length, and a protobuf
record of type, CRC and data.  The length is in the lowest 56 bits.  If the highest bit is set, the
three above bit 56 count the bytes of padding.  Each CRC covers the data of all records so far.
Every file begins with metadata and, except for the first, with raft's hard state.

CRCs are checked only to find a torn write.  etcd checks the others when it starts.
"""

from __future__ import annotations

import mmap
import os
import struct
from array import array
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import NamedTuple

from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, encoded
from etcdmesos.errors import EtcdMesosError
from etcdmesos.executor.model import LogEnd

FOLDER = "member/wal"
"""In a data directory."""
METADATA, ENTRY, STATE, SNAPSHOT = 1, 2, 3, 5
"""Types of records."""
_LENGTH = struct.Struct("<Q")
_SIZE_BITS = (1 << 56) - 1
_SECTOR = 512
_HEAD_BYTES = 4096
"""The metadata is within this many bytes from the start of each file."""

Content = mmap.mmap | bytes


class UnreadableLog(EtcdMesosError):
    """There is no log, or not one of etcd's; the text says why in one line."""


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
    position: int
    """Its raft index."""
    data: bytes


def read_log_end(data_directory: Path) -> LogEnd:
    """The end of the log in a data directory that no etcd has open.  Raises UnreadableLog."""
    state: Message | None = None
    last: Entry | None = None
    ends = [(0, 0)]
    with _reading(FOLDER):
        for _, record in backwards(data_directory):
            if record.kind == STATE and state is None:
                state = Message(record.data)
            elif record.kind == ENTRY and last is None:
                last = entry_in(record)
                ends.append((last.term, last.position))
            elif record.kind == SNAPSHOT and state is not None:
                # A snapshot from the leader replaces the log, once a hard state has committed it.
                snapshot = Message(record.data)
                if snapshot.number(1) <= state.number(3):
                    ends.append((snapshot.number(2), snapshot.number(1)))
            if state is not None and last is not None:
                break
    if state is None:
        raise UnreadableLog("the write-ahead log has no hard state")
    last_term, last_index = max(ends)
    member_id, cluster_id = read_ids(data_directory)
    return LogEnd(
        term=state.number(1),
        commit_index=state.number(3),
        last_term=last_term,
        last_index=last_index,
        cluster_id=cluster_id,
        member_id=member_id,
    )


def read_ids(data_directory: Path) -> tuple[str, str]:
    """The IDs of the member and of its cluster.  etcd may run meanwhile.  Raises UnreadableLog."""
    for file in reversed(files_of(data_directory)):
        with _reading(file.name), open(file, "rb") as log:
            head = log.read(_HEAD_BYTES)
            for kind, at in frames(head):
                if kind == METADATA:
                    ids = Message(record_at(head, at).data)
                    return f"{ids.number(1):016x}", f"{ids.number(2):016x}"
    raise UnreadableLog("the write-ahead log has no metadata")


def files_of(data_directory: Path) -> list[Path]:
    """The files of the log, oldest first.  Raises UnreadableLog."""
    if files := sorted((data_directory / FOLDER).glob("*.wal")):
        return files
    raise UnreadableLog("there is no write-ahead log")


def backwards(data_directory: Path) -> Iterator[tuple[Path, Record]]:
    """The records that etcd would keep, newest first, with their files.  Raises UnreadableLog."""
    files = files_of(data_directory)
    for file in reversed(files):
        with opened(file) as log:
            offsets = array("Q", (at for _, at in frames(log)))
            if file == files[-1]:
                del offsets[_first_torn(log, offsets) :]
            for at in reversed(offsets):
                yield file, record_at(log, at)


@contextmanager
def opened(path: Path) -> Iterator[Content]:
    """A file's content.  Errors in reading or parsing it are raised as UnreadableLog."""
    with _reading(path.name), open(path, "rb") as file:
        if os.fstat(file.fileno()).st_size == 0:
            yield b""  # an empty file cannot be mapped
            return
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            yield content


@contextmanager
def _reading(name: str) -> Iterator[None]:
    try:
        yield
    except StreamFailed:
        raise UnreadableLog(f"{name}: a record is damaged") from None
    except (OSError, ValueError, IndexError) as error:
        raise UnreadableLog(f"{name}: {error}") from error


def frames(log: Content) -> Iterator[tuple[int, int]]:
    """The type and the offset of each record.  Raises ValueError."""
    at = _LENGTH.size
    while at < len(log):
        size, end = _extent(log, at)
        # After a crash, the length may be on the disk without the next sector.
        if size == 0 or log[at] == 0:
            return
        # Types below 128 are one byte, and the type comes first.
        if log[at] != 0x08:
            raise ValueError(f"no record at offset {at}")
        if end > len(log):
            return
        yield log[at + 1], at
        at = end + _LENGTH.size


def _extent(log: Content, at: int) -> tuple[int, int]:
    """The size of the record at this offset, and where its padding ends."""
    (length,) = _LENGTH.unpack_from(log, at - _LENGTH.size)
    size = length & _SIZE_BITS
    return size, at + size + (length >> 56 & 7 if length >> 63 else 0)


def record_at(log: Content, at: int) -> Record:
    """Raises StreamFailed."""
    size, end = _extent(log, at)
    fields = Message(log[at : at + size])
    return Record(fields.number(1), fields.number(2), fields.text(3), end)


def entry_in(record: Record) -> Entry:
    """Raises StreamFailed."""
    fields = Message(record.data)
    return Entry(fields.number(1), fields.number(2), fields.number(3), fields.text(4))


def _first_torn(log: Content, offsets: Sequence[int]) -> int:
    """How many records precede the first torn one.

    etcd syncs after each batch of entries and its hard state.  So only the last batch can be torn,
    and the hard states around it.
    """
    first = len(offsets)
    for entries in (False, True, False):
        while first > 1 and (log[offsets[first - 1] + 1] == ENTRY) == entries:
            first -= 1
    torn = (n for n in range(first, len(offsets)) if _is_torn(log, offsets[n], offsets[n - 1]))
    return next(torn, len(offsets))


def _is_torn(log: Content, at: int, previous: int) -> bool:
    """etcd's rule: the record is invalid, and one of its sectors has only zeros."""
    _, end = _extent(log, at)
    sectors = range(at - at % _SECTOR, end, _SECTOR)
    if all(any(log[max(at, start) : min(end, start + _SECTOR)]) for start in sectors):
        return False
    try:
        record = record_at(log, at)
    except StreamFailed:
        return True
    return record.crc != crc32c(record_at(log, previous).crc, record.data)


def framed(kind: int, data: bytes, previous_crc: int) -> tuple[bytes, int]:
    """A new frame, and its CRC."""
    crc = crc32c(previous_crc, data)
    record = encoded({1: kind, 2: crc, 3: data})
    padding = -len(record) % 8
    length = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return _LENGTH.pack(length) + record + bytes(padding), crc


def crc32c(previous: int, data: bytes) -> int:
    """CRC-32C, which the standard library lacks.  It takes about 0.1 s per MiB."""
    table, crc = _crc_table(), previous ^ 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


@cache
def _crc_table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [crc >> 1 ^ (0x82F63B78 if crc & 1 else 0) for crc in table]
    return table
