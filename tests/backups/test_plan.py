"""Restore plans with several owners, repeated restores, missing files and a long history."""

import pytest
from attrs import evolve

from etcdmesos.backups.browsing import Period, excerpts_for_period, read_excerpt
from etcdmesos.backups.changes import BadSegment, Extent, Revision, Segment
from etcdmesos.backups.manifest import Branch, Catalogue, make_backup_name, newest_first, origin_of
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source
from etcdmesos.backups.timelines import open_timelines
from etcdmesos.units import iso
from tests.backups.test_sources import manifest

BUMP = 10**9


class Store:
    """Segments in memory.  A busy cluster writes once a second, and takes a backup every 100 s."""

    def __init__(self):
        self.backups, self.broken, self.uninstalled = [], [], set()
        self.logs, self.listed = {}, 0

    def run(self, cluster, since, count=1, *, owner="prod", busy=True, source=None, **more):
        """Simulate a cluster and return its backups.  `source` is the plan it was restored from."""
        revision, branch = more.get("revision", 1), None
        if source is not None:
            taken = source.revision or source.base.revision
            revision = taken + BUMP
            branch = Branch(
                backup=source.base.name, revision=taken, first_revision=revision, at=since
            )
        for at in range(since, since + 100 * count, 100):
            name = make_backup_name(
                iso(at).replace("-", "").replace(":", ""), origin_of(cluster), 1, 1
            )
            backup = evolve(
                manifest(0), name=name, cluster_id=cluster, taken_at=at, revision=revision
            )
            restored_from = branch.backup if branch else ""
            self.backups.append(
                evolve(
                    backup,
                    framework=owner,
                    branch=branch if owner else None,
                    restored_from=restored_from,
                )
            )
            extent = Extent(after=revision, last=revision + 100 * busy, since=at, until=at + 100)
            self.logs[name], revision = (cluster, extent), extent.last
        if more.get("uninstalled"):
            self.uninstalled.add(origin_of(cluster))
        return self.backups[-count:]

    def folders(self):
        return self.logs

    def listings(self, folders):
        self.listed += len(folders)
        return [self.logs.get(folder, ())[1:] for folder in folders]

    def read(self, folder, cluster_id, extent):
        if self.logs[folder] != (cluster_id, extent):
            raise BadSegment("holds another segment")
        numbers = range(extent.after + 1, extent.last + 1)
        revisions = [Revision(n, extent.since + n - extent.after, ()) for n in numbers]
        return Segment(cluster_id=cluster_id, extent=extent, revisions=revisions)

    def repository(self):
        catalogue = Catalogue(
            backups=newest_first(self.backups),
            broken=tuple(self.broken),
            uninstalled=frozenset(self.uninstalled),
            read_at=0.0,
        )
        return RepositoryView(catalogue, self)

    def plan(self, at=None, name="", **request):
        return plan_restore(self.repository(), Request(source=Source(name=name, at=at), **request))

    def restored(self, *moment, **request):
        """Return the cluster ID and the revision that the plan would restore."""
        plan = self.plan(*moment, **request)
        read = [
            revision.number for revision in plan.log.revisions(plan.base.revision, plan.revision)
        ]
        return plan.base.cluster_id, max([plan.base.revision, *read])


@pytest.fixture
def store():
    return Store()


@pytest.mark.parametrize(("resumed_at", "stated"), [(1100, 1100.5), (1130, 1100)])
def test_a_restore_states_the_start_of_a_pause_in_the_log_until_a_revision_arrives(
    store, resumed_at, stated
):
    """The first revisions that the next scheduler receives may have been written in the pause."""
    store.run("prod", 1000)
    store.run("prod", resumed_at, revision=101)
    plan = store.plan(Moment(time=resumed_at + 0.5))
    assert (plan.revision, plan.at) == (101, stated)


@pytest.mark.parametrize("at", [None, END, Moment(time=1050), Moment(revision=50)])
def test_a_restore_uses_another_frameworks_backup_only_on_explicit_request(store, at):
    [staging] = store.run("staging", 1010, owner="staging")
    for asking in ({"owner": "prod"}, {"origin": origin_of("prod")}):
        with pytest.raises(NoSuchBackup, match=f"{staging.name} .framework staging"):
            store.plan(at, **asking)
        assert store.restored(at, staging.name, **asking)[0] == "staging"
    assert store.restored(at, owner="prod", any_owner=True)[0] == "staging"

    [production] = store.run("prod", 1000)
    for any_owner in (False, True):
        assert store.restored(at, owner="prod", any_owner=any_owner)[0] == "prod"
    with pytest.raises(NoSuchBackup, match=f"ambiguous.*{staging.name}.*{production.name}"):
        store.plan(at)


def test_the_error_for_an_ambiguous_restore_time_names_the_backup_that_covers_that_time(store):
    [removed] = store.run("removed", 1000, uninstalled=True)
    store.run("second", 2000)
    store.run("third", 3000)
    with pytest.raises(NoSuchBackup, match=f"ambiguous.*{removed.name}"):
        store.plan(Moment(time=1050), owner="prod")


IDLE, GONE = {"busy": False}, {"uninstalled": True}
EARLY = Moment(revision=5)
LATEST = {
    # The first cluster runs from 1000 to 1200.  Columns: its options; the second cluster's start,
    # restore point and options; the expected choice (None if ambiguous).
    "empty by mistake": ({}, 2000, None, IDLE, "first"),
    "empty by mistake, then written to": ({}, 2000, None, {}, None),
    "the same, and uninstalled": ({}, 2000, None, GONE, None),
    "installed again": (GONE, 2000, None, {}, "second"),
    "restored": ({}, 2000, END, {}, "second"),
    "restored, and later uninstalled": ({}, 2000, END, GONE, "second"),
    "restored by a clock that is behind": (GONE, 500, END, {}, "second"),
    "rolled back, and used": ({}, 2000, EARLY, {}, "second"),
    "rolled back, and not used yet": (GONE, 2000, EARLY, IDLE, None),
    "a try that was too early": (GONE, 2000, EARLY, IDLE | GONE, "first"),
    "the same, with writes": (GONE, 2000, EARLY, GONE, None),
    "a rehearsal": ({}, 1010, EARLY, GONE, "first"),
    "both kept running": ({}, 1150, EARLY, {}, None),
    "restored by an earlier version": ({"owner": ""}, 2000, END, {"owner": ""}, "second"),
    "copied by an earlier version": ({"owner": ""}, 1150, END, {"owner": ""}, None),
}


@pytest.mark.parametrize("case", LATEST)
def test_restoring_latest_picks_the_cluster_with_the_newest_data(store, case):
    first, since, moment, second, expected = LATEST[case]
    _, older = store.run("first", 1000, 2, **first)
    [newer] = store.run("second", since, source=moment and store.plan(moment), **second)
    if expected:
        assert store.restored(owner="prod")[0] == expected
    else:
        with pytest.raises(NoSuchBackup, match=f"ambiguous.*{newer.name}.*{older.name}"):
            store.plan(owner="prod")


@pytest.mark.parametrize("life", [IDLE, GONE])
def test_an_uninstalled_cluster_stays_ruled_out_when_its_successor_is_restored(store, life):
    store.run("first", 1000, **GONE)
    store.run("second", 2000)
    store.run("third", 3000, source=store.plan(END), **life)
    assert store.restored(owner="prod")[0] == "third"


@pytest.mark.parametrize("life", [{}, IDLE, GONE, IDLE | GONE, {"owner": ""}])
@pytest.mark.parametrize("origin", ["", origin_of("try")])
def test_restoring_an_early_point_in_time_does_not_prevent_restoring_a_later_one(
    store, life, origin
):
    store.run("first", 1000, 2, **GONE)
    store.run("try", 2000, source=store.plan(EARLY), **life)
    for moment in (Moment(time=1150), Moment(revision=151)):
        assert store.restored(moment, owner="prod", origin=origin) == ("first", 151)


def test_a_cloned_cluster_is_not_restored_with_writes_that_its_source_made_later(store):
    *_, last = store.run("source", 1000, 5)
    store.run("copy", 1010, source=store.plan(EARLY))
    for moment in (Moment(time=1450), Moment(revision=451)):
        with pytest.raises(NoSuchBackup, match=f"name its backup: {last.name}"):
            store.plan(moment, origin=origin_of("copy"))


def test_a_restore_replays_the_whole_change_log_even_if_later_snapshots_are_missing(store):
    _, *lost = store.run("prod", 1000, 6)
    del store.backups[1:]
    assert store.restored() == ("prod", 601)
    assert store.restored(Moment(time=1550)) == ("prod", 551)

    store.broken = [lost[-1].name]
    with pytest.raises(DamagedBackup, match=lost[-1].name):
        store.plan()
    assert store.restored(refused=(lost[-1].name,)) == ("prod", 601)

    store.run("staging", 1000, 9, owner="staging")
    store.backups.clear()
    assert store.repository().log_of_cluster("prod").last_reachable_revision(450) == 601


@pytest.mark.parametrize("busy", [True, False])
def test_planning_a_restore_needs_no_more_storage_listings_as_backups_accumulate(busy):
    def listed(count):
        store, end = Store(), 1000 + 100 * count
        store.run("prod", 1000, count, busy=busy)
        assert store.restored() == ("prod", 1 + 100 * count * busy)
        for time in (end - 30, 2050):
            revision = 1 + (time - 1000) * busy
            for moment in (Moment(time=time), Moment(revision=revision)):
                assert store.restored(moment) == ("prod", revision)
        period = Period(since=Moment(time=end - 59))
        [excerpt] = excerpts_for_period(store.repository(), origin_of("prod"), period)
        assert len(list(read_excerpt(excerpt, period, is_oldest=True))) == 60 * busy
        return store.listed

    assert listed(1440) == listed(48) < 30


def test_a_restore_time_made_ambiguous_by_a_clock_change_is_refused_across_many_backups(store):
    store.run("prod", 1000, 40)
    store.run("prod", 2001, 40, revision=4001)
    with pytest.raises(NoSuchBackup, match="clock was changed"):
        store.plan(Moment(time=3050))
    assert store.restored(Moment(time=5551)) == ("prod", 7551)


def test_the_change_log_continues_a_survivors_backup_but_not_a_former_members(store):
    """A former member may have other writes under the same revisions."""
    [regular] = store.run("prod", 1000)
    backup = evolve(regular, name=regular.name.replace("-e1", "-e2"), taken_at=1050, revision=50)
    store.backups.append(evolve(backup, survivor=True))
    assert store.restored(END, backup.name) == ("prod", 101)
    store.backups[-1] = evolve(backup, leftover=True)
    assert store.restored(END, backup.name) == ("prod", 50)


def test_a_restore_time_is_ambiguous_once_a_cluster_and_its_clone_have_diverged(store):
    store.run("source", 1000, 3)
    store.run("copy", 1150, 2, source=store.plan(EARLY))
    assert store.restored(Moment(time=1003), owner="prod") == ("source", 4)
    with pytest.raises(NoSuchBackup, match="ambiguous"):
        store.plan(Moment(time=1250), owner="prod")


@pytest.mark.parametrize(("restored_at", "running"), [(1150, ["source"]), (2000, [])])
def test_a_cluster_that_took_backups_after_it_was_cloned_has_not_ended(store, restored_at, running):
    """A timeline that has not ended keeps a scheduler from bootstrapping an empty cluster."""
    store.run("source", 1000, 3)
    store.run("copy", restored_at, source=store.plan(EARLY), **GONE)
    timelines = open_timelines(store.repository().catalogue, "prod")
    assert [timeline.cluster_id for timeline in timelines] == running
