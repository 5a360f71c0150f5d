"""The faults that `explore`, `faulty_world` and `simulate` inject into each command and save."""

from collections.abc import Sequence
from random import Random
from typing import Any, Literal

from attrs import frozen

from etcdmesos.errors import SaveUnknown, StoreError, StoreUnavailable
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.step import Command, CommandFailed, CommandUnknown, Event


@frozen
class CallFault:
    """What happens to a command or a save instead of a plain success."""

    description: str
    result: Literal["failed", "unknown", "crash"]
    takes_effect: bool = False
    """If it is false and the result is not "failed", a command may still take effect later."""
    downtime: float = 0.0

    def outcome(self, command: Command) -> Event:
        """Return the event that the controller gets for `command`, unless the process crashes."""
        if self.result == "failed":
            return CommandFailed(command=command, reason="failed")
        return CommandUnknown(command=command, reason="lost")


QUICK_RESTART = 1.0
"""Seconds until a supervisor starts the next process."""
DOWNTIMES = (0.0, QUICK_RESTART, 300.0)
"""Seconds between a crash and the start of the next process."""

FAILS = CallFault("fails", "failed")
REQUEST_LOST = CallFault("times out", "unknown")
RESPONSE_LOST = CallFault("takes effect, and times out", "unknown", takes_effect=True)
ERRORS = (FAILS, REQUEST_LOST, RESPONSE_LOST)
CRASHES_AFTER = tuple(CallFault("takes effect", "crash", True, seconds) for seconds in DOWNTIMES)
CRASHES_BEFORE = tuple(CallFault("is pending", "crash", False, seconds) for seconds in DOWNTIMES)

SAVE_FAULTS = (*CRASHES_AFTER, *ERRORS)
"""The faults of a save.  A crash before a save is not among them, because it leaves the same record
as a crash before its step."""
COMMAND_FAULTS = (*ERRORS, *CRASHES_AFTER, *CRASHES_BEFORE)


def command_faults(*, local: bool) -> tuple[CallFault, ...]:
    """Return the faults that can hit a command.  The outcome of a local command is never lost."""
    return tuple(fault for fault in COMMAND_FAULTS if not (local and fault.result == "unknown"))


def report_save(
    environment: Environment, record: Any, fault: CallFault | None
) -> StoreError | None:
    """Tell the test's environment about a save with `fault`.  Return the store's error, or None."""
    if fault is None or fault.takes_effect:
        environment.record_saved(record)
    if fault is None or fault.result == "crash":
        return None  # a crash is no error of the store
    environment.save_failed()
    error = StoreUnavailable if fault.result == "failed" else SaveUnknown
    return error(f"the save {fault.description}")


class RandomFaults:
    """Draws the faults of one run.  Fault rates differ between runs, so that some runs get far."""

    def __init__(self, random: Random) -> None:
        """Draw this run's fault rates.  They vary, so that some runs are calm and get far."""
        self._random = random
        self._command_rate = random.choice((0.1, 0.4, 0.7, 0.7))
        self._save_rate = random.choice((0.0, 0.1, 0.3))
        self._crashes_often = random.random() < 0.3
        self._last_outcome_lost = False

    def for_save(self, faults: Sequence[CallFault]) -> CallFault | None:
        """Draw one of `faults` for a save, or None for a success."""
        if self._crashes_often:
            # A restart loses every field that is missing from the record, so crashes reveal them.
            quick_crashes = [fault for fault in faults if fault.downtime == QUICK_RESTART]
            return self._draw(quick_crashes, rate=0.6)
        return self._draw(faults, self._save_rate)

    def for_command(self, faults: Sequence[CallFault]) -> CallFault | None:
        """Draw one of `faults` for a command, or None for a success.

        An outage that loses an outcome often fails the retry too, so that case is more likely.
        """
        outage = self._last_outcome_lost and FAILS in faults and self._random.random() < 0.5
        fault = FAILS if outage else self._draw(faults, self._command_rate)
        self._last_outcome_lost = fault not in (None, FAILS)
        return fault

    def _draw(self, faults: Sequence[CallFault], rate: float) -> CallFault | None:
        """Return a weighted choice from `faults` with probability `rate`, and otherwise None."""
        if not faults or self._random.random() >= rate:
            return None
        return self._random.choices(faults, list(map(_weight, faults)))[0]


def _weight(fault: CallFault) -> float:
    """Return the relative probability of `fault`.

    A fault that takes effect counts double, because most bugs need an effect that the controller
    does not know about.  The variants of a crash, one for each downtime, share one weight.
    """
    weight = 2 if fault.takes_effect else 1
    variants = len(DOWNTIMES) if fault.result == "crash" else 1
    return weight / variants
