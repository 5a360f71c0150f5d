"""Two frameworks share a repository of real files, through restores, damage and retention.

The checks go by what the clusters held and by the files that are left.  For a long run, set
HYPOTHESIS_PROFILE=explore.
"""

from __future__ import annotations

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
from tests.adapters.backups.repository_world import KEYS, Cluster, Scheduler, Site

INTERVAL = 1800.0
PROMISED = {"9": 8 * INTERVAL, "3h,monthly=2": 10800, "4": 3 * INTERVAL, "70m": 4200, "1": 0}
"""For values of -backup-keep, how many seconds must stay restorable."""
OWNER = st.sampled_from(("production", "production", "staging"))
KEY = st.sampled_from((None, *range(len(KEYS)))).map(lambda n: None if n is None else KEYS[n])
PICK = st.integers(0, 40)
LOSSES = ({".db", ".json"}, {".json"}, {".db"}, {".log"}, {".db", ".json", ".log"})
WRITES = st.integers(0, 2)


def picked(choices: list, pick: int, count: int = 1) -> list:
    """Return up to `count` of `choices`.  A small `pick` selects the newest."""
    return choices[::-1][pick % max(1, len(choices)) :][:count]


class Reader:
    """A process that has just started, such as etcd-mesos-ctl."""

    def __init__(self, site: Site, keys=KEYS) -> None:
        self.site, self.repository = site, site.repository(keys)
        self.view = RepositoryView(self.repository.catalogue(), self.repository.log)
        self._restored: set[tuple[str, int, int]] = set()

    def windows(self, cluster: Cluster) -> list[Window]:
        ours = (line for line in self.view.timelines if line.cluster_id == cluster.id)
        return [window for timeline in ours for window in self.view.windows(timeline)]

    def shown_times(self, cluster: Cluster) -> set[float]:
        windows = self.windows(cluster)
        ends = {at for window in windows for at in (window.since, window.until)}
        return ends | covered(windows, times_of(cluster))

    def plan(self, moment: Moment, **asker: str) -> Plan:
        return plan_restore(self.view, Request(source=Source(at=moment), **asker))

    def latest(self, request: Request) -> Plan:
        """Plan a restore that skips damaged backups, as `restore -older` does."""
        try:
            plan = plan_restore(self.view, request)
            list(plan.log.revisions(plan.base.revision, plan.revision))
        except DamagedBackup as damaged:
            return self.latest(evolve(request, refused=(*request.refused, damaged.name)))
        return plan

    def check(self, plan: Plan, cluster: Cluster, revision: int) -> None:
        assert plan.base.cluster_id == cluster.id
        if (restore := (plan.base.name, plan.revision, revision)) not in self._restored:
            path = self.site.work / "restored.db"
            assert rebuild(self.repository, plan, path, seconds=60).revision == revision
            with Database(path) as database:
                assert {e.key: e.value for e in database.newest(b"")} == cluster.held[revision]
            self._restored.add(restore)

    def check_time(self, cluster: Cluster, at: float, **asker: str) -> None:
        plan = self.plan(Moment(time=at), **asker)
        # If the log lacks the times of these writes, the plan names an earlier time.
        unwatched = any(since < at < until for since, until in cluster.unwatched)
        self.check(plan, cluster, cluster.revision_at(min(at, plan.at) if unwatched else at))


def times_of(cluster: Cluster) -> set[float]:
    """Return times around each write and backup, and in idle periods."""
    events = [*(write.at for write in cluster.writes), *(b.taken_at for b in cluster.backups)]
    times = {at + offset for at in events for offset in (-INTERVAL / 2, -0.5, 0.5)}
    return {at for at in times if cluster.since < at < cluster.until}


def covered(windows: list[Window], times: set[float]) -> set[float]:
    return {at for at in times if any(window.since <= at <= window.until for window in windows)}


class SharedRepository(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.site = Site(Path(tempfile.mkdtemp()))
        self.clusters: list[Cluster] = []
        self.running: dict[str, Scheduler] = {}
        self.uninstalled: set[str] = set()
        self.failed: set[str] = set()
        self.indexes: list[bytes] = [b"damaged"]

    def teardown(self) -> None:
        try:
            if sys.exception() is None:
                self.check_everything()
                for keep in PROMISED:
                    self.apply_retention("production", keep)
                self.check_everything()
        finally:
            shutil.rmtree(self.site.work)

    # Clusters

    @initialize(key=KEY, intervals=st.sampled_from((6, 0)), lost=st.sampled_from((set(), *LOSSES)))
    def bootstrap_both(self, key, intervals, lost):
        """Start both clusters and damage the middle of a history, which random steps rarely do."""
        for owner in ("production", "staging"):
            self._start(owner, key, origin=self._new_origin(), held={1: {}})
            self.write(owner, 2, stored=True)
        self.follow_the_schedule("production", intervals, writes=2, keep=None)
        self.lose_files(intervals // 2, 1, lost)

    def _new_origin(self) -> str:
        return origin_of(f"framework-{len(self.clusters)}")

    def _start(self, owner: str, key, **state) -> None:
        if owner in self.running:
            self.running[owner].cluster.until = self.site.now
        self.clusters.append(Cluster(owner=owner, since=self.site.now, **state))
        self.running[owner] = Scheduler(self.site, self.clusters[-1], key)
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
        keep=st.none() | st.sampled_from(list(PROMISED)),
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
        new = self.running[owner] = Scheduler(self.site, old.cluster, key, old.epoch + 1)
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
        self._start(owner, key, origin=self._new_origin(), held={1: {}})

    def _uninstall(self, owner: str) -> None:
        scheduler = self.running[owner]
        scheduler.repository.mark_uninstalled(scheduler.cluster.origin)
        self.uninstalled.add(scheduler.cluster.origin)

    @rule(
        owner=OWNER,
        key=KEY,
        pick=PICK,
        writes=WRITES,
        how=st.sampled_from(("over living", "lost site", "uninstall", "other owner")),
    )
    def restore(self, owner, key, pick, writes, how):
        """Restore a revision.  Repeating this rule models a second try with another moment."""
        old = self.running[owner].cluster
        sources = [c for c in self.clusters if (c.owner != owner) == (how == "other owner")]
        if how == "over living":
            sources = [cluster for cluster in sources if cluster.origin == old.origin]
        moments = [(cluster, n) for cluster in sources for n in sorted(self._restorable(cluster))]
        for source, revision in picked(moments, pick):
            base = Reader(self.site).plan(Moment(revision=revision), origin=source.origin).base
            first, state = (
                revision + 1000,
                {"origin": self._new_origin(), "restored_from": base.name},
            )
            if how == "uninstall":
                self._uninstall(owner)
            elif how == "over living":
                self.running[owner].back_up()
                first = old.revision + 1000
                state = {"origin": old.origin, "restored_from": old.restored_from}
                state["generation"] = old.generation + 1
            self.site.now += 1
            self._start(
                owner,
                key,
                held={first: source.held[revision]},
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
        for backup in picked(self._complete_backups(), pick, count):
            for suffix in suffixes - {".log"}:
                (self.site.folder / (backup.name + suffix)).unlink()
            if ".log" in suffixes:
                self._lose(list(self.site.folder.glob(f"{backup.name}.log/*")))

    @rule(pick=PICK)
    def lose_segment(self, pick):
        self._lose(picked(sorted(self.site.folder.glob("*.log/*")), pick))

    def _lose(self, segments: list[Path]) -> None:
        """Delete segments with their copies: retention cannot know that it deletes the last
        copy."""
        for segment in segments:
            for copy in self.site.folder.glob(f"*.log/{segment.name}"):
                copy.unlink()

    @rule(pick=PICK, count=st.sampled_from((1, 4)))
    def fail_drills(self, pick, count):
        for backup in picked(self._complete_backups(), pick, count):
            (self.site.folder / f"{backup.name}.db").write_bytes(b"damaged")
            drill = Drill(backup=backup.name, at=self.site.now, seconds=1, failure="is damaged")
            self.site.repository().save_drill(drill)
            self.failed.add(backup.name)

    @rule(pick=st.none() | PICK)
    def lose_or_outdate_index(self, pick):
        (self.site.folder / INDEX).unlink(missing_ok=True)
        if pick is not None:
            (self.site.folder / INDEX).write_bytes(*picked(self.indexes, pick))

    # Checks

    def _restorable(self, cluster: Cluster) -> set[int]:
        """Return the revisions that the remaining files can restore."""
        found = {b.revision for b in self._sound(cluster)}
        for after, last in sorted(self._segments(cluster)):
            found.update(range(min(found & {*range(after, last)}, default=last) + 1, last + 1))
        return found

    def _sound(self, cluster: Cluster) -> list[Manifest]:
        return [
            b for b in cluster.backups if self.site.is_complete(b) and b.name not in self.failed
        ]

    def _segments(self, cluster: Cluster) -> Iterator[tuple[int, ...]]:
        for path in self.site.folder.glob(f"*-{cluster.origin}-g{cluster.generation}-*.log/*"):
            yield tuple(map(int, path.name.split("-")[:2]))

    @rule(owner=OWNER, keep=st.sampled_from(list(PROMISED)))
    def apply_retention(self, owner, keep):
        repository, origin = self.running[owner].repository, self.running[owner].cluster.origin
        start, before = self.site.now - PROMISED[keep], Reader(self.site)
        promised = {
            cluster: covered(before.windows(cluster), {start, *times_of(cluster)})
            for cluster in self.clusters
        }
        for name in expired_backup_names(
            repository.catalogue(), Keep.parse(keep), origin, 3 * INTERVAL, INTERVAL
        ):
            repository.delete(name)
        after = Reader(self.site)
        for cluster, times in promised.items():
            lost = times - covered(after.windows(cluster), times)
            assert not {at for at in lost if at >= start or cluster.origin != origin}

    def check_everything(self) -> None:
        reader = Reader(self.site)
        catalogue = reader.view.catalogue
        assert set(catalogue.backups) == set(self._complete_backups())
        for cluster in self.clusters:
            self._check_revisions(reader, cluster)
            self._check_times(reader, cluster)
        for owner, scheduler in self.running.items():
            cluster, unended = scheduler.cluster, open_timelines(catalogue, owner)
            assert not {timeline.origin for timeline in unended} & self.uninstalled
            if self._sound(cluster):
                assert cluster.id in {timeline.cluster_id for timeline in unended}
                self._check_latest(reader, cluster)

    def _check_revisions(self, reader: Reader, cluster: Cluster) -> None:
        """Check that exactly the restorable revisions are shown, and that each restores."""
        shown = {n for w in reader.windows(cluster) for n in range(w.first, w.last + 1)}
        shown |= {backup.revision for backup in self._sound(cluster)}
        assert shown == self._restorable(cluster)
        for revision in shown:
            plan = reader.plan(Moment(revision=revision), origin=cluster.origin)
            reader.check(plan, cluster, revision)

    def _check_times(self, reader: Reader, cluster: Cluster) -> None:
        """Check that each shown time restores, and any other is refused or restores correctly."""
        shown = sorted(reader.shown_times(cluster))
        for at in shown:
            reader.check_time(cluster, at, origin=cluster.origin)
        for at in sorted(times_of(cluster).difference(shown)):
            with suppress(NoSuchBackup, DamagedBackup):
                reader.check_time(cluster, at, origin=cluster.origin)
        lacks_a_key = Reader(self.site, KEYS[:1])
        for at in shown[::-7]:
            with suppress(NoKey):
                lacks_a_key.check_time(cluster, at, origin=cluster.origin)
            if cluster.revision_at(at) > min(cluster.held):
                self._check_without_record(reader, cluster, at)

    def _check_without_record(self, reader: Reader, cluster: Cluster, at: float) -> None:
        """Check that no backup needs to be named if the owner only has copies of this cluster."""
        try:
            reader.check_time(cluster, at, owner=cluster.owner)
        except NoSuchBackup as refusal:
            ours = [other for other in self.clusters if other.owner == cluster.owner]
            unrelated = any(cluster.origin not in c.origin + c.restored_from for c in ours)
            offered = cluster.origin in str(refusal) or "or another" in str(refusal)
            if not (unrelated and offered):
                raise

    def _check_latest(self, reader: Reader, cluster: Cluster) -> None:
        """Check that `latest` has the newest stored writes.  Without a record it may be refused."""
        newest = max(self._restorable(cluster))
        if newest > min(cluster.held):
            reader.check(reader.latest(Request(origin=cluster.origin)), cluster, newest)
            try:
                reader.check(reader.latest(Request(owner=cluster.owner)), cluster, newest)
            except NoSuchBackup:
                if len({c.origin for c in self.clusters if c.owner == cluster.owner}) == 1:
                    raise


TestSharedRepository = SharedRepository.TestCase
TestSharedRepository.settings = settings(
    max_examples=settings().max_examples // 3, stateful_step_count=12
)


@pytest.mark.parametrize("lost", LOSSES, ids=lambda lost: "".join(sorted(lost)))
def test_restores_stay_correct_after_damage_in_the_middle_of_a_series_of_backups(lost):
    """A short random run does not reach every kind of loss."""
    machine = SharedRepository()
    machine.bootstrap_both(key=None, intervals=6, lost=lost)
    machine.fail_drills(pick=3, count=1)
    machine.take_extra_backups("production", count=4, busy=False)
    for pick in (1, 2):
        machine.restore("staging", key=None, pick=pick, writes=0, how="uninstall")
    machine.teardown()
