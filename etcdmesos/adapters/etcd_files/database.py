"""What a snapshot of etcd holds, read from its file: neither an etcd nor a user is needed for it.

A snapshot is etcd's database.  Only what is asked for is read into memory.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.facts import facts_in
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, varint
from etcdmesos.backups.keys import Entry
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.bbolt import NotReadable as NotReadable

# The fields of etcd's KeyValue.
_KEY, _CREATE_REVISION, _MOD_REVISION, _VALUE, _LEASE = 1, 2, 3, 5, 6


class Database(AbstractContextManager["Database"]):
    """A snapshot's file.  Used by one thread, in a `with`."""

    def __init__(self, path: Path) -> None:
        """Raises NotReadable, and OSError."""
        self._file = path.open("rb", buffering=0)
        try:
            self.reader = Reader(self._file.fileno())
            self.facts = facts_in(self.reader)
        except BaseException:
            self._file.close()
            raise

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def newest(self, prefix: bytes) -> Iterator[Entry]:
        """The keys below `prefix` as they were last, in their order.  Raises NotReadable."""
        for _, value in live_entries(self.reader, self.facts.revision, prefix, by_key=True):
            # Restored with raised revisions, etcd has an entry without a key.
            if (entry := entry_in(value)).key:
                yield entry


def live_entries(
    reader: Reader, revision: int, prefix: bytes = b"", *, by_key: bool = False
) -> Iterator[tuple[bytes, bytes]]:
    """The name and value of the last entry of each key below `prefix` that exists at `revision`.

    They come in the order of their names, or of their keys.  Raises NotReadable and OSError.
    """

    def changes() -> Iterator[tuple[bytes, bytes, int, int]]:
        end = buckets.first_name(revision + 1)
        for name, value, at in reader.placed_entries(buckets.KEYS):
            if name >= end:
                return
            if (key := key_in(value)).startswith(prefix):
                yield key, name, at, len(value)

    with scratch_table("newest (key BLOB PRIMARY KEY, name, at, size)") as index:
        index.executemany("REPLACE INTO newest VALUES (?, ?, ?, ?)", changes())
        for name, at, size in index.execute(
            "SELECT name, at, size FROM newest ORDER BY key"
            if by_key
            else "SELECT name, at, size FROM newest ORDER BY name"
        ):
            if not buckets.is_delete(name):
                yield name, reader.read(at, size)


@contextmanager
def scratch_table(definition: str) -> Iterator[sqlite3.Connection]:
    """A table in a temporary file of SQLite's, for what may not fit in memory.  Raises OSError."""
    try:
        with closing(sqlite3.connect("", isolation_level=None)) as connection:
            connection.execute(f"CREATE TABLE {definition} WITHOUT ROWID")
            connection.execute("BEGIN")
            yield connection
    except sqlite3.OperationalError as error:
        raise OSError(f"a temporary file cannot be written: {error}") from error


def entry_in(key_value: bytes) -> Entry:
    """Raises NotReadable."""
    try:
        fields = Message(key_value)
    except StreamFailed:
        raise bbolt.damaged_file_error("a key cannot be read") from None
    return Entry(
        key=fields.text(_KEY),
        value=fields.text(_VALUE),
        lease=fields.number(_LEASE),
        revision=fields.number(_MOD_REVISION),
        created=fields.number(_CREATE_REVISION),
    )


def key_in(key_value: bytes) -> bytes:
    """The key alone, which comes first; b"" if there is none."""
    if not key_value or key_value[0] != _KEY << 3 | 2:
        return b""
    try:
        size, at = varint(key_value, 1)
    except IndexError:
        raise bbolt.damaged_file_error("a key cannot be read") from None
    return key_value[at : at + size]
