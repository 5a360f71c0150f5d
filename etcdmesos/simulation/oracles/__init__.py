"""Oracles: what every run must keep, one function per invariant, judged on facts alone.

Nothing here reads a plan of the controller or changes a world.  Each function has a trace that it
accepts and one that it refuses in `tests/simulation/oracles`.
"""

from etcdmesos.simulation.oracles import (  # noqa: F401 - their oracles register themselves
    change_log,
    corruption,
    data,
    gray,
    headline,
    links,
    members,
    proxy,
    reconfiguration,
    reseeding,
    restoring,
    tasks,
    writes,
)
from etcdmesos.simulation.oracles.books import Books, registered

__all__ = ["Books", "registered"]
