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
    monkeypatch.setattr(paging, "RANGE_KEYS", range_keys)
    keys = sorted(bytes(letters) for n in range(1, 6) for letters in product(b"\0ab\xff", repeat=n))
    read = [key for entries, _ in read_pages(dict.fromkeys(keys, 1), prefix) for key, _ in entries]
    assert read == [key for key in keys if key.startswith(prefix)]


def test_pages_shrink_when_large_values_follow_small_values():
    sizes = {b"%05d" % n: 10 if n < 5000 else MIB for n in range(6000)}
    totals = sorted(sum(size for _, size in entries) for entries, _ in read_pages(sizes, b""))
    assert totals[-1] <= 32 * MIB
    assert totals[-2] <= paging.PAGE_BYTES


def test_paging_requests_narrow_ranges_so_that_etcd_counts_few_keys_per_page():
    sizes = {b"/orders/%07d" % n: 10 for n in range(200_000)}
    counts = [count for _, count in read_pages(sizes, b"/")]
    assert len(counts) < 1.1 * len(sizes) / paging.PAGE_KEYS
    assert sum(counts) / len(counts) < paging.RANGE_KEYS


def test_prefix_range_end_increments_the_last_byte_below_0xff():
    assert [prefix_range_end(prefix) for prefix in (b"/a", b"a\xff", b"\xff\xff")] == [
        b"/b",
        b"b",
        b"\0",
    ]
