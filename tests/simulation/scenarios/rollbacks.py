"""Rollbacks of a cluster that clients write to until its members stop."""

from typing import Any

from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import on_executor_command
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, phase, run_until, saved_record


def busy_cluster(cores: Cores | None = None, **options: Any) -> World:
    """Return a cluster with a backup and no change log, unless `options` say otherwise."""
    defaults = {"agents": 5, "cluster_size": 3, "backup_interval": 1800.0, "write_pause": 0.05}
    world = healthy_cluster(cores, **defaults | options)
    run_until(world, lambda: bool(world.storage.manifests()))
    world.run(2.0)
    return world


def roll_back(world: World, **request: Any) -> None:
    """Restore over the running cluster, and wait until that has succeeded or was abandoned."""
    holds: list[orders.Order] = []
    on_executor_command(world, orders.Hold, holds.append)
    world.operator.restore(over_living=True, **request)
    run_until(world, lambda: bool(holds) and saved_record(world).reseed is None)


def a_busy_cluster_is_rolled_back(cores: Cores | None = None, **options: Any) -> World:
    """Some writes are acknowledged after the backup of the running cluster."""
    world = busy_cluster(cores, **options)
    roll_back(world)
    run_until(world, lambda: phase(world) == "healthy")
    return world
