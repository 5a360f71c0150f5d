"""A simulated world in each phase of the executor's chart."""

from collections.abc import Callable

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import Prepare, StartEtcd
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from tests.executor.reseeds import (
    finish_stopping,
    held_world,
    hold,
    leaderless_world,
    measure,
    seed,
)
from tests.executor.world import TASK, World, health, launch_event


def in_waiting() -> World:
    world = World()
    world.boot()
    return world


def in_preparing() -> World:
    world = in_waiting()
    world.feed(launch_event())
    return world


def in_starting() -> World:
    world = in_preparing()
    world.health = health(leader="")
    world.complete(world.pending_of(Prepare)[0])
    world.complete(world.pending_of(StartEtcd)[0])
    return world


def in_running() -> World:
    world = World()
    world.boot_and_launch()
    return world


def in_restarting() -> World:
    world = in_running()
    world.etcd_exits(1)
    return world


def in_retired() -> World:
    world = in_running()
    world.etcd_exits(0, MEMBER_REMOVED_MESSAGE)
    return world


def in_holding() -> World:
    world = leaderless_world()
    world.order(hold())
    return world


def in_measuring() -> World:
    world = in_holding()
    finish_stopping(world)
    world.order(measure())
    return world


def in_seeding() -> World:
    world = held_world()
    world.order(seed(world))
    return world


def in_stopping() -> World:
    world = in_running()
    world.feed(ev.KillAsked(task_id=TASK, grace_seconds=None))
    return world


def in_reporting() -> World:
    world = in_stopping()
    world.etcd_exits(0)
    return world


def in_ended() -> World:
    world = in_reporting()
    world.settle()
    return world


WORLD_BY_PHASE: dict[str, Callable[[], World]] = {
    "waiting": in_waiting,
    "preparing": in_preparing,
    "starting": in_starting,
    "running": in_running,
    "restarting": in_restarting,
    "retired": in_retired,
    "holding": in_holding,
    "held": held_world,
    "measuring": in_measuring,
    "seeding": in_seeding,
    "stopping": in_stopping,
    "reporting": in_reporting,
    "ended": in_ended,
}
