"""Finds and runs the cases of both sweeps by the names that `-operation` and `-case` take."""

from collections.abc import Callable, Iterator

from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.schedule import Outcome
from etcdmesos.simulation.sweep import fault_cases, record_cases
from etcdmesos.simulation.sweep.operations import OPERATIONS
from etcdmesos.simulation.sweep.recoveries import RECOVERIES

RECORD_SWEEP = "record"
"""This name selects the whole record sweep.  The names of its operations start with it."""
OPERATION_NAMES = (*OPERATIONS, RECORD_SWEEP, *RECOVERIES)

AnyCase = fault_cases.Case | record_cases.RecordCase


def cases(operation: str = "") -> Iterator[AnyCase]:
    """Yield the cases of one of `OPERATION_NAMES`, or all cases of both sweeps."""
    for name in OPERATIONS:
        if operation in ("", name):
            yield from fault_cases.cases(name)
    for name in RECOVERIES:
        if operation in ("", RECORD_SWEEP, name):
            yield from record_cases.cases(name)


def parse(text: str) -> AnyCase:
    """Parse the name of a case.  Raises BadUsage."""
    return record_cases.parse(text) if text.startswith(RECORD_SWEEP) else fault_cases.parse(text)


def run(
    case: AnyCase, cores: Cores | None = None, write: Callable[[str], object] | None = None
) -> Outcome:
    """Run a case on `cores`, by default the real code.  `write` gets the trace."""
    if isinstance(case, record_cases.RecordCase):
        return record_cases.run(case, cores, write)
    return fault_cases.run(case, cores, write)
