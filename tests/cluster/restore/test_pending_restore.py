"""A restore reads its source before it stops running members, and may be dropped meanwhile."""

import pytest
from attrs import evolve

from etcdmesos.cluster.leftovers.room import lost_members_without_volume
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import FormerMemberVolume, Step
from etcdmesos.cluster.state.restore import RestorePoint, RestoreStage
from etcdmesos.mesos.resources import Resource, as_reserved, as_volume
from tests.cluster import backed_up, make
from tests.cluster.setups import stage_after
from tests.cluster.story_files import opening_directives

REVISIONS_LOST = opening_directives("revisions_lost_and_restored", 1)
DAMAGED = opening_directives("damaged_data_is_kept_without_a_backup", 1)
"""The only member's task runs, but its database is damaged."""
DAMAGED_AUTO = DAMAGED.replace("backups=yes", "backups=yes restore-policy=auto")


def checks(stage):
    return [command for command in stage.issued_commands if isinstance(command, c.CheckBackup)]


def stops_members(stage):
    stage.play("tick 1")
    return stage.stored.deferred_restore is not None or any(
        isinstance(command, c.Kill) for command in stage.issued_commands
    )


def test_a_backup_that_does_not_fit_the_quota_stops_no_member():
    stage = stage_after(REVISIONS_LOST, "restore\ntick 0.1")
    point = RestorePoint(
        name=backed_up.name_at(600), revision=9, taken_at=0.0, size=1 << 40, sha256="ab"
    )
    stage.feed(e.BackupChecked(source=checks(stage)[-1].source, point=point))
    assert not stops_members(stage)
    assert stage.stored.restore is None
    assert "quota" in stage.model.rollback.failure


@pytest.mark.parametrize(
    "story", [f"{REVISIONS_LOST}\nrestore", DAMAGED_AUTO], ids=["operator", "auto"]
)
def test_a_failed_read_of_the_source_is_repeated_only_after_a_pause(story):
    stage = stage_after(story, "tick 0.1\noutcome failed check\ntick 0.5")
    assert len(checks(stage)) == 1
    stage.play("tick 30")
    assert len(checks(stage)) == 2
    assert not stops_members(stage)


@pytest.mark.parametrize("story", [f"{DAMAGED}\nrestore", DAMAGED_AUTO], ids=["operator", "auto"])
def test_a_restore_is_dropped_if_the_member_recovers_while_the_source_is_read(story):
    stage = stage_after(story, "tick 1")
    assert len(checks(stage)) == 1
    stage.play("running etcd-1 healthy=true\netcd etcd-1 revision=9\ntick 2\nchecked 600")
    assert not stops_members(stage)
    assert stage.model.restore_view.pending is None


def test_an_automatic_restore_reads_its_source_once_and_then_stops_the_member():
    stage = stage_after(DAMAGED_AUTO, "tick 5")
    assert len(checks(stage)) == 1
    assert not stops_members(stage)
    stage.play("checked 600")
    assert stops_members(stage)


def test_an_automatic_restore_is_dropped_if_the_policy_changes_while_the_source_is_read():
    stage = stage_after(DAMAGED_AUTO, "tick 1")
    settings = stage.model.settings
    manual = evolve(settings, restore=evolve(settings.restore, automatic=False))
    stage.model = evolve(stage.model, settings=manual)
    stage.play("tick 1")
    assert stage.model.restore_view.pending is None


def test_an_automatic_restore_waits_if_an_unknown_task_appears_while_the_source_is_read():
    """That task may have a newer copy than the backup."""
    stage = stage_after(DAMAGED_AUTO, "tick 1\nrunning etcd-0 agent=z\nchecked 600\ntick 1")
    assert stage.stored.deferred_restore is None


def test_a_lost_cluster_saves_that_its_backup_is_damaged_and_keeps_its_member():
    stage = stage_after(DAMAGED_AUTO, "tick 1\ndamaged 600\ntick 100")
    assert not stops_members(stage)
    assert stage.stored.restore.stage is RestoreStage.FAILED
    assert len(checks(stage)) == 1
    stage.play("restore\ntick 1\nchecked 900")
    assert stops_members(stage)


def test_a_restore_that_waits_for_its_members_to_stop_can_be_cancelled():
    stage = stage_after(DAMAGED, "restore\ntick 0.1\nchecked 600\ntick 0.1")
    assert stage.stored.deferred_restore
    stage.play("cancel-restore\nkilled etcd-1\ntick 1")
    assert (stage.stored.deferred_restore, stage.stored.restore) == (None, None)


def test_a_cancelled_restore_does_not_bring_back_a_member_that_was_never_launched():
    stage = stage_after("given healthy backups=yes\nresize 4\noffers d\ntick 10")
    assert stage.stored.member("etcd-4").step is Step.ADDING
    stage.play("etcd\nfailed etcd-1 etcd-2 etcd-3\nrestore\ntick 0.1")
    assert stage.stored.restore
    stage.play("cancel-restore")
    assert [member.name for member in stage.stored.members] == ["etcd-1", "etcd-2", "etcd-3"]


def test_a_lost_member_counts_as_without_a_volume_only_while_its_reservation_lacks_it():
    """Otherwise a restore would not give way to the data in that volume."""
    stage = stage_after("given healthy backups=yes role=etcd volume=512")
    stage.play('etcd\nfailed etcd-1 etcd-2 etcd-3 ended="for good"\nrestore')
    model, claim = stage.model, stage.stored.claim_of("etcd-1")
    (disk,) = as_reserved([Resource(name="disk", amount=512, tags={})], claim, "etcd", "")
    reservation = evolve(make.offer("a"), resources=(disk,))
    assert not lost_members_without_volume(model, [make.offer("a")])
    names = lost_members_without_volume(model, [reservation])
    assert names == {"etcd-1"}
    model = evolve(model, offer_search=evolve(model.offer_search, missing_volumes=names))
    assert lost_members_without_volume(model, []) == names
    volume = evolve(reservation, resources=(as_volume(disk, claim, ""),))
    assert not lost_members_without_volume(model, [volume])


def test_an_automatic_restore_gives_way_to_a_member_that_an_offer_can_restart():
    """The member's data was missing, but its agent may have mounted the disk since."""
    stage = stage_after(
        "given healthy size=1 backups=yes restore-policy=auto role=etcd volume=512"
        " reseed_policy=timeout",
        "running etcd-1 sandbox=/a\netcd\nfailed etcd-1\ncatalogue 600\ntick 300",
    )
    assert stage.stored.restore
    stage.play("offers a:volume=etcd-1\ntick 1")
    assert stage.stored.restore is None


def test_a_volume_that_awaited_destruction_before_a_restore_is_read_first():
    """Its member was replaced before the cluster was lost, so it may be newer than the backup."""
    before, after = (opening_directives("restore_lost", blocks) for blocks in (12, 13))
    stage = stage_after(before)
    volume = FormerMemberVolume(
        member="etcd-0", framework_id="fw-1", size=512, agent_id="z", hostname="host-z", since=0
    )
    stage.model = evolve(stage.model, record=evolve(stage.model.record, former_volumes=(volume,)))
    stage.play(after.removeprefix(before).strip())
    assert stage.stored.restores
    claim = stage.stored.claim_of("etcd-0")
    disk = as_reserved([Resource(name="disk", amount=512, tags={"role": "*"})], claim, "etcd", "")
    offer = evolve(make.offer("z-1", "z"), resources=(as_volume(disk[0], claim, ""),))
    stage.feed(e.OffersReceived(offers=(offer,)))
    assert stage.stored.leftover("etcd-0")
    assert not any(isinstance(command, c.DestroyVolumes) for command in stage.issued_commands)


def test_an_automatic_restore_gives_way_to_a_member_that_had_restarted_before_the_outage():
    stage = stage_after("""\
        given healthy backups=yes restore-policy=auto
        running etcd-1 sandbox=/a
        failed etcd-1
        offers a
        running etcd-1 sandbox=/a
        tick 12
        etcd
        unreachable etcd-1 etcd-2 etcd-3
        tick 12
        declare-dead etcd-1 etcd-2 etcd-3
        tick 1""")
    assert stage.model.phase == "restoring"
    assert "launch etcd-1-3" in stage.play("offers a\nstate\ntick 12")
