"""The comparison of a backup's keys with a cluster's, which decides which keys to restore."""

from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.keys import (
    Difference,
    Entry,
    Kind,
    common_prefix,
    differences,
    matches_backup,
)

KEYS = st.binary(min_size=1, max_size=2)
ENTRIES = st.dictionaries(
    KEYS, st.tuples(st.sampled_from([b"", b"a", b"b"]), st.integers(0, 1)), max_size=12
)


def entries(values):
    return [
        Entry(key=key, value=value, lease=lease, revision=n)
        for n, (key, (value, lease)) in enumerate(sorted(values.items()), 1)
    ]


@given(ENTRIES, ENTRIES)
def test_each_key_is_compared_once_and_in_order(backup, cluster):
    """Both inputs map a key to a value and a lease.

    `differences` yields None for a matching key.
    """
    in_backup = {entry.key: entry for entry in entries(backup)}
    in_cluster = {entry.key: entry for entry in entries(cluster)}
    compared = list(differences(entries(backup), entries(cluster)))
    assert len(compared) == len(in_backup.keys() | in_cluster.keys())
    different = [difference for difference in compared if difference is not None]
    assert different == [
        Difference(in_backup=in_backup.get(key), in_cluster=in_cluster.get(key))
        for key in sorted(in_backup.keys() | in_cluster.keys())
        if not matches_backup(in_backup.get(key), in_cluster.get(key))
    ]
    assert {
        difference.key for difference in different if difference.kind is Kind.NEW
    } == in_cluster.keys() - in_backup.keys()
    assert {difference.key for difference in different if difference.kind is Kind.DELETED} == (
        in_backup.keys() - in_cluster.keys()
    )


def test_restoring_a_key_does_not_bring_back_its_old_lease():
    """`lease` is the lease that the restored key gets: its current one, or 0 for none."""
    backed_up = Entry(key=b"k", value=b"old", lease=7)
    existing = Difference(
        in_backup=backed_up, in_cluster=Entry(key=b"k", value=b"new", lease=8, revision=3)
    )
    assert (existing.lease, existing.loses_lease) == (8, False)
    deleted = Difference(in_backup=backed_up, in_cluster=None)
    assert (deleted.lease, deleted.loses_lease) == (0, True)


def test_restoring_a_key_detaches_its_lease_if_it_had_none_in_the_backup():
    """A leased key matches a backup with any lease, but not one without.  Lease 0 means none."""
    present = Entry(key=b"k", value=b"same", lease=8, revision=3)
    assert not matches_backup(Entry(key=b"k", value=b"same"), present)
    assert matches_backup(Entry(key=b"k", value=b"same", lease=7), present)
    assert Difference(in_backup=Entry(key=b"k", value=b"same"), in_cluster=present).lease == 0


@given(st.lists(st.text("ab/", max_size=4), min_size=1))
def test_the_common_prefix_is_the_longest_that_all_keys_have(keys):
    starts = (keys[0][:length] for length in range(len(keys[0]) + 1))
    shared = [start for start in starts if all(key.startswith(start) for key in keys)]
    assert common_prefix(keys) == shared[-1]
