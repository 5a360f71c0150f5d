"""Pages cover every key once, and stay small."""

from __future__ import annotations

from bisect import bisect_left
from itertools import product

import pytest

from etcdmesos.etcd import paging
from etcdmesos.etcd.paging import Page, prefix_range_end

MIB = 1024 * 1024


def read_pages(sizes, prefix):
    """Yield etcd's response for each page: the keys with their sizes, and the range's count."""
    keys, page = sorted(sizes), Page.first(prefix)
    while page is not None:
        first = bisect_left(keys, page.start)
        last = len(keys) if page.end == b"\0" else bisect_left(keys, page.end)
        entries = [(key, sizes[key]) for key in keys[first : min(last, first + page.limit)]]
        yield entries, last - first
        page = page.next_page(entries, last - first)


@pytest.mark.parametrize("prefix", [b"", b"\0", b"a", b"a\xff", b"\xff", b"\xff\xff", b"none"])
@pytest.mark.parametrize("range_keys", [0, 5, 100])
def test_paging_returns_each_key_under_the_prefix_exactly_once_in_order(
    prefix, range_keys, monkeypatch
):
    """`read_pages` plays etcd's part for a mapping of keys to the sizes of their values.

    A range with more than `RANGE_KEYS` keys is narrowed, so small limits exercise that.
    """
    monkeypatch.setattr(paging, "RANGE_KEYS", range_keys)
    keys = sorted(bytes(letters) for n in range(1, 6) for letters in product(b"\0ab\xff", repeat=n))
    read = [key for entries, _ in read_pages(dict.fromkeys(keys, 1), prefix) for key, _ in entries]
    assert read == [key for key in keys if key.startswith(prefix)]


def test_pages_shrink_when_large_values_follow_small_values():
    """5000 values of 10 bytes are followed by 1000 of 1 MiB.

    `totals` has each page's size.  Only the page that first meets large values, with at most 32
    keys, may exceed `PAGE_BYTES`.
    """
    sizes = {b"%05d" % n: 10 if n < 5000 else MIB for n in range(6000)}
    totals = sorted(sum(size for _, size in entries) for entries, _ in read_pages(sizes, b""))
    assert totals[-1] <= 32 * MIB
    assert totals[-2] <= paging.PAGE_BYTES


def test_paging_requests_narrow_ranges_so_that_etcd_counts_few_keys_per_page():
    """etcd counts all keys in the requested range, even if it returns only a page of them.

    `counts` has that number for each request.  Narrow ranges may cost up to 10% more requests.
    """
    sizes = {b"/orders/%07d" % n: 10 for n in range(200_000)}
    counts = [count for _, count in read_pages(sizes, b"/")]
    assert len(counts) < 1.1 * len(sizes) / paging.PAGE_KEYS
    assert sum(counts) / len(counts) < paging.RANGE_KEYS


def test_prefix_range_end_increments_the_last_byte_below_0xff():
    """A prefix of only 0xff has no such byte.  To etcd, a zero byte means a range without end."""
    assert [prefix_range_end(prefix) for prefix in (b"/a", b"a\xff", b"\xff\xff")] == [
        b"/b",
        b"b",
        b"\0",
    ]
