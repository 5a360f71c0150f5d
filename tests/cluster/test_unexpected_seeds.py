"""A member's disk may hold a seed that the record does not know, so unseen data is kept."""

import pytest
from attrs import evolve

from etcdmesos.cluster.leftovers.choice import leftovers_after_failed_restore, unread_leftovers
from etcdmesos.cluster.queries.failures import reason_to_replace
from etcdmesos.cluster.queries.recovery_attempt import seed_started
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Role
from etcdmesos.protocol.orders import CopyReport, ExecutorState
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from tests.cluster import backed_up, make, short
from tests.cluster.setups import HELD_SURVIVOR, stage_after

OWN_DATA = ReplacedData(member_id="id-3", revision=100)
SEEDING = ("given healthy", *HELD_SURVIVOR, "tick 0.01")
"""etcd-3 has been told to become the seed of generation 2."""


def with_view(model, task_id, **changes):
    view = evolve(model.task_view(task_id), **changes)
    return evolve(model, task_views={**model.task_views, task_id: view})


def with_seed_note(model, name="etcd-3", replaced=None, abandoned=(), **record_changes):
    """Let the member report a seed of generation 2, which by default has replaced its data."""
    note = SeedNote(generation=2, revision=100, replaced=replaced or {"c1": OWN_DATA})
    report = CopyReport(task_id=f"{name}-1", epoch=1, generation=1, cluster_id="c2", seed_note=note)
    record = evolve(model.record, abandoned_seeds=tuple(abandoned), **record_changes)
    return with_view(evolve(model, record=record), report.task_id, copy_report=report)


@pytest.fixture(scope="module")
def healthy():
    return stage_after("given healthy").model


@pytest.mark.parametrize(
    ("changes", "is_outdated"),
    [
        ({}, True),
        ({"abandoned": [3]}, True),
        ({"abandoned": [2]}, False),
        ({"abandoned": [2], "quorum_lost_at": make.UNIX_START}, True),
        ({"replaced": {"c9": OWN_DATA}}, False),
        ({"replaced": {"c1": ReplacedData()}}, False),
    ],
    ids=["unknown", "other attempt", "abandoned", "newest copy", "other cluster", "restore"],
)
def test_a_seeds_note_outdates_the_record_unless_the_cluster_has_gone_on_without_it(
    healthy, changes, is_outdated
):
    assert bool(newer_than_record(with_seed_note(healthy, **changes))) == is_outdated


def test_a_reseed_is_not_stopped_by_its_own_seed_or_by_an_abandoned_one():
    model = stage_after(*SEEDING).model
    lost = {"quorum_lost_at": make.UNIX_START}
    assert not newer_than_record(with_seed_note(model, **lost))
    assert not newer_than_record(with_seed_note(model, "etcd-1", abandoned=[2], **lost))
    assert newer_than_record(with_seed_note(model, "etcd-1", **lost))


def test_only_a_seed_that_the_record_gave_up_is_replaced(healthy):
    member = healthy.record.member("etcd-3")
    assert reason_to_replace(with_seed_note(healthy), member, 1.0) is None
    reason = reason_to_replace(with_seed_note(healthy, abandoned=[2]), member, 1.0)
    assert reason.code is Code.MEMBER_IS_ABANDONED_SEED


def test_a_backup_of_the_attempt_in_progress_proves_that_the_record_is_an_old_copy():
    stage = stage_after("given healthy backups=yes", *HELD_SURVIVOR)
    backup = evolve(backed_up.manifest(backed_up.name_at(5), 5), generation=2, cluster_id="c2")
    stage.feed(e.CatalogueRead(catalogue=evolve(backed_up.catalogue(), backups=(backup,))))
    assert "record_outdated" in stage.play("tick 1")


@pytest.mark.parametrize(
    ("cluster_id", "standing", "has_started"),
    [("c2", "unheld", True), ("c1", "unheld", False), ("", "unheld", False), ("c2", "held", False)],
)
def test_a_released_seed_with_a_new_cluster_has_started(cluster_id, standing, has_started):
    """The record is a copy from the middle of the reseed."""
    model = stage_after(*SEEDING).model
    report = evolve(
        model.task_view("etcd-3-1").recovery_report,
        cluster_id=cluster_id,
        standing=ExecutorState(standing),
    )
    model = with_view(model, "etcd-3-1", recovery_report=report)
    assert seed_started(model, model.record.member("etcd-3")) == has_started


def asked_for_note(stage):
    lines = map(short.command, stage.issued_commands)
    return [line for line in lines if line.endswith(" with note")]


def test_a_member_that_answers_for_another_cluster_is_asked_for_its_note():
    stage = stage_after("given healthy\ntick 10")
    assert not asked_for_note(stage)
    stage.play("etcd etcd-1 etcd-2 etcd-3 foreign=etcd-3\ntick 10")
    assert "record_outdated" in stage.play("copy etcd-3 cluster_id=c9 replaces=c1")


# The data of a member that leaves

SANDBOX = {"sandbox": "/c"}


@pytest.mark.parametrize(
    ("probed", "described", "changes", "is_kept"),
    [
        ("", "", SANDBOX, True),
        ("c1", "", SANDBOX, False),
        ("", "c1", SANDBOX, False),
        ("c1", "c2", SANDBOX, True),
        ("c2", "", SANDBOX, True),
        ("", "", {**SANDBOX, "data_gone": True}, False),
        ("", "", {**SANDBOX, "role": Role.LEARNER}, False),
        ("", "", {**SANDBOX, "id": ""}, False),
        ("", "", {**SANDBOX, "tasks": ()}, False),
    ],
)
def test_a_removed_voters_data_is_kept_unless_it_was_seen_to_be_this_clusters(
    healthy, probed, described, changes, is_kept
):
    """`probed` and `described` are the clusters that its etcd and its executor have named."""
    view = MemberView(latest=make.health("etcd-3", cluster_id=probed) if probed else None)
    report = CopyReport(task_id="etcd-3-1", epoch=1, generation=1, cluster_id=described)
    model = with_view(
        evolve(healthy, member_views={"etcd-3": view}), "etcd-3-1", copy_report=report
    )
    member = evolve(model.record.member("etcd-3"), **changes)
    assert bool(unread_leftovers(model, member, 1.0)) == is_kept


RESTORE_LAUNCHED = """\
    given healthy backups=yes
    failed etcd-1 etcd-2 etcd-3
    restore
    tick 0.1
    checked
    tick 2
    offers d
    starting etcd-4 sandbox=/d"""
FAILOVER = "tick 5\nstart\nrecord stored\nsubscribed fw-1"


@pytest.mark.parametrize(
    ("story", "is_kept"),
    [
        ("unreachable etcd-4", False),
        ("report etcd-4 held\nunreachable etcd-4", False),
        ("report etcd-4 seeded", False),
        ("report etcd-4 seeding\nunreachable etcd-4", True),
        (FAILOVER, True),
    ],
)
def test_a_failed_restore_keeps_the_data_of_a_member_that_may_have_served_unseen(story, is_kept):
    stage = stage_after(RESTORE_LAUNCHED, story)
    assert bool(leftovers_after_failed_restore(stage.model, stage.now)) == is_kept


def test_a_restore_waits_for_its_unreachable_seed_until_the_advised_command():
    stage = stage_after(RESTORE_LAUNCHED, "tick 0.1\nlent\nfetched etcd-4\ntick 0.1")
    said = stage.play("report etcd-4 seeded\nunreachable etcd-4\ntick 1000")
    assert "seed_may_have_writes(member=etcd-4, arguments=etcd-4)" in said
    stage.play("declare-dead etcd-4\ntick 10")
    assert stage.stored.member("etcd-4") is None


@pytest.mark.parametrize("has_seeded", [True, False])
def test_a_restore_that_gives_up_an_unreachable_member_keeps_only_a_seeds_volume(has_seeded):
    stage = stage_after(
        RESTORE_LAUNCHED.replace(
            "backups=yes", "backups=yes role=etcd volume=512 reseed_policy=timeout"
        ).replace("etcd-3", 'etcd-3 ended="for good"'),
        "tick 0.1\nlent\nfetched etcd-4\ntick 0.1",
        *["report etcd-4 seeded"] * has_seeded,
        "unreachable etcd-4\ntick 1000",
    )
    assert stage.stored.member("etcd-4") is None
    assert bool(stage.stored.leftover("etcd-4")) == has_seeded
    disposable = [volume.member for volume in stage.stored.former_volumes if volume.disposable]
    assert ("etcd-4" in disposable) != has_seeded
