"""Faults: everything that breaks in the simulated world, one small value each.

Each does only what happens to real machines, networks and services; what follows from it is the
business of those that are hit.  None decides when it happens: see `schedule` and `swarm`.
"""

from etcdmesos.simulation.faults import (  # noqa: F401 - their faults register themselves
    addresses,
    change_log,
    corruption,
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
