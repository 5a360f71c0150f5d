"""What the scheduler does at each of its limits, and just beyond it."""

import pytest
from attrs import evolve

from tests.cluster import make
from tests.cluster.example_records import COMPLETED_RESEED
from tests.cluster.stage import Stage
from tests.cluster.story_files import opening_directives

RESEED = opening_directives("leftover_after_a_power_cut", 1)


@pytest.mark.parametrize(("size", "target"), [(7, 7), (8, 3)])
def test_a_cluster_can_be_resized_to_at_most_seven_members(size, target):
    stage = Stage()
    output = stage.play(f"given healthy\nresize {size}")
    assert stage.stored.target_size == target
    assert ("refused: a cluster must have 1 to 7 members" in output) == (size != target)


@pytest.mark.parametrize(("size", "adopted"), [(7, 7), (8, 0)])
def test_an_adopted_cluster_has_at_most_seven_members(size, adopted):
    """`given-outside` starts to adopt a cluster of external members with these one-letter names."""
    stage = Stage()
    output = stage.play(f"given-outside {' '.join('abcdefgh'[:size])}")
    assert len(stage.model.record.members) == adopted
    assert ("outsiders_too_many(count=8" in output) == (not adopted)


@pytest.mark.parametrize(
    ("script", "blocks", "field", "entry"),
    [
        (
            "leftover_after_a_power_cut",
            1,
            "reseeds",
            evolve(COMPLETED_RESEED, generation=1, revision=1),
        ),
        ("restore_auto", 2, "restores", make.completed_restore(1, "etcd-1")),
        ("set_back", 99, "restores", make.completed_restore(1, "etcd-1")),
    ],
    ids=["reseed", "restore", "rollback"],
)
def test_the_eleventh_recovery_displaces_the_oldest_from_the_record(script, blocks, field, entry):
    """The record gets ten earlier recoveries, at the times 0 to 9, after the story's first line.

    The rest of the story's first `blocks` blocks then completes a reseed, a restore or a rollback.
    """
    setup, recovery = opening_directives(script, blocks).split("\n", 1)
    stage = Stage()
    stage.play(setup)
    earlier = tuple(evolve(entry, at=float(number)) for number in range(10))
    stage.model = evolve(stage.model, record=evolve(stage.model.record, **{field: earlier}))
    stage.play(recovery)
    *kept, newest = getattr(stage.stored, field)
    assert [recovery.at for recovery in kept] == list(range(1, 10))
    assert newest.generation == stage.stored.generation > 1


def test_a_former_members_data_stays_after_three_tasks_have_failed_to_read_it():
    """After a reseed, the machine of the former member etcd-2 returns with the agent ID b2.

    The scheduler launches three tasks to read its data, then gives up, but does not release the
    data.
    """
    stage = Stage()
    stage.play(RESEED)
    for task in ("etcd-2-2", "etcd-2-3", "etcd-2-4"):
        assert f"launch {task}" in stage.play("offers b:id=b2")
        stage.play(f"failed {task} message=broken\ntick 30")
    assert "launch etcd-2" not in stage.play("offers b:id=b2")
    leftover = stage.stored.leftover("etcd-2")
    assert (leftover.failure, leftover.released) == ("TASK_FAILED: broken", False)


@pytest.mark.parametrize(("excess", "copied"), [(0, True), (1, False)])
def test_a_snapshot_is_copied_from_a_volume_only_if_it_fits_half_of_the_sandbox(excess, copied):
    """After a reseed, the former member etcd-2 returns, with a sandbox of 1024 MiB.

    The command to copy its snapshot names the file leftover.db.  Mesos would kill a task that
    exceeds its disk limit.
    """
    stage = Stage()
    stage.play(RESEED.replace("given launched", "given launched role=etcd volume=4096 disk=1024"))
    stage.play("running etcd-2\nreport etcd-2 held commit=47")
    stage.play(f"report etcd-2 held commit=47 snapshot=47 size={(512 << 20) + excess}")
    assert (
        any(b"leftover.db" in getattr(sent, "data", b"") for sent in stage.issued_commands)
        == copied
    )
