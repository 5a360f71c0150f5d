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
from etcdmesos.cluster.state.upgrade import Protections
from etcdmesos.cluster.status import leftovers
from etcdmesos.cluster.status.backups import backup_history, backup_stats
from etcdmesos.cluster.status.findings import findings
from etcdmesos.units import iso
from tests.adapters.backups.places import PLACES, target_of
from tests.cluster import backed_up
from tests.cluster.stage import Stage
from tests.cluster.story_files import story_blocks

pytestmark = pytest.mark.ci

OLD_KEY, NEW_KEY = x25519.Identity.generate(), x25519.Identity.generate()


class BackupSite(Stage):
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

    def start_with_backup(self, change_log=10, options=""):
        """Start a healthy cluster, and take its first backup at revision 9."""
        backup_options = f"backups=yes backup_keep=30d change_log_interval={change_log}"
        options += " compare_interval=0 backup_drill_interval=0"
        self.play(f"given healthy {backup_options} {options}\netcd etcd-1 etcd-2 etcd-3 revision=9")
        self.play("tick 3\nlisted\nbacked-up")
        self.run_checks(2)

    def restart_scheduler(self):
        self._open()
        self.play("failover")

    def encrypt_for(self, key):
        """Set the backups' public key, or remove it if `key` is None."""
        self.play(f"config set backup_public_key={key.to_public() if key else 'none'}")
        self.play("listed")

    def store_backup(self, manifest):
        self._target().write(f"{manifest.name}.db", b"abc")
        self._target().write(f"{manifest.name}.json", manifests.encode(manifest))

    def feed(self, event, label="", quiet=False):
        if isinstance(event, e.BackupVerified):
            *_, upload = (
                command for command in self.issued_commands if isinstance(command, c.PrepareUpload)
            )
            if upload.public_keys:
                encryption = manifests.Encryption(recipients=upload.public_keys, size=3, sha256="")
                event = evolve(
                    event, manifest=manifests.stored_as(event.manifest, encryption=encryption)
                )
            self.store_backup(event.manifest)
        before = self.model
        super().feed(event, label, quiet)
        self.warnings += [
            entry.text for entry in backup_history(before, self.model) if entry.warning
        ]

    def do_listed(self):
        self.feed(e.CatalogueRead(catalogue=self.repository.catalogue()))

    def run_checks(self, seconds):
        """Let `seconds` pass, and run the scheduler's checks against the real target."""
        for _ in range(seconds):
            self.do_tick("1")
            if command := self.model.under_way(c.CheckRestorable, c.ListLogs):
                try:
                    self.feed(self.checker.carry_out(command))
                except TargetFailed as error:
                    self.feed(e.CommandFailed(command=command, reason=str(error)))

    def write_revisions(self, count):
        """Write `count` revisions, each of which gets its own segment of the change log."""
        for _ in range(count):
            self.revision += 1
            self.play(f"etcd etcd-1 etcd-2 etcd-3 revision={self.revision}")
            self.run_checks(9)

    def back_up(self):
        self.play("""\
            backup-now
            listed
            tick 2
            backed-up""")
        self.run_checks(2)

    def files_oldest_first(self, pattern):
        paths = (path for path in self.root.rglob(pattern) if path.is_file())
        return sorted(paths, key=lambda path: path.stat().st_mtime_ns)

    @property
    def stats(self):
        return backup_stats(self.model, self.now)

    @property
    def restorable_ranges(self):
        windows = self.stats["change_log"]["windows"]
        return [(window["first_revision"], window["last_revision"]) for window in windows]

    @property
    def backup_warning(self):
        all_findings = findings(self.model, assess(self.model, self.now), self.now)
        return "; ".join(
            str(finding.reason) for finding in all_findings if finding.kind.value == "backup"
        )

    def assert_reported_and_repaired(self, fault):
        """Assert that `fault` is reported and one backup fixes it.  Return the plan."""
        assert fault in self.backup_warning
        assert any(fault in text for text in self.warnings)
        self.play("backed-up")
        self.run_checks(5)
        assert self.stats["newest"]["reason"] == "after failed check"
        assert (self.backup_warning, self.stats["under_way"]) == ("", None)
        plan = plan_restore(
            RepositoryView(self.repository.catalogue(), self.repository.log), Request()
        )
        assert plan.base.revision == self.revision
        return plan


@pytest.fixture
def site(request, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    with PLACES[getattr(request, "param", "file")](tmp_path) as place:
        yield BackupSite(tmp_path, place)


both_listings = pytest.mark.parametrize("site", ["file", "http"], indirect=True)


@both_listings
def test_checking_intact_backups_causes_no_warning_and_no_extra_backup(site):
    """The backup has revision 9, and 14 more are written while the periodic checks run."""
    site.start_with_backup()
    site.write_revisions(14)
    assert (site.warnings, site.stats["under_way"], site.restorable_ranges) == ([], None, [(9, 23)])


@both_listings
@pytest.mark.parametrize("pattern", ["*", "*.db", "*-e1.json"])
def test_a_deleted_backup_is_no_longer_shown_and_is_replaced(site, pattern):
    """All files, the snapshot or the manifest of the only backup are deleted at the target.

    That backup has revision 9.  Its replacement is taken after eight more writes, at revision 17.
    """
    site.start_with_backup()
    name = site.stats["newest"]["name"]
    site.feed(e.BackupDrilled(drill=Drill(backup=name, at=site.unix_time(), seconds=1.0)))
    site.write_revisions(2)
    for path in site.files_oldest_first(pattern):
        path.unlink()
    site.write_revisions(6)
    assert (site.stats["newest"], site.stats["last_drill"], site.restorable_ranges) == (
        None,
        None,
        [],
    )
    site.assert_reported_and_repaired(name)
    assert site.restorable_ranges == [(17, 17)]


def test_a_damaged_backup_manifest_is_detected_even_if_the_change_log_is_disabled(site):
    """The newer of two manifests is damaged, and the scheduler checks the target every 60 s."""
    site.start_with_backup(change_log=0)
    site.back_up()
    site.files_oldest_first("*.json")[-1].write_text("{")
    site.run_checks(65)
    site.assert_reported_and_repaired("its manifest is unreadable")


@both_listings
@pytest.mark.parametrize(("number", "last_revision"), [(2, 10), (-1, 11)])
def test_a_deleted_change_log_segment_shortens_the_restorable_range(site, number, last_revision):
    """The backup has revision 9, and revisions 10 to 12 each get a segment of the change log.

    The deleted file is the segment of revision 11 or 12, so the range ends just before that.
    """
    site.start_with_backup()
    site.write_revisions(3)
    site.files_oldest_first("*.seg")[number].unlink()
    site.play("target down")  # or the follower would store it again
    site.run_checks(40)
    assert site.restorable_ranges == [(9, last_revision)]
    site.play("target up")
    site.assert_reported_and_repaired(f"missing or damaged after revision {last_revision}")


@pytest.mark.parametrize("unrestorable_fields", [{"etcd_version": "3.9.0"}, {"size": 2**40}])
def test_a_new_backup_is_taken_if_the_latest_cannot_be_restored(site, unrestorable_fields):
    """The manifest now claims a newer etcd than the scheduler's, or a size above the quota.

    The scheduler checks the target every 60 s.
    """
    site.start_with_backup(options="etcd=3.5.30")
    backup = site.model.backups.last
    site.store_backup(evolve(backup, **unrestorable_fields))
    site.run_checks(65)
    site.assert_reported_and_repaired(backup.name)


def test_a_truncated_last_change_log_file_causes_a_warning_and_a_new_backup(site):
    """The backup has revision 9, and the truncated segment had revision 10."""
    site.start_with_backup()
    site.write_revisions(1)
    site.files_oldest_first("*.seg")[-1].write_bytes(b"{")
    site.run_checks(60)
    site.assert_reported_and_repaired("missing or damaged after revision 9")


def test_each_change_of_encryption_keys_triggers_one_backup(site):
    """Encryption is turned on, gets another key, and is turned off.

    Each time, the previous backup is reported as `fault`.
    """
    site.start_with_backup()
    for key, fault in ((OLD_KEY, "not encrypted"), (NEW_KEY, "other keys"), (None, "other keys")):
        site.encrypt_for(key)
        site.write_revisions(1)
        site.assert_reported_and_repaired(fault)


def start_with_encryption(site):
    site.start_with_backup()
    site.encrypt_for(OLD_KEY)
    site.write_revisions(1)
    site.assert_reported_and_repaired("not encrypted")


def newest_log_is_encrypted(site):
    segments = site.files_oldest_first(f"{site.stats['newest']['name']}.log/*.seg")
    [encrypted] = {path.read_bytes().startswith(age.MAGIC) for path in segments}
    return encrypted


@pytest.mark.parametrize("record", ["current", "of an earlier version"])
def test_turning_off_backup_encryption_needs_a_command(site, record):
    """Backups are encrypted for OLD_KEY, and a scheduler without a public key takes over.

    It keeps encrypting until a command removes the key.  If the record is too old to name the key,
    the scheduler learns it from the backups.
    """
    start_with_encryption(site)
    if record != "current":
        unknown = {"config": None, "protections": Protections(), "settings_unknown_before": 2}
        site.stored = evolve(site.stored, **unknown)
    site.restart_scheduler()
    site.write_revisions(2)
    assert newest_log_is_encrypted(site)
    assert site.model.settings.public_keys == (str(OLD_KEY.to_public()),)
    site.back_up()
    site.write_revisions(1)
    assert (site.stats["newest"]["recipients"], site.backup_warning) == (
        [str(OLD_KEY.to_public())],
        "",
    )

    site.encrypt_for(None)
    site.restart_scheduler()
    site.write_revisions(2)
    assert newest_log_is_encrypted(site)  # it still belongs to the encrypted backup
    site.assert_reported_and_repaired("other keys")
    site.write_revisions(1)
    assert not newest_log_is_encrypted(site)


def test_writes_stay_restorable_while_backup_encryption_is_being_turned_off(site):
    """The operator removes the public key.

    Two revisions are written while the first plain backup is uploaded.  The restorable range still
    has no gap since the very first backup, at revision 9.
    """
    start_with_encryption(site)
    site.write_revisions(1)
    site.encrypt_for(None)
    site.run_checks(3)
    assert "other keys" in site.backup_warning
    snapshot_revision = site.revision
    site.write_revisions(2)
    site.play(f"backed-up {snapshot_revision}")
    site.run_checks(70)
    assert not newest_log_is_encrypted(site)
    assert (site.backup_warning, site.restorable_ranges) == ("", [(9, site.revision)])


def test_a_wrong_backup_decryption_key_causes_a_warning_but_no_new_backup(site):
    """The newest backup is encrypted for NEW_KEY, but at first only OLD_KEY's private key is given.

    The scheduler checks the target every 60 s.  `under_way` would show a backup in progress.
    """
    site.start_with_backup()
    site.encrypt_for(NEW_KEY)
    site.run_checks(9)
    site.assert_reported_and_repaired("not encrypted")
    site.private_keys = [str(OLD_KEY)]
    site.run_checks(65)
    assert f"add the private key for {NEW_KEY.to_public()}" in site.backup_warning
    site.private_keys.append(str(NEW_KEY))
    site.run_checks(60)
    assert (site.backup_warning, site.stats["under_way"]) == ("", None)


@pytest.mark.parametrize("new_url", [False, True])
def test_a_read_only_cluster_is_backed_up_again_if_its_backups_are_missing(site, new_url):
    """The operator closes the cluster for writes, and then all its backups are deleted.

    `new_url` lets a new scheduler find the empty target, as after a change of -backup-url.  The
    replacement backup is marked as closed too.
    """
    site.start_with_backup()
    site.play("close\nstopped\ntick 5")
    shutil.rmtree(site.root / "backups")
    if new_url:
        site.restart_scheduler()
    site.run_checks(65)
    assert site.assert_reported_and_repaired("is missing").closed


def test_turning_off_auto_reseed_triggers_one_backup_that_records_the_setting(site):
    """The manifest of the second backup has the setting, and no third backup follows."""
    site.start_with_backup()
    site.play("config set auto_reseed=false\nlisted")
    site.run_checks(5)
    site.play("backed-up")
    site.run_checks(65)
    assert site.repository.catalogue().backups[0].settings["config"]["auto_reseed"] is False
    assert (site.stats["count"], site.stats["under_way"], site.warnings) == (2, None, [])


def test_a_setting_that_changes_during_a_backup_gets_the_next_one_within_seconds(site):
    site.start_with_backup()
    site.play("backup-now\nlisted\ntick 2\nbackup opened\nbackup sent")
    site.play("config set auto_reseed=false\nlisted")
    site.run_checks(2)
    site.play("backup counted\nlisted")
    site.run_checks(5)
    assert site.stats["under_way"]
    site.play("backed-up")
    assert site.repository.catalogue().backups[0].settings["config"]["auto_reseed"] is False


@both_listings
def test_the_error_for_a_missing_backup_says_the_storage_may_be_unmounted(site):
    """The target is empty, although the backup `name` is expected there.

    Both the check before a restore and the search for the change log give the hint.
    """
    site.start_with_backup()
    name = site.stats["newest"]["name"]
    for path in site.files_oldest_first("*"):
        path.unlink()
    check = c.CheckBackup(source=Source(), origin="", refused=(), seconds=1.0, expected=name)
    with pytest.raises(TargetFailed, match="may not be mounted"):
        check_restore_source(check, site.repository)
    search = c.FindStoredChanges(cluster_id="c1", after=1, expected=name)
    with pytest.raises(TargetFailed, match="may not be mounted"):
        find_changes_at_target(search, site.repository, None)


def test_the_scheduler_stops_replacing_backups_that_keep_disappearing(site):
    """Every snapshot is deleted, five times over.  The first backup is replaced only twice."""
    site.start_with_backup()
    for _ in range(5):
        for path in site.files_oldest_first("*.db"):
            path.unlink()
        site.run_checks(65)
        if site.stats["under_way"]:
            site.play("backed-up")
    assert site.stats["taken"] == 3
    assert "snapshot is missing" in site.backup_warning


def test_unreadable_backup_storage_causes_a_warning_and_known_backups_stay_listed(site):
    site.start_with_backup(change_log=0)
    shutil.rmtree(site.root / "backups")
    (site.root / "backups").write_text("not a directory")
    site.run_checks(100)
    assert "cannot be checked" in site.backup_warning
    assert (site.stats["count"], site.stats["under_way"]) == (1, None)


def test_the_restorable_range_excludes_damaged_or_deleted_backup_files(site):
    """The three backups have the revisions 9, 10 and 11.

    The first loses its change log, and then the second fails a restore drill.
    """
    site.start_with_backup()
    for _ in range(2):
        site.write_revisions(1)
        site.back_up()
    _, second, first = site.repository.catalogue().backups
    assert site.restorable_ranges == [(9, 11)]
    shutil.rmtree(next(site.root.rglob(f"{first.name}.log")))
    site.run_checks(125)
    assert site.restorable_ranges == [(10, 11)]
    site.repository.save_drill(Drill(backup=second.name, at=1.0, seconds=1.0, failure="is damaged"))
    site.run_checks(60)
    assert (site.restorable_ranges, site.stats["under_way"]) == ([(11, 11)], None)


def test_another_frameworks_backups_are_not_counted(site):
    """A newer backup is stored whose name has the origin of another framework, 0a0b0c0d."""
    site.start_with_backup()
    [own_backup] = site.repository.catalogue().backups
    name = backed_up.name_at(-60, "0a0b0c0d")
    site.store_backup(evolve(own_backup, name=name, taken_at=own_backup.taken_at + 60, revision=99))
    site.play("listed")
    assert (site.stats["newest"]["name"], site.stats["count"]) == (own_backup.name, 1)


def calls_while_idle(site):
    """Count the profiler's events in eight idle seconds, with one status read per second."""
    calls = []
    sys.setprofile(lambda *_: calls.append(None))
    try:
        for _ in range(8):
            site.do_tick("1")
            assert site.restorable_ranges
    finally:
        sys.setprofile(None)
    return len(calls)


def test_many_old_backups_do_not_slow_down_the_scheduler(site):
    """A new scheduler finds 299 more backups, half an hour apart, each with a change log.

    It lists only two logs at first, and the others in the background.  Afterwards an idle scheduler
    makes less than 20 % more function calls than with one backup.
    """
    site.start_with_backup()
    calls_with_one_backup, [first] = calls_while_idle(site), site.repository.catalogue().backups
    for seconds in range(1800, 300 * 1800, 1800):
        name, at = backed_up.name_at(seconds), backed_up.READ_AT - seconds
        site.store_backup(evolve(first, name=name, taken_at=at))
        extent = Extent(after=9, last=9, since=at, until=at + 1800)
        site._target().below(f"{name}.log").write(extent.file_name, b"")
    site.restart_scheduler()
    site.play("etcd etcd-1 etcd-2 etcd-3 revision=10\ntick 10")
    assert site.restorable_ranges == [(9, 10)]
    assert len(site.model.follower.logs) == 2
    site.run_checks(25)
    assert site.stats["change_log"]["windows"][0]["since"] == iso(at)
    assert calls_while_idle(site) < 1.2 * calls_with_one_backup


def test_a_former_members_data_is_backed_up_again_if_its_backup_is_lost():
    """After a reseed, the former member etcd-2 returns with lost writes, which are backed up.

    Then the target lists no backups (a bare `catalogue`), and a new member needs etcd-2's room
    (`offers b:mem=1`).  The scheduler keeps the task, and retries the upload.
    """
    stage, story = Stage(), (Path(__file__).parent / "scripts/leftover_makes_room.txt").read_text()
    for directives, _ in list(story_blocks(story))[1:3]:  # a reseed, and its backups
        stage.play(directives)
    stage.play("running etcd-2\nreport etcd-2 held commit=47 snapshot=47\ntick 2")
    stage.play("backup opened\nbackup sent revision=137\nbackup counted")
    assert leftovers.leftover_stats(stage.model)[0]["backup"]
    output = stage.play("""\
        catalogue
        offers b:mem=1
        tick 2
        backup opened
        backup failed no room""")
    assert not leftovers.leftover_stats(stage.model)[0]["backup"]
    output += stage.play("""\
        tick 60
        backup opened
        backup failed no room
        tick 2
        backup opened""")
    assert "kill etcd-2" not in output
    assert "backup_kept etcd-2" in output
