"""The cases of the fault sweep, and how one is run."""

from collections.abc import Callable, Iterator, Mapping
from functools import cache

from attrs import frozen

from etcdmesos.cluster.state.commands import Defragment, PrepareUpload, VerifyBackup
from etcdmesos.errors import BadUsage
from etcdmesos.simulation import schedule
from etcdmesos.simulation.facts import CommandSent, Fact, Stored
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.sweep.operations import OPERATIONS, Operation
from etcdmesos.simulation.world import World

LENGTHS = {"short": 3.0, "long": 200.0}
"""The faults' durations in seconds.  A long fault outlasts all of the scheduler's timeouts."""
BOTH, SHORT = tuple(LENGTHS), ("short",)
FAULTS: Mapping[str, tuple[str, ...]] = {
    "SchedulerKilled": SHORT,
    "SchedulerPaused": BOTH,
    "MasterAway": BOTH,
    "StoreAway": BOTH,
    "PowerLost": BOTH,
    "AllPowerLost": BOTH,
    "MajorityCutOff": BOTH,
    "EtcdPaused": BOTH,
    "AllEtcdsKilled": SHORT,
    "EtcdsCrashInTurn": BOTH,
    "AllDisksFillUp": BOTH,
    "EverybodyEnds": SHORT,
    "DiskLost": SHORT,
    "RecordLost": SHORT,
    "RecordRolledBack": SHORT,
    "FlagForgotten": SHORT,
}
"""One fault for each part that can fail and each way in which it can, with its lengths."""
BEFORE_THE_COMMANDS = ("SchedulerKilled", "SchedulerPaused")
"""These faults hit before the saved step's commands are sent, and all others after they arrive."""
COMMAND_DELIVERY_SECONDS = 0.1
UNSAVED_COMMANDS = (Defragment, PrepareUpload, VerifyBackup)
"""No save precedes these commands, so the sweep counts each of them as a save."""
WARM_UP_SECONDS = 15.0
"""Seconds for which clients write before an operation begins."""
OPERATION_TIMEOUT = 600.0
"""Seconds that an operation may take without a fault."""
AFTERMATH_SECONDS = 10.0
"""Seconds between the end of the fault and the end of all faults."""


@frozen
class Case:
    """One fault at one save of one operation."""

    operation: str
    save: int
    """The number of the save, counted from 1."""
    fault: str
    length: str

    def __str__(self) -> str:
        return f"{self.operation}/{self.save}/{self.fault}/{self.length}"


def parse(text: str) -> Case:
    """Parse a case such as reseed/4/MasterAway/long, with any registered fault.

    Raises BadUsage.
    """
    parts = text.split("/")
    if len(parts) != 4 or not parts[1].isdecimal():
        raise BadUsage(f"{text!r} is not a valid case: use the form reseed/4/MasterAway/long")
    operation, save, fault, length = parts
    for value, choices in ((operation, OPERATIONS), (fault, registered()), (length, LENGTHS)):
        if value not in choices:
            raise BadUsage(f"{value!r} must be one of {', '.join(choices)}")
    if not 1 <= int(save) <= count_saves(operation):
        raise BadUsage(
            f"the save number for {operation} must be from 1 to {count_saves(operation)}, "
            f"not {save}"
        )
    return Case(operation, int(save), fault, length)


def cases(operation: str) -> Iterator[Case]:
    """Yield a test case for each fault and duration at each record save of `operation`."""
    world = World(OPERATIONS[operation].options)
    has_flag_to_forget = registered()["FlagForgotten"](pick=0, seconds=0.0).available(world)
    for save in range(1, count_saves(operation) + 1):
        for fault, lengths in FAULTS.items():
            if fault != "FlagForgotten" or has_flag_to_forget:
                yield from (Case(operation, save, fault, length) for length in lengths)


@cache
def count_saves(name: str) -> int:
    """Return how often the record is saved during the operation `name` when nothing fails.

    Sending one of `UNSAVED_COMMANDS` counts as a save too.
    """
    operation = OPERATIONS[name]
    world = World(operation.options)
    save_facts = _start_operation(world, operation)
    world.clock.run_while(
        lambda: not (save_facts and _is_finished(world, operation)),
        world.clock.now + OPERATION_TIMEOUT,
    )
    if not _is_finished(world, operation):
        raise ImpossibleWorld(f"{name} does not finish even without faults")
    return len(save_facts)


def run(
    case: Case, cores: Cores | None = None, write: Callable[[str], object] | None = None
) -> schedule.Outcome:
    """Run one fault at one step of an operation, let the world recover, and return the outcome.

    `cores` is the code under test, by default the real one.  `write` gets the trace.
    """
    operation = OPERATIONS[case.operation]
    world = World(operation.options, cores, write)

    def scenario() -> None:
        save_facts = _start_operation(world, operation)
        world.clock.run_while(
            lambda: len(save_facts) < case.save, world.clock.now + OPERATION_TIMEOUT
        )
        if case.fault not in BEFORE_THE_COMMANDS:
            world.run(COMMAND_DELIVERY_SECONDS)
        # `pick` selects the fault's target, so it varies with the number of the save.  Some drastic
        # faults apply only if it is a multiple of 4.
        seconds = LENGTHS[case.length]
        world.inject(registered()[case.fault](pick=4 * case.save, seconds=seconds))
        world.run(seconds + AFTERMATH_SECONDS)
        schedule.settle(world)

    return schedule.run_scenario(world, scenario)


def _start_operation(world: World, operation: Operation) -> list[Fact]:
    """Start the world and the operation, and return a list that grows as the world runs.

    It gets an entry at each point where the sweep can inject a fault: each save of the scheduler's
    record, and each of the few commands that are sent without a save.
    """
    fault_points: list[Fact] = []

    def note(fact: Fact) -> None:
        unsaved = isinstance(fact, CommandSent) and isinstance(fact.command, UNSAVED_COMMANDS)
        if unsaved or isinstance(fact, Stored):
            fault_points.append(fact)

    world.start()
    if operation.begin is not None:
        world.clock.run_while(lambda: not schedule.healthy(world), OPERATION_TIMEOUT)
        world.run(WARM_UP_SECONDS)
        operation.begin(world)
    world.listeners.append(note)
    return fault_points


def _is_finished(world: World, operation: Operation) -> bool:
    record = world.ledger.saved_record
    # An operation that repeats for each member is cut short before the cluster is healthy.
    settled = operation.repeats or schedule.healthy(world)
    return record is not None and settled and bool(operation.done(world, record))
