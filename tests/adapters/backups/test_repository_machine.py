"""Two frameworks share a repository of real files, through restores, damage and retention.

The expected results come from the clusters' data and from the remaining files.  For a long run,
set HYPOTHESIS_PROFILE=explore.
"""

import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from attrs import evolve
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from etcdmesos.adapters.backups.rebuild import rebuild
from etcdmesos.adapters.etcd_files.database import Database
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.history import Window
from etcdmesos.backups.index import INDEX
from etcdmesos.backups.manifest import Branch, Manifest, NoKey, origin_of
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.retention import Keep, expired_backup_names
from etcdmesos.backups.source import DamagedBackup, NoSuchBackup, Source
from etcdmesos.backups.timelines import open_timelines
from tests.adapters.backups.repository_world import KEYS, BackupSite, BackupWriter, FakeCluster

INTERVAL = 1800.0
RETENTION_SECONDS = {
    "9": 8 * INTERVAL,
    "3h,monthly=2": 10800,
    "4": 3 * INTERVAL,
    "70m": 4200,
    "1": 0,
}
"""For values of -backup-keep, how many seconds must stay restorable."""
OWNER = st.sampled_from(("production", "production", "staging"))
KEY = st.sampled_from((None, *range(len(KEYS)))).map(lambda n: None if n is None else KEYS[n])
PICK = st.integers(0, 40)
LOSSES = ({".db", ".json"}, {".json"}, {".db"}, {".log"}, {".db", ".json", ".log"})
WRITES = st.integers(0, 2)


def pick_from(choices: list, pick: int, count: int = 1) -> list:
    """Return up to `count` of `choices`.  A small `pick` selects the newest."""
    return choices[::-1][pick % max(1, len(choices)) :][:count]


class Reader:
    """A process that has just started, such as etcd-mesos-ctl."""

    def __init__(self, site: BackupSite, keys=KEYS) -> None:
        self.site, self.repository = site, site.repository(keys)
        self.view = RepositoryView(self.repository.catalogue(), self.repository.log)
        self._restored: set[tuple[str, int, int]] = set()

    def windows(self, cluster: FakeCluster) -> list[Window]:
        timelines = (
            timeline for timeline in self.view.timelines if timeline.cluster_id == cluster.id
        )
        return [window for timeline in timelines for window in self.view.windows(timeline)]

    def shown_times(self, cluster: FakeCluster) -> set[float]:
        windows = self.windows(cluster)
        ends = {at for window in windows for at in (window.since, window.until)}
        return ends | times_in_windows(windows, sample_times(cluster))

    def plan(self, moment: Moment, **requester: str) -> Plan:
        return plan_restore(self.view, Request(source=Source(at=moment), **requester))

    def latest(self, request: Request) -> Plan:
        """Plan a restore that skips damaged backups, as `restore -older` does."""
        try:
            plan = plan_restore(self.view, request)
            list(plan.log.revisions(plan.base.revision, plan.revision))
        except DamagedBackup as damaged:
            return self.latest(evolve(request, refused=(*request.refused, damaged.name)))
        return plan

    def assert_restores(self, plan: Plan, cluster: FakeCluster, revision: int) -> None:
        """Assert that `plan` restores the data that `cluster` had at `revision`."""
        assert plan.base.cluster_id == cluster.id
        if (restore := (plan.base.name, plan.revision, revision)) not in self._restored:
            path = self.site.work / "restored.db"
            assert rebuild(self.repository, plan, path, seconds=60).revision == revision
            with Database(path) as database:
                assert {e.key: e.value for e in database.newest(b"")} == cluster.data_by_revision[
                    revision
                ]
            self._restored.add(restore)

    def assert_restores_time(self, cluster: FakeCluster, at: float, **requester: str) -> None:
        plan = self.plan(Moment(time=at), **requester)
        # If the log lacks the times of these writes, the plan names an earlier time.
        unwatched = any(since < at < until for since, until in cluster.unwatched)
        self.assert_restores(
            plan, cluster, cluster.revision_at(min(at, plan.at) if unwatched else at)
        )


def sample_times(cluster: FakeCluster) -> set[float]:
    """Return times around each write and backup, and in idle periods."""
    events = [*(write.at for write in cluster.writes), *(b.taken_at for b in cluster.backups)]
    times = {at + offset for at in events for offset in (-INTERVAL / 2, -0.5, 0.5)}
    return {at for at in times if cluster.since < at < cluster.until}


def times_in_windows(windows: list[Window], times: set[float]) -> set[float]:
    return {at for at in times if any(window.since <= at <= window.until for window in windows)}


class SharedRepository(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.site = BackupSite(Path(tempfile.mkdtemp()))
        self.clusters: list[FakeCluster] = []
        self.running: dict[str, BackupWriter] = {}
        self.uninstalled: set[str] = set()
        self.failed: set[str] = set()
        self.indexes: list[bytes] = [b"damaged"]

    def teardown(self) -> None:
        try:
            if sys.exception() is None:
                self.assert_consistent()
                for keep in RETENTION_SECONDS:
                    self.apply_retention("production", keep)
                self.assert_consistent()
        finally:
            shutil.rmtree(self.site.work)

    # Clusters

    @initialize(key=KEY, intervals=st.sampled_from((6, 0)), lost=st.sampled_from((set(), *LOSSES)))
    def bootstrap_both(self, key, intervals, lost):
        """Start both clusters and damage the middle of a history, which random steps rarely do."""
        for owner in ("production", "staging"):
            self._start(owner, key, origin=self._new_origin(), data_by_revision={1: {}})
            self.write(owner, 2, stored=True)
        self.follow_the_schedule("production", intervals, writes=2, keep=None)
        self.lose_files(intervals // 2, 1, lost)

    def _new_origin(self) -> str:
        return origin_of(f"framework-{len(self.clusters)}")

    def _start(self, owner: str, key, **state) -> None:
        if owner in self.running:
            self.running[owner].cluster.until = self.site.now
        self.clusters.append(FakeCluster(owner=owner, since=self.site.now, **state))
        self.running[owner] = BackupWriter(self.site, self.clusters[-1], key)
        self.running[owner].back_up()

    @rule(owner=OWNER, count=WRITES, stored=st.booleans())
    def write(self, owner, count, stored):
        self.running[owner].write(count)
        if stored:
            self.running[owner].store()

    @rule(owner=OWNER, count=st.integers(1, 4), busy=st.booleans())
    def take_extra_backups(self, owner, count, busy):
        for _ in range(count):
            self.running[owner].back_up(busy=busy)

    @rule(
        owner=OWNER,
        intervals=st.sampled_from((1, 3, 6, 12)),
        writes=WRITES,
        keep=st.none() | st.sampled_from(list(RETENTION_SECONDS)),
    )
    def follow_the_schedule(self, owner, intervals, writes, keep):
        scheduler = self.running[owner]
        for _ in range(intervals):
            self.write(owner, min(writes, 1), stored=True)
            self.site.now += INTERVAL
            scheduler.back_up(busy=writes > 1)
        scheduler.repository.catalogue()
        scheduler.repository.save_index()
        self.indexes += map(Path.read_bytes, self.site.folder.glob(INDEX))
        if keep:
            self.apply_retention(owner, keep)

    @rule(owner=OWNER, key=KEY, missed=WRITES, compacted=st.booleans())
    def restart_scheduler_with_another_key(self, owner, key, missed, compacted):
        old = self.running[owner]
        new = self.running[owner] = BackupWriter(self.site, old.cluster, key, old.epoch + 1)
        new.write(missed)
        if compacted or not self.site.is_complete(old.cluster.backups[-1]):
            new.back_up()
        else:
            new.follow(old.stored_revision)
        old.cluster.unwatched.append((old.stored_at, self.site.now))

    @rule(owner=OWNER, key=KEY, uninstall=st.booleans())
    def start_empty(self, owner, key, uninstall):
        if uninstall:
            self._uninstall(owner)
        self._start(owner, key, origin=self._new_origin(), data_by_revision={1: {}})

    def _uninstall(self, owner: str) -> None:
        scheduler = self.running[owner]
        scheduler.repository.mark_uninstalled(scheduler.cluster.origin)
        self.uninstalled.add(scheduler.cluster.origin)

    @rule(
        owner=OWNER,
        key=KEY,
        pick=PICK,
        writes=WRITES,
        how=st.sampled_from(("over running", "lost site", "uninstall", "other owner")),
    )
    def restore(self, owner, key, pick, writes, how):
        """Restore a revision.  Repeating this rule models a second try with another moment."""
        old = self.running[owner].cluster
        sources = [c for c in self.clusters if (c.owner != owner) == (how == "other owner")]
        if how == "over running":
            sources = [cluster for cluster in sources if cluster.origin == old.origin]
        moments = [
            (cluster, n) for cluster in sources for n in sorted(self._restorable_revisions(cluster))
        ]
        for source, revision in pick_from(moments, pick):
            base = Reader(self.site).plan(Moment(revision=revision), origin=source.origin).base
            first, state = (
                revision + 1000,
                {"origin": self._new_origin(), "restored_from": base.name},
            )
            if how == "uninstall":
                self._uninstall(owner)
            elif how == "over running":
                self.running[owner].back_up()
                first = old.revision + 1000
                state = {"origin": old.origin, "restored_from": old.restored_from}
                state["generation"] = old.generation + 1
            self.site.now += 1
            self._start(
                owner,
                key,
                data_by_revision={first: source.data_by_revision[revision]},
                inherited=[w for w in (*source.inherited, *source.writes) if w.number <= revision],
                branch=Branch(
                    backup=base.name, revision=revision, first_revision=first, at=self.site.now
                ),
                **state,
            )
            self.write(owner, writes, stored=True)

    # Damage

    def _complete_backups(self) -> list[Manifest]:
        return [b for cluster in self.clusters for b in cluster.backups if self.site.is_complete(b)]

    @rule(
        pick=PICK,
        count=st.sampled_from((1, 1, 3, 10)),
        suffixes=st.sampled_from(LOSSES),
    )
    def lose_files(self, pick, count, suffixes):
        for backup in pick_from(self._complete_backups(), pick, count):
            for suffix in suffixes - {".log"}:
                (self.site.folder / (backup.name + suffix)).unlink()
            if ".log" in suffixes:
                self._delete_segments(list(self.site.folder.glob(f"{backup.name}.log/*")))

    @rule(pick=PICK)
    def lose_segment(self, pick):
        self._delete_segments(pick_from(sorted(self.site.folder.glob("*.log/*")), pick))

    def _delete_segments(self, segments: list[Path]) -> None:
        """Delete segments with their copies.  Retention cannot know that a copy is the last one."""
        for segment in segments:
            for copy in self.site.folder.glob(f"*.log/{segment.name}"):
                copy.unlink()

    @rule(pick=PICK, count=st.sampled_from((1, 4)))
    def fail_drills(self, pick, count):
        for backup in pick_from(self._complete_backups(), pick, count):
            (self.site.folder / f"{backup.name}.db").write_bytes(b"damaged")
            drill = Drill(backup=backup.name, at=self.site.now, seconds=1, failure="is damaged")
            self.site.repository().save_drill(drill)
            self.failed.add(backup.name)

    @rule(pick=st.none() | PICK)
    def lose_or_outdate_index(self, pick):
        (self.site.folder / INDEX).unlink(missing_ok=True)
        if pick is not None:
            (self.site.folder / INDEX).write_bytes(*pick_from(self.indexes, pick))

    # Checks

    def _restorable_revisions(self, cluster: FakeCluster) -> set[int]:
        """Return the revisions that the remaining files can restore."""
        revisions = {b.revision for b in self._usable_backups(cluster)}
        for after, last in sorted(self._segments(cluster)):
            revisions.update(
                range(min(revisions & {*range(after, last)}, default=last) + 1, last + 1)
            )
        return revisions

    def _usable_backups(self, cluster: FakeCluster) -> list[Manifest]:
        return [
            b for b in cluster.backups if self.site.is_complete(b) and b.name not in self.failed
        ]

    def _segments(self, cluster: FakeCluster) -> Iterator[tuple[int, ...]]:
        for path in self.site.folder.glob(f"*-{cluster.origin}-g{cluster.generation}-*.log/*"):
            yield tuple(map(int, path.name.split("-")[:2]))

    @rule(owner=OWNER, keep=st.sampled_from(list(RETENTION_SECONDS)))
    def apply_retention(self, owner, keep):
        repository, origin = self.running[owner].repository, self.running[owner].cluster.origin
        start, before = self.site.now - RETENTION_SECONDS[keep], Reader(self.site)
        promised = {
            cluster: times_in_windows(before.windows(cluster), {start, *sample_times(cluster)})
            for cluster in self.clusters
        }
        for name in expired_backup_names(
            repository.catalogue(), Keep.parse(keep), origin, 3 * INTERVAL, INTERVAL
        ):
            repository.delete(name)
        after = Reader(self.site)
        for cluster, times in promised.items():
            lost = times - times_in_windows(after.windows(cluster), times)
            assert not {at for at in lost if at >= start or cluster.origin != origin}

    def assert_consistent(self) -> None:
        reader = Reader(self.site)
        catalogue = reader.view.catalogue
        assert set(catalogue.backups) == set(self._complete_backups())
        for cluster in self.clusters:
            self._assert_revisions_restore(reader, cluster)
            self._assert_times_restore(reader, cluster)
        for owner, scheduler in self.running.items():
            cluster, unended = scheduler.cluster, open_timelines(catalogue, owner)
            assert not {timeline.origin for timeline in unended} & self.uninstalled
            if self._usable_backups(cluster):
                assert cluster.id in {timeline.cluster_id for timeline in unended}
                self._assert_latest_restores(reader, cluster)

    def _assert_revisions_restore(self, reader: Reader, cluster: FakeCluster) -> None:
        """Assert that exactly the restorable revisions are shown, and that each restores."""
        shown = {n for w in reader.windows(cluster) for n in range(w.first, w.last + 1)}
        shown |= {backup.revision for backup in self._usable_backups(cluster)}
        assert shown == self._restorable_revisions(cluster)
        for revision in shown:
            plan = reader.plan(Moment(revision=revision), origin=cluster.origin)
            reader.assert_restores(plan, cluster, revision)

    def _assert_times_restore(self, reader: Reader, cluster: FakeCluster) -> None:
        """Assert that each shown time restores, and any other is refused or is correct."""
        shown = sorted(reader.shown_times(cluster))
        for at in shown:
            reader.assert_restores_time(cluster, at, origin=cluster.origin)
        for at in sorted(sample_times(cluster).difference(shown)):
            with suppress(NoSuchBackup, DamagedBackup):
                reader.assert_restores_time(cluster, at, origin=cluster.origin)
        reader_with_one_key = Reader(self.site, KEYS[:1])
        for at in shown[::-7]:
            with suppress(NoKey):
                reader_with_one_key.assert_restores_time(cluster, at, origin=cluster.origin)
            if cluster.revision_at(at) > min(cluster.data_by_revision):
                self._assert_restores_without_record(reader, cluster, at)

    def _assert_restores_without_record(
        self, reader: Reader, cluster: FakeCluster, at: float
    ) -> None:
        """Assert that no backup needs to be named if the owner only has copies of this cluster."""
        try:
            reader.assert_restores_time(cluster, at, owner=cluster.owner)
        except NoSuchBackup as refusal:
            owned = [other for other in self.clusters if other.owner == cluster.owner]
            unrelated = any(cluster.origin not in c.origin + c.restored_from for c in owned)
            offered = cluster.origin in str(refusal) or "or another" in str(refusal)
            if not (unrelated and offered):
                raise

    def _assert_latest_restores(self, reader: Reader, cluster: FakeCluster) -> None:
        """Assert that `latest` has the newest stored writes.

        Without a record, the restore may be refused.
        """
        newest = max(self._restorable_revisions(cluster))
        if newest > min(cluster.data_by_revision):
            reader.assert_restores(reader.latest(Request(origin=cluster.origin)), cluster, newest)
            try:
                reader.assert_restores(reader.latest(Request(owner=cluster.owner)), cluster, newest)
            except NoSuchBackup:
                if len({c.origin for c in self.clusters if c.owner == cluster.owner}) == 1:
                    raise


TestSharedRepository = SharedRepository.TestCase
TestSharedRepository.settings = settings(
    max_examples=settings().max_examples // 3, stateful_step_count=12
)


@pytest.mark.parametrize("lost", LOSSES, ids=lambda lost: "".join(sorted(lost)))
def test_restores_stay_correct_after_damage_in_the_middle_of_a_series_of_backups(lost):
    """This is a fixed run of the state machine, because random runs miss some kinds of loss.

    A backup in the middle of a series loses its files with the suffixes `lost`, and another backup
    fails its drill.  `pick` counts back from the newest choice.
    """
    machine = SharedRepository()
    machine.bootstrap_both(key=None, intervals=6, lost=lost)
    machine.fail_drills(pick=3, count=1)
    machine.take_extra_backups("production", count=4, busy=False)
    for pick in (1, 2):
        machine.restore("staging", key=None, pick=pick, writes=0, how="uninstall")
    # This asserts that each restorable point gives the right data, before and after retention.
    machine.teardown()
