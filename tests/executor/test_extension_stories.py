"""Stories of a held member whose snapshot is extended with the change log."""

from etcdmesos.executor.commands import CancelWork, RestoreSeed, WriteExtended
from etcdmesos.executor.events import KeptRemoved
from etcdmesos.protocol.orders import ExecutorState, encode
from tests.executor.reseeds import (
    extend,
    finish_stopping,
    held_world,
    hold,
    leaderless_world,
    release,
    seed,
)
from tests.executor.world import World


def world_with_extended_snapshot() -> World:
    world = held_world()
    world.order(extend())
    world.settle()
    return world


def test_a_reseed_uses_the_snapshot_with_replayed_changes_and_keeps_the_original() -> None:
    """The stopped member has a snapshot at revision 5, and a copy extended to revision 9.

    `extend` orders the replay of the change log, and `seed` the start of the new cluster.
    """
    world = world_with_extended_snapshot()
    original, extended = world.report.snapshot, world.report.extended
    assert (world.report.standing, original.revision, extended.revision) == (
        ExecutorState.HELD,
        5,
        9,
    )
    world.order(extend())
    assert not world.pending_of(WriteExtended)  # a repeated order is not carried out again
    world.order(seed(world))
    assert [command.snapshot for command in world.pending_of(RestoreSeed)] == [extended.path]
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED
    assert set(world.sandbox.snapshots) == {original.path, extended.path}


def test_executor_reports_omit_an_unset_optional_snapshot_field() -> None:
    """The field "extended" describes a snapshot onto which the change log was replayed.

    It is unset before a replay, after the reseed is cancelled, and once the next reseed begins.
    """
    assert b'"extended"' not in encode(held_world().report)
    for order in (release(), hold(3)):  # 3 is the generation of the next reseed
        world = world_with_extended_snapshot()
        world.order(order)
        world.settle()
        assert b'"extended"' not in encode(world.report)


def test_replaying_the_change_log_is_refused_unless_etcd_is_stopped_and_has_a_snapshot() -> None:
    world = leaderless_world()
    world.order(extend())  # replay the change log, while etcd still runs
    world.settle()
    assert (world.report.failed, world.report.reason) == ("extend", "not held")
    world.order(hold())  # stop etcd, without taking a snapshot first
    finish_stopping(world)
    world.order(extend())
    world.settle()
    assert world.report.reason == "there is no snapshot to extend"


def test_a_failed_second_change_log_replay_keeps_the_result_of_the_first() -> None:
    """The first replay has extended the snapshot to revision 9.  The second goes to a new file."""
    world = world_with_extended_snapshot()
    first = world.report.extended
    world.order(extend(revision=12))
    [second] = world.pending_of(WriteExtended)
    assert second.path != first.path
    world.fail(second, "the disk is full")
    world.settle()
    assert (world.report.failed, world.report.extended) == ("extend", first)


def test_a_failed_change_log_replay_is_not_reported_to_the_next_scheduler() -> None:
    """The replay downloads from the scheduler, so it may fail only because that has exited.

    The scheduler with epoch 4 orders the replay, which fails `before` or after epoch 5 takes over.
    """
    for before in (True, False):
        world = held_world()
        world.order(extend())
        [writing] = world.pending_of(WriteExtended)
        if not before:
            world.order(hold(epoch=5))
        world.fail(writing, "connection refused")
        world.order(hold(epoch=5))
        world.settle()
        assert (world.report.standing, world.report.failed) == (ExecutorState.HELD, "")


def test_a_command_to_start_the_new_cluster_cancels_a_running_change_log_replay() -> None:
    world = held_world()
    original = world.report.snapshot
    world.order(extend())  # the replay begins, and does not finish
    world.order(seed(world, sha256=original.sha256))  # start from the original snapshot
    world.complete(*world.pending_of(CancelWork))
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED


def test_after_a_change_log_replay_the_original_snapshot_may_be_deleted_to_free_space() -> None:
    """The new cluster is restored from the extended snapshot, so the original one is spare.

    If the restore deletes the original and then fails, the member must no longer report it.
    """
    world = world_with_extended_snapshot()
    original = world.report.snapshot
    world.order(seed(world))
    [restoring] = world.pending_of(RestoreSeed)
    assert restoring.room.spare == (original.path,)
    world.feed(KeptRemoved(paths=(original.path,)))
    world.fail(restoring)
    world.settle()
    assert (world.report.standing, world.report.snapshot) == (ExecutorState.HELD, None)
