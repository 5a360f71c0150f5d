"""The systematic sweeps.  Random seeds seldom hit one particular step of an operation.

The fault sweep injects each fault, short and long, at each save of the record in each operation.
The record sweep puts each earlier version of the record back after a reseed or restore.
"""

from etcdmesos.simulation.sweep.fault_cases import Case
from etcdmesos.simulation.sweep.operations import OPERATIONS
from etcdmesos.simulation.sweep.selection import OPERATION_NAMES, AnyCase, cases, parse, run

__all__ = ["OPERATIONS", "OPERATION_NAMES", "AnyCase", "Case", "cases", "parse", "run"]
