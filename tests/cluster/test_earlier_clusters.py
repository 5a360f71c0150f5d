"""A scheduler without a record, beside the backups of an earlier cluster."""

from __future__ import annotations

import pytest
from attrs import evolve

from etcdmesos.backups.manifest import Branch
from etcdmesos.cluster.queries.revisions import REVISION_BUMP
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.status.why import why
from tests.cluster import backed_up, make
from tests.cluster.stage import Stage

EARLIER = "0123abcd"
NAME = backed_up.name_at(600, EARLIER)
OURS = make.settings().framework_name
WAITS = "why: earlier_cluster_has_backups"
RECONNECT = "record stored\nsubscribed fw-1\nstate"


def staged(script: str = "given looking backups=yes") -> Stage:
    stage = Stage()
    stage.play(script)
    return stage


def show(stage: Stage, owner: str = OURS, name: str = NAME, uninstalled=(), **fields) -> Stage:
    """Deliver a catalogue with one backup of an earlier cluster, and return `stage`."""
    backup = evolve(backed_up.manifest(name, 600), framework=owner, cluster_id="old", **fields)
    found = evolve(backed_up.catalogue(), backups=(backup,), uninstalled=frozenset(uninstalled))
    stage.feed(e.CatalogueRead(catalogue=found))
    return stage


def launches(stage: Stage) -> bool:
    stage.play("offers a b c")
    return bool(stage.stored.members)


def marked(stage: Stage) -> set[str]:
    return {asked.origin for asked in stage.asked if isinstance(asked, c.MarkUninstalled)}


@pytest.mark.parametrize("owner", [OURS, ""])
def test_backups_of_an_earlier_cluster_block_the_bootstrap_indefinitely(owner):
    stage = show(staged(), owner)
    assert WAITS in stage.play("tick 1000")
    assert "finding earlier_cluster" in stage.play("findings")
    assert not launches(stage)


def test_backups_of_other_or_uninstalled_frameworks_do_not_block_the_bootstrap():
    assert launches(show(staged(), "staging"))
    assert launches(show(show(staged()), uninstalled=[EARLIER]))


@pytest.mark.parametrize(
    ("flags", "then"),
    [("size=3", "tick 1"), ("backups=yes", "catalogue"), ("backups=yes", "outcome failed backed")],
)
def test_a_bootstrap_blocked_by_old_backups_stays_blocked_after_a_restart(flags, then):
    stage = show(staged())
    assert WAITS in stage.play(f"start {flags}\n{RECONNECT}\n{then}\ntick 1000")
    assert not launches(stage)


def test_a_restore_command_is_accepted_while_old_backups_block_the_bootstrap():
    stage = show(staged())
    assert "answer accepted" in stage.play("restore\ntick 1")
    assert not stage.stored.unended_backups


def test_restoring_an_older_backup_does_not_reuse_revision_numbers():
    stage = show(staged(), revision=REVISION_BUMP + 50)
    stage.play("restore\ntick 1\nchecked 900")
    restore = stage.stored.restore
    assert restore.point.revision + restore.bump == 2 * REVISION_BUMP + 50


@pytest.mark.parametrize("newest", [NAME, backed_up.name_at(1, EARLIER), backed_up.name_at(1)])
def test_starting_empty_despite_backups_requires_naming_the_newest_backup(newest):
    stage = show(staged())
    stage.play(f"start backups=yes 'start_empty=[\"{NAME}\"]'\n{RECONNECT}")
    assert launches(show(stage, name=newest)) == (newest == NAME)
    assert marked(stage) == ({EARLIER} if newest == NAME else set())


@pytest.mark.parametrize("read", ["outcome failed backed", "tick 1"], ids=["fails", "hangs"])
@pytest.mark.parametrize("remedy", ["catalogue", f"start size=3\n{RECONNECT}"])
def test_no_empty_cluster_starts_until_the_backup_target_is_read_or_turned_off(read, remedy):
    stage = staged()
    assert "checking_for_backups" in stage.play(f"{read}\ntick 1000")
    assert "without -backup-url" in why(stage.model, stage.now)
    assert not launches(stage)
    stage.play("tick 30")
    assert not stage.model.offers
    stage.play(remedy)
    assert launches(stage)


def test_status_warns_of_an_unrelated_clusters_backups():
    stage = staged("given healthy backups=yes")
    assert "beside_earlier_cluster" in show(stage).play("findings")
    assert "earlier_cluster" not in show(stage, restored_from=backed_up.name_at(900)).play(
        "findings"
    )


def test_uninstall_does_not_mark_a_previous_cluster_as_uninstalled():
    stage = show(staged())
    assert "tear the framework down" in stage.play("operator uninstall\ntick 1\noutcome done mark")
    assert EARLIER not in marked(stage)


@pytest.mark.parametrize("answer", ["outcome done mark", "outcome failed mark", "tick 15"])
@pytest.mark.parametrize(
    ("mode", "end"), [("uninstall", "delete the record"), ("forget", "put the record aside")]
)
def test_removing_a_cluster_writes_an_uninstall_marker_to_backup_storage(mode, end, answer):
    stage = staged(f"given healthy\nstart backups=yes run_mode={mode}\nrecord stored")
    assert end not in stage.play("framework-refused Framework has been removed")
    assert marked(stage) == {backed_up.ORIGIN}
    assert end in stage.play(answer)


@pytest.mark.parametrize(
    ("source", "name"),
    [(NAME, NAME), (f"/backups/c/{NAME}.db", NAME), (f"s3://b/c/{NAME}", NAME), ("/x/my.db", "")],
)
def test_a_backup_manifest_names_its_framework_and_the_backup_the_cluster_came_from(source, name):
    stage = staged(
        "given connected backups=yes restore-from=latest\ntick 1\nchecked 100\ntick 0.1\noffers a\n"
        "starting etcd-1 healthy=false\nlent\nfetched etcd-1\ntick 0.1\nrunning etcd-1\n"
        "restored etcd-1\nreport etcd-1 seeded\ntick 1"
    )
    restored = evolve(stage.model.record.restores[0], source=source)
    stage.model = evolve(stage.model, record=evolve(stage.model.record, restores=(restored,)))
    stage.play(f"catalogue\ntick 1\nbackup opened\nbackup sent revision={2**40}\nbackup counted")
    manifest = stage.model.backups.last
    assert (manifest.framework, manifest.restored_from) == (OURS, name)
    assert manifest.branch == Branch(
        backup=name, revision=9, first_revision=9 + restored.bump, at=restored.at
    )
    assert manifest.origin_flags == ("-restore-from=latest",)


EAST = "restore-from=s3://east/c/latest"
USED = "origin_flag_used"


def uses_flag(stage: Stage) -> bool:
    stage.play("tick 1")
    return any(isinstance(asked, (c.CheckBackup, c.FindOutsiders)) for asked in stage.asked)


@pytest.mark.parametrize("flag", [EAST, "restore-from=latest", "adopt=http://old:2379"])
def test_the_restore_and_adopt_flags_take_effect_only_once(flag):
    stage = staged(f"given looking backups=yes {flag}")
    assert not uses_flag(stage)
    show(stage, origin_flags=(f"-{flag}",))
    assert f"finding earlier_cluster: {USED}" in stage.play("tick 1000\nfindings")
    assert f"why: {USED}" in stage.play(f"start\n{RECONNECT}\ncatalogue\ntick 1000")  # unmounted
    assert not uses_flag(stage)
    assert "answer accepted" in stage.play("restore\ntick 1")


def test_a_failed_manual_restore_does_not_trigger_an_automatic_one():
    stage = show(staged(f"given looking backups=yes {EAST}"), origin_flags=(f"-{EAST}",))
    assert USED in stage.play("restore\ntick 1\ndamaged\ntick 100")
    assert stage.stored.restore.by_operator


@pytest.mark.parametrize("flags", [f"restore-from={NAME}", f"{EAST} 'start_empty=[\"{NAME}\"]'"])
def test_a_new_restore_source_or_the_start_empty_flag_unblocks_the_bootstrap(flags):
    stage = show(staged(f"given looking backups=yes {EAST}"), origin_flags=(f"-{EAST}",))
    stage.play(f"start backups=yes {flags}\n{RECONNECT}")
    assert uses_flag(show(stage, origin_flags=(f"-{EAST}",)))


@pytest.mark.parametrize("source", ["", backed_up.name_at(900, "0a0b0c0d")])
def test_the_restore_flag_is_ignored_if_the_cluster_was_already_restored(source):
    stage = show(staged(f"given looking backups=yes {EAST}"), restored_from=source)
    assert uses_flag(stage) == (not source)


def test_a_restore_at_startup_is_cancelled_if_it_was_already_done():
    stage = staged("given looking backups=yes restore-from=latest\noutcome failed backed\ntick 61")
    assert "backups_not_read" in stage.play("checked 100\ntick 1")
    assert not launches(stage)
    assert f"why: {USED}" in show(stage, origin_flags=("-restore-from=latest",)).play("tick 1")
    assert not launches(stage)
