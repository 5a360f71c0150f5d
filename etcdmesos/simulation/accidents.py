"""The faults of machines, networks and programs that apply to any simulated world.

A fault is a small frozen value.  `pick` chooses its target, and `seconds` is its duration if it
ends by itself.  Both are valid in any world, so a fault can be replayed and shrunk as written.
"""

from collections.abc import Callable, Sequence
from typing import Any, ClassVar

from attrs import frozen

from etcdmesos.simulation.engine.network import Message, Network

__all__ = ["ACCIDENTS", "Fault", "chosen"]


@frozen(kw_only=True)
class Fault:
    """Base of all faults."""

    name: ClassVar[str] = ""
    pick: int = 0
    seconds: float = 10.0

    def __init_subclass__(cls) -> None:
        cls.name = cls.__name__

    def available(self, world: Any) -> bool:
        """Return whether the fault is possible now, because it has a target that still works."""
        raise NotImplementedError

    def inject(self, world: Any) -> None:
        """Cause the fault."""
        raise NotImplementedError


def chosen[T](targets: Sequence[T], pick: int) -> T:
    """Return the target that `pick` selects.  Any integer is a valid `pick`."""
    return targets[pick % len(targets)]


@frozen(kw_only=True)
class PowerLost(Fault):
    """A machine is off for a while.  Its disk keeps the data that was synced."""

    def available(self, world: Any) -> bool:
        return any(host.up for host in world.hosts.all())

    def inject(self, world: Any) -> None:
        """Power off a random machine for `seconds`."""
        host = chosen([host for host in world.hosts.all() if host.up], self.pick)
        host.power_off()
        world.undo_after(self.seconds, lambda: world.power_on(host))


@frozen(kw_only=True)
class CutOff(Fault):
    """A machine keeps running, but its traffic is blocked in one direction or both."""

    def available(self, world: Any) -> bool:
        return len(world.hosts.all()) > 1

    def inject(self, world: Any) -> None:
        """Block a random machine's outgoing traffic, incoming traffic or both for `seconds`."""
        network: Network = world.network
        # The random `pick` selects one of three directions, and its quotient selects the machine.
        name = chosen(world.hosts.all(), self.pick // 3).name
        others = [other for other in network.endpoints if other != name]
        outgoing = [(name, other) for other in others]
        incoming = [(other, name) for other in others]
        links = chosen((outgoing, incoming, outgoing + incoming), self.pick)
        for link in links:
            network.cut(*link, one_way=True)

        def heal() -> None:
            for link in links:
                network.heal(*link, one_way=True)

        world.undo_after(self.seconds, heal)


@frozen(kw_only=True)
class MessagesLost(Fault):
    """Some requests and responses are lost, and others are delayed."""

    def available(self, world: Any) -> bool:
        """Return whether no other fault is dropping or delaying messages."""
        return world.network.fate is None

    def inject(self, world: Any) -> None:
        """Drop or delay messages at random for `seconds`."""
        random = world.random

        def fate(_message: Message, _source: str, _target: str) -> float | None:
            """Drop 30 % of the messages, and delay another 30 % by 3 to 6 seconds."""
            drawn = random.random()
            if drawn < 0.3:
                return None
            return 10 * drawn if drawn < 0.6 else 0.0

        disturb_messages(world, fate, self.seconds)


def disturb_messages(world: Any, fate: Callable[..., float | None], seconds: float) -> None:
    """Let `fate` drop or delay the network's messages for `seconds`."""
    world.network.fate = fate
    world.undo_after(seconds, lambda: setattr(world.network, "fate", None))


@frozen(kw_only=True)
class DiskFull(Fault):
    """Nothing can be saved on a machine."""

    def available(self, world: Any) -> bool:
        return any(not host.disk.full for host in world.hosts.all())

    def inject(self, world: Any) -> None:
        disk = chosen([host.disk for host in world.hosts.all() if not host.disk.full], self.pick)
        disk.full = True
        world.undo_after(self.seconds, lambda: setattr(disk, "full", False))


@frozen(kw_only=True)
class _ProgramFault(Fault):
    """Base of the faults that hit a running program."""

    def available(self, world: Any) -> bool:
        return any(program.running and not program.paused for program in world.programs)

    def inject(self, world: Any) -> None:
        """Apply the fault to a running program that the random number `pick` selects."""
        running = [program for program in world.programs if program.running and not program.paused]
        self.hit(world, chosen(running, self.pick), self.pick // len(running))

    def hit(self, world: Any, program: Any, pick: int) -> None:
        """Apply the fault to `program`.  `pick` is a random number for any further choices."""
        raise NotImplementedError


@frozen(kw_only=True)
class Killed(_ProgramFault):
    """SIGKILL; its supervisor starts it again."""

    def hit(self, _world: Any, program: Any, _pick: int) -> None:
        program.kill()


@frozen(kw_only=True)
class Paused(_ProgramFault):
    """SIGSTOP and, later, SIGCONT.  The process sees time jump, and gets all queued events at
    once."""

    def hit(self, world: Any, program: Any, _pick: int) -> None:
        program.pause()
        world.undo_after(self.seconds, program.resume)


@frozen(kw_only=True)
class CrashesAtCommand(_ProgramFault):
    """The program crashes before the n-th command from now: after a save, or between two
    commands."""

    def hit(self, _world: Any, program: Any, pick: int) -> None:
        """Make `program` crash just before a random one of its next seven commands."""
        # `pick` is a random number, so this lets 0 to 6 commands pass.
        commands_left = pick % 7

        def should_crash(_command: object) -> bool:
            nonlocal commands_left
            commands_left -= 1
            return commands_left < 0

        program.crash_before(should_crash)


@frozen(kw_only=True)
class CrashesAtSave(_ProgramFault):
    """The program crashes just before or during the n-th save from now."""

    def hit(self, _world: Any, program: Any, pick: int) -> None:
        """Make `program` crash just before (odd `pick`) or during one of its next four saves."""
        # The rest of the random `pick` selects the save, and a time of 0 to 2 ms into it.
        save_number = 1 + pick // 2 % 4
        seconds_into_save = None if pick % 2 else pick // 8 % 3 / 1000
        program.crash_at_save(save_number, seconds_into_save)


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
"""The default faults of a Trial."""
