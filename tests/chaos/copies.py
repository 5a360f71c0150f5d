"""Reads which writes the data directories, snapshots and backups on a disk hold.

Every value that a client writes is unique and has the form of `VALUE`, so it can be found in etcd's
files without a running etcd.  None of the product's code is used for this.
"""

import json
import mmap
import os
import re
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

VALUE = re.compile(rb"<[a-z]\d+-\d+>")
_ENTRY, _HARD_STATE = 2, 3
"""Types of records in etcd's write-ahead log."""


def value(client: str, number: int) -> str:
    """Return the unique value that a client writes in its request `number`."""
    return f"<{client}-{number}>"


def below(folder: Path) -> Iterator[Path]:
    """Yield every data directory, snapshot, backup and change log below `folder`."""
    for parent, folders, files in os.walk(folder):
        if "member" in folders:
            folders.remove("member")
            yield Path(parent)
        yield from (Path(parent, name) for name in files if name.endswith(".db"))
        yield from (Path(parent, name) for name in folders if name.endswith(".log"))


def values_in(copy: Path) -> frozenset[str]:
    """Return the committed values in a copy.  Its etcd may be running."""
    values: set[bytes] = set()
    # Mesos may delete an old sandbox at any time.
    with suppress(FileNotFoundError):
        if copy.suffix == ".log":
            return frozenset(raw.decode() for raw in _values_in_change_log(copy))
        if copy.is_dir():
            for data in _committed_entries(copy / "member" / "wal"):
                values.update(VALUE.findall(data))
            copy = copy / "member" / "snap" / "db"
        # A database holds only what was applied, even in its free pages.
        values.update(VALUE.findall(copy.read_bytes()))
    return frozenset(raw.decode() for raw in values)


def _values_in_change_log(log: Path) -> Iterator[bytes]:
    """Yield the values in the segments that continue their backup without a gap."""
    reached = json.loads(log.with_suffix(".json").read_text())["revision"]
    segments = ((*map(int, file.name.split("-")[:2]), file) for file in log.glob("[0-9]*.seg"))
    for after, last, file in sorted(segments):
        if after <= reached:
            reached = max(reached, last)
            yield from VALUE.findall(file.read_bytes())


def _committed_entries(wal: Path) -> list[bytes]:
    """Return the data of the write-ahead log's entries, up to its commit index."""
    # Protobuf fields: Record has type 1 and data 3, Entry index 3 and data 4, HardState commit 3.
    entries = {}
    commit = 0
    for file in sorted(wal.glob("*.wal")):
        for record in _records(file):
            if record.get(1) == _ENTRY:
                entry = _fields(record[3])
                entries[entry.get(3, 0)] = entry.get(4, b"")
            elif record.get(1) == _HARD_STATE:
                commit = _fields(record[3]).get(3, 0)
    return [data for index, data in entries.items() if index <= commit]


def _records(file: Path) -> Iterator[dict]:
    """Yield the records of a WAL file, up to the first torn one.

    Each record follows 8 bytes with its length and padding.
    """
    with (
        file.open("rb") as opened,
        suppress(IndexError, ValueError, struct.error),
        mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as log,
    ):
        offset = 0
        while header := struct.unpack_from("<Q", log, offset)[0]:
            size, padding = header & (1 << 56) - 1, header >> 56 & 7
            yield _fields(log[offset + 8 : offset + 8 + size])
            offset += 8 + size + padding


def _fields(message: bytes) -> dict:
    """Return the numbers and byte strings of a protobuf message, by field number."""
    fields, offset = {}, 0
    while offset < len(message):
        tag, offset = _varint(message, offset)
        content, offset = _varint(message, offset)
        if tag & 7 == 2:
            content, offset = message[offset : offset + content], offset + content
        fields[tag >> 3] = content
    return fields


def _varint(data: bytes, offset: int) -> tuple[int, int]:
    """Decode the varint at `offset`, and return it with the offset of the next byte."""
    number = shift = 0
    while data[offset] & 0x80:
        number, shift, offset = number | (data[offset] & 0x7F) << shift, shift + 7, offset + 1
    return number | data[offset] << shift, offset + 1
