"""Retention and messages at each of their limits, and beyond it."""

import pytest
from attrs import evolve

from etcdmesos.backups.history import Window, describe_windows
from etcdmesos.backups.keys import KeySample
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.restored import RestoreCaveats, describe_caveats
from etcdmesos.backups.retention import Keep, expired_backup_names
from etcdmesos.backups.source import NoSuchBackup
from tests.backups.aged_backups import (
    DAY,
    OWN_ORIGIN,
    backup_aged,
    catalogue_of,
    former_members_backup,
)
from tests.backups.restore_planning import FakeBackupStore


def test_only_the_last_ten_recoveries_keep_the_backups_from_before_them():
    """Each recovery starts a new generation.

    The current one, 12, and the ten before it are kept.  So only generation 1 loses its regular
    backup and its backup of a former member.
    """
    usual = [evolve(backup_aged((20 - n) * DAY, number=n), generation=n) for n in range(1, 13)]
    former = [
        evolve(former_members_backup((20 - n) * DAY, 100 + n, 2), generation=n)
        for n in range(1, 12)
    ]
    expired = expired_backup_names(catalogue_of(*usual, *former), Keep(count=1), OWN_ORIGIN)
    assert set(expired) == {usual[0].name, former[0].name}


@pytest.mark.parametrize(("count", "ending"), [(3, "3)"), (5, "5), and 2 earlier windows")])
def test_a_refusal_lists_the_three_newest_windows_and_counts_the_others(count, ending):
    """A window is a restorable range.  Its text ends in its last revision and a parenthesis."""
    numbers = range(1, count + 1)
    windows = [Window(since=n, until=n, first=n, last=n, cluster_id="c") for n in numbers]
    text = describe_windows(windows)
    assert [window for window in windows if str(window) in text] == windows[-3:]
    assert text.endswith(ending)


@pytest.mark.parametrize("count", [48, 49])
def test_a_refusal_says_so_if_it_describes_only_the_newest_48_backups(count):
    """The cluster has `count` backups with 100 logged revisions each, after revision 1.

    The requested revision is beyond them, so the refusal describes what can be restored.
    """
    store = FakeBackupStore()
    store.add_cluster("prod", 1000, count)
    with pytest.raises(NoSuchBackup, match=f"to {100 * count + 1}") as refusal:
        store.plan(Moment(revision=10**6))
    assert ("also shows the older part" in str(refusal.value)) == (count > 48)


@pytest.mark.parametrize("count", [5, 6])
def test_an_ambiguous_restore_suggests_the_five_newest_clusters(count):
    """Each cluster belongs to another framework and has one backup.  The request names none."""
    store = FakeBackupStore()
    names = [store.add_cluster(f"c{n}", 1000 + n, owner=f"f{n}")[0].name for n in range(count)]
    with pytest.raises(NoSuchBackup, match="ambiguous") as refusal:
        store.plan()
    assert [name for name in names if name in str(refusal.value)] == names[-5:]
    assert ("or another in `backup list`" in str(refusal.value)) == (count > 5)


@pytest.mark.parametrize(("count", "rest"), [(10, ""), (11, " and 1 more")])
def test_a_warning_names_ten_leases_with_guessed_ttls_and_counts_the_others(count, rest):
    text = describe_caveats(RestoreCaveats(guessed_ttls=dict.fromkeys(range(1, count + 1), 60)))
    *named, ending = text.split("(60 s)")
    assert (len(named), ending.partition(",")[0]) == (10, rest)


def test_a_key_restore_counts_all_keys_but_names_only_the_first_thousand():
    keys, sample = [b"%d" % number for number in range(1001)], KeySample()
    for key in keys:
        sample.add(key)
    assert (sample.count, sample.first) == (1001, keys[:1000])
