"""Recovery waits for backups that are known to exist, and reads settings from manifests."""

import pytest
from attrs import evolve

from etcdmesos.backups import manifest as manifests
from etcdmesos.backups.manifest import MISSING_AT_TARGET, Encryption, MissingBackup, stored_as
from etcdmesos.cluster.queries.setting_values import values_in_effect
from etcdmesos.cluster.safety.gate import expired_backups
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state.events import CatalogueRead
from etcdmesos.statemachine.step import CommandFailed
from tests.cluster import backed_up
from tests.cluster.earlier_cluster import EARLIER_ORIGIN, OWN_FRAMEWORK
from tests.cluster.setups import stage_after
from tests.cluster.story_files import opening_directives

RESTART = """\
    start
    record stored
    subscribed fw-1
    running etcd-1 etcd-2 etcd-3 reconciled
    state"""
LOSE_QUORUM = "etcd etcd-3 leader=none progress=lost\nfailed etcd-1 etcd-2\ntick 3"
HOLD_SURVIVOR = """\
    report etcd-3 unheld snapshot=10
    tick 0.01
    report etcd-3 held commit=10 snapshot=10
    tick 0.01"""
STRICT_VALUES = {
    "backup_keep": "30d",
    "change_log_interval": 0.0,
    "auto_reseed": False,
    "reseed_timeout": 3600.0,
}
STRICT = {"settings": {"config": STRICT_VALUES | {"backup_public_key": ["age1key"]}, "size": 5}}
WEAK = {"settings": {"config": {"backup_keep": "1", "reseed_policy": "timeout"}}}
STRICT_OF_THE_RELEASE = {
    "protections": {
        "public_keys": ["age1key"],
        "retentions": [{"keep": {"seconds": 30 * 86400.0}, "interval": 1800.0}],
        "change_log_interval": 10.0,
        "manual_reseed": True,
        "proven_reseed": True,
        "reseed_timeout": 3600.0,
        "acknowledged_at": 0.0,
    }
}
"""These are fields of a manifest.  0.2.2213 wrote `protections` instead of `settings`."""


def scheduler_expecting_backup(flags="", **settings):
    """Return a restarted scheduler that expects a backup at revision 150.  Members have 100."""
    stage = stage_after(f"given healthy backups=yes {flags}\ncatalogue 60@150")
    stage.settings = evolve(stage.settings, **settings)
    stage.play(RESTART)
    return stage


@pytest.mark.parametrize("listed", ["", "7200"])
def test_a_reseed_under_the_strict_policy_waits_until_a_missing_backup_reappears(listed):
    """The record names a backup at revision 150, but the target lists none, or only an old one.

    Once that backup (`60@150`, 60 s old) is back, it is preferred to the survivor's revision 100.
    """
    stage = scheduler_expecting_backup()
    assert "backups_unreadable" in stage.play(f"{LOSE_QUORUM}\ncatalogue {listed}\ntick 600")
    assert "backup_newer" in stage.play(f"catalogue 60@150\ntick 3\n{HOLD_SURVIVOR}")


def test_a_manual_reseed_does_not_wait_for_missing_backups():
    """The record names a backup, but the target lists none (a bare `catalogue`).

    That blocks the automatic reseed.  After the operator's `reseed`, the survivor becomes the seed.
    """
    stage = scheduler_expecting_backup()
    assert "backups_unreadable" in stage.play(f"catalogue\n{LOSE_QUORUM}")
    assert "waiting_for_seed" in stage.play(f"reseed\ntick 3\n{HOLD_SURVIVOR}")


def test_the_policy_timeout_waits_for_missing_backups_only_until_its_timeout():
    """The record names a backup, but the target lists none.  The reseed timeout is 240 s."""
    stage = scheduler_expecting_backup("reseed_policy=timeout")
    assert "backups_not_read" in stage.play(f"""\
        catalogue
        {LOSE_QUORUM}
        {HOLD_SURVIVOR}
        tick 230""")
    assert "waiting_for_seed" in stage.play("tick 11")


def test_a_reseed_waits_for_the_newest_backup_if_it_goes_missing():
    """The backup that is 60 s old has revision 150, and the survivor has only 100.

    The second, empty `catalogue` no longer lists the backup, but the reseed still checks for it.
    """
    stage = scheduler_expecting_backup()
    assert "backup_newer" in stage.play(f"""\
        catalogue 60@150
        {LOSE_QUORUM}
        catalogue
        {HOLD_SURVIVOR}""")
    assert stage.model.under_way(c.CheckBackup).expected == backed_up.name_at(60)


def test_a_reseed_waits_if_a_storage_mount_hides_the_newest_backup():
    """The target lists no backup, so the scheduler takes a new one, at revision 200.

    After a restart, the target lists only the old backup at 150 again, so the reseed waits.
    """
    stage = scheduler_expecting_backup()
    assert "may not be mounted" in stage.play("tick 1\ncatalogue\nfindings")
    stage.play("""\
        tick 1
        backup opened
        backup sent revision=200
        backup counted""")
    assert "backups_unreadable" in stage.play(f"{RESTART}\ncatalogue 60@150\n{LOSE_QUORUM}")


def test_a_new_backup_url_is_named_as_the_reason_for_a_missing_backup():
    stage = stage_after("given healthy backups=yes\ncatalogue 60@150")
    former = stage.settings.backups
    stage.settings = evolve(stage.settings, backups=evolve(former, target="s3://new"))
    findings = stage.play(f"{RESTART}\ntick 1\ncatalogue\nfindings")
    assert f"which has changed from -backup-url={former.target}" in findings
    assert "mounted" not in findings


@pytest.mark.parametrize(
    ("new_target", "explanation"),
    [("", "which may not be mounted"), ("s3://new", "which has changed from")],
)
def test_a_failed_check_names_the_likely_reason_for_a_missing_backup(new_target, explanation):
    """The operator restores the latest backup, and the adapter does not find it at the target."""
    stage = stage_after("given healthy backups=yes\ncatalogue 60@150")
    former = stage.settings.backups
    target = new_target or former.target
    stage.settings = evolve(stage.settings, backups=evolve(former, target=target))
    stage.play(f"{RESTART}\ncatalogue\nfailed etcd-1 etcd-2 etcd-3\nrestore\ntick 1")
    check = stage.model.under_way(c.CheckBackup)
    reason = f"{check.expected} {MISSING_AT_TARGET}"
    stage.feed(CommandFailed(command=check, reason=reason, error_type=MissingBackup))
    assert f"{backed_up.name_at(60)} is " in stage.stored.restore.failure
    assert explanation in stage.stored.restore.failure


def test_an_automatic_restore_waits_if_the_newest_known_backup_is_missing():
    """The record names a backup that is 60 s old, but the target lists only one that is 7200 s old.

    The restore starts when the newer one is listed again, although older ones are allowed.
    """
    stage = scheduler_expecting_backup("restore-policy=auto older=yes")
    assert "backups_missing" in stage.play("catalogue 7200\nfailed etcd-1 etcd-2 etcd-3\ntick 600")
    assert stage.stored.restore is None
    stage.play("catalogue 60@150\ntick 1")
    assert stage.model.under_way(c.CheckBackup).expected == backed_up.name_at(60)


def test_a_manual_restore_of_an_older_backup_does_not_require_the_missing_newest_one():
    """The record names a backup that is 60 s old, but the target lists only one that is 7200 s old.

    `expected` would name a backup that the check requires to be at the target.
    """
    stage = scheduler_expecting_backup()
    stage.play(f"catalogue 7200\nfailed etcd-1 etcd-2 etcd-3\nrestore {backed_up.name_at(7200)}")
    stage.play("tick 1")
    assert not stage.model.under_way(c.CheckBackup).expected


def list_backups(stage, *fields, origin=backed_up.ORIGIN, owner=OWN_FRAMEWORK):
    """List an encrypted backup with each of these `fields` in its manifest, newest first."""
    encryption = Encryption(recipients=("age1key",), size=3, sha256="")
    backups = []
    for number, own in enumerate(fields):
        manifest = backed_up.manifest(backed_up.name_at(3000 * number, origin), 3000 * number)
        manifest = stored_as(evolve(manifest, framework=owner, **own), encryption=encryption)
        backups.append(manifests.decode(manifests.encode(manifest), "c", manifest.name))
    stage.feed(CatalogueRead(catalogue=evolve(backed_up.catalogue(), backups=tuple(backups))))


def rebuilt_scheduler(flags=""):
    script = opening_directives("rebuild_wiped", 99).replace(
        "start size=3", f"start backups=yes backup_keep=1 {flags}"
    )
    # The backup target does not answer, so the rebuild goes on without it after 30 s.
    stage = stage_after(f"{script}\ntick 30\nrunning etcd-1 etcd-2 etcd-3 reconciled\ntick 3")
    assert stage.model.phase == "healthy"
    return stage


@pytest.mark.parametrize("fields", [STRICT, STRICT_OF_THE_RELEASE], ids=["current", "released"])
def test_a_rebuilt_record_gets_the_settings_of_the_newest_backup(fields):
    """The scheduler's flags keep only one backup, and so do the settings of the older ones."""
    stage = rebuilt_scheduler("reseed_policy=timeout")
    list_backups(stage, fields, *[WEAK] * 5)
    settings = stage.model.settings
    assert (settings.public_keys, settings.reseed_timeout) == (("age1key",), 3600)
    assert (settings.auto_reseed, settings.needs_proof) == (False, True)
    assert stage.stored.config == evolve(settings.config, cluster_size=None)
    assert stage.stored.target_size == (5 if fields is STRICT else 3)
    assert not expired_backups(stage.model)
    assert not [x for x in stage.issued_commands if isinstance(x, c.DeleteBackup)]


def test_the_newest_backups_settings_count_even_if_older_ones_were_safer():
    stage = rebuilt_scheduler()
    list_backups(stage, WEAK, STRICT, STRICT)
    assert not stage.model.settings.needs_proof
    assert expired_backups(stage.model)


@pytest.mark.parametrize(
    "fields",
    [
        {"settings": {"size": 3}},
        {"settings": {"config": 7}},
        {"settings": {"config": {}, "size": 99}},
        {"settings": {"config": {"member_timeout": -1}}},
        {"settings": {"config": {"reseed_policy": "never"}}},
        {"settings": {"config": {"backup_keep": "nonsense"}}},
        {"settings": {"config": {"constraints": ["a:NONSENSE"]}}},
        {"settings": {"config": {"etcd_option": ["data-dir=/x"]}}},
        {"settings": {"config": {}, "auto_compaction": "soon"}},
        {"protections": {"retentions": [7]}},
    ],
    ids=str,
)
def test_damaged_settings_in_a_manifest_are_ignored(fields):
    stage = rebuilt_scheduler()
    before = values_in_effect(stage.model)
    list_backups(stage, fields)
    assert values_in_effect(stage.model) == before


@pytest.mark.parametrize(
    ("command", "answer", "keep"),
    [("config set backup_keep=7", "refused", "30d"), ("config reset", "accepted", "1")],
)
def test_only_a_whole_set_of_settings_outranks_a_backup_that_is_listed_later(command, answer, keep):
    stage = rebuilt_scheduler()
    assert f"answer {answer}" in stage.play(command)
    list_backups(stage, STRICT)
    assert stage.stored.config.backup_keep == keep


@pytest.mark.parametrize("answer", ["tick 1", "catalogue", "outcome failed backed"])
def test_after_scheduler_state_loss_no_reseed_starts_until_backups_are_read(answer):
    """The list of backups is unanswered, empty, or has failed when quorum is lost.

    A manifest might forbid automatic reseeds, so the reseed starts only after one has been read.
    """
    stage = rebuilt_scheduler("reseed_policy=timeout")
    assert "reseeding" not in stage.play(f"{answer}\n{LOSE_QUORUM}\ntick 300")
    list_backups(stage, WEAK)
    assert stage.stored.reseed is not None


def test_a_reseed_is_abandoned_if_auto_reseed_is_turned_off():
    """A reseed has stopped the survivor.  It gets no seed command, and runs again (`releasing`)."""
    stage = scheduler_expecting_backup()
    stage.play(f"{LOSE_QUORUM}\n{HOLD_SURVIVOR}\nconfig set auto_reseed=false")
    assert "order 2.2 seed" not in stage.play("catalogue 0\ntick 1")
    assert stage.stored.reseed.stage.value == "releasing"


@pytest.mark.parametrize("is_rebuilt", [False, True])
def test_a_backup_manifest_cannot_change_settings_that_are_known(is_rebuilt):
    """A rebuilt record takes them from the first listing only."""
    stage = rebuilt_scheduler() if is_rebuilt else scheduler_expecting_backup()
    list_backups(stage, STRICT)
    list_backups(stage, {"settings": {"config": {"backup_public_key": ["age1other"]}}})
    assert stage.model.settings.public_keys == (("age1key",) if is_rebuilt else ())


@pytest.mark.parametrize("owner", [OWN_FRAMEWORK, "production"])
def test_a_restore_inherits_encryption_keys_only_from_the_same_framework(owner):
    """A new cluster is restored from an encrypted backup of the framework `owner`.

    The scheduler has no key in its flags.  `upload` is the restored cluster's first backup.
    """
    stage = stage_after("given connected backups=yes restore-from=latest\ntick 1\nchecked 100")
    list_backups(stage, STRICT, origin=EARLIER_ORIGIN, owner=owner)
    record = stage.model.record
    point = evolve(record.restore.point, name=backed_up.name_at(0, EARLIER_ORIGIN))
    record = evolve(record, restore=evolve(record.restore, point=point))
    stage.model = evolve(stage.model, record=record)
    stage.play("""\
        tick 0.1
        offers a
        starting etcd-1 healthy=false
        lent
        fetched etcd-1
        tick 0.1""")
    stage.play("""\
        running etcd-1
        restored etcd-1
        report etcd-1 seeded
        tick 2""")
    [upload] = (
        command for command in stage.issued_commands if isinstance(command, c.PrepareUpload)
    )
    assert upload.public_keys == (("age1key",) if owner == OWN_FRAMEWORK else ())
