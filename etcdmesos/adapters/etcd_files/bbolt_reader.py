"""Reads the buckets of a bbolt file, one page at a time.

The file is not mapped into memory: mapped pages count as resident, and a read error of a mapped
file kills the process.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from etcdmesos.etcd import bbolt

_USUAL_PAGE_SIZE = 4096


def last_transaction(descriptor: int) -> bbolt.Meta:
    """Like bbolt, it skips a meta page that is half written.  Raises NotReadable and OSError."""

    def meta_at(offset: int) -> bbolt.Meta:
        return bbolt.read_meta(os.pread(descriptor, bbolt.META_BYTES, offset))

    try:
        first = meta_at(0)
    except bbolt.NotReadable:
        with suppress(bbolt.NotReadable):
            return meta_at(_USUAL_PAGE_SIZE)
        raise
    with suppress(bbolt.NotReadable):
        return max(first, meta_at(first.page_size))
    return first


class Reader:
    """The last committed transaction.  All methods raise NotReadable and OSError.

    A bucket that does not exist is empty.
    """

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.meta = last_transaction(descriptor)
        if self.meta.pages * self.meta.page_size > os.fstat(descriptor).st_size:
            raise bbolt.damaged_file_error("it is truncated")
        self._buckets = {
            name: (at + value_at, value)
            for at, leaf in self._leaves_below(self.meta.root)
            for name, value, value_at in bbolt.elements(leaf)
        }

    @property
    def buckets(self) -> frozenset[bytes]:
        """The names of all buckets."""
        return frozenset(self._buckets)

    def entries(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Each name and value, in the order of the names."""
        return ((name, value) for name, value, _ in self.placed_entries(bucket))

    def placed_entries(self, bucket: bytes) -> Iterator[tuple[bytes, bytes, int]]:
        """Like `entries`, with the value's offset in the file."""
        before = b""
        for at, leaf in self.leaves(bucket):
            for name, value, value_at in bbolt.elements(leaf):
                if name <= before:
                    raise bbolt.damaged_file_error("its entries are out of order")
                before = name
                yield name, value, at + value_at

    def leaves(self, bucket: bytes, *, backwards: bool = False) -> Iterator[tuple[int, bytes]]:
        """Each leaf that is not empty, after its offset in the file."""
        if bucket not in self._buckets:
            return
        at, value = self._buckets[bucket]
        if len(value) >= bbolt.BUCKET.size and (root := bbolt.BUCKET.unpack_from(value)[0]):
            yield from self._leaves_below(root, backwards)
            return
        inline = value[bbolt.BUCKET.size :]
        _, kind, count, _ = bbolt.PAGE.unpack_from(inline.ljust(bbolt.PAGE.size, b"\0"))
        if kind != bbolt.IS_LEAF or len(inline) < bbolt.PAGE.size:
            raise bbolt.damaged_file_error("a bucket is invalid")
        if count:
            yield at + bbolt.BUCKET.size, inline

    def read(self, at: int, size: int) -> bytes:
        """So many bytes from this offset."""
        found = os.pread(self._descriptor, size, at)
        if len(found) != size:
            raise bbolt.damaged_file_error("it is truncated")
        return found

    def _leaves_below(self, root: int, backwards: bool = False) -> Iterator[tuple[int, bytes]]:
        _, page_size, _, pages = self.meta
        waiting, unread = [root], pages
        while waiting:
            number = waiting.pop()
            if not bbolt.META_PAGES <= number < pages:
                raise bbolt.damaged_file_error("a page is missing")
            page = self.read(number * page_size, page_size)
            own_number, kind, count, overflow = bbolt.PAGE.unpack_from(page)
            unread -= 1 + overflow
            known = kind == bbolt.IS_LEAF or (kind == bbolt.IS_BRANCH and count)
            if own_number != number or not known or number + overflow >= pages or unread < 0:
                raise bbolt.damaged_file_error(f"page {number} is invalid")
            if overflow:
                page = self.read(number * page_size, (1 + overflow) * page_size)
            if kind == bbolt.IS_BRANCH:
                waiting += bbolt.children(page)[:: 1 if backwards else -1]
                if len(waiting) > bbolt.MAX_TREE_DEPTH * page_size // bbolt.BRANCH.size:
                    raise bbolt.damaged_file_error("its tree is too deep")
            elif count:
                yield number * page_size, page
