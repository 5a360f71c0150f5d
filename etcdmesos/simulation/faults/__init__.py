"""The faults that can be injected into a simulated cluster.

A fault does only what happens to real machines, networks and services.  `schedule` and `swarm`
decide when it happens.  The first paragraph of its docstring is its row in
docs/library/simulation-reference.md, and should state its duration unless that is `seconds`.
"""

from etcdmesos.simulation.faults import (  # noqa: F401 - their faults register themselves
    addresses,
    change_log,
    corruption,
    dead_ends,
    disks,
    etcds,
    gray,
    machines,
    majorities,
    masters,
    members,
    networks,
    operations,
    outages,
    proxy,
    records,
    recoveries,
    returning_data,
    schedulers,
    targets,
)
from etcdmesos.simulation.faults.base import Fault, registered

__all__ = ["Fault", "registered"]
