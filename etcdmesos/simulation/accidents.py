"""What can go wrong in any virtual world: with its machines, its network and its programs.

A fault is a small frozen value that says whether it can happen now, and lets it happen.  `pick`
chooses among the targets there are, `seconds` is how long it lasts where it ends by itself; both
mean something in any world, so a fault can be replayed, and shrunk, as it is written.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar, TypeVar

from attrs import frozen

from etcdmesos.simulation.engine.network import Message

__all__ = ["ACCIDENTS", "Fault", "chosen"]

T = TypeVar("T")


@frozen(kw_only=True)
class Fault:
    """Base of all faults."""

    name: ClassVar[str] = ""
    pick: int = 0
    seconds: float = 10.0

    def __init_subclass__(cls) -> None:
        cls.name = cls.__name__

    def available(self, world: Any) -> bool:
        """Whether it can happen now: there is something to break, and it is not broken yet."""
        raise NotImplementedError

    def inject(self, world: Any) -> None:
        """Let it happen."""
        raise NotImplementedError


def chosen(targets: Sequence[T], pick: int) -> T:
    """One of the targets."""
    return targets[pick % len(targets)]


@frozen(kw_only=True)
class PowerLost(Fault):
    """A machine is off for a while.  Its disk keeps the data that was synced."""

    def available(self, world: Any) -> bool:
        return any(host.up for host in world.hosts.all())

    def inject(self, world: Any) -> None:
        host = chosen([host for host in world.hosts.all() if host.up], self.pick)
        host.power_off()
        world.undo_after(self.seconds, lambda: world.power_on(host))


@frozen(kw_only=True)
class CutOff(Fault):
    """A machine keeps running, but its traffic is blocked in one direction or both."""

    def available(self, world: Any) -> bool:
        return len(world.hosts.all()) > 1

    def inject(self, world: Any) -> None:
        network, name = world.network, chosen(world.hosts.all(), self.pick // 3).name
        others = [other for other in network.parties if other != name]
        ways = {0: [(name, o) for o in others], 1: [(o, name) for o in others]}
        cut = ways.get(self.pick % 3, [*ways[0], *ways[1]])
        for way in cut:
            network.cut(*way, one_way=True)
        world.undo_after(self.seconds, lambda: [network.heal(*w, one_way=True) for w in cut])


@frozen(kw_only=True)
class MessagesLost(Fault):
    """Some requests and responses are lost, and others are delayed."""

    def available(self, world: Any) -> bool:
        return world.network.fate is None

    def inject(self, world: Any) -> None:
        random = world.random

        def fate(_message: Message, _source: str, _target: str) -> float | None:
            drawn = random.random()
            return None if drawn < 0.3 else 10 * drawn if drawn < 0.6 else 0.0

        world.network.fate = fate
        world.undo_after(self.seconds, lambda: setattr(world.network, "fate", None))


@frozen(kw_only=True)
class DiskFull(Fault):
    """Nothing can be saved on a machine."""

    def available(self, world: Any) -> bool:
        return any(not host.disk.full for host in world.hosts.all())

    def inject(self, world: Any) -> None:
        disk = chosen([h.disk for h in world.hosts.all() if not h.disk.full], self.pick)
        disk.full = True
        world.undo_after(self.seconds, lambda: setattr(disk, "full", False))


@frozen(kw_only=True)
class _OfProgram(Fault):
    """Base of the faults that hit a running program."""

    def available(self, world: Any) -> bool:
        return any(one.running and not one.paused for one in world.programs)

    def inject(self, world: Any) -> None:
        running = [one for one in world.programs if one.running and not one.paused]
        self.hit(world, chosen(running, self.pick), self.pick // len(running))

    def hit(self, world: Any, program: Any, pick: int) -> None:
        """Let it happen to `program`."""
        raise NotImplementedError


@frozen(kw_only=True)
class Killed(_OfProgram):
    """SIGKILL; its supervisor starts it again."""

    def hit(self, _world: Any, program: Any, _pick: int) -> None:
        program.kill()


@frozen(kw_only=True)
class Paused(_OfProgram):
    """SIGSTOP and, later, SIGCONT.  The process sees time jump, and gets all queued events at
    once."""

    def hit(self, world: Any, program: Any, _pick: int) -> None:
        program.pause()
        world.undo_after(self.seconds, program.resume)


@frozen(kw_only=True)
class CrashesAtCommand(_OfProgram):
    """The program crashes before the n-th command from now: after a save, or between two
    commands."""

    def hit(self, _world: Any, program: Any, pick: int) -> None:
        left = pick % 7

        def due(_command: object) -> bool:
            nonlocal left
            left -= 1
            return left < 0

        program.crash_before(due)


@frozen(kw_only=True)
class CrashesAtSave(_OfProgram):
    """The program crashes just before or during the n-th save from now."""

    def hit(self, _world: Any, program: Any, pick: int) -> None:
        program.crash_at_save(1 + pick // 2 % 4, None if pick % 2 else pick // 8 % 3 / 1000)


ACCIDENTS = (
    PowerLost,
    CutOff,
    MessagesLost,
    DiskFull,
    Killed,
    Paused,
    CrashesAtCommand,
    CrashesAtSave,
)
"""Those that every world knows."""
