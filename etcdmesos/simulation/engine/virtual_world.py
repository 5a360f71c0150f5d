"""The base of every simulated world: a clock, a network, machines, and fault injection.

A seed always gives the same trace.  This module does not know what runs on the machines.
"""

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

from attrs import field, frozen

from etcdmesos.simulation.accidents import Fault
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host, Hosts, Supervised
from etcdmesos.simulation.engine.network import Network

__all__ = [
    "FAULT_DURATIONS",
    "FAULT_PAUSES",
    "HIGH_WEIGHT",
    "FaultPlan",
    "Trace",
    "VirtualWorld",
    "draw_fault_plan",
    "draw_fault_weights",
    "inject_random_faults",
]


class Trace:
    """The readable log of a run, with one line for each change of state.

    The columns are the virtual time in seconds, the source and the message.
    """

    __slots__ = ("_clock", "_write")

    def __init__(self, clock: Clock, write: Callable[[str], object] | None = None) -> None:
        self._clock = clock
        self._write = write

    @property
    def on(self) -> bool:
        """Whether tracing is enabled.  Check this before formatting an expensive message."""
        return self._write is not None

    def say(self, source: str, message: str) -> None:
        """Write one line, if tracing is enabled."""
        if self._write is not None:
            self._write(f"{self._clock.now:12.4f}  {source:<14} {message}")


class VirtualWorld:
    """A simulated system that changes only when its clock advances or a fault is injected."""

    def __init__(self, seed: int, write: Callable[[str], object] | None = None) -> None:
        """Create an empty world.  `write` receives each line of the trace."""
        self.seed = seed
        self.random = self.apart("world")
        self.clock = Clock()
        self.trace = Trace(self.clock, write)
        self.network = Network(self.clock, self.random)
        self.hosts = Hosts(self.clock, self.network, self.random)
        self.faults_injected: dict[str, int] = {}
        self.fault_times: list[tuple[float, Fault]] = []
        """Each injected fault, with the time of its injection."""
        self.faults_skipped: dict[str, int] = {}
        """How often `inject` skipped each fault because it was not available."""
        self.healed = False
        """Whether all faults have stopped permanently."""
        self._pending_repairs: dict[int, Callable[[], object]] = {}
        self._last_repair_id = 0
        self._last_process_number = 0

    @property
    def programs(self) -> Sequence[Supervised[Any, Any]]:
        """The programs that a supervisor restarts when they exit."""
        return ()

    def apart(self, what: str) -> Random:
        """Return a separate random generator for the topic `what`.

        Drawing from it does not change the run's other random choices.
        """
        return Random(f"{what} {self.seed}")  # noqa: S311 (nothing secret)

    def next_process(self) -> int:
        """Return a new, unique process number."""
        self._last_process_number += 1
        return self._last_process_number

    def say(self, who: str, what: str) -> None:
        """Write the message `what` to the trace, with `who` as its source."""
        self.trace.say(who, what)

    def check(self) -> None:
        """Raise ImpossibleWorld if this world could not exist."""

    # Time and faults

    def run(self, seconds: float) -> None:
        """Advance the clock by `seconds`."""
        self.clock.run_until(self.clock.now + seconds)

    def inject(self, fault: Fault) -> bool:
        """Inject a fault now, or skip it if it is not available.  Return True if injected."""
        if not fault.available(self):
            self._skip(fault)
            return False
        self.faults_injected[fault.name] = self.faults_injected.get(fault.name, 0) + 1
        self.fault_times.append((self.clock.now, fault))
        self.say("fault", repr(fault))
        fault.inject(self)
        return True

    def _skip(self, fault: Fault) -> None:
        self.faults_skipped[fault.name] = self.faults_skipped.get(fault.name, 0) + 1
        self.say("skipped", f"{fault!r} is not possible now")

    def undo_after(self, seconds: float, undo: Callable[[], object]) -> None:
        """Schedule the repair of a fault: call `undo` in `seconds`, or when all faults end."""
        self._last_repair_id += 1
        repair_id = self._last_repair_id

        def undo_if_pending() -> None:
            if self._pending_repairs.pop(repair_id, None) is not None:
                undo()

        self._pending_repairs[repair_id] = undo
        self.clock.call_after(seconds, undo_if_pending)

    def power_on(self, host: Host) -> None:
        """Turn a machine on, and start the supervised programs that are not running."""
        host.power_on()
        for program in self.programs:
            program.start()

    def heal(self) -> None:
        """End all faults, repair the network and the machines, and run all programs again."""
        self._end_faults()
        self._repair_hosts()
        for program in self.programs:
            program.resume()
            program.start()

    def _end_faults(self) -> None:
        """Undo every active fault, and repair the network."""
        self.say("world", "all faults have stopped")
        self.healed = True
        repairs, self._pending_repairs = self._pending_repairs, {}
        for repair in repairs.values():
            repair()
        # `fate` is the fault that delays or drops messages.
        self.network.fate = None
        self.network.retransmit_probability = 0.0
        self.network.heal_all()

    def _repair_hosts(self) -> None:
        for host in self.hosts.all():
            host.power_on()
            host.disk.slowness = 1.0
            host.disk.stalled_until = 0.0
            host.disk.full = False


# Choosing a world's faults from its seed.
#
# Mixing all faults hides the bugs that appear only when most of the system is healthy (Groce et
# al., "Swarm testing", 2012).  So each seed omits many kinds of faults, and injects others often.

FAULT_PAUSES = (0.2, 0.5, 1.0, 4.0, 15.0, 60.0, 120.0, 240.0)
"""The choices for the mean seconds between faults.  The long ones leave time to recover."""
FAULT_DURATIONS = (1.0, 4.0, 15.0, 60.0)
"""The choices for the mean duration of a fault, in seconds."""
LOW_WEIGHT = 0.2
HIGH_WEIGHT = 3.0
PICK_RANGE = 1 << 16


@frozen(kw_only=True)
class FaultPlan:
    """The random faults that a run injects, and their timing.  Times are in seconds."""

    faults: Mapping[str, float] = field(factory=dict)
    """The names of the faults that `schedule.run` draws from, each with its relative weight."""
    faults_wanted: int = 8
    """How many faults `schedule.run` tries to inject."""
    fault_pause: float = 6.0
    """The average number of seconds between two drawn faults."""
    fault_seconds: float = 15.0
    """The average `seconds` of a drawn fault, which sets how long it lasts."""


def draw_fault_plan(random: Random, names: Sequence[str]) -> FaultPlan:
    """Draw a plan that uses some of the faults in `names`."""
    return FaultPlan(
        faults=draw_fault_weights(random, names),
        faults_wanted=random.randint(5, 12),
        fault_pause=random.choice(FAULT_PAUSES),
        fault_seconds=random.choice(FAULT_DURATIONS),
    )


def draw_fault_weights(random: Random, names: Sequence[str]) -> dict[str, float]:
    """Choose about half of the faults in `names`, and return a random weight for each."""
    share = random.choice((0.25, 0.5, 0.8))
    weights = {
        name: random.choice((LOW_WEIGHT, 1.0, HIGH_WEIGHT))
        for name in names
        if random.random() < share
    }
    return weights or ({random.choice(names): 1.0} if names else {})


def inject_random_faults(
    world: VirtualWorld,
    plan: FaultPlan,
    fault_classes: Mapping[str, type[Fault]],
    is_allowed: Callable[[Fault], bool] = lambda _: True,
) -> None:
    """Inject the plan's number of random faults, with a random pause before and after each."""
    random = world.apart("faults")
    names = list(plan.faults)
    weights = list(plan.faults.values())
    for _ in range(plan.faults_wanted):
        world.run(random.expovariate(1.0 / plan.fault_pause))
        # Draw again, a limited number of times, if the fault is not possible now.
        for _ in range(len(names)):
            fault_class = fault_classes[random.choices(names, weights)[0]]
            seconds = round(random.expovariate(1.0 / plan.fault_seconds), 3)
            fault = fault_class(pick=random.randrange(PICK_RANGE), seconds=seconds)
            if not fault.available(world):
                world._skip(fault)
            elif is_allowed(fault):
                world.inject(fault)
                world.check()
                break
    world.run(random.expovariate(1.0 / plan.fault_pause))
