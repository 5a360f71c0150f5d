"""The keys in a snapshot of etcd, read from its file: neither an etcd nor a user is needed for it.

A snapshot is etcd's database.  In its bucket `key` each change of a key is an entry, by revision.
Only what is asked for is read into memory.
"""

from __future__ import annotations

import mmap
import sqlite3
import struct
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing
from pathlib import Path
from typing import NamedTuple

from etcdmesos.adapters.etcd.grpc_call import varint
from etcdmesos.backups.keys import Entry
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd import bbolt

_KEYS = b"key"

# The fields of etcd's KeyValue.
_KEY, _CREATE_REVISION, _MOD_REVISION, _VALUE, _LEASE = 1, 2, 3, 5, 6
_REVISION_BYTES = 17
"""Of an entry's name; one of a deletion is longer by a mark."""


class NotReadable(EtcdMesosError):
    """The file is no snapshot of etcd, or it is damaged."""


class _Place(NamedTuple):
    """Where something is in the file."""

    at: int
    size: int


class Database(AbstractContextManager["Database"]):
    """A snapshot's file.  Used by one thread, in a `with`."""

    def __init__(self, path: Path) -> None:
        """Raises NotReadable, and OSError."""
        with path.open("rb") as file:
            try:
                self._file = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
            except ValueError:
                raise NotReadable("the file is empty") from None
        try:
            self._page_size, self._root = self._meta()
        except BaseException:
            self._file.close()
            raise

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def newest(self, prefix: bytes) -> Iterator[Entry]:
        """The keys below `prefix` as they were last, in their order.  Raises NotReadable.

        Which entry is a key's last is noted in a temporary file of SQLite's, and not in memory.
        """
        with closing(sqlite3.connect("", isolation_level=None)) as index:
            index.execute("CREATE TABLE newest (key BLOB PRIMARY KEY, at, size) WITHOUT ROWID")
            index.execute("BEGIN")
            for deleted, key, place in self._changes(prefix):
                if deleted:
                    index.execute("DELETE FROM newest WHERE key = ?", (key,))
                else:
                    index.execute("REPLACE INTO newest VALUES (?, ?, ?)", (key, *place))
            for at, size in index.execute("SELECT at, size FROM newest ORDER BY key"):
                yield self._entry(_Place(at, size))

    def _changes(self, prefix: bytes) -> Iterator[tuple[bool, bytes, _Place]]:
        """Each change of a key below `prefix`, oldest first: whether it was deleted, and where the
        change is."""
        try:
            for name, place in self._elements(self._bucket(_KEYS), bbolt.DEEPEST):
                key = self._key_at(place)
                # Restored with raised revisions, etcd has an entry without a key.
                if key and key.startswith(prefix):
                    yield name.size > _REVISION_BYTES, key, place
        except (struct.error, IndexError) as error:
            raise NotReadable("the file is damaged") from error

    # The tree

    def _meta(self) -> tuple[int, int]:
        """The size of its pages, and the first page of the root bucket."""
        try:
            magic, version, page_size, _, root, *_ = bbolt.META.unpack_from(
                self._file, bbolt.PAGE.size
            )
        except struct.error:
            magic = 0
        if magic != bbolt.MAGIC:
            raise NotReadable("the file is no snapshot of etcd")
        if version != bbolt.VERSION:
            raise NotReadable(f"the file has an unknown format, version {version}")
        return page_size, root

    def _bucket(self, name: bytes) -> int:
        """Where the first page of that bucket is."""
        for key, value in self._elements(self._root * self._page_size, bbolt.DEEPEST):
            if self._bytes(key) == name:
                page, _ = bbolt.BUCKET.unpack_from(self._file, value.at)
                return int(page) * self._page_size if page else value.at + bbolt.BUCKET.size
        raise NotReadable("the file has no keys of etcd 3")

    def _elements(self, page: int, levels: int) -> Iterator[tuple[_Place, _Place]]:
        """The names and values below the page that begins there, in order."""
        _, kind, count, _ = bbolt.PAGE.unpack_from(self._file, page)
        if not levels or kind not in (bbolt.IS_BRANCH, bbolt.IS_LEAF):
            raise NotReadable("the file is damaged")
        first = page + bbolt.PAGE.size
        for at in range(first, first + count * bbolt.LEAF.size, bbolt.LEAF.size):
            if kind == bbolt.IS_BRANCH:
                _, _, below = bbolt.BRANCH.unpack_from(self._file, at)
                yield from self._elements(below * self._page_size, levels - 1)
            else:
                _, key, key_size, value_size = bbolt.LEAF.unpack_from(self._file, at)
                yield _Place(at + key, key_size), _Place(at + key + key_size, value_size)

    def _bytes(self, place: _Place) -> bytes:
        found = self._file[place.at : place.at + place.size]
        if len(found) != place.size:
            raise NotReadable("the file is damaged: it ends too early")
        return found

    # A KeyValue

    def _key_at(self, place: _Place) -> bytes:
        """The key alone, which comes first; b"" if there is none."""
        if not place.size or self._file[place.at] != _KEY << 3 | 2:
            return b""
        size, at = varint(self._file, place.at + 1)
        return self._bytes(_Place(at, size))

    def _entry(self, place: _Place) -> Entry:
        """Raises NotReadable."""
        message = self._bytes(place)
        numbers, texts, at = {}, {}, 0
        try:
            while at < len(message):
                tag, at = varint(message, at)
                value, at = varint(message, at)
                if tag & 7 == 2:
                    texts[tag >> 3] = message[at : at + value]
                    at += value
                else:
                    numbers[tag >> 3] = value
        except IndexError:
            raise NotReadable("the file is damaged") from None
        return Entry(
            key=texts.get(_KEY, b""),
            value=texts.get(_VALUE, b""),
            lease=numbers.get(_LEASE, 0),
            revision=numbers.get(_MOD_REVISION, 0),
            created=numbers.get(_CREATE_REVISION, 0),
        )
