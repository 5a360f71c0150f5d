"""A scheduler without a record, beside the backups of an earlier cluster."""

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import Branch
from etcdmesos.cluster.queries.revisions import REVISION_BUMP
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status.why import why
from tests.cluster import backed_up
from tests.cluster.earlier_cluster import (
    EARLIER_ORIGIN,
    OWN_FRAMEWORK,
    READING_BACKUPS,
    RECONNECT,
    acts_on_origin_flag,
    bootstraps_on_offers,
)
from tests.cluster.setups import stage_after
from tests.cluster.stage import Stage

EARLIER_BACKUP = backed_up.name_at(600, EARLIER_ORIGIN)
BLOCKED_BY_BACKUPS = "why: earlier_cluster_has_backups"


def list_earlier_backup(
    stage: Stage, owner: str = OWN_FRAMEWORK, name: str = EARLIER_BACKUP, uninstalled=(), **fields
) -> Stage:
    """Deliver a catalogue with one backup of an earlier cluster, and return `stage`."""
    backup = evolve(backed_up.manifest(name, 600), framework=owner, cluster_id="old", **fields)
    catalogue = evolve(backed_up.catalogue(), backups=(backup,), uninstalled=frozenset(uninstalled))
    stage.feed(e.CatalogueRead(catalogue=catalogue))
    return stage


def marked_uninstalled(stage: Stage) -> set[str]:
    return {
        command.origin
        for command in stage.issued_commands
        if isinstance(command, c.MarkUninstalled)
    }


@pytest.mark.parametrize("owner", [OWN_FRAMEWORK, ""])
def test_backups_of_an_earlier_cluster_block_the_bootstrap_indefinitely(owner):
    """A scheduler without a record finds a backup with its framework's name, or with no name."""
    stage = list_earlier_backup(stage_after(READING_BACKUPS), owner)
    assert BLOCKED_BY_BACKUPS in stage.play("tick 1000")
    assert "finding earlier_cluster" in stage.play("findings")
    assert not bootstraps_on_offers(stage)


def test_volumes_that_return_while_backups_block_the_bootstrap_change_the_advice():
    """They are newer than the backups, and were away when the master's state was first read."""
    stage = list_earlier_backup(stage_after("given looking backups=yes role=etcd volume=4000"))
    reads = stage.issued_commands.count(c.ReadMasterState(subscription=1))
    assert BLOCKED_BY_BACKUPS in stage.play("tick 5")
    assert stage.issued_commands.count(c.ReadMasterState(subscription=1)) == reads + 1
    volume = f"etcd-1.fw-0.{stage.model.settings.cluster_name}"
    assert "why: earlier_cluster_has_volumes" in stage.play(f"state volume={volume}")


def test_backups_of_other_or_uninstalled_frameworks_do_not_block_the_bootstrap():
    """The first backup belongs to a framework named staging.

    The second has this framework's name, and is listed again with a marker that its cluster was
    uninstalled.
    """
    assert bootstraps_on_offers(list_earlier_backup(stage_after(READING_BACKUPS), "staging"))
    assert bootstraps_on_offers(
        list_earlier_backup(
            list_earlier_backup(stage_after(READING_BACKUPS)), uninstalled=[EARLIER_ORIGIN]
        )
    )


@pytest.mark.parametrize(
    ("flags", "next_directive"),
    [("size=3", "tick 1"), ("backups=yes", "catalogue"), ("backups=yes", "outcome failed backed")],
)
def test_a_bootstrap_blocked_by_old_backups_stays_blocked_after_a_restart(flags, next_directive):
    """The next scheduler has no backup target, finds the target empty, or fails to read it.

    It stays blocked in each case, because the record names the earlier cluster's backup.
    """
    stage = list_earlier_backup(stage_after(READING_BACKUPS))
    assert BLOCKED_BY_BACKUPS in stage.play(f"""\
        start {flags}
        {RECONNECT}
        {next_directive}
        tick 1000""")
    assert not bootstraps_on_offers(stage)


def test_a_restore_command_is_accepted_while_old_backups_block_the_bootstrap():
    """`unended_backups` are the backups that the record names as blocking the bootstrap."""
    stage = list_earlier_backup(stage_after(READING_BACKUPS))
    assert "answer accepted" in stage.play("restore\ntick 1")
    assert not stage.stored.unended_backups


def test_restoring_an_older_backup_does_not_reuse_revision_numbers():
    """The earlier cluster's newest backup has the revision REVISION_BUMP + 50.

    An older one, 900 s old, is restored.  The new cluster still starts a full bump above the
    newest.
    """
    stage = list_earlier_backup(stage_after(READING_BACKUPS), revision=REVISION_BUMP + 50)
    stage.play("restore\ntick 1\nchecked 900")
    restore = stage.stored.restore
    assert restore.point.revision + restore.bump == 2 * REVISION_BUMP + 50


@pytest.mark.parametrize(
    "newest", [EARLIER_BACKUP, backed_up.name_at(1, EARLIER_ORIGIN), backed_up.name_at(1)]
)
def test_starting_empty_despite_backups_requires_naming_the_newest_backup(newest):
    """The operator passes -start-empty with EARLIER_BACKUP, but the target may list a newer one.

    Only if the name matches does the cluster start, and the old one get marked as uninstalled.
    """
    stage = list_earlier_backup(stage_after(READING_BACKUPS))
    stage.play(f"start backups=yes 'start_empty=[\"{EARLIER_BACKUP}\"]'\n{RECONNECT}")
    assert bootstraps_on_offers(list_earlier_backup(stage, name=newest)) == (
        newest == EARLIER_BACKUP
    )
    assert marked_uninstalled(stage) == ({EARLIER_ORIGIN} if newest == EARLIER_BACKUP else set())


@pytest.mark.parametrize("read", ["outcome failed backed", "tick 1"], ids=["fails", "hangs"])
@pytest.mark.parametrize("remedy", ["catalogue", f"start size=3\n{RECONNECT}"])
def test_no_empty_cluster_starts_until_the_backup_target_is_read_or_turned_off(read, remedy):
    """A scheduler without a record cannot list the backups, so it declines the offers that it gets.

    The remedy is an empty list (`catalogue`), or a restart without a backup target.
    """
    stage = stage_after(READING_BACKUPS)
    assert "checking_for_backups" in stage.play(f"{read}\ntick 1000")
    assert "without -backup-url" in why(stage.model, stage.now)
    assert not bootstraps_on_offers(stage)
    stage.play("tick 30")
    assert not stage.model.offers
    stage.play(remedy)
    assert bootstraps_on_offers(stage)


def test_status_warns_of_an_unrelated_clusters_backups():
    """The target lists a backup of an earlier cluster with this framework's name.

    The warning ends once that cluster turns out to have been restored from this cluster's backup.
    """
    stage = stage_after("given healthy backups=yes")
    assert "beside_earlier_cluster" in list_earlier_backup(stage).play("findings")
    list_earlier_backup(stage, restored_from=backed_up.name_at(900))
    assert "earlier_cluster" not in stage.play("findings")


def test_uninstall_does_not_mark_a_previous_cluster_as_uninstalled():
    """The operator uninstalls a new cluster that an earlier cluster's backup has blocked.

    `outcome done mark` completes the writing of the new cluster's own marker.
    """
    stage = list_earlier_backup(stage_after(READING_BACKUPS))
    stage.play("operator uninstall\ntick 1\nstate")
    assert "tear the framework down" in stage.play("outcome done mark")
    assert EARLIER_ORIGIN not in marked_uninstalled(stage)


@pytest.mark.parametrize("answer", ["outcome done mark", "outcome failed mark", "tick 15"])
@pytest.mark.parametrize(
    ("command", "last_step"),
    [("uninstall c without-backup", ", uninstalled\n"), ("forget", "put the record aside")],
)
def test_removing_a_cluster_writes_an_uninstall_marker_to_backup_storage(
    command, last_step, answer
):
    """The record is given up only after the marker's write succeeds, fails, or times out (15 s)."""
    stage = stage_after("given healthy\nstart backups=yes\nrecord stored")
    stage.play("framework-refused Framework has been removed")
    assert last_step not in stage.play(f"operator {command}\ntick 0.1")
    assert marked_uninstalled(stage) == {backed_up.ORIGIN}
    assert last_step in stage.play(answer)


@pytest.mark.parametrize(
    ("source", "name"),
    [
        (EARLIER_BACKUP, EARLIER_BACKUP),
        (f"/backups/c/{EARLIER_BACKUP}.db", EARLIER_BACKUP),
        (f"s3://b/c/{EARLIER_BACKUP}", EARLIER_BACKUP),
        ("/x/my.db", ""),
    ],
)
def test_a_backup_manifest_names_its_framework_and_the_backup_the_cluster_came_from(source, name):
    """A new cluster is restored from a backup at revision 9, and then takes its own first backup.

    The restore's `source` is replaced in the record.  The manifest gets only the backup's `name`
    from it, which is empty for a file that is not one of the scheduler's backups.
    """
    stage = stage_after("""\
        given connected backups=yes restore-from=latest
        tick 1
        checked 100
        tick 0.1
        offers a
        starting etcd-1 healthy=false
        lent
        fetched etcd-1
        tick 0.1
        running etcd-1
        restored etcd-1
        report etcd-1 seeded
        tick 1""")
    restored = evolve(stage.model.record.restores[0], source=source)
    stage.model = evolve(stage.model, record=evolve(stage.model.record, restores=(restored,)))
    stage.play(f"""\
        catalogue
        tick 1
        backup opened
        backup sent revision={2**40}
        backup counted""")
    manifest = stage.model.backups.last
    assert (manifest.framework, manifest.restored_from) == (OWN_FRAMEWORK, name)
    assert manifest.branch == Branch(
        backup=name, revision=9, first_revision=9 + restored.bump, at=restored.at
    )
    assert manifest.origin_flags == ("-restore-from=latest",)


RESTORE_FROM_EAST = "restore-from=s3://east/c/latest"
FLAG_ALREADY_USED = "origin_flag_used"


@pytest.mark.parametrize(
    "flag", [RESTORE_FROM_EAST, "restore-from=latest", "adopt=http://old:2379"]
)
def test_the_restore_and_adopt_flags_take_effect_only_once(flag):
    """The scheduler has no record, and a backup's manifest says that the flag was already used.

    The flag stays blocked after a restart that finds the target empty.  A manual restore still
    works.
    """
    stage = stage_after(f"given looking backups=yes {flag}")
    assert not acts_on_origin_flag(stage)
    list_earlier_backup(stage, origin_flags=(f"-{flag}",))
    assert f"finding earlier_cluster: {FLAG_ALREADY_USED}" in stage.play("tick 1000\nfindings")
    assert f"why: {FLAG_ALREADY_USED}" in stage.play(f"""\
        start
        {RECONNECT}
        catalogue
        tick 1000""")  # unmounted
    assert not acts_on_origin_flag(stage)
    assert "answer accepted" in stage.play("restore\ntick 1")


def test_a_failed_manual_restore_does_not_trigger_an_automatic_one():
    """A manifest says that -restore-from was already used, and the operator's own restore fails.

    The record still has the operator's restore 100 s later, not a new one from the flag.
    """
    stage = list_earlier_backup(
        stage_after(f"given looking backups=yes {RESTORE_FROM_EAST}"),
        origin_flags=(f"-{RESTORE_FROM_EAST}",),
    )
    assert FLAG_ALREADY_USED in stage.play("""\
        restore
        tick 1
        damaged
        tick 100""")
    assert stage.stored.restore.by_operator


@pytest.mark.parametrize(
    "flags",
    [f"restore-from={EARLIER_BACKUP}", f"{RESTORE_FROM_EAST} 'start_empty=[\"{EARLIER_BACKUP}\"]'"],
)
def test_a_new_restore_source_or_the_start_empty_flag_unblocks_the_bootstrap(flags):
    """A manifest says that the first -restore-from was already used, which blocks the scheduler.

    After a restart with `flags`, the scheduler begins the restore, although it lists the same
    backup.
    """
    stage = list_earlier_backup(
        stage_after(f"given looking backups=yes {RESTORE_FROM_EAST}"),
        origin_flags=(f"-{RESTORE_FROM_EAST}",),
    )
    stage.play(f"start backups=yes {flags}\n{RECONNECT}")
    assert acts_on_origin_flag(list_earlier_backup(stage, origin_flags=(f"-{RESTORE_FROM_EAST}",)))


@pytest.mark.parametrize("source", ["", backed_up.name_at(900, "0a0b0c0d")])
def test_the_restore_flag_is_ignored_if_the_cluster_was_already_restored(source):
    """The earlier cluster's backup does not name the flag, but may name a `source` of a restore.

    The scheduler acts on -restore-from only if that cluster was not restored itself.
    """
    stage = list_earlier_backup(
        stage_after(f"given looking backups=yes {RESTORE_FROM_EAST}"), restored_from=source
    )
    assert acts_on_origin_flag(stage) == (not source)


def test_a_restore_at_startup_is_cancelled_if_it_was_already_done():
    """Listing the target fails, so -restore-from checks its backup, but launches no member yet.

    The list then arrives, with a manifest that says that the flag was already used.
    """
    stage = stage_after(
        "given looking backups=yes restore-from=latest\noutcome failed backed\ntick 61"
    )
    assert "backups_not_read" in stage.play("checked 100\ntick 1")
    assert not bootstraps_on_offers(stage)
    assert f"why: {FLAG_ALREADY_USED}" in list_earlier_backup(
        stage, origin_flags=("-restore-from=latest",)
    ).play("tick 1")
    assert not bootstraps_on_offers(stage)
