"""Chooses the next range of keys to request, so that no response exhausts a member's memory.

etcd builds a whole response in memory, several times over for JSON, and can limit it only by the
number of keys.  So that number starts at one, and then adapts to the sizes that were seen.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve, frozen

PAGE_BYTES = 2 * 1024 * 1024
"""The intended size of a page."""
PAGE_KEYS = 32
"""The maximum number of keys in a page.  Large values may follow small ones without warning.  This
many values of etcd's default maximum size take 48 MiB."""
RANGE_KEYS = 10_000
"""A range with more keys is narrowed, because etcd counts all of them for every page."""
_NO_RANGE_END = b"\0"
"""As the end of a range, this selects all keys from the range's start."""


def prefix_range_end(prefix: bytes) -> bytes:
    """Return the exclusive end of the range of all keys that begin with `prefix`."""
    # Increment the last byte that can be incremented, and drop the bytes after it.
    head = prefix.rstrip(b"\xff")
    if not head:
        return _NO_RANGE_END
    return head[:-1] + bytes([head[-1] + 1])


@frozen(kw_only=True)
class Page:
    """One request for keys that begin with `prefix`."""

    prefix: bytes
    start: bytes
    depth: int
    """The range covers the keys that share this many bytes with `start`."""
    limit: int = 1

    @classmethod
    def first(cls, prefix: bytes) -> Page:
        """Return the request for the first page.  etcd's lowest possible key is a zero byte."""
        return cls(prefix=prefix, start=prefix or b"\0", depth=len(prefix))

    @property
    def end(self) -> bytes:
        """Return the exclusive end of the range: the keys that share `depth` bytes with `start`."""
        return prefix_range_end(self.start[: self.depth])

    def next_page(self, entries: Sequence[tuple[bytes, int]], count: int) -> Page | None:
        """Return the request for the next page, or None if this was the last page.

        A page's range runs from `start` to `end`, over the keys that share their first `depth`
        bytes with `start`.  `count` is the number of keys in that range.  `entries` has each key
        that etcd returned, with the size of its value.
        """
        limit = self.limit
        if entries:
            largest = max(len(key) + size for key, size in entries)
            # Ask for as many keys of that size as fit a page, but at most twice as many as before.
            limit = max(1, min(PAGE_BYTES // largest, 2 * limit, PAGE_KEYS))
        if count > len(entries):
            # Continue after the last key, in a narrower range if this one has too many keys: etcd
            # counts all of them for every page.  A longer common prefix (`depth`) narrows it.
            start = entries[-1][0] + b"\0"
            depth = self.depth + 1 if count > RANGE_KEYS else self.depth
            return evolve(self, start=start, depth=min(depth, len(start)), limit=limit)
        if self.end == prefix_range_end(self.prefix):
            return None
        # This range is finished.  Continue at its end, and share one byte less to widen the range.
        # `end` is shorter than `depth` if the shared bytes ended in 0xff.
        depth = min(self.depth, len(self.end)) - 1
        return evolve(self, start=self.end, depth=depth, limit=limit)
