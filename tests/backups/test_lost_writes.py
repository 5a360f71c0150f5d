"""Finding the writes that only a former member has, and keeping that member's snapshot."""

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.keys import Entry
from etcdmesos.backups.lost_writes import lost_writes
from etcdmesos.backups.retention import Keep, expired_backup_names
from etcdmesos.backups.source import NoSuchBackup, Source
from tests.backups.aged_backups import (
    DAY,
    OWN_ORIGIN,
    backup_aged,
    catalogue_of,
    former_members_backup,
)
from tests.backups.restore_planning import choose_backup

Write = tuple[bytes, bool]
"""A key, and whether it is put or deleted."""
WRITES = st.lists(st.tuples(st.sampled_from([b"a", b"b", b"c"]), st.booleans()), max_size=5)


def apply_writes(
    keys: dict[bytes, Entry], writes: list[Write], revision: int
) -> dict[bytes, Entry]:
    """Return `keys` after etcd has applied `writes`.  Every put has a unique value."""
    keys = dict(keys)
    for number, (key, put) in enumerate(writes, revision + 1):
        before = keys.pop(key, None)
        if put:
            created = before.created if before else number
            keys[key] = Entry(key=key, value=b"%d" % number, revision=number, created=created)
    return dict(sorted(keys.items()))


@given(WRITES, WRITES, WRITES)
def test_only_lost_writes_are_found_and_no_newer_one_is_overwritten(
    shared: list[Write], lost: list[Write], newer: list[Write]
) -> None:
    """After the `shared` writes, a former member applied `lost`, and the cluster applied `newer`.

    Each write is a key and whether it is a put.  A recovery raised the cluster's revision by 1000.
    `changed` marks a lost write whose key the cluster has written since.
    """
    base = 1 + len(shared)
    start = apply_writes({}, shared, 1)
    former, cluster = apply_writes(start, lost, base), apply_writes(start, newer, base + 1000)
    writes_by_key = {
        write.difference.key: write
        for write in lost_writes(former.values(), cluster.values(), base)
    }
    for key in (b"a", b"b", b"c"):
        if former.get(key) == start.get(key):
            assert key not in writes_by_key
        elif cluster.get(key) == start.get(key):
            assert not writes_by_key[key].changed
            assert writes_by_key[key].difference.in_backup == former.get(key)
        elif key in cluster:
            assert key not in writes_by_key or writes_by_key[key].changed
        if key in former and former[key] != start.get(key):
            assert key in writes_by_key


def test_a_backup_of_a_former_members_data_is_restored_only_if_requested_by_name() -> None:
    """The former member's backup is newer, and has revision 47.

    The reseeded cluster has no writes beyond the old revision 10, but `latest` (`Source()`) still
    picks its backup.
    """
    reseeded = evolve(backup_aged(50.0, revision=10**9), generation=2, unchanged_from=10)
    leftover = former_members_backup(1.0, 1, 47)
    assert choose_backup(catalogue_of(reseeded, leftover), Source(), OWN_ORIGIN) == reseeded
    assert catalogue_of(reseeded, leftover).backups[0] == reseeded
    assert (
        choose_backup(catalogue_of(reseeded, leftover), Source(name=leftover.name), OWN_ORIGIN)
        == leftover
    )
    with pytest.raises(NoSuchBackup):
        choose_backup(catalogue_of(leftover), Source(), OWN_ORIGIN)


def test_retention_keeps_the_most_complete_backup_of_former_members() -> None:
    """A former member's backup is kept for a day, and the one with the highest revision for longer.

    The arguments are the age, a number for the name, and the revision.
    """
    best, young, old = (
        former_members_backup(9 * DAY, 1, 47),
        former_members_backup(DAY - 1, 2, 40),
        former_members_backup(DAY + 1, 3, 41),
    )
    assert expired_backup_names(
        catalogue_of(backup_aged(1.0), best, young, old), Keep(count=1), OWN_ORIGIN
    ) == (old.name,)
