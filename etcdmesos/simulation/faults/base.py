"""The base class and the registry of the cluster's faults, and helpers that they share."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, ClassVar

from attrs import frozen

from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.protocol import orders
from etcdmesos.simulation import accidents
from etcdmesos.simulation.accidents import chosen
from etcdmesos.statemachine.step import Command

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World


__all__ = ["HITS", "Fault", "at_order", "chosen", "hit", "registered"]


_registered: dict[str, type[Fault]] = {}


@frozen(kw_only=True)
class Fault(accidents.Fault):
    """The base class of the cluster's faults.  Each subclass is registered under its name."""

    group: ClassVar[str] = ""
    """`swarm` draws the faults of one group together, and apart from all others."""
    opens: ClassVar[bool] = False
    """Whether it is injected once when the world starts, too."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        # attrs makes each class twice; the second one, with slots, is the one to keep.
        _registered[cls.name] = cls


def registered() -> Mapping[str, type[Fault]]:
    """Return all faults by name, in the order of their definitions."""
    return _registered


# Helpers for faults that wait for a command to an executor.


HITS = ("scheduler", "executor", "etcd", "pause", "disk", "agent")
"""The process to kill.  "pause" freezes the executor instead, and "disk" fills its disk."""


def at_order(
    world: World, kind: type[orders.Order], happen: Callable[[orders.Order], object]
) -> None:
    """Call `happen` with the next executor command of this kind, unless all faults have stopped."""

    def act(command: Command) -> bool:
        if world.healed:
            return True
        order = orders.decode(command.data) if isinstance(command, SendMessage) else None
        if not isinstance(order, kind):
            return False
        happen(order)
        return True

    world.scheduler.watch(act)


def hit(world: World, what: str, task_id: str, seconds: float) -> None:
    """Cause the failure `what`, from HITS, in the scheduler or on the machine of this task.

    The agent is killed instead of an etcd that is not running.  A frozen executor, a full disk and
    a killed agent recover after `seconds`.  Nothing happens once all faults have stopped.
    """
    if world.healed:
        return
    executor = world.executors.with_task(task_id)
    if what == "scheduler":
        world.scheduler.kill()
    elif executor is None:
        return
    elif what == "executor":
        executor.kill()
    elif what == "etcd" and executor.etcd is not None:
        executor.etcd.kill()
    elif what == "pause":
        executor.core.pause()
        world.undo_after(seconds, executor.core.resume)
    elif what == "disk":
        disk = executor.container.host.disk
        disk.full = True
        world.undo_after(seconds, lambda: setattr(disk, "full", False))
    else:
        agent = executor.container.host.name
        world.mesos.kill_agent(agent)
        world.undo_after(seconds, lambda: world.mesos.start_agent(agent))
