"""Finding the writes that only a former member has, and keeping that member's snapshot."""

from __future__ import annotations

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.backups.keys import Entry
from etcdmesos.backups.lost_writes import lost_writes
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.retention import Keep, expired_backup_names
from etcdmesos.backups.source import NoSuchBackup, Source
from tests.backups.test_retention import DAY, OURS, catalogue, manifest
from tests.backups.test_sources import choose

Write = tuple[bytes, bool]
"""A key, and whether it is put or deleted."""
WRITES = st.lists(st.tuples(st.sampled_from([b"a", b"b", b"c"]), st.booleans()), max_size=5)


def after(keys: dict[bytes, Entry], writes: list[Write], revision: int) -> dict[bytes, Entry]:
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
    base = 1 + len(shared)
    start = after({}, shared, 1)
    former, cluster = after(start, lost, base), after(start, newer, base + 1000)
    found = {x.difference.key: x for x in lost_writes(former.values(), cluster.values(), base)}
    for key in (b"a", b"b", b"c"):
        if former.get(key) == start.get(key):
            assert key not in found
        elif cluster.get(key) == start.get(key):
            assert not found[key].changed
            assert found[key].difference.in_backup == former.get(key)
        elif key in cluster:
            assert key not in found or found[key].changed
        if key in former and former[key] != start.get(key):
            assert key in found


def leftover(age: float, number: int, revision: int) -> Manifest:
    return evolve(manifest(age, number=number, revision=revision, survivor=True), leftover=True)


def test_a_backup_of_a_former_members_data_is_restored_only_if_requested_by_name() -> None:
    """This holds even if its revision exceeds that of a reseeded cluster without new writes."""
    unwritten = evolve(manifest(50.0, revision=10**9), generation=2, unchanged_from=10)
    left = leftover(1.0, 1, 47)
    assert choose(catalogue(unwritten, left), Source(), OURS) == unwritten
    assert catalogue(unwritten, left).backups[0] == unwritten
    assert choose(catalogue(unwritten, left), Source(name=left.name), OURS) == left
    with pytest.raises(NoSuchBackup):
        choose(catalogue(left), Source(), OURS)


def test_retention_keeps_the_most_complete_backup_of_former_members() -> None:
    best, young, old = leftover(9 * DAY, 1, 47), leftover(DAY - 1, 2, 40), leftover(DAY + 1, 3, 41)
    assert expired_backup_names(
        catalogue(manifest(1.0), best, young, old), Keep(count=1), OURS
    ) == (old.name,)
