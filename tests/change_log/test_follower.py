"""The follower with its real port and a real folder, in virtual time.  Only etcd is a stand-in."""

import os
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
from attrs import evolve
from pyrage import x25519

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.log_clock import SETTLE_SECONDS, LogClock
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.backups.changes import Change, Revision, RevisionCompacted, Users
from etcdmesos.backups.manifest import Catalogue
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import NoSuchBackup, Source
from etcdmesos.change_log.controller import (
    MAX_BACKLOG_REVISIONS,
    MAX_SEGMENTS_PER_BACKUP,
    controller,
)
from etcdmesos.change_log.model import (
    ClusterFacts,
    Follower,
    MemberToWatch,
    RequestBackup,
    StoreSegment,
)
from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.context import with_fields
from etcdmesos.statemachine.step import CommandDone, CommandFailed, TimerFired
from tests.cluster import backed_up

START = 1_800_000_000.0
TICK = 0.25


class FakeEtcd:
    def __init__(self, cluster_id):
        self.cluster_id, self.revisions, self.compacted = cluster_id, [], 0
        self.users, self.up, self.watches = Users(1, False), True, []
        self.delivers_changes = True
        self.ttls = {}
        """The TTL of each lease that this etcd reports.  Each `poll` fetches one batch."""

    @property
    def revision(self):
        return len(self.revisions) + 1


class FakeWatch:
    def __init__(self, site, after, deliver, ttls):
        self.site, self.etcd, self.after, self.deliver = site, site.etcd, after, deliver
        self.ttls = ttls
        self.etcd.watches.append(self)

    def send(self):
        if self.etcd.up and self.etcd.delivers_changes and self.after >= self.etcd.compacted:
            new = self.etcd.revisions[self.after - 1 :]
            self.deliver(new)
            self.after += len(new)

    def poll(self):
        if not self.etcd.up:
            raise EtcdMesosError("no connection")
        if self.after < self.etcd.compacted:
            raise RevisionCompacted("compacted")
        self.send()
        ttls = self.etcd.ttls
        self.ttls.fetch_batch(
            lambda leases: {lease: ttls[lease] for lease in leases if lease in ttls}, 0
        )
        return self.etcd.revision, self.etcd.users

    def close(self):
        self.etcd.watches.remove(self)


class UnreliableTarget(DirectoryTarget):
    """A backup target that is unreachable while `unreachable` is set."""

    unreachable = False

    def below(self, folder):
        if self.unreachable:
            raise TargetFailed("no connection")
        return super().below(folder)


class FollowerSite:
    """An etcd, a backup target and a follower that share a virtual clock."""

    def __init__(self, folder: Path, public_keys=(), **options):
        self.public_keys = public_keys
        self.folder, self.options, self.target = folder, options, UnreliableTarget(folder)
        self.now, self.etcd, self.backups, self.backup_requests = 0.0, FakeEtcd("c1"), (), 0
        self.closed_revision, self.takes_requested_backups, self.recorder = 0, True, None
        self.serving_from, self.clock_error = 0.0, 0.0
        self.store_delay, self._delayed_outcomes = 0.0, []
        self.start_scheduler()

    def unix_time(self):
        return START + self.now

    def start_scheduler(self):
        if self.recorder is not None:
            self.recorder.stop_watch()
        self.follower = Follower()
        self.recorder = ChangeRecorder(
            lambda _, after, deliver, ttls: FakeWatch(self, after, deliver, ttls),
            lambda: self.target,
            LogClock(lambda: self.unix_time() + self.clock_error, lambda: self.now),
            **self.options,
        )

    def write(self, count=1, size=10, leases=()):
        for _ in range(count):
            entry = str(self.etcd.revision).encode().ljust(size)
            changes, unknown = (Change(False, entry),), tuple((lease, 0) for lease in leases)
            self.etcd.revisions.append(Revision(self.etcd.revision + 1, 0, changes, unknown))
        for watch in self.etcd.watches:
            watch.send()

    def back_up(self):
        manifest = evolve(
            backed_up.manifest(backed_up.name_at(len(self.backups))),
            cluster_id=self.etcd.cluster_id,
            revision=self.etcd.revision,
            taken_at=self.unix_time() + self.clock_error,
            users=self.etcd.users,
        )
        self.backups = (manifest, *self.backups)
        return manifest

    def run(self, seconds, writes_per_tick=0):
        for _ in range(round(seconds / TICK)):
            self.now += TICK
            self.write(writes_per_tick)
            self._handle(TimerFired())
            if self._delayed_outcomes and self._delayed_outcomes[0][0] <= self.now:
                self._handle(self._delayed_outcomes.pop(0)[1])

    def _handle(self, event):
        etcd = self.etcd
        own_backups = (backup for backup in self.backups if backup.cluster_id == etcd.cluster_id)
        facts = ClusterFacts(
            public_keys=self.public_keys,
            cluster_id=etcd.cluster_id,
            member=MemberToWatch(name="m", client_url="u", revision=etcd.revision)
            if etcd.up
            else None,
            serving=etcd.up and self.now >= self.serving_from,
            newest_backup=next(own_backups, None),
            previous_backup=next(own_backups, None),
            closed_revision=self.closed_revision,
        )
        follower = with_fields(self.follower, {"cluster": facts})
        step = controller().step(follower, event, self.now)
        self.follower = step.model
        for command in step.commands:
            outcome = self._carry_out(command)
            if self.store_delay and isinstance(command, StoreSegment):
                self._delayed_outcomes.append((self.now + self.store_delay, outcome))
            else:
                self._handle(outcome)

    def _carry_out(self, command):
        if isinstance(command, RequestBackup):
            self.backup_requests += 1
            if self.takes_requested_backups:
                self.back_up()
            return CommandDone(command=command)
        try:
            return self.recorder.carry_out(command)
        except EtcdMesosError as error:
            return CommandFailed(command=command, reason=str(error))

    def repository(self, keys=age.NO_KEYS):
        log = ChangeLog(DirectoryTarget(self.folder), keys)
        return RepositoryView(Catalogue(backups=self.backups, read_at=self.unix_time()), log)

    def stored_log(self):
        return self.repository().log_of_cluster(self.backups[0].cluster_id)

    def plan(self, source):
        return plan_restore(self.repository(), Request(source=source))

    def verified_last_revision(self, backup=None, etcd=None, keys=age.NO_KEYS):
        """Return the last restorable revision, after comparing the log with etcd's history."""
        backup = backup or self.backups[0]
        log = self.repository(keys).log_of_cluster(backup.cluster_id)
        last = log.last_reachable_revision(backup.revision)
        read = [revision.changes for revision in log.revisions(backup.revision, last)]
        written = (etcd or self.etcd).revisions[backup.revision - 1 : last - 1]
        assert read == [revision.changes for revision in written]
        return last

    def segments(self):
        return sorted(self.folder.rglob("*.seg"))


@pytest.fixture(autouse=True)
def _without_fsync(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


@pytest.fixture
def site(tmp_path):
    site = FollowerSite(tmp_path)
    site.run(2)
    site.back_up()
    site.run(2)
    return site


def test_every_etcd_write_becomes_restorable_within_the_upload_interval(site):
    """The interval is 10 s.  The test writes for 60 s, in ticks of 0.25 s."""
    written = []
    for _ in range(240):
        site.run(TICK, writes_per_tick=2)
        written.append(site.etcd.revision)
        if len(written) > 32:
            assert site.verified_last_revision() >= written[-33]  # the revision eight seconds ago
    assert len(site.segments()) <= 12  # writes are batched into one file about every 6 s
    assert site.backup_requests == 0


def test_an_idle_cluster_adds_about_six_small_change_log_files_an_hour(site):
    """An empty file is stored every 600 s, to record that nothing was written."""
    site.run(3600)
    assert 6 <= len(site.segments()) <= 7
    assert sum(path.stat().st_size for path in site.segments()) < 2000


def test_buffered_changes_are_stored_at_once_when_etcd_goes_down(site):
    """The writes are at most 3 s old, and would normally stay buffered for 6 s."""
    site.run(2, writes_per_tick=1)
    site.run(1)
    site.etcd.up = False
    site.run(TICK)
    assert site.verified_last_revision() == site.etcd.revision


def test_an_exiting_scheduler_stores_its_buffered_changes(site):
    site.write(3)
    site.recorder.store_remaining()  # the scheduler calls this when it exits
    assert site.verified_last_revision() == site.etcd.revision


def test_deleting_an_older_backups_change_log_leaves_the_newest_writes_restorable(site):
    """Writes during the second backup go to the first one's log folder, which is then deleted.

    `site.backups` lists the completed backups, newest first.
    """
    site.run(10, writes_per_tick=1)
    first, second = site.backups[0], site.back_up()
    site.backups = (first,)
    site.run(30, writes_per_tick=1)  # while the second is sent and verified
    site.backups = (second, first)
    site.run(10)
    shutil.rmtree(site.folder / f"{first.name}.log")
    site.backups = (second,)
    assert site.verified_last_revision() == site.etcd.revision
    assert site.backup_requests == 0


def test_the_next_scheduler_rereads_changes_that_were_not_stored(site):
    """The first scheduler crashes with buffered writes, and 500 more follow before the next watch.

    The new scheduler must read them all from etcd's history, instead of requesting a backup.
    """
    site.run(9, writes_per_tick=1)
    site.start_scheduler()
    site.serving_from = site.now + 3  # members answer before a probe has shown a quorum
    site.write(500)
    site.run(10)
    assert site.verified_last_revision() == site.etcd.revision
    assert site.backup_requests == 0


def test_no_empty_change_log_file_is_stored_while_the_etcd_watch_is_still_catching_up(site):
    """An empty file would wrongly say that the cluster is still at the old revision."""
    site.run(9, writes_per_tick=1)
    site.run(10)
    before = site.segments()
    site.start_scheduler()  # a new scheduler, whose watch has yet to get the next 5 writes
    site.write(5)
    site.etcd.delivers_changes = False
    site.run(10)
    assert site.segments() == before
    site.etcd.delivers_changes = True
    site.run(10)
    assert site.verified_last_revision() == site.etcd.revision


def test_no_empty_change_log_file_is_stored_while_the_watch_rereads_a_lost_segment(site):
    """The next backup's log would say that the cluster is still at the revision before it."""
    site.run(30, writes_per_tick=1)
    site.run(10)
    [stored] = site.follower.runs
    remains = (evolve(stored, last=stored.last - 5),)
    site.follower = site.follower.with_lost_segments(stored, remains)
    site.etcd.delivers_changes = False
    site.run(5)
    backup = site.back_up()
    site.run(20)
    assert not list(site.folder.glob(f"{backup.name}.log/*.seg"))
    site.etcd.delivers_changes = True
    site.run(20, writes_per_tick=1)
    site.run(10)
    assert site.verified_last_revision() == site.etcd.revision


def test_a_slow_segment_upload_is_not_mistaken_for_a_gap_in_the_change_log(site):
    """A new scheduler catches up on 500 writes, and each upload takes 1.5 s.

    A gap would make it request a backup.
    """
    site.start_scheduler()
    site.write(500)
    site.store_delay = 1.5
    site.run(20, writes_per_tick=1)
    site.run(10)
    assert site.verified_last_revision() == site.etcd.revision
    assert site.backup_requests == 0


@pytest.mark.parametrize("cause", ["backlog", "compaction"])
def test_a_new_backup_is_requested_if_the_change_log_cannot_catch_up(site, cause):
    """A new scheduler finds too many writes to read, or finds that etcd has compacted them."""
    site.run(9, writes_per_tick=1)
    site.start_scheduler()
    site.write(MAX_BACKLOG_REVISIONS + 1 if cause == "backlog" else 50)
    site.etcd.compacted = site.etcd.revision - 10 if cause == "compaction" else 0
    site.run(20, writes_per_tick=1)
    site.run(10)
    assert site.backup_requests == 1
    assert site.verified_last_revision() == site.etcd.revision
    assert site.follower.phase == "following"


def test_a_restore_stops_before_a_recorded_change_log_gap_instead_of_failing(site):
    """A new scheduler skips a backlog that is too long, and marks its next file as "resumed".

    The backup that it requests is never taken.  `site.plan(Source())` plans the latest restore.
    """
    site.run(9, writes_per_tick=1)
    site.run(10)
    before, site.takes_requested_backups = site.etcd.revision, False
    site.start_scheduler()
    site.write(MAX_BACKLOG_REVISIONS + 1)
    site.run(20, writes_per_tick=1)
    assert site.plan(Source()).revision == before
    [resumed] = [path for path in site.segments() if "-resumed" in path.name]
    for path in site.segments():
        if path.name.startswith(resumed.name.partition("-")[0]):
            path.unlink()
    assert site.plan(Source()).revision > before  # now the gap counts as a missing segment


def test_a_change_log_gap_is_recorded_even_if_the_scheduler_exits_right_after_it(site):
    """The watch skips a backlog that is too long, and no new backup is taken.

    The file that is stored at the exit is marked as "resumed", so a restore stops before the gap.
    """
    site.run(9, writes_per_tick=1)
    site.run(10)
    before, site.takes_requested_backups = site.etcd.revision, False
    site.recorder.stop_watch()
    site.write(MAX_BACKLOG_REVISIONS + 1)
    site.run(TICK, writes_per_tick=1)
    site.write(3)
    site.recorder.store_remaining()  # the scheduler calls this when it exits
    assert site.plan(Source()).revision == before
    assert sum("-resumed" in path.name for path in site.segments()) == 1


def test_a_change_of_etcd_users_triggers_one_new_backup(site):
    """The change log has only keys, so only a new backup can restore a change of users."""
    site.etcd.users = Users(1, True)  # authentication is turned on
    site.run(60)
    assert site.backup_requests == 1
    assert site.backups[0].users == Users(1, True)


def test_etcd_user_changes_made_while_no_scheduler_ran_trigger_a_backup(site):
    site.start_scheduler()  # the new scheduler has not read from etcd yet
    site.etcd.users = Users(7, False)  # the last backup has auth revision 1
    site.run(5)
    assert site.backup_requests == 1


def test_unanswered_requests_for_a_new_backup_are_repeated_with_backoff(site):
    """A change of users needs a backup, which is never taken.

    The delay doubles from 5 s to 300 s.
    """
    site.takes_requested_backups, site.etcd.users = False, Users(2, False)
    site.run(1800)
    assert 5 <= site.backup_requests <= 12


def test_a_change_log_that_reaches_its_segment_limit_triggers_a_new_backup(site):
    site.follower = with_fields(site.follower, {"segments": MAX_SEGMENTS_PER_BACKUP - 1})
    site.run(30, writes_per_tick=1)
    assert site.backup_requests == 1


def test_a_short_backup_storage_outage_loses_no_changes(site):
    """The 120 s of writes fit into the scheduler's memory, so the log needs no new backup."""
    site.target.unreachable = True
    site.run(120, writes_per_tick=1)
    assert site.follower.store_failure == "no connection"
    site.target.unreachable = False
    site.run(10)
    assert (site.verified_last_revision(), site.backup_requests) == (site.etcd.revision, 0)


def test_during_a_storage_outage_the_buffer_stays_bounded_and_keeps_the_newest_changes(tmp_path):
    """The buffer holds 50,000 bytes, so older writes are dropped.

    That gap needs one new backup.
    """
    site = FollowerSite(tmp_path, tail_bytes=50_000)
    site.back_up()
    site.run(2)
    site.target.unreachable = True
    site.run(120, writes_per_tick=5)
    recent = site.recorder.recent()
    assert sum(revision.size for revision in recent.revisions) <= 50_000
    assert recent.extent.last == site.etcd.revision
    site.target.unreachable = False
    site.run(30, writes_per_tick=1)
    site.run(10)
    assert (site.verified_last_revision(), site.backup_requests) == (site.etcd.revision, 1)


def test_a_burst_of_large_writes_is_stored_at_once_in_bounded_segments(site):
    """A file is due once 8 MiB are buffered, and ends with the write that exceeds that size."""
    site.write(40, size=1024 * 1024)
    site.run(1.5)
    assert site.verified_last_revision() == site.etcd.revision
    assert max(path.stat().st_size for path in site.segments()) < 10 * 1024 * 1024


def test_the_last_writes_of_a_cluster_are_still_stored_after_a_restore_replaces_it(site):
    """The old cluster's last writes are still buffered when a cluster with another ID appears."""
    site.run(2, writes_per_tick=1)
    site.run(1)
    old, backup = site.etcd, site.backups[0]
    site.etcd = FakeEtcd("c2")
    site.write(3)
    site.run(1)
    assert site.verified_last_revision(backup, old) == old.revision  # the old cluster's log
    site.back_up()
    site.run(5, writes_per_tick=1)
    site.run(10)
    assert site.verified_last_revision() == site.etcd.revision


def test_the_change_log_records_when_the_cluster_becomes_read_only_and_writable_again(site):
    """`closed_revision` is the revision at which an operator has stopped all writes, or else 0."""

    def is_closed():
        return site.stored_log().windows()[-1].closed

    site.write(5)
    site.closed_revision = site.etcd.revision
    site.run(2)
    assert is_closed()
    site.closed_revision = 0
    site.run(2)
    assert not is_closed()


def test_change_log_files_are_encrypted_if_backup_public_keys_are_set(tmp_path):
    key = x25519.Identity.generate()
    site = FollowerSite(tmp_path, public_keys=(str(key.to_public()),))
    site.back_up()
    site.run(5, writes_per_tick=1)
    site.run(10)
    assert all(path.read_bytes().startswith(age.MAGIC) for path in site.segments())
    assert (
        site.verified_last_revision(keys=age.PrivateKeys(read=lambda: [str(key)]))
        == site.etcd.revision
    )
    with pytest.raises(age.NoKey):
        site.verified_last_revision()


def test_a_new_backup_does_not_reuse_change_log_files_from_before_encryption_was_enabled(site):
    """The writes after the second backup are stored unencrypted, in the first backup's folder.

    A scheduler with a key must store them again, encrypted, in the second backup's folder.
    """
    first, second = site.backups[0], site.back_up()
    site.backups = (first,)
    site.run(20, writes_per_tick=1)
    key = x25519.Identity.generate()
    site.backups, site.public_keys = (second, first), (str(key.to_public()),)
    site.start_scheduler()
    site.run(10)
    shutil.rmtree(site.folder / f"{first.name}.log")
    assert all(path.read_bytes().startswith(age.MAGIC) for path in site.segments())
    assert (
        site.verified_last_revision(keys=age.PrivateKeys(read=lambda: [str(key)]))
        == site.etcd.revision
    )


def test_restoring_to_a_time_during_an_outage_reports_the_earlier_time_actually_used(site):
    """The scheduler cannot reach etcd for 30 s, while clients keep writing.

    The times of those writes are unknown, so a restore to 20 s into the outage uses its start.
    """
    site.run(10, writes_per_tick=1)
    site.etcd.up, seen, cut_at = False, site.etcd.revision, site.unix_time()
    site.run(30, writes_per_tick=1)
    site.etcd.up = True
    site.run(20, writes_per_tick=1)
    plan = site.plan(Source(at=Moment(time=cut_at + 20)))
    assert plan.revision == seen
    assert plan.at <= cut_at + 0.01
    assert site.plan(Source(at=Moment(time=cut_at + 35))).at == cut_at + 35


def test_backup_requests_do_not_back_off_while_the_cluster_is_read_only(site):
    """A change of users needs a backup, which is never taken.

    Writes are stopped (`closed_revision`).  Clients are waiting, so the request is repeated every 5
    s.
    """
    site.takes_requested_backups, site.closed_revision = False, site.etcd.revision
    site.etcd.users = Users(2, True)
    site.run(60)
    assert 10 <= site.backup_requests <= 13


# Data that a watch does not report


def stored_ttls(site, revision):
    [stored] = site.stored_log().revisions(revision - 1, revision)
    return dict(stored.leases)


@pytest.mark.parametrize("writes", [0, 1])
def test_lease_ttls_are_restorable_even_if_they_were_fetched_long_after_the_write(site, writes):
    """Fetching 3,000 TTLs takes 30 s, and continues across a new watch and a new backup."""
    site.etcd.ttls = {lease: 1000 + lease for lease in range(1, 3001)}
    site.write(leases=site.etcd.ttls)  # revision 2
    site.run(10, writes)
    assert 0 in stored_ttls(site, 2).values()  # 0 stands for a TTL that is not known yet
    site.recorder.stop_watch()
    site.back_up()
    site.run(30, writes)
    assert stored_ttls(site, 2) == site.etcd.ttls
    assert len(site.segments()) < 12


def test_a_reused_lease_id_is_restored_with_the_ttl_that_it_had_at_that_revision(site):
    """Lease 7 is used by the writes with revisions 2 and 3, and has a different TTL each time."""
    for ttl in (5, 3600):
        site.etcd.ttls[7] = ttl
        site.write(leases=[7])
        site.run(2)
    site.run(10)
    assert [stored_ttls(site, 2), stored_ttls(site, 3)] == [{7: 5}, {7: 3600}]


def test_the_change_log_is_not_finalized_until_lease_ttls_are_stored(site):
    """Revision 2 uses lease 7, and then writes are stopped.  etcd reveals the TTL only later.

    A plan is `closed` if the stored log is marked as complete.
    """
    site.write(leases=[7])
    site.closed_revision = site.etcd.revision
    site.run(10)
    assert not site.plan(Source()).closed
    site.etcd.ttls[7] = 600
    site.run(2)
    assert site.plan(Source()).closed
    assert stored_ttls(site, 2) == {7: 600}


def test_a_backup_is_requested_when_etcds_auth_status_becomes_readable_again(site):
    """A backup that was taken while the users were unknown is replaced once they are known."""
    site.etcd.users = Users(0, None)  # etcd does not reveal its users
    site.run(20, writes_per_tick=1)
    site.back_up()
    site.run(20)
    assert (site.verified_last_revision(), site.backup_requests) == (site.etcd.revision, 0)
    site.etcd.users = Users(1, False)
    site.run(20)
    assert site.backup_requests == 1


def write_for(site, seconds, every=4):
    """Write for `seconds`, and return a map from true Unix times to the revision at each."""
    revisions = {}
    for _ in range(round(seconds / every)):
        site.write()
        site.run(every)
        revisions[site.unix_time() - 1] = site.etcd.revision
    return revisions


def revisions_restored_at(site, times):
    """Return the revision that each of `times` restores, omitting refused times."""
    revisions, repository = {}, site.repository()
    for time in times:
        with suppress(NoSuchBackup):
            plan = plan_restore(repository, Request(source=Source(at=Moment(time=time))))
            assert (plan.at, plan.time_uncertain) == (time, False)
            revisions[time] = plan.revision
    return revisions


with_clock_steps = pytest.mark.parametrize("step", [7200, 30, -30, -7200])


@with_clock_steps
def test_a_brief_clock_step_does_not_shift_restore_times(site, step):
    """The system clock is wrong by `step` seconds for 12 s, which the change log must ignore.

    `write_for` returns the revision at each of several true times.  A restore must agree with it.
    """
    expected = write_for(site, 40)
    site.clock_error = step
    expected |= write_for(site, 12)
    site.back_up()
    site.clock_error = 0
    expected |= write_for(site, 40)
    write_for(site, 12)
    assert revisions_restored_at(site, expected) == expected
    assert site.stored_log().windows()[-1].until <= site.unix_time()


@with_clock_steps
def test_restoring_by_time_is_refused_until_a_corrected_clock_has_settled(tmp_path, step):
    """The scheduler starts with a wrong clock, and trusts the correction only after SETTLE_SECONDS.

    `write_for` returns the revision at each of several true times.  `revisions_restored_at` omits
    the times that a restore refuses.
    """
    site = FollowerSite(tmp_path)
    site.clock_error = step
    site.start_scheduler()
    site.back_up()
    write_for(site, 40)
    site.clock_error = 0
    uncertain = write_for(site, SETTLE_SECONDS - 20, every=20)
    assert revisions_restored_at(site, uncertain) == {}
    assert site.plan(Source()).time_uncertain
    write_for(site, 60)
    site.back_up()
    expected = write_for(site, 20)
    write_for(site, 12, every=12)
    assert revisions_restored_at(site, uncertain | expected) == expected
    assert site.verified_last_revision(site.backups[-1]) == site.etcd.revision
    assert site.follower.complete_until <= site.unix_time()


def test_restoring_to_a_time_that_clock_skew_between_schedulers_made_ambiguous_fails(site):
    """After 100 s, a scheduler whose clock is 56 s behind takes over, so 44 s to 100 s occur twice.

    `write_for` returns the revision at each of several true times.  `revisions_restored_at` omits
    the times that a restore refuses.
    """
    expected = write_for(site, 40)
    write_for(site, 8)
    ambiguous = write_for(site, 32)
    write_for(site, 20)
    site.clock_error = -56
    site.start_scheduler()
    write_for(site, 100)
    assert revisions_restored_at(site, expected | ambiguous) == expected
    with pytest.raises(NoSuchBackup, match=r"clock was changed.*specify a revision"):
        site.plan(Source(at=Moment(time=min(ambiguous))))
