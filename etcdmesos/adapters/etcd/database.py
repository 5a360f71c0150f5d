"""What a snapshot of etcd holds, read from its file: neither an etcd nor a user is needed for it.

A snapshot is etcd's database.  Only what is asked for is read into memory.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from etcdmesos.adapters.etcd.bbolt_reader import Reader
from etcdmesos.adapters.etcd.grpc_call import Message, StreamFailed, varint
from etcdmesos.backups.changes import Users
from etcdmesos.backups.keys import Entry
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.bbolt import NotReadable as NotReadable

# The fields of etcd's KeyValue.
_KEY, _CREATE_REVISION, _MOD_REVISION, _VALUE, _LEASE = 1, 2, 3, 5, 6


class Facts(NamedTuple):
    """The state of a database."""

    revision: int
    compacted: int
    """0 if it was never compacted.  A compaction counts as soon as it is scheduled."""
    users: Users


def facts_in(reader: Reader) -> Facts:
    """Reads a few pages.  Raises NotReadable and OSError."""
    if buckets.KEYS not in reader.buckets:
        raise NotReadable("the file has no keys of etcd 3")
    compactions = (buckets.SCHEDULED_COMPACTION, buckets.FINISHED_COMPACTION)
    meta, auth = dict(reader.entries(buckets.META)), dict(reader.entries(buckets.AUTH))
    compacted = max(buckets.revision_in(meta[name]) if name in meta else 0 for name in compactions)
    last = next(reader.leaves(buckets.KEYS, backwards=True), None)
    newest = buckets.revision_in(bbolt.span(last[1])[1]) if last else 0
    users = Users(
        revision=max(1, int.from_bytes(auth.get(buckets.AUTH_REVISION, b"")[:8], "big")),
        enabled=auth.get(buckets.AUTH_ENABLED) == b"\1",
    )
    # A compaction can remove the newest entry if that is a delete, so it counts as well.
    return Facts(revision=max(1, newest, compacted), compacted=compacted, users=users)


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
            if (key := _key_in(value)).startswith(prefix):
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
        raise bbolt.damaged("a key cannot be read") from None
    return Entry(
        key=fields.text(_KEY),
        value=fields.text(_VALUE),
        lease=fields.number(_LEASE),
        revision=fields.number(_MOD_REVISION),
        created=fields.number(_CREATE_REVISION),
    )


def _key_in(key_value: bytes) -> bytes:
    """The key alone, which comes first; b"" if there is none."""
    if not key_value or key_value[0] != _KEY << 3 | 2:
        return b""
    try:
        size, at = varint(key_value, 1)
    except IndexError:
        raise bbolt.damaged("a key cannot be read") from None
    return key_value[at : at + size]
