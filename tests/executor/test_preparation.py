"""A serving member prepares a rollback's seed, and keeps it only while that is wanted."""

from etcdmesos.executor import commands as c
from etcdmesos.executor.events import KeptRemoved
from etcdmesos.executor.preparation import KEEP_SECONDS
from etcdmesos.protocol.orders import PrepareSeed, Tool
from etcdmesos.statemachine.step import CommandDone
from tests.executor.reseeds import hold
from tests.executor.world import TASK, World


def prepare(url="http://127.0.0.1:1/once"):
    return PrepareSeed(
        task_id=TASK,
        epoch=hold().epoch,
        url=url,
        size=20512,
        sha256="b" * 64,
        revision=9,
        seconds=60.0,
        idle_seconds=10.0,
        token="next",
        tool=Tool(name="etcdutl", url="http://127.0.0.1:1/etcdutl", sha256="c" * 64),
    )


def preparing():
    world = World()
    world.boot_and_launch()
    world.order(prepare())
    return world


def finish(world):
    [command] = world.pending_of(c.PrepareSeed)
    world.pending.remove(command)
    world.feed(CommandDone(command=command))


def test_a_prepared_seed_is_kept_while_the_command_is_repeated_and_then_deleted():
    world = preparing()
    finish(world)
    for _ in range(3):
        world.pass_time(KEEP_SECONDS - 1)
        world.order(prepare())
    assert world.model.reseed.prepared.sha256 == "b" * 64
    assert not world.pending_of(c.PrepareSeed) + world.pending_of(c.DropPrepared)
    world.pass_time(KEEP_SECONDS)
    assert world.pending_of(c.DropPrepared)
    assert world.model.reseed.find_snapshot("b" * 64) is None


def test_a_hold_cancels_a_preparation_but_keeps_a_finished_one():
    unfinished, finished = preparing(), preparing()
    finish(finished)
    for world in (unfinished, finished):
        world.order(hold())
        world.pass_time(2 * KEEP_SECONDS)
    assert unfinished.pending_of(c.DropPrepared)
    assert not finished.pending_of(c.DropPrepared)
    assert finished.model.reseed.find_snapshot("b" * 64)


def test_the_result_of_a_replaced_command_does_not_count():
    world = preparing()
    world.order(prepare("http://127.0.0.1:1/another"))
    finish(world)
    assert world.model.reseed.prepared is None
    assert world.pending_of(c.PrepareSeed)[0].fetch.url.endswith("another")


def test_a_seed_that_was_deleted_for_space_is_no_longer_offered():
    world = preparing()
    finish(world)
    world.feed(KeptRemoved(paths=(c.PREPARED_FOLDER,)))
    assert world.model.reseed.prepared is None
    assert world.model.reseed.preparation.failure
