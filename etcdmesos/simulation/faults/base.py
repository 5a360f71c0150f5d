"""The faults of the scheduler's world register themselves; and what some of them share."""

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
    """Base of all faults here.  Subclasses register themselves under their names."""

    group: ClassVar[str] = ""
    """`swarm` draws the faults of one group together, and apart from all others."""
    opens: ClassVar[bool] = False
    """Whether it is injected once when the world starts, too."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        # attrs makes each class twice; the second one, with slots, is the one to keep.
        _registered[cls.name] = cls


def registered() -> Mapping[str, type[Fault]]:
    """All faults by name, in the order of their definitions."""
    return _registered


# What can happen to somebody at a chosen moment, and when an order goes out.  No fault is defined
# here.


HITS = ("scheduler", "executor", "etcd", "pause", "disk", "agent")
"""Who dies; or the executor stands still, or its disk is full."""


def at_order(
    world: World, kind: type[orders.Order], happen: Callable[[orders.Order], object]
) -> None:
    """Call `happen` with the next order of that kind that goes out, before all faults end."""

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
    """Let it happen to the executor of this task, or to the scheduler, unless all faults have ended
    by now; what ends by itself does so after `seconds`.  Where no etcd runs, the agent dies."""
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
