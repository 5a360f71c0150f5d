"""Reads many keys in few round trips, without a response that exhausts a member's memory.

etcd builds a whole response in memory, several times over for JSON, and can limit it only by the
number of keys.  It loads the values even to return only keys.  Large values may follow small ones
without warning, so a page must have few keys.  To save round trips, many pages are requested at
once, which requires a guess where each begins.  A wrong guess costs a request, but never a key.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, pairwise, takewhile
from operator import eq

from attrs import frozen

from etcdmesos.backups.keys import Entry

PAGE_BYTES = 2 * 1024 * 1024
"""The intended size of a page."""
PAGE_KEYS = 32
"""The most keys in a page.  This many values of etcd's default maximum size take 48 MiB."""
ROUND_PAGES = 256
"""The most pages that are requested at once."""
BUFFER_BYTES = 16 * 1024 * 1024
"""The most that is kept in memory until all earlier keys have been read."""
_GUESSED_BYTES = 4
"""A guess considers this many bytes before and after the position at which two keys differ."""
_NO_RANGE_END = b"\0"
"""As the end of a range, this selects all keys from the range's start."""


def prefix_range_end(prefix: bytes) -> bytes:
    """Return the exclusive end of the range of all keys that begin with `prefix`."""
    # Increment the last byte that can be incremented, and drop the bytes after it.
    head = prefix.rstrip(b"\xff")
    if not head:
        return _NO_RANGE_END
    return head[:-1] + bytes([head[-1] + 1])


@frozen
class Range:
    """The keys from `start` to just before `end`, which have not been read yet."""

    start: bytes
    end: bytes
    origin: tuple[bytes, int] | None = None
    """An earlier key, and the number of keys from it to `end`.  It shows how dense the keys are."""

    def remainder(self, keys: Sequence[bytes], count: int, limit: int) -> list[Range]:
        """Split what follows `keys`, the first of this range's `count` keys, into likely pages."""
        remaining = count - len(keys)
        if remaining <= 0:
            return []
        origin_key, origin_count = origin = self.origin or (keys[0], count)
        # Aim below the limit, because a page that overflows needs another round.
        page_keys = max(1, limit * 3 // 4)
        # After a compaction, the two counts may be of different revisions.
        keys_since_origin = max(len(keys), origin_count - remaining)
        guesses = _extrapolate([origin_key, *keys], page_keys / keys_since_origin)
        starts = [keys[-1] + b"\0"]
        for guess in islice(guesses, min(remaining // page_keys, ROUND_PAGES - 1)):
            if starts[-1] < guess and (guess < self.end or self.end == _NO_RANGE_END):
                starts.append(guess)
        return [*(Range(*pair) for pair in pairwise(starts)), Range(starts[-1], self.end, origin)]


def _extrapolate(keys: Sequence[bytes], share: float) -> Iterator[bytes]:
    """Yield keys after the sorted `keys`, in steps of `share` of the distance that those span.

    A key is read as a number whose digits are the bytes in which `keys` differ, such as 0 to 9.
    """
    shared = sum(
        takewhile(bool, map(eq, keys[0], keys[-1], strict=False))
    )  # the length of the common prefix
    end = shared + _GUESSED_BYTES
    digits = bytes(sorted({byte for key in keys for byte in key[shared:end]}))
    # Include the shared digits just before, so that order-0099 is followed by order-0100.
    start = max(len(keys[0][:shared].rstrip(digits)), shared - _GUESSED_BYTES)
    weights = [len(digits) ** power for power in reversed(range(end - start))]
    first, last = (
        sum(bisect_left(digits, byte) * weight for byte, weight in zip(key[start:], weights))  # noqa: B905
        for key in (keys[0], keys[-1])
    )
    step = max(1, int((last - first) * share))
    for number in range(last + step, len(digits) * weights[0], step):
        yield keys[0][:start] + bytes(digits[number // weight % len(digits)] for weight in weights)


def read_in_order(
    ranges: Iterable[Range],
    read_pages: Callable[[Sequence[Range], int], Iterable[tuple[list[Entry], int]]],
) -> Iterator[Entry]:
    """Yield the keys of the sorted `ranges`, in order.

    `read_pages(ranges, limit)` yields each range's first keys, and the number of keys in the range.
    It may stop before any page.
    """
    unread = list(ranges)
    buffered: list[Entry] = []
    limit = pages = entry_bytes = 1  # no size is known yet, so the first round reads one key
    while unread:
        free_bytes = BUFFER_BYTES - _size(buffered)
        remainders: list[Range] = []
        averages = []
        for entries, count in read_pages(unread[:pages], limit):
            averages.append(_size(entries) // max(1, len(entries)))
            free_bytes -= _size(entries)
            if free_bytes < 0 and len(averages) > 1:
                break  # ask for this page again later; the first one waits for no earlier key
            remainders += unread.pop(0).remainder([entry.key for entry in entries], count, limit)
            buffered += entries
        unread = remainders + unread
        buffered.sort(key=lambda entry: entry.key, reverse=True)
        while buffered and (not unread or buffered[-1].key < unread[0].start):
            yield buffered.pop()
        entry_bytes = max(averages, default=0) or entry_bytes
        limit = max(1, min(PAGE_BYTES // entry_bytes, PAGE_KEYS))
        pages = max(1, min((BUFFER_BYTES - _size(buffered)) // (limit * entry_bytes), ROUND_PAGES))


def _size(entries: Iterable[Entry]) -> int:
    """Return roughly how many bytes `entries` take in memory."""
    return sum(len(entry.key) + len(entry.value) + 200 for entry in entries)
