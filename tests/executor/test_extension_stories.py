"""Stories of a held member whose snapshot is extended with the change log."""

from __future__ import annotations

from etcdmesos.executor.commands import CancelWork, RestoreSeed, WriteExtended
from etcdmesos.executor.events import KeptRemoved
from etcdmesos.protocol.orders import ExecutorState, encode
from tests.executor.reseeds import extend, held, hold, release, seed, stop, surviving
from tests.executor.world import World


def extended() -> World:
    world = held()
    world.order(extend())
    world.settle()
    return world


def test_the_extended_snapshot_becomes_the_seed_and_the_first_one_stays() -> None:
    world = extended()
    own, made = world.report.snapshot, world.report.extended
    assert (world.report.standing, own.revision, made.revision) == (ExecutorState.HELD, 5, 9)
    world.order(extend())
    assert not world.of(WriteExtended)
    world.order(seed(world))
    assert [one.snapshot for one in world.of(RestoreSeed)] == [made.path]
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED
    assert set(world.sandbox.snapshots) == {own.path, made.path}


def test_earlier_schedulers_can_read_reports_before_and_after_the_attempt() -> None:
    assert b'"extended"' not in encode(held().report)
    for order in (release(), hold(3)):
        world = extended()
        world.order(order)
        world.settle()
        assert b'"extended"' not in encode(world.report)


def test_an_extension_is_refused_without_a_hold_or_a_snapshot() -> None:
    world = surviving()
    world.order(extend())
    world.settle()
    assert (world.report.failed, world.report.reason) == ("extend", "not held")
    world.order(hold())
    stop(world)
    world.order(extend())
    world.settle()
    assert world.report.reason == "there is no snapshot to extend"


def test_a_failed_second_extension_leaves_the_first_one() -> None:
    world = extended()
    first = world.report.extended
    world.order(extend(revision=12))
    [second] = world.of(WriteExtended)
    assert second.path != first.path
    world.fail(second, "the disk is full")
    world.settle()
    assert (world.report.failed, world.report.extended) == ("extend", first)


def test_a_failed_extension_is_not_reported_to_the_next_scheduler() -> None:
    """The extension may fail before or after the takeover."""
    for before in (True, False):
        world = held()
        world.order(extend())
        [writing] = world.of(WriteExtended)
        if not before:
            world.order(hold(epoch=5))
        world.fail(writing, "connection refused")
        world.order(hold(epoch=5))
        world.settle()
        assert (world.report.standing, world.report.failed) == (ExecutorState.HELD, "")


def test_a_seed_order_cancels_a_running_extension() -> None:
    world = held()
    own = world.report.snapshot
    world.order(extend())
    world.order(seed(world, sha256=own.sha256))
    world.end(*world.of(CancelWork))
    world.settle()
    assert world.report.standing is ExecutorState.SEEDED


def test_the_first_snapshot_may_make_room_for_the_seed() -> None:
    """If the seed then fails, the member reports no snapshot that it lacks."""
    world = extended()
    own = world.report.snapshot
    world.order(seed(world))
    [restoring] = world.of(RestoreSeed)
    assert restoring.room.spare == (own.path,)
    world.feed(KeptRemoved(paths=(own.path,)))
    world.fail(restoring)
    world.settle()
    assert (world.report.standing, world.report.snapshot) == (ExecutorState.HELD, None)
