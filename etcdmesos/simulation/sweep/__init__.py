"""The systematic sweep: each fault, short and long, at each save of the record in each operation.

Random seeds seldom hit one particular step of an operation.  The sweep hits every one.
"""

from etcdmesos.simulation.sweep.cases import Case, cases, parse, run
from etcdmesos.simulation.sweep.operations import OPERATIONS

__all__ = ["OPERATIONS", "Case", "cases", "parse", "run"]
