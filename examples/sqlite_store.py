"""A record store in a SQLite database, which the schedulers of one machine can share."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from etcdmesos.cluster.state.codec import decode, encode
from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import SaveConflict, SaveUnknown, StoreUnavailable

# The one row of `record` is never deleted, so that no version is used twice.
SCHEMA = (
    "CREATE TABLE IF NOT EXISTS record (id INTEGER PRIMARY KEY, version INTEGER, data BLOB)",
    "CREATE TABLE IF NOT EXISTS archive (id INTEGER PRIMARY KEY, data BLOB)",
    "INSERT OR IGNORE INTO record VALUES (1, 0, NULL)",
)
LOCK_TIMEOUT = 10.0


class SqliteStore:
    """Keeps one cluster's record, and writes it by compare-and-set."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._version = 0
        self._found: int | None = None  # the last version seen, even if it was unreadable
        self._closed = False
        with self._transaction() as database:
            for statement in SCHEMA:
                database.execute(statement)

    def load(self) -> Record | None:
        with self._connection() as database:
            version, data = database.execute("SELECT version, data FROM record").fetchone()
        self._found = version
        record = None if data is None else decode(data)
        self._version = version
        return record

    def save(self, record: Record, /) -> None:
        self._replace(encode(record))

    def delete(self) -> None:
        self._replace(None)

    def put_aside(self) -> str:
        with self._transaction() as database:
            version, data = database.execute("SELECT version, data FROM record").fetchone()
            if data is None:
                raise StoreUnavailable(f"{self._path} has no record to archive")
            if self._found not in (None, version):
                raise SaveConflict(f"another scheduler has changed the record in {self._path}")
            row = database.execute("INSERT INTO archive (data) VALUES (?)", (data,)).lastrowid
            database.execute("UPDATE record SET version = version + 1, data = NULL")
        self._version = version + 1
        return f"row {row} of the table archive"

    def close(self) -> None:
        self._closed = True

    def _replace(self, data: bytes | None) -> None:
        with self._transaction() as database:
            update = "UPDATE record SET version = version + 1, data = ? WHERE version = ?"
            if database.execute(update, (data, self._version)).rowcount == 0:
                raise SaveConflict(f"another scheduler has changed the record in {self._path}")
        self._version = self._found = self._version + 1

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        """An error before the commit writes nothing.  After a failed commit, that is unknown."""
        with self._connection() as database:
            database.execute("PRAGMA synchronous = EXTRA")  # a commit must survive a power cut
            database.execute("BEGIN IMMEDIATE")
            yield database
            try:
                database.commit()
            except sqlite3.Error as error:
                raise SaveUnknown(f"{self._path}: {error}") from error

    @contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        """Connect for each call, because calls come from different threads."""
        if self._closed:
            raise StoreUnavailable("the record store is closed")
        try:
            with closing(sqlite3.connect(self._path, timeout=LOCK_TIMEOUT)) as database:
                yield database
        except sqlite3.Error as error:
            raise StoreUnavailable(f"{self._path}: {error}") from error
