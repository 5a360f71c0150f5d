"""The scheduler's checks of its backups, with the real adapters and targets, in virtual time."""

import os
import shutil
import sys
from pathlib import Path

import pytest
from attrs import evolve
from pyrage import x25519

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.checking import Checker
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.target import TargetFailed
from etcdmesos.adapters.restore.changes import find_changes_at_target
from etcdmesos.adapters.restore.checking import check_restore_source
from etcdmesos.backups import manifest as manifests
from etcdmesos.backups.changes import Extent
from etcdmesos.backups.drill import Drill
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.protections import UNPROTECTED
from etcdmesos.cluster.status import leftovers
from etcdmesos.cluster.status.backups import backup_history, backup_stats
from etcdmesos.cluster.status.findings import findings
from etcdmesos.units import iso
from tests.adapters.backups.places import PLACES, target_of
from tests.cluster import backed_up
from tests.cluster.stage import Stage
from tests.cluster.test_scripts import blocks

pytestmark = pytest.mark.ci

OLD_KEY, NEW_KEY = x25519.Identity.generate(), x25519.Identity.generate()


class Site(Stage):
    """A stage whose backups are really stored, listed and checked."""

    def __init__(self, folder, place):
        super().__init__()
        self.root, self.place, self.warnings = folder, place, []
        self.private_keys, self.revision, self.logged = [], 9, True
        self._open()

    def _open(self):
        cache, keys = CatalogueCache(), age.PrivateKeys(read=lambda: self.private_keys)
        self.repository = BackupRepository(
            self._target(), self.settings.cluster_name, self.unix_time, keys, cache
        )
        self.checker = Checker(
            self._target(),
            self.settings.cluster_name,
            cache,
            self.unix_time,
            keys=keys,
            lists_deleted=self.place.url.scheme == "http",
        )

    def _target(self):
        return target_of(self.place)

    def begin(self, change_log=10, more=""):
        options = f"backups=yes keep=30d change_log={change_log}"
        self.play(f"given healthy {options} {more}\netcd etcd-1 etcd-2 etcd-3 revision=9")
        self.play("tick 3\nlisted\nbacked-up")
        self.run(2)

    def restart(self, *keys):
        public_keys = tuple(str(key.to_public()) for key in keys)
        backups = evolve(self.settings.backups, public_keys=public_keys)
        self.settings = evolve(self.settings, backups=backups)
        self._open()
        self.play("failover")

    def put(self, manifest):
        self._target().write(f"{manifest.name}.db", b"abc")
        self._target().write(f"{manifest.name}.json", manifests.encode(manifest))

    def feed(self, event, label="", quiet=False):
        if isinstance(event, e.BackupVerified):
            *_, upload = (asked for asked in self.asked if isinstance(asked, c.PrepareUpload))
            if upload.public_keys:
                how = manifests.Encryption(recipients=upload.public_keys, size=3, sha256="")
                event = evolve(event, manifest=manifests.with_encryption(event.manifest, how))
            self.put(event.manifest)
        before = self.model
        super().feed(event, label, quiet)
        self.warnings += [
            entry.text for entry in backup_history(before, self.model) if entry.warning
        ]

    def do_listed(self):
        self.feed(e.CatalogueRead(catalogue=self.repository.catalogue()))

    def run(self, seconds):
        for _ in range(seconds):
            self.do_tick("1")
            if command := self.model.under_way(c.CheckRestorable, c.ListLogs):
                try:
                    self.feed(self.checker.carry_out(command))
                except TargetFailed as error:
                    self.feed(e.CommandFailed(command=command, reason=str(error)))

    def write(self, segments):
        for _ in range(segments):
            self.revision += 1
            self.play(f"etcd etcd-1 etcd-2 etcd-3 revision={self.revision}")
            self.run(9)

    def back_up(self):
        self.play("backup-now\nlisted\ntick 2\nbacked-up")
        self.run(2)

    def files(self, pattern):
        found = (path for path in self.root.rglob(pattern) if path.is_file())
        return sorted(found, key=lambda path: path.stat().st_mtime_ns)

    @property
    def stats(self):
        return backup_stats(self.model, self.now)

    @property
    def windows(self):
        windows = self.stats["change_log"]["windows"]
        return [(window["first_revision"], window["last_revision"]) for window in windows]

    @property
    def finding(self):
        found = findings(self.model, assess(self.model, self.now), self.now)
        return "; ".join(str(item.reason) for item in found if item.kind.value == "backup")

    def repairs(self, why):
        """Assert that the fault `why` is reported and one backup fixes it.  Return the plan."""
        assert why in self.finding
        assert any(why in text for text in self.warnings)
        self.play("backed-up")
        self.run(5)
        assert self.stats["newest"]["reason"] == "after failed check"
        assert (self.finding, self.stats["under_way"]) == ("", None)
        plan = plan_restore(
            RepositoryView(self.repository.catalogue(), self.repository.log), Request()
        )
        assert plan.base.revision == self.revision
        return plan


@pytest.fixture
def site(request, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    with PLACES[getattr(request, "param", "file")](tmp_path) as place:
        yield Site(tmp_path, place)


both_listings = pytest.mark.parametrize("site", ["file", "http"], indirect=True)


@both_listings
def test_checking_intact_backups_causes_no_warning_and_no_extra_backup(site):
    site.begin()
    site.write(14)
    assert (site.warnings, site.stats["under_way"], site.windows) == ([], None, [(9, 23)])


@both_listings
@pytest.mark.parametrize("pattern", ["*", "*.db", "*-e1.json"])
def test_a_deleted_backup_is_no_longer_shown_and_is_replaced(site, pattern):
    site.begin()
    name = site.stats["newest"]["name"]
    site.feed(e.BackupDrilled(drill=Drill(backup=name, at=site.unix_time(), seconds=1.0)))
    site.write(2)
    for path in site.files(pattern):
        path.unlink()
    site.write(6)
    assert (site.stats["newest"], site.stats["last_drill"], site.windows) == (None, None, [])
    site.repairs(name)
    assert site.windows == [(17, 17)]


def test_a_damaged_backup_manifest_is_detected_even_if_the_change_log_is_disabled(site):
    site.begin(change_log=0)
    site.back_up()
    site.files("*.json")[-1].write_text("{")
    site.run(65)
    site.repairs("its manifest is unreadable")


@both_listings
@pytest.mark.parametrize(("number", "left"), [(2, 10), (-1, 11)])
def test_a_deleted_change_log_segment_shortens_the_restorable_range(site, number, left):
    site.begin()
    site.write(3)
    site.files("*.seg")[number].unlink()
    site.play("target down")  # or the follower would store it again
    site.run(40)
    assert site.windows == [(9, left)]
    site.play("target up")
    site.repairs(f"missing or damaged after revision {left}")


@pytest.mark.parametrize("unfit", [{"etcd_version": "3.9.0"}, {"size": 2**40}])
def test_a_new_backup_is_taken_if_the_latest_cannot_be_restored(site, unfit):
    site.begin(more="etcd=3.5.30")
    backup = site.model.backups.last
    site.put(evolve(backup, **unfit))
    site.run(65)
    site.repairs(backup.name)


def test_a_truncated_last_change_log_file_causes_a_warning_and_a_new_backup(site):
    site.begin()
    site.write(1)
    site.files("*.seg")[-1].write_bytes(b"{")
    site.run(60)
    site.repairs("missing or damaged after revision 9")


def test_each_change_of_encryption_keys_triggers_one_backup(site):
    site.begin()
    for keys, why in (([OLD_KEY], "not encrypted"), ([NEW_KEY], "other keys"), ([], "other keys")):
        site.restart(*keys)
        site.play("acknowledge protection")
        site.write(1)
        site.repairs(why)


def encrypted_site(site):
    site.begin()
    site.restart(OLD_KEY)
    site.write(1)
    site.repairs("not encrypted")


def newest_log_is_encrypted(site):
    segments = site.files(f"{site.stats['newest']['name']}.log/*.seg")
    [encrypted] = {path.read_bytes().startswith(age.MAGIC) for path in segments}
    return encrypted


@pytest.mark.parametrize("record", ["current", "of an earlier version"])
def test_turning_off_backup_encryption_needs_operator_confirmation(site, record):
    encrypted_site(site)
    if record != "current":
        site.stored = evolve(site.stored, protections=UNPROTECTED)
    site.restart()
    site.write(2)
    assert newest_log_is_encrypted(site)
    assert f"-backup-public-key={OLD_KEY.to_public()}" in site.play("findings")
    site.back_up()
    site.write(1)
    assert (site.stats["newest"]["recipients"], site.finding) == ([str(OLD_KEY.to_public())], "")

    site.play("acknowledge protection")
    site.restart()
    site.write(2)
    assert newest_log_is_encrypted(site)  # it still belongs to the encrypted backup
    site.repairs("other keys")
    site.write(1)
    assert not newest_log_is_encrypted(site)


def test_writes_stay_restorable_while_backup_encryption_is_being_turned_off(site):
    encrypted_site(site)
    site.restart()
    site.write(1)
    site.play("acknowledge protection")
    site.run(3)
    assert "other keys" in site.finding
    snapshot_revision = site.revision
    site.write(2)
    site.play(f"backed-up {snapshot_revision}")
    site.run(70)
    assert not newest_log_is_encrypted(site)
    assert (site.finding, site.windows) == ("", [(9, site.revision)])


def test_a_wrong_backup_decryption_key_causes_a_warning_but_no_new_backup(site):
    site.begin()
    site.restart(NEW_KEY)
    site.run(9)
    site.repairs("not encrypted")
    site.private_keys = [str(OLD_KEY)]
    site.run(65)
    assert f"add the private key for {NEW_KEY.to_public()}" in site.finding
    site.private_keys.append(str(NEW_KEY))
    site.run(60)
    assert (site.finding, site.stats["under_way"]) == ("", None)


@pytest.mark.parametrize("new_url", [False, True])
def test_a_read_only_cluster_is_backed_up_again_if_its_backups_are_missing(site, new_url):
    site.begin()
    site.play("close\nstopped\ntick 5")
    shutil.rmtree(site.root / "backups")
    if new_url:
        site.restart()
    site.run(65)
    assert site.repairs("is missing").closed


def test_turning_off_auto_reseed_triggers_one_backup_that_records_the_setting(site):
    site.begin()
    site.settings = evolve(site.settings, auto_reseed=False)
    site.restart()
    site.run(5)
    site.play("backed-up")
    site.run(65)
    assert site.repository.catalogue().backups[0].protections["manual_reseed"]
    assert (site.stats["count"], site.stats["under_way"], site.warnings) == (2, None, [])


@both_listings
def test_the_error_for_a_missing_backup_says_the_storage_may_be_unmounted(site):
    site.begin()
    name = site.stats["newest"]["name"]
    for path in site.files("*"):
        path.unlink()
    check = c.CheckBackup(source=Source(), origin="", refused=(), seconds=1.0, expected=name)
    with pytest.raises(TargetFailed, match="may not be mounted"):
        check_restore_source(check, site.repository)
    search = c.FindStoredChanges(cluster_id="c1", after=1, expected=name)
    with pytest.raises(TargetFailed, match="may not be mounted"):
        find_changes_at_target(search, site.repository, None)


def test_the_scheduler_stops_replacing_backups_that_keep_disappearing(site):
    site.begin()
    for _ in range(5):
        for path in site.files("*.db"):
            path.unlink()
        site.run(65)
        if site.stats["under_way"]:
            site.play("backed-up")
    assert site.stats["taken"] == 3
    assert "snapshot is missing" in site.finding


def test_unreadable_backup_storage_causes_a_warning_and_known_backups_stay_listed(site):
    site.begin(change_log=0)
    shutil.rmtree(site.root / "backups")
    (site.root / "backups").write_text("not a directory")
    site.run(100)
    assert "cannot be checked" in site.finding
    assert (site.stats["count"], site.stats["under_way"]) == (1, None)


def test_the_restorable_range_excludes_damaged_or_deleted_backup_files(site):
    site.begin()
    for _ in range(2):
        site.write(1)
        site.back_up()
    _, second, first = site.repository.catalogue().backups
    assert site.windows == [(9, 11)]
    shutil.rmtree(next(site.root.rglob(f"{first.name}.log")))
    site.run(125)
    assert site.windows == [(10, 11)]
    site.repository.save_drill(Drill(backup=second.name, at=1.0, seconds=1.0, failure="is damaged"))
    site.run(60)
    assert (site.windows, site.stats["under_way"]) == ([(11, 11)], None)


def test_another_frameworks_backups_are_not_counted(site):
    site.begin()
    [ours] = site.repository.catalogue().backups
    name = backed_up.name_at(-60, "0a0b0c0d")
    site.put(evolve(ours, name=name, taken_at=ours.taken_at + 60, revision=99))
    site.play("listed")
    assert (site.stats["newest"]["name"], site.stats["count"]) == (ours.name, 1)


def calls_while_idle(site):
    """Count the profiler's events in eight idle seconds, with one status read per second."""
    calls = []
    sys.setprofile(lambda *_: calls.append(None))
    try:
        for _ in range(8):
            site.do_tick("1")
            assert site.windows
    finally:
        sys.setprofile(None)
    return len(calls)


def test_many_old_backups_do_not_slow_down_the_scheduler(site):
    site.begin()
    young, [first] = calls_while_idle(site), site.repository.catalogue().backups
    for seconds in range(1800, 300 * 1800, 1800):
        name, at = backed_up.name_at(seconds), backed_up.READ_AT - seconds
        site.put(evolve(first, name=name, taken_at=at))
        extent = Extent(after=9, last=9, since=at, until=at + 1800)
        site._target().below(f"{name}.log").write(extent.file_name, b"")
    site.restart()
    site.play("etcd etcd-1 etcd-2 etcd-3 revision=10\ntick 10")
    assert site.windows == [(9, 10)]
    assert len(site.model.follower.logs) == 2
    site.run(25)
    assert site.stats["change_log"]["windows"][0]["since"] == iso(at)
    assert calls_while_idle(site) < 1.2 * young


def test_a_former_members_data_is_backed_up_again_if_its_backup_is_lost():
    stage, story = Stage(), (Path(__file__).parent / "scripts/leftover_makes_room.txt").read_text()
    for directives, _ in list(blocks(story))[1:3]:  # a reseed, and its backups
        stage.play(directives)
    stage.play("running etcd-2\nreport etcd-2 held commit=47 snapshot=47\ntick 2")
    stage.play("backup opened\nbackup sent revision=137\nbackup counted")
    assert leftovers.leftover_stats(stage.model)[0]["backup"]
    lines = stage.play("catalogue\noffers b:mem=1\ntick 2\nbackup opened\nbackup failed no room")
    assert not leftovers.leftover_stats(stage.model)[0]["backup"]
    lines += stage.play("tick 60\nbackup opened\nbackup failed no room\ntick 2\nbackup opened")
    assert "kill etcd-2" not in lines
    assert "backup_kept etcd-2" in lines
