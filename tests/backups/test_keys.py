"""The comparison of a backup's keys with a cluster's, which decides which keys to restore."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.keys import Difference, Entry, Kind, differences, matches_backup

KEYS = st.binary(min_size=1, max_size=2)
ENTRIES = st.dictionaries(
    KEYS, st.tuples(st.sampled_from([b"", b"a", b"b"]), st.integers(0, 1)), max_size=12
)


def entries(of):
    return [
        Entry(key=key, value=value, lease=lease, revision=n)
        for n, (key, (value, lease)) in enumerate(sorted(of.items()), 1)
    ]


@given(ENTRIES, ENTRIES)
def test_each_key_is_compared_once_and_in_order(backup, cluster):
    wanted = {one.key: one for one in entries(backup)}
    present = {one.key: one for one in entries(cluster)}
    found = list(differences(entries(backup), entries(cluster)))
    assert len(found) == len(wanted.keys() | present.keys())
    different = [one for one in found if one is not None]
    assert different == [
        Difference(in_backup=wanted.get(key), in_cluster=present.get(key))
        for key in sorted(wanted.keys() | present.keys())
        if not matches_backup(wanted.get(key), present.get(key))
    ]
    assert {one.key for one in different if one.kind is Kind.NEW} == present.keys() - wanted.keys()
    assert {one.key for one in different if one.kind is Kind.DELETED} == (
        wanted.keys() - present.keys()
    )


def test_restoring_a_key_does_not_bring_back_its_old_lease():
    had = Entry(key=b"k", value=b"old", lease=7)
    living = Difference(
        in_backup=had, in_cluster=Entry(key=b"k", value=b"new", lease=8, revision=3)
    )
    assert (living.lease, living.loses_lease) == (8, False)
    gone = Difference(in_backup=had, in_cluster=None)
    assert (gone.lease, gone.loses_lease) == (0, True)


def test_restoring_a_key_detaches_its_lease_if_it_had_none_in_the_backup():
    present = Entry(key=b"k", value=b"same", lease=8, revision=3)
    assert not matches_backup(Entry(key=b"k", value=b"same"), present)
    assert matches_backup(Entry(key=b"k", value=b"same", lease=7), present)
    assert Difference(in_backup=Entry(key=b"k", value=b"same"), in_cluster=present).lease == 0
