"""Builders of a scheduler's reseed orders, and of worlds at each stage of a reseed."""

from etcdmesos.protocol.orders import (
    Discard,
    ExtendSnapshot,
    Hold,
    MeasureCopy,
    Release,
    Seed,
    TakeSnapshot,
    Tool,
)
from tests.executor.world import TASK, World, health

TOOL = Tool(name="etcdutl", url="http://127.0.0.1:1/etcdutl", sha256="00")


def snapshot(generation: int = 2, *, epoch: int = 4) -> TakeSnapshot:
    return TakeSnapshot(task_id=TASK, epoch=epoch, generation=generation)


def hold(generation: int = 2, *, epoch: int = 4, in_force: int = 1) -> Hold:
    return Hold(task_id=TASK, epoch=epoch, generation=generation, in_force=in_force)


def measure(generation: int = 2) -> MeasureCopy:
    return MeasureCopy(task_id=TASK, epoch=4, generation=generation)


def extend(
    generation: int = 2, *, revision: int = 9, url: str = "http://127.0.0.1:1/once", epoch: int = 4
) -> ExtendSnapshot:
    return ExtendSnapshot(
        task_id=TASK,
        epoch=epoch,
        generation=generation,
        url=url,
        cluster_id="c1",
        revision=revision,
        size=100,
        largest=1 << 30,
        seconds=60.0,
        idle_seconds=10.0,
    )


def seed(world: World, generation: int = 2, *, sha256: str = "") -> Seed:
    """Return an order to seed from the reported snapshot, preferring the extended one."""
    saved = (world.report.extended or world.report.snapshot) if world.reports else None
    return Seed(
        task_id=TASK,
        epoch=4,
        generation=generation,
        token=f"demo/f/{generation}",
        tool=TOOL,
        snapshot_sha256=sha256 or (saved.sha256 if saved else "none"),
    )


def release(generation: int = 2, *, in_force: int = 1) -> Release:
    return Release(task_id=TASK, epoch=4, generation=generation, in_force=in_force)


def discard(before: int, *, in_force: int = 1) -> Discard:
    return Discard(task_id=TASK, epoch=4, before=before, in_force=in_force)


def finish_stopping(world: World) -> None:
    """Complete all pending commands, and let etcd exit normally unless they killed it."""
    world.settle()
    if world.etcd_run is not None:
        world.etcd_exits(0)
        world.settle()


def leaderless_world() -> World:
    """Return a world whose member has served and then lost its leader."""
    world = World()
    world.boot_and_launch()
    world.health = health(leader="")
    world.pass_time(31.0)
    world.settle()
    return world


def held_world() -> World:
    """Return a world whose member is held and has a snapshot."""
    world = leaderless_world()
    world.order(snapshot())
    world.settle()
    world.order(hold())
    finish_stopping(world)
    assert world.model.phase == "held"
    return world


def seeded_world() -> World:
    """Return a world whose member runs as the seed of generation 2."""
    world = held_world()
    world.order(seed(world))
    world.settle()
    return world
