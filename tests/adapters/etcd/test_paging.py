"""Pages cover every key once, stay small, and need few rounds of requests."""

import random
from bisect import bisect_left
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.keys import Entry
from etcdmesos.etcd import paging
from etcdmesos.etcd.paging import Range, prefix_range_end, read_in_order

MIB = 1024 * 1024


class Member:
    """Plays etcd's part for a mapping of keys to values, and notes what the requests cost."""

    def __init__(self, values):
        self.values = values
        self.keys = sorted(values)
        self.rounds = 0
        self.page_bytes = []
        self.counted_keys = 0

    def read_pages(self, ranges, limit):
        self.rounds += 1
        for each in ranges:
            first = bisect_left(self.keys, each.start)
            end = len(self.keys) if each.end == b"\0" else bisect_left(self.keys, each.end)
            keys = self.keys[first : min(end, first + limit)]
            self.page_bytes.append(sum(len(self.values[key]) for key in keys))
            self.counted_keys += end - first
            yield [Entry(key=key, value=self.values[key]) for key in keys], end - first

    def read(self, prefix=b""):
        everything = Range(prefix or b"\0", prefix_range_end(prefix))
        return [entry.key for entry in read_in_order([everything], self.read_pages)]


@pytest.mark.parametrize("prefix", [b"", b"\0", b"a", b"a\xff", b"\xff", b"\xff\xff", b"none"])
@pytest.mark.parametrize("page_keys", [1, 3, 32])
def test_paging_returns_each_key_under_the_prefix_exactly_once_in_order(
    prefix, page_keys, monkeypatch
):
    monkeypatch.setattr(paging, "PAGE_KEYS", page_keys)
    keys = sorted(bytes(letters) for n in range(1, 6) for letters in product(b"\0ab\xff", repeat=n))
    member = Member(dict.fromkeys(keys, b""))
    assert member.read(prefix) == [key for key in keys if key.startswith(prefix)]


@given(
    st.dictionaries(
        st.lists(st.sampled_from(b"\0\1/09az\xff"), min_size=1, max_size=12).map(bytes),
        st.sampled_from([0, 0, 0, MIB // 3, 5 * MIB]),
        min_size=40,
    )
)
def test_no_choice_of_keys_and_sizes_loses_or_repeats_a_key(sizes):
    values = {size: bytes(size) for size in set(sizes.values())}
    assert Member({key: values[size] for key, size in sizes.items()}).read() == sorted(sizes)


def test_pages_shrink_when_large_values_follow_small_values():
    """5000 values of 10 bytes are followed by 3000 of 1 MiB.

    Only pages that meet large values without warning, with at most 32 keys, exceed `PAGE_BYTES`.
    """
    large = bytes(MIB)
    member = Member({b"%05d" % n: bytes(10) if n < 5000 else large for n in range(8000)})
    assert member.read() == member.keys
    assert max(member.page_bytes) <= 32 * MIB
    assert sum(size > paging.PAGE_BYTES for size in member.page_bytes) <= 3


@pytest.mark.parametrize(
    "name",
    [
        lambda n: b"/orders/%07d" % n,
        lambda n: b"/orders/%d" % n,
        lambda n: b"/sessions/" + random.Random(n).randbytes(16).hex().encode(),
        lambda n: random.Random(n).randbytes(8),
        lambda n: b"/tenant-%03d/orders/%06d" % divmod(n, 500),
        lambda n: b"/pods/%x/web-%x" % (hash((n // 100, 1)) % 2**32, hash((n, 2)) % 2**20),
    ],
    ids=["padded", "unpadded", "hashes", "binary", "tenants", "groups"],
)
def test_common_kinds_of_keys_are_read_in_few_rounds(name):
    """etcd counts all keys in a requested range, so the ranges must be narrow too."""
    member = Member({name(n): b"" for n in range(50_000)})
    assert member.read() == member.keys
    assert member.rounds < len(member.keys) / 800
    assert len(member.page_bytes) < len(member.keys) / 5
    assert member.counted_keys < 30 * len(member.keys)


def test_prefix_range_end_increments_the_last_byte_below_0xff():
    """A prefix of only 0xff has no such byte.  To etcd, a zero byte means a range without end."""
    assert [prefix_range_end(prefix) for prefix in (b"/a", b"a\xff", b"\xff\xff")] == [
        b"/b",
        b"b",
        b"\0",
    ]
