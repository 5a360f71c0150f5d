"""In these scenarios the proxy cannot rely on the server at its scheduler's address."""

from typing import Any

from etcdmesos.simulation.faults.proxy import (
    AdminPortBlocked,
    ProxyRestartedWithoutRecord,
    SchedulerAddressTaken,
)
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, run_until, saved_record


def cluster_behind_a_proxy(cores: Cores | None = None, **options: Any) -> World:
    """Return a healthy cluster that has acknowledged a write through the proxy."""
    world = healthy_cluster(
        cores,
        4,
        cluster_size=3,
        proxy=True,
        reseed_policy="timeout",
        reseed_timeout=10.0,
        **options,
    )
    assert cluster_of_next_write(world) == saved_record(world).cluster_id
    return world


def cluster_of_next_write(world: World) -> str:
    """Wait for a write through the proxy, and return the ID of the cluster that acknowledged it."""
    application = world.proxy.application
    previous = application.last_served
    run_until(world, lambda: application.last_served != previous)
    return application.last_served.cluster


def schedulers_swap_addresses(cores: Cores | None = None, **options: Any) -> World:
    world = cluster_behind_a_proxy(cores, **options)
    assert world.inject(SchedulerAddressTaken(pick=0, seconds=10.0))
    world.run(20.0)
    return world


def a_proxy_starts_without_a_record(cores: Cores | None = None) -> World:
    world = cluster_behind_a_proxy(cores, proxy_has_admin_urls=True)
    assert world.inject(ProxyRestartedWithoutRecord(pick=0, seconds=0.0))
    world.run(10.0)
    world.proxy.kill()  # the first one may have started before the scheduler
    cluster_of_next_write(world)
    return world


def the_cluster_is_replaced_behind_a_firewall(
    cores: Cores | None = None, *, restore: bool = True
) -> World:
    world = cluster_behind_a_proxy(cores, backup_interval=1800.0)
    run_until(world, lambda: bool(world.operator.restorable_backups()))
    former = saved_record(world).cluster_id
    assert world.inject(AdminPortBlocked(pick=int(restore), seconds=600.0))
    run_until(world, lambda: saved_record(world).cluster_id != former)
    cluster_of_next_write(world)
    return world
