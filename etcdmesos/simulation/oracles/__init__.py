"""Oracles are functions that check the invariants in every simulated run, using only facts.

They never read the controller's plans or change the world.  For each oracle,
`tests/simulation/oracles` has a trace that passes and a trace that fails.
"""

from etcdmesos.simulation.oracles import (  # noqa: F401 - their oracles register themselves
    advice,
    change_log,
    corruption,
    data,
    gray,
    harm,
    headline,
    links,
    members,
    promises,
    proxy,
    reconfiguration,
    reseeding,
    restoring,
    tasks,
    writes,
)
from etcdmesos.simulation.oracles.books import Ledger, registered

__all__ = ["Ledger", "registered"]
