"""Restore plans with several owners, repeated restores, missing files and a long history."""

import pytest
from attrs import evolve

from etcdmesos.backups.browsing import Period, excerpts_for_period, read_excerpt
from etcdmesos.backups.manifest import origin_of
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup
from etcdmesos.backups.timelines import open_timelines
from tests.backups.restore_planning import FakeBackupStore


@pytest.fixture
def store():
    return FakeBackupStore()


@pytest.mark.parametrize(("resumed_at", "expected_time"), [(1100, 1100.5), (1130, 1100)])
def test_a_restore_states_the_start_of_a_pause_in_the_log_until_a_revision_arrives(
    store, resumed_at, expected_time
):
    """The log ends at time 1100 with revision 101, and resumes at `resumed_at`.

    The next revision arrives 1 s later, but may have been written during the pause.  So after a
    pause, the plan claims only the time at which the pause began.
    """
    store.add_cluster("prod", 1000)
    store.add_cluster("prod", resumed_at, revision=101)
    plan = store.plan(Moment(time=resumed_at + 0.5))
    assert (plan.revision, plan.at) == (101, expected_time)


@pytest.mark.parametrize("at", [None, END, Moment(time=1050), Moment(revision=50)])
def test_a_restore_uses_another_frameworks_backup_only_on_explicit_request(store, at):
    """`add_cluster` adds one backup and 100 s of change log.

    The default owner is "prod".  The backup of "staging" is used if it is named, or with
    `any_owner` while "prod" has none.  `restored` returns the cluster and the revision.
    """
    [staging] = store.add_cluster("staging", 1010, owner="staging")
    for requester in ({"owner": "prod"}, {"origin": origin_of("prod")}):
        with pytest.raises(NoSuchBackup, match=f"{staging.name} .framework staging"):
            store.plan(at, **requester)
        assert store.restored(at, staging.name, **requester)[0] == "staging"
    assert store.restored(at, owner="prod", any_owner=True)[0] == "staging"

    [production] = store.add_cluster("prod", 1000)
    for any_owner in (False, True):
        assert store.restored(at, owner="prod", any_owner=any_owner)[0] == "prod"
    with pytest.raises(NoSuchBackup, match=f"ambiguous.*{staging.name}.*{production.name}"):
        store.plan(at)


def test_the_error_for_an_ambiguous_restore_time_names_the_backup_that_covers_that_time(store):
    """Three unrelated clusters of the framework "prod" each cover 100 s from their start time."""
    [removed] = store.add_cluster("removed", 1000, uninstalled=True)
    store.add_cluster("second", 2000)
    store.add_cluster("third", 3000)
    with pytest.raises(NoSuchBackup, match=f"ambiguous.*{removed.name}"):
        store.plan(Moment(time=1050), owner="prod")


IDLE, UNINSTALLED = {"busy": False}, {"uninstalled": True}
EARLY = Moment(revision=5)
LATEST = {
    # The first cluster runs from 1000 to 1200.  Columns: its options; the second cluster's start,
    # restore point and options; the expected choice (None if ambiguous).
    "empty by mistake": ({}, 2000, None, IDLE, "first"),
    "empty by mistake, then written to": ({}, 2000, None, {}, None),
    "the same, and uninstalled": ({}, 2000, None, UNINSTALLED, None),
    "installed again": (UNINSTALLED, 2000, None, {}, "second"),
    "restored": ({}, 2000, END, {}, "second"),
    "restored, and later uninstalled": ({}, 2000, END, UNINSTALLED, "second"),
    "restored by a clock that is behind": (UNINSTALLED, 500, END, {}, "second"),
    "rolled back, and used": ({}, 2000, EARLY, {}, "second"),
    "rolled back, and not used yet": (UNINSTALLED, 2000, EARLY, IDLE, None),
    "a try that was too early": (UNINSTALLED, 2000, EARLY, IDLE | UNINSTALLED, "first"),
    "the same, with writes": (UNINSTALLED, 2000, EARLY, UNINSTALLED, None),
    "a rehearsal": ({}, 1010, EARLY, UNINSTALLED, "first"),
    "both kept running": ({}, 1150, EARLY, {}, None),
    "restored by an earlier version": ({"owner": ""}, 2000, END, {"owner": ""}, "second"),
    "copied by an earlier version": ({"owner": ""}, 1150, END, {"owner": ""}, None),
}


@pytest.mark.parametrize("case", LATEST)
def test_restoring_latest_picks_the_cluster_with_the_newest_data(store, case):
    """The first cluster runs from time 1000 to 1200, and the second one starts at `since`.

    It starts empty, or restored from the first at `moment`.  `first` and `second` say, for example,
    whether each was idle or uninstalled.  `expected` is None if the choice is ambiguous.
    """
    first, since, moment, second, expected = LATEST[case]
    _, older = store.add_cluster("first", 1000, 2, **first)
    [newer] = store.add_cluster("second", since, source=moment and store.plan(moment), **second)
    if expected:
        assert store.restored(owner="prod")[0] == expected
    else:
        with pytest.raises(NoSuchBackup, match=f"ambiguous.*{newer.name}.*{older.name}"):
            store.plan(owner="prod")


@pytest.mark.parametrize("options", [IDLE, UNINSTALLED])
def test_an_uninstalled_cluster_stays_ruled_out_when_its_successor_is_restored(store, options):
    """ "third" was restored from the end of "second", so it continues that cluster.

    The unrelated, uninstalled "first" must not make the choice ambiguous.  The numbers are start
    times.
    """
    store.add_cluster("first", 1000, **UNINSTALLED)
    store.add_cluster("second", 2000)
    store.add_cluster("third", 3000, source=store.plan(END), **options)
    assert store.restored(owner="prod")[0] == "third"


@pytest.mark.parametrize("options", [{}, IDLE, UNINSTALLED, IDLE | UNINSTALLED, {"owner": ""}])
@pytest.mark.parametrize("origin", ["", origin_of("try")])
def test_restoring_an_early_point_in_time_does_not_prevent_restoring_a_later_one(
    store, options, origin
):
    """ "first" writes one revision per second from time 1000 to 1200, so 1150 is revision 151.

    "try" was restored from its revision 5.
    """
    store.add_cluster("first", 1000, 2, **UNINSTALLED)
    store.add_cluster("try", 2000, source=store.plan(EARLY), **options)
    for moment in (Moment(time=1150), Moment(revision=151)):
        assert store.restored(moment, owner="prod", origin=origin) == ("first", 151)


def test_a_cloned_cluster_is_not_restored_with_writes_that_its_source_made_later(store):
    """ "copy" was restored at time 1010 from revision 5 of "source", which ran on until 1500.

    Only "source" has time 1450 and revision 451, so the error suggests its last backup.
    """
    *_, last = store.add_cluster("source", 1000, 5)
    store.add_cluster("copy", 1010, source=store.plan(EARLY))
    for moment in (Moment(time=1450), Moment(revision=451)):
        with pytest.raises(NoSuchBackup, match=f"name its backup: {last.name}"):
            store.plan(moment, origin=origin_of("copy"))


def test_a_restore_replays_the_whole_change_log_even_if_later_snapshots_are_missing(store):
    """From time 1000, the cluster writes one revision per second, with a backup every 100 s.

    Only the first of six backups remains, but the log still reaches revision 601.  A broken newer
    manifest must be skipped explicitly, with `refused`.
    """
    _, *lost = store.add_cluster("prod", 1000, 6)
    del store.backups[1:]
    assert store.restored() == ("prod", 601)
    assert store.restored(Moment(time=1550)) == ("prod", 551)

    store.broken = [lost[-1].name]
    with pytest.raises(DamagedBackup, match=lost[-1].name):
        store.plan()
    assert store.restored(refused=(lost[-1].name,)) == ("prod", 601)

    # Even without any backup, the cluster's log is found among those of another cluster.
    store.add_cluster("staging", 1000, 9, owner="staging")
    store.backups.clear()
    assert store.repository().log_of_cluster("prod").last_reachable_revision(450) == 601


@pytest.mark.parametrize("busy", [True, False])
def test_planning_a_restore_needs_no_more_storage_listings_as_backups_accumulate(busy):
    """From time 1000, the cluster takes `count` backups, one every 100 s.

    If `busy`, it writes one revision per second.  Several restores and a read of the last minute's
    changes list as few folders with 1,440 backups as with 48.
    """

    def listings_needed(count):
        store, end = FakeBackupStore(), 1000 + 100 * count
        store.add_cluster("prod", 1000, count, busy=busy)
        assert store.restored() == ("prod", 1 + 100 * count * busy)
        for time in (end - 30, 2050):
            revision = 1 + (time - 1000) * busy
            for moment in (Moment(time=time), Moment(revision=revision)):
                assert store.restored(moment) == ("prod", revision)
        period = Period(since=Moment(time=end - 59))
        [excerpt] = excerpts_for_period(store.repository(), origin_of("prod"), period)
        assert len(list(read_excerpt(excerpt, period, is_oldest=True))) == 60 * busy
        return store.listing_count

    assert listings_needed(1440) == listings_needed(48) < 30


def test_a_restore_time_made_ambiguous_by_a_clock_change_is_refused_across_many_backups(store):
    """The cluster writes one revision per second from time 1000 to 5000, up to revision 4001.

    Its clock then goes back to 2001.  So 3050 occurs twice, but 5551 only once, 3,550 s later.
    """
    store.add_cluster("prod", 1000, 40)
    store.add_cluster("prod", 2001, 40, revision=4001)
    with pytest.raises(NoSuchBackup, match="clock was changed"):
        store.plan(Moment(time=3050))
    assert store.restored(Moment(time=5551)) == ("prod", 7551)


def test_the_change_log_continues_a_survivors_backup_but_not_a_former_members(store):
    """A former member may have other writes under the same revisions.

    The log reaches revision 101, and the extra backup has 50.  `survivor` marks a backup taken
    without quorum, and `leftover` one from a former member.
    """
    [regular] = store.add_cluster("prod", 1000)
    backup = evolve(regular, name=regular.name.replace("-e1", "-e2"), taken_at=1050, revision=50)
    store.backups.append(evolve(backup, survivor=True))
    assert store.restored(END, backup.name) == ("prod", 101)
    store.backups[-1] = evolve(backup, leftover=True)
    assert store.restored(END, backup.name) == ("prod", 50)


def test_a_restore_time_is_ambiguous_once_a_cluster_and_its_clone_have_diverged(store):
    """ "source" writes one revision per second from time 1000 to 1300.

    "copy" was restored from its revision 5, and runs from 1150 to 1350.  Both share revision 4, but
    differ at time 1250.
    """
    store.add_cluster("source", 1000, 3)
    store.add_cluster("copy", 1150, 2, source=store.plan(EARLY))
    assert store.restored(Moment(time=1003), owner="prod") == ("source", 4)
    with pytest.raises(NoSuchBackup, match="ambiguous"):
        store.plan(Moment(time=1250), owner="prod")


@pytest.mark.parametrize(("restored_at", "running"), [(1150, ["source"]), (2000, [])])
def test_a_cluster_that_took_backups_after_it_was_cloned_has_not_ended(store, restored_at, running):
    """A timeline that has not ended keeps a scheduler from bootstrapping an empty cluster.

    "source" takes backups at times 1000, 1100 and 1200.  A restore after the last one counts as its
    end.
    """
    store.add_cluster("source", 1000, 3)
    store.add_cluster("copy", restored_at, source=store.plan(EARLY), **UNINSTALLED)
    timelines = open_timelines(store.repository().catalogue, "prod")
    assert [timeline.cluster_id for timeline in timelines] == running
