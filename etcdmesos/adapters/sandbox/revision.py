"""The revision of a member's database, read from its file while etcd runs or while it is down.

Only a few pages are read.  They are not mapped into memory, because a read error of a mapped file
would kill the executor.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from pathlib import Path

from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd import bbolt

_REVISION = struct.Struct(">Q")
_NAME_BYTES_MAX = 64
_COMPACTIONS = (b"scheduledCompactRev", b"finishedCompactRev")
_ATTEMPTS = 5


class UnreadableDatabase(EtcdMesosError):
    """The database is missing or damaged, or it changed during every attempt to read it."""


def read_revision(data_directory: Path) -> int:
    """The revision of the last committed transaction.  The write-ahead log may have newer writes.

    Raises UnreadableDatabase.
    """
    try:
        with open(data_directory / "member/snap/db", "rb") as file:
            for _ in range(_ATTEMPTS):
                tree = _Tree(file.fileno())
                revision = tree.revision()
                # bbolt reuses the pages of a transaction only after it has committed another.
                if _Tree(file.fileno()).transaction == tree.transaction:
                    return revision
    except (OSError, OverflowError, ValueError, struct.error) as error:
        raise UnreadableDatabase(f"the database cannot be read: {error}") from error
    raise UnreadableDatabase("the database changed while it was read")


class _Tree:
    """The last committed transaction.  Raises OSError, OverflowError, ValueError, struct.error."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        first = self._unpack(bbolt.META, bbolt.PAGE.size)
        self._page_size = first[2]
        metas = (first, self._unpack(bbolt.META, self._page_size + bbolt.PAGE.size))
        if any(meta[0] != bbolt.MAGIC for meta in metas):
            raise ValueError("it is not a bbolt file")
        self.transaction, self._root = max((meta[8], meta[4]) for meta in metas)

    def revision(self) -> int:
        # A compaction removes the newest entry if that is a deletion, so it counts as well.
        revisions = [1]
        for name, value_at in self._bucket(b"meta"):
            if name in _COMPACTIONS:
                revisions += self._unpack(_REVISION, value_at)
        if (newest := next(self._bucket(b"key"), None)) is not None:
            revisions += _REVISION.unpack_from(newest[0])
        return max(revisions)

    def _bucket(self, wanted: bytes) -> Iterator[tuple[bytes, int]]:
        for name, value_at in self._entries(self._root * self._page_size, bbolt.DEEPEST):
            if name == wanted:
                page, _ = self._unpack(bbolt.BUCKET, value_at)
                begins = page * self._page_size if page else value_at + bbolt.BUCKET.size
                yield from self._entries(begins, bbolt.DEEPEST)

    def _entries(self, page_at: int, levels: int) -> Iterator[tuple[bytes, int]]:
        """The name of each entry below a page and the offset of its value, in descending order."""
        _, kind, count, _ = self._unpack(bbolt.PAGE, page_at)
        if not levels or kind not in (bbolt.IS_BRANCH, bbolt.IS_LEAF):
            raise ValueError("a page is damaged")
        for number in reversed(range(count)):
            at = page_at + bbolt.PAGE.size + number * bbolt.LEAF.size
            if kind == bbolt.IS_BRANCH:
                _, _, child = self._unpack(bbolt.BRANCH, at)
                yield from self._entries(child * self._page_size, levels - 1)
            else:
                _, offset, size, _ = self._unpack(bbolt.LEAF, at)
                name = os.pread(self._descriptor, min(size, _NAME_BYTES_MAX), at + offset)
                yield name, at + offset + size

    def _unpack(self, layout: struct.Struct, at: int) -> tuple[int, ...]:
        return layout.unpack(os.pread(self._descriptor, layout.size, at))
