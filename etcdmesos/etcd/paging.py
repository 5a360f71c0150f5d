"""Which range of keys to request next, so that no answer exhausts a member's memory.  Pure.

etcd builds a whole answer in memory, several times over for JSON, and can limit it only by the
number of keys.  So that number starts at one, and then follows the sizes that were seen.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve, frozen

PAGE_BYTES = 2 * 1024 * 1024
"""The intended size of a page."""
PAGE_KEYS = 32
"""The most keys in a page.  Large values may follow small ones without warning: this many of the
largest that etcd accepts by default are 48 MiB."""
RANGE_KEYS = 10_000
"""A range with more keys is narrowed, because etcd counts all of them for every page."""
_END = b"\0"
"""As the end of a range: all keys from its start."""


def after(prefix: bytes) -> bytes:
    """The end of the range of all keys that begin with `prefix`."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else _END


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
        return cls(prefix=prefix, start=prefix or b"\0", depth=len(prefix))

    @property
    def end(self) -> bytes:
        return after(self.start[: self.depth])

    def following(self, found: Sequence[tuple[bytes, int]], count: int) -> Page | None:
        """The next page, or None after the last.  `found` has each key of this page with the size
        of its value, and `count` is the number of keys in the whole range."""
        limit = self.limit
        if found:
            largest = max(len(key) + size for key, size in found)
            limit = max(1, min(PAGE_BYTES // largest, 2 * limit, PAGE_KEYS))
        if count > len(found):
            start = found[-1][0] + b"\0"
            depth = min(self.depth + (count > RANGE_KEYS), len(start))
            return evolve(self, start=start, depth=depth, limit=limit)
        if self.end == after(self.prefix):
            return None
        depth = min(self.depth, len(self.end)) - 1
        return evolve(self, start=self.end, depth=depth, limit=limit)
