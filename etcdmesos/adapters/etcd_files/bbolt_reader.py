"""Reads the buckets of a bbolt file, one page at a time.

The file is not mapped into memory: mapped pages count as resident, and a read error of a mapped
file kills the process.
"""

import os
from collections.abc import Iterator
from contextlib import suppress

from etcdmesos.etcd import bbolt

_USUAL_PAGE_SIZE = 4096


def read_newest_meta(descriptor: int) -> bbolt.Meta:
    """Return the newer of the two meta pages.  Like bbolt, skip one that is half written.

    Raises NotReadable and OSError.
    """

    def meta_at(offset: int) -> bbolt.Meta:
        return bbolt.read_meta(os.pread(descriptor, bbolt.META_BYTES, offset))

    try:
        first = meta_at(0)
    except bbolt.NotReadable:
        # The first meta page is damaged, so guess the page size to find the second.
        with suppress(bbolt.NotReadable):
            return meta_at(_USUAL_PAGE_SIZE)
        raise
    with suppress(bbolt.NotReadable):
        # A Meta sorts by its first field, the transaction ID.
        return max(first, meta_at(first.page_size))
    return first


class Reader:
    """Reads a file as of its last committed transaction.  A missing bucket counts as empty.

    All methods raise NotReadable and OSError.
    """

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self.meta = read_newest_meta(descriptor)
        if self.meta.pages * self.meta.page_size > os.fstat(descriptor).st_size:
            raise bbolt.damaged_file_error("it is truncated")
        # (File offset, value) of each bucket's entry in the root bucket, by name.
        self._buckets = {
            name: (offset + value_offset, value)
            for offset, leaf in self._leaves_below(self.meta.root)
            for name, value, value_offset in bbolt.elements(leaf)
        }

    @property
    def buckets(self) -> frozenset[bytes]:
        """The names of all buckets."""
        return frozenset(self._buckets)

    def entries(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Return the names and values in `bucket`, sorted by name."""
        return ((name, value) for name, value, _ in self.entries_with_offsets(bucket))

    def entries_with_offsets(self, bucket: bytes) -> Iterator[tuple[bytes, bytes, int]]:
        """Yield each name and value in `bucket`, with the value's offset in the file."""
        previous_name = b""
        for offset, leaf in self.leaves(bucket):
            for name, value, value_offset in bbolt.elements(leaf):
                if name <= previous_name:
                    raise bbolt.damaged_file_error("its entries are out of order")
                previous_name = name
                yield name, value, offset + value_offset

    def leaves(self, bucket: bytes, *, backwards: bool = False) -> Iterator[tuple[int, bytes]]:
        """Yield the file offset and the bytes of each leaf page of `bucket` that is not empty."""
        if bucket not in self._buckets:
            return
        offset, value = self._buckets[bucket]
        # A bucket's header starts with the number of its root page, or with 0.
        if len(value) >= bbolt.BUCKET.size and (root := bbolt.BUCKET.unpack_from(value)[0]):
            yield from self._leaves_below(root, backwards)
            return
        # A small bucket has no root page: its only leaf follows the bucket's header.
        inline = value[bbolt.BUCKET.size :]
        _, kind, count, _ = bbolt.PAGE.unpack_from(inline.ljust(bbolt.PAGE.size, b"\0"))
        if kind != bbolt.IS_LEAF or len(inline) < bbolt.PAGE.size:
            raise bbolt.damaged_file_error("a bucket is invalid")
        if count:
            yield offset + bbolt.BUCKET.size, inline

    def read(self, offset: int, size: int) -> bytes:
        """Read exactly `size` bytes at `offset`."""
        data = os.pread(self._descriptor, size, offset)
        if len(data) != size:
            raise bbolt.damaged_file_error("it is truncated")
        return data

    def _leaves_below(self, root: int, backwards: bool = False) -> Iterator[tuple[int, bytes]]:
        """Walk the tree below the page `root`, and yield each nonempty leaf's offset and bytes."""
        _, page_size, _, pages = self.meta
        stack = [root]
        page_budget = pages  # stops the walk if a damaged file has a cycle
        while stack:
            number = stack.pop()
            if not bbolt.META_PAGES <= number < pages:
                raise bbolt.damaged_file_error("a page is missing")
            page = self.read(number * page_size, page_size)
            own_number, kind, count, overflow = bbolt.PAGE.unpack_from(page)
            page_budget -= 1 + overflow
            valid_kind = kind == bbolt.IS_LEAF or (kind == bbolt.IS_BRANCH and count)
            exceeds_file = number + overflow >= pages or page_budget < 0
            if own_number != number or not valid_kind or exceeds_file:
                raise bbolt.damaged_file_error(f"page {number} is invalid")
            if overflow:
                page = self.read(number * page_size, (1 + overflow) * page_size)
            if kind == bbolt.IS_BRANCH:
                children = bbolt.children(page)
                stack += children if backwards else children[::-1]  # the last is visited first
                if len(stack) > bbolt.MAX_TREE_DEPTH * page_size // bbolt.BRANCH.size:
                    raise bbolt.damaged_file_error("its tree is too deep")
            elif count:
                yield number * page_size, page
