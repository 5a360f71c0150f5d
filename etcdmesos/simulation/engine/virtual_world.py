"""What every simulated world stands on: a clock, a network, machines, faults and their end.

Everything is deterministic: one seed, one trace.  What runs on the machines is not known here.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

from attrs import field, frozen

from etcdmesos.simulation.accidents import Fault
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host, Hosts, Supervised
from etcdmesos.simulation.engine.network import Network

__all__ = [
    "LASTING", "OFTEN", "PAUSES", "Course", "Trace", "VirtualWorld", "break_down", "draw", "mix",
]  # fmt: skip


class Trace:
    """What a person reads of a run: one aligned line for each change of a state.

    Columns: seconds of virtual time, who, what.  Nothing is formatted unless somebody reads.
    """

    __slots__ = ("_clock", "_write")

    def __init__(self, clock: Clock, write: Callable[[str], object] | None = None) -> None:
        self._clock = clock
        self._write = write

    @property
    def on(self) -> bool:
        """Whether anybody reads; ask before building what `say` is to say."""
        return self._write is not None

    def say(self, who: str, what: str) -> None:
        """One line."""
        if self._write is not None:
            self._write(f"{self._clock.now:12.4f}  {who:<14} {what}")


class VirtualWorld:
    """A world from one seed.  It moves only by its clock, and is disturbed only by faults."""

    def __init__(self, seed: int, write: Callable[[str], object] | None = None) -> None:
        """`write` gets the trace, line by line."""
        self.seed = seed
        self.random = self.apart("world")
        self.clock = Clock()
        self.trace = Trace(self.clock, write)
        self.network = Network(self.clock, self.random)
        self.hosts = Hosts(self.clock, self.network, self.random)
        self.faults_injected: dict[str, int] = {}
        self.faults_skipped: dict[str, int] = {}
        """How often `inject` skipped each fault because it was not available."""
        self.healed = False
        """No fault happens any more."""
        self._undo: dict[int, Callable[[], object]] = {}
        self._undone = 0
        self._processes = 0

    @property
    def programs(self) -> Sequence[Supervised[Any, Any]]:
        """What is started again when it has ended."""
        return ()

    def apart(self, what: str) -> Random:
        """Chance of its own, so that how often it is asked shifts nothing else."""
        return Random(f"{what} {self.seed}")  # noqa: S311 (nothing secret)

    def next_process(self) -> int:
        """A number that no other process has."""
        self._processes += 1
        return self._processes

    def say(self, who: str, what: str) -> None:
        """Write a line of the trace."""
        self.trace.say(who, what)

    def check(self) -> None:
        """Raise ImpossibleWorld if this world could not exist."""

    # Time and faults

    def run(self, seconds: float) -> None:
        """Let time pass."""
        self.clock.run_until(self.clock.now + seconds)

    def inject(self, fault: Fault) -> bool:
        """Inject a fault now, or skip it if it is not available.  Return True if injected."""
        if not fault.available(self):
            self._skip(fault)
            return False
        self.faults_injected[fault.name] = self.faults_injected.get(fault.name, 0) + 1
        self.say("fault", repr(fault))
        fault.inject(self)
        return True

    def _skip(self, fault: Fault) -> None:
        self.faults_skipped[fault.name] = self.faults_skipped.get(fault.name, 0) + 1
        self.say("skipped", f"{fault!r} is not possible now")

    def undo_after(self, seconds: float, undo: Callable[[], object]) -> None:
        """Undo a fault in `seconds`, or when everything is healed."""
        self._undone += 1
        number = self._undone

        def now() -> None:
            if self._undo.pop(number, None) is not None:
                undo()

        self._undo[number] = undo
        self.clock.call_after(seconds, now)

    def power_on(self, host: Host) -> None:
        """A machine is back, and what is supervised there starts."""
        host.power_on()
        for program in self.programs:
            program.start()

    def heal(self) -> None:
        """End all faults: whatever can run, runs, and everybody reaches everybody."""
        self._end_faults()
        self._repair_hosts()
        for program in self.programs:
            program.resume()
            program.start()

    def _end_faults(self) -> None:
        self.say("world", "all faults have stopped")
        self.healed = True
        undo, self._undo = self._undo, {}
        for function in undo.values():
            function()
        self.network.fate = None
        self.network.late_probability = 0.0
        self.network.heal_all()

    def _repair_hosts(self) -> None:
        for host in self.hosts.all():
            host.power_on()
            host.disk.slowness, host.disk.stalled_until, host.disk.full = 1.0, 0.0, False


# Which faults a world is put through: drawn from its seed.
#
# A mix of everything hides what only shows when most things are quiet (Groce et al., "Swarm
# testing", 2012): so every seed leaves out many kinds of faults and has others often.

PAUSES = (0.2, 0.5, 1.0, 4.0, 15.0, 60.0, 120.0, 240.0)
"""Some worlds are hit blow on blow, in others there is time to heal in between."""
LASTING = (1.0, 4.0, 15.0, 60.0)
RARE, OFTEN = 0.2, 3.0
PICKS = 1 << 16


@frozen(kw_only=True)
class Course:
    """The random faults that a run injects, and their timing.  Times are in seconds."""

    faults: Mapping[str, float] = field(factory=dict)
    """The names of the faults that `schedule.run` draws from, each with its relative weight."""
    faults_wanted: int = 8
    """How many faults `schedule.run` tries to inject."""
    fault_pause: float = 6.0
    """The average number of seconds between two drawn faults."""
    fault_seconds: float = 15.0
    """The average `seconds` of a drawn fault, which sets how long it lasts."""


def draw(random: Random, names: Sequence[str]) -> Course:
    """The course of a world in which these faults exist."""
    return Course(
        faults=mix(random, names),
        faults_wanted=random.randint(5, 12),
        fault_pause=random.choice(PAUSES),
        fault_seconds=random.choice(LASTING),
    )


def mix(random: Random, names: Sequence[str]) -> dict[str, float]:
    """About half of all faults, each rare, usual or frequent."""
    share = random.choice((0.25, 0.5, 0.8))
    mixed = {name: random.choice((RARE, 1.0, OFTEN)) for name in names if random.random() < share}
    return mixed or ({random.choice(names): 1.0} if names else {})


def break_down(world: VirtualWorld, course: Course, kinds: Mapping[str, type[Fault]]) -> None:
    """Inject what the course wants, one after the other, with pauses in between."""
    random = world.apart("faults")
    names, weights = list(course.faults), list(course.faults.values())
    for _ in range(course.faults_wanted):
        world.run(random.expovariate(1.0 / course.fault_pause))
        for _ in range(len(names)):
            kind = kinds[random.choices(names, weights)[0]]
            seconds = round(random.expovariate(1.0 / course.fault_seconds), 3)
            fault = kind(pick=random.randrange(PICKS), seconds=seconds)
            if not fault.available(world):
                world._skip(fault)
            else:
                world.inject(fault)
                world.check()
                break
    world.run(random.expovariate(1.0 / course.fault_pause))
