"""Reads which writes the data directories, snapshots and backups on a disk hold.

Every value that a client writes is unique and has the form of `VALUE`, so it can be found in etcd's
files without a running etcd.  None of the product's code is used for this.
"""

from __future__ import annotations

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
    """The value of a client's request with this number."""
    return f"<{client}-{number}>"


def below(folder: Path) -> Iterator[Path]:
    """Every data directory, every snapshot or backup file, and every backup's change log."""
    for parent, folders, files in os.walk(folder):
        if "member" in folders:
            folders.remove("member")
            yield Path(parent)
        yield from (Path(parent, name) for name in files if name.endswith(".db"))
        yield from (Path(parent, name) for name in folders if name.endswith(".log"))


def values_in(copy: Path) -> frozenset[str]:
    """The values that a copy holds as committed.  Its etcd may be running."""
    found: set[bytes] = set()
    # Mesos may delete an old sandbox at any time.
    with suppress(FileNotFoundError):
        if copy.suffix == ".log":
            return frozenset(one.decode() for one in _logged(copy))
        if copy.is_dir():
            for data in _committed(copy / "member" / "wal"):
                found.update(VALUE.findall(data))
            copy = copy / "member" / "snap" / "db"
        # A database holds only what was applied, even in its free pages.
        found.update(VALUE.findall(copy.read_bytes()))
    return frozenset(one.decode() for one in found)


def _logged(log: Path) -> Iterator[bytes]:
    """The values in the segments that continue their backup without a gap."""
    reached = json.loads(log.with_suffix(".json").read_text())["revision"]
    named = ((*map(int, file.name.split("-")[:2]), file) for file in log.glob("[0-9]*.seg"))
    for after, last, file in sorted(named):
        if after <= reached:
            reached = max(reached, last)
            yield from VALUE.findall(file.read_bytes())


def _committed(wal: Path) -> list[bytes]:
    """The data of the log's entries up to its commit index."""
    entries, commit = {}, 0
    for file in sorted(wal.glob("*.wal")):
        for record in _records(file):
            if record.get(1) == _ENTRY:
                entry = _fields(record[3])
                entries[entry.get(3, 0)] = entry.get(4, b"")
            elif record.get(1) == _HARD_STATE:
                commit = _fields(record[3]).get(3, 0)
    return [data for index, data in entries.items() if index <= commit]


def _records(file: Path) -> Iterator[dict]:
    """Each record follows 8 bytes with its length and padding.  A torn record ends the file."""
    with (
        file.open("rb") as opened,
        suppress(IndexError, ValueError, struct.error),
        mmap.mmap(opened.fileno(), 0, access=mmap.ACCESS_READ) as log,
    ):
        at = 0
        while header := struct.unpack_from("<Q", log, at)[0]:
            size, padding = header & (1 << 56) - 1, header >> 56 & 7
            yield _fields(log[at + 8 : at + 8 + size])
            at += 8 + size + padding


def _fields(message: bytes) -> dict:
    """The numbers and byte strings of a protobuf message, by field number."""
    found, at = {}, 0
    while at < len(message):
        tag, at = _varint(message, at)
        content, at = _varint(message, at)
        if tag & 7 == 2:
            content, at = message[at : at + content], at + content
        found[tag >> 3] = content
    return found


def _varint(data: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    while data[at] & 0x80:
        number, shift, at = number | (data[at] & 0x7F) << shift, shift + 7, at + 1
    return number | data[at] << shift, at + 1
