"""Reads the keys in an etcd snapshot from its file, without a running etcd or a login.

A snapshot is etcd's database.  Only the requested parts are read into memory.
"""

import sqlite3
from collections.abc import Generator, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path

from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.facts import read_facts
from etcdmesos.adapters.etcd_files.protobuf import Message, StreamFailed, decode_varint
from etcdmesos.backups.keys import Entry
from etcdmesos.etcd import bbolt, buckets
from etcdmesos.etcd.bbolt import NotReadable as NotReadable

# The fields of etcd's KeyValue.
_KEY, _CREATE_REVISION, _MOD_REVISION, _VALUE, _LEASE = 1, 2, 3, 5, 6


class Database(AbstractContextManager["Database"]):
    """A snapshot's file.  Used by one thread, in a `with`."""

    def __init__(self, path: Path) -> None:
        """Open the snapshot at `path`.  Raises NotReadable and OSError."""
        self._file = path.open("rb", buffering=0)
        try:
            self.reader = Reader(self._file.fileno())
            self.facts = read_facts(self.reader)
        except BaseException:
            self._file.close()
            raise

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def newest(self, prefix: bytes) -> Generator[Entry]:
        """Yield the latest version of each key below `prefix`, in key order.

        Raises NotReadable.
        """
        for _, value in live_entries(self.reader, self.facts.revision, prefix, by_key=True):
            # A restore that bumps the revision leaves an entry without a key.
            if (entry := decode_entry(value)).key:
                yield entry


def live_entries(
    reader: Reader, revision: int, prefix: bytes = b"", *, by_key: bool = False
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the newest database entry, as of `revision`, of each key that starts with `prefix`.

    An entry is a name (its encoded revision) and a value (etcd's KeyValue).  Deleted keys are left
    out.  The order is by revision, or by key with `by_key`.  Raises NotReadable and OSError.
    """

    def changes() -> Iterator[tuple[bytes, bytes, int, int]]:
        """Yield the key, bbolt name, file offset and size of each matching change."""
        end = buckets.first_key_of_revision(revision + 1)
        for name, value, offset in reader.entries_with_offsets(buckets.KEYS):
            if name >= end:
                return
            if (key := decode_key(value)).startswith(prefix):
                yield key, name, offset, len(value)

    with scratch_table("newest (key BLOB PRIMARY KEY, name, at, size)") as index:
        index.executemany("REPLACE INTO newest VALUES (?, ?, ?, ?)", changes())
        for name, offset, size in index.execute(
            "SELECT name, at, size FROM newest ORDER BY key"
            if by_key
            else "SELECT name, at, size FROM newest ORDER BY name"
        ):
            if not buckets.is_delete(name):
                yield name, reader.read(offset, size)


@contextmanager
def scratch_table(definition: str) -> Iterator[sqlite3.Connection]:
    """Yield a temporary SQLite database with one table, for data too large for memory.

    Raises OSError.
    """
    try:
        # With an empty file name, SQLite uses a temporary file and deletes it on closing.
        with closing(sqlite3.connect("", isolation_level=None)) as connection:
            connection.execute(f"CREATE TABLE {definition} WITHOUT ROWID")
            connection.execute("BEGIN")
            yield connection
    except sqlite3.OperationalError as error:
        raise OSError(f"a temporary file cannot be written: {error}") from error


def decode_entry(key_value: bytes) -> Entry:
    """Decode etcd's KeyValue message.  Raises NotReadable."""
    try:
        fields = Message(key_value)
    except StreamFailed:
        raise bbolt.damaged_file_error("a key cannot be read") from None
    return Entry(
        key=fields.get_bytes(_KEY),
        value=fields.get_bytes(_VALUE),
        lease=fields.get_int(_LEASE),
        revision=fields.get_int(_MOD_REVISION),
        created=fields.get_int(_CREATE_REVISION),
    )


def decode_key(key_value: bytes) -> bytes:
    """Decode only the key of a KeyValue, which is its first field.  Returns b"" if it has none."""
    # The first byte must be the key's protobuf tag: its field number, and wire type 2 (bytes).
    if not key_value or key_value[0] != _KEY << 3 | 2:
        return b""
    try:
        size, offset = decode_varint(key_value, 1)
    except IndexError:
        raise bbolt.damaged_file_error("a key cannot be read") from None
    return key_value[offset : offset + size]
