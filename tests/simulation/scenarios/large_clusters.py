"""In these scenarios, a cluster is large or busy, and has no fault."""

from typing import Any

from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.swarm import PROBE_JITTER
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster


def fault_free_cluster(cores: Cores | None = None, **options: Any) -> World:
    """Return a cluster of three with a proxy, in which any disruption is a violation."""
    world = healthy_cluster(cores, 4, 3, probe_jitter=PROBE_JITTER, proxy=True, **options)
    world.observer.harm.sees_all_faults = True
    return world


def a_large_database_is_compared(cores: Cores | None = None) -> World:
    world = fault_free_cluster(
        cores, database_keys=8_000_000, database_bytes=800_000_000, compare_interval=10.0
    )
    world.run(60.0)
    return world
