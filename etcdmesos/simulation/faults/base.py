"""The base class and the registry of the cluster's faults, and helpers that they share."""

from collections.abc import Callable, Iterable, Mapping
from typing import ClassVar

from attrs import frozen

from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.protocol import orders
from etcdmesos.simulation import accidents
from etcdmesos.simulation.accidents import chosen
from etcdmesos.statemachine.step import Command
lazy from etcdmesos.simulation.world import World

__all__ = ["Fault", "chosen", "registered"]


_registered: dict[str, type[Fault]] = {}


@frozen(kw_only=True)
class Fault(accidents.Fault):
    """The base class of the cluster's faults.  Each subclass is registered under its name."""

    group: ClassVar[str] = ""
    """`swarm` enables the faults of one group together, independently of other groups."""
    opens: ClassVar[bool] = False
    """Whether the fault is also injected once at the start of the run."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        # attrs makes each class twice; the second one, with slots, is the one to keep.
        _registered[cls.name] = cls


def registered() -> Mapping[str, type[Fault]]:
    """Return all faults by name, in the order of their definitions."""
    return _registered


# Conditions that many faults share.  Name one before `Fault` among a fault's base classes.


class NeedsScheduler:
    """The fault is possible while a scheduler runs."""

    def available(self, world: World) -> bool:
        return world.scheduler.running


class NeedsAgent:
    """The fault is possible if Mesos has an agent."""

    def available(self, world: World) -> bool:
        return bool(world.mesos.agents)


class NeedsMaster:
    """The fault is possible while the Mesos master runs."""

    def available(self, world: World) -> bool:
        return world.mesos.master.running


class NeedsExecutor:
    """The fault is possible while an executor runs."""

    def available(self, world: World) -> bool:
        return bool(world.executors.running)


class NeedsThreeExecutors:
    """The fault is possible while at least three executors run."""

    def available(self, world: World) -> bool:
        return len(world.executors.running) > 2


class NeedsServingEtcd:
    """The fault is possible while an etcd serves clients."""

    def available(self, world: World) -> bool:
        return any(process.ready for process in world.etcd.processes)


class NeedsSchedulerAndThreeExecutors:
    """The fault is possible while a scheduler and at least three executors run."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(world.executors.running) > 2


def cut_links(
    world: World, links: Iterable[tuple[str, str]], *, one_way: bool = False
) -> Callable[[], None]:
    """Cut the network's `links`, and return the function that heals them."""
    links = list(links)
    for link in links:
        world.network.cut(*link, one_way=one_way)

    def heal() -> None:
        for link in links:
            world.network.heal(*link, one_way=one_way)

    return heal


def scheduler_agent_links(world: World) -> list[tuple[str, str]]:
    """Return the links between all schedulers and all agents."""
    return [(each.host.name, agent) for each in world.schedulers for agent in world.mesos.agents]


# Helpers for faults that wait for a command to an executor.


FAILURES = ("scheduler", "executor", "etcd", "pause", "disk", "agent")
"""The process to kill.  "pause" freezes the executor instead, and "disk" fills its disk."""


def on_executor_command(
    world: World, kind: type[orders.Order], callback: Callable[[orders.Order], object]
) -> None:
    """Pass the next executor command of this kind to `callback`, unless all faults have stopped."""

    def watch(command: Command) -> bool:
        """Inspect a scheduler's command, and return True to stop watching."""
        if world.healed:
            return True
        decoded = orders.decode(command.data) if isinstance(command, SendMessage) else None
        if not isinstance(decoded, kind):
            return False
        callback(decoded)
        return True

    world.scheduler.watch(watch)


def cause_failure(world: World, failure: str, task_id: str, seconds: float) -> None:
    """Cause one of FAILURES in the scheduler, or on the machine of this task.

    The agent is killed instead of an etcd that is not running.  A frozen executor, a full disk and
    a killed agent recover after `seconds`.  Nothing happens once all faults have stopped.
    """
    if world.healed:
        return
    executor = world.executors.find_by_task(task_id)
    if failure == "scheduler":
        world.scheduler.kill()
    elif executor is None:
        return
    elif failure == "executor":
        executor.kill()
    elif failure == "etcd" and executor.etcd is not None:
        executor.etcd.kill()
    elif failure == "pause":
        executor.core.pause()
        world.undo_after(seconds, executor.core.resume)
    elif failure == "disk":
        disk = executor.container.host.disk
        disk.full = True
        world.undo_after(seconds, lambda: setattr(disk, "full", False))
    else:
        agent = executor.container.host.name
        world.mesos.kill_agent(agent)
        world.undo_after(seconds, lambda: world.mesos.start_agent(agent))
