"""In these scenarios, machines return with new addresses."""

from typing import Any

from etcdmesos.simulation.faults.addresses import AddressesChanged
from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, run_until


def cluster_without_spare_agent(size: int, cores: Cores | None = None, **options: Any) -> World:
    """Return a cluster with some writes, and without a spare agent."""
    world = healthy_cluster(cores, size, size, keeps_sandboxes=True, ping_timeout=5.0, **options)
    world.run(10.0)
    return world


def change_addresses(world: World, count: int, *, new_ids: bool = False) -> None:
    """Reboot the last `count` machines that run executors, and give them new addresses."""
    unchanged = len(hosts_with_executors(world)) - count
    world.inject(AddressesChanged(pick=2 * unchanged + new_ids, seconds=5.0))


def the_newest_copies_are_readdressed(cores: Cores | None = None) -> World:
    """The only member that keeps its address has missed some writes."""
    world = cluster_without_spare_agent(3, cores, reseed_timeout=40.0)
    behind, *others = hosts_with_executors(world)
    world.network.partition((behind,), tuple(others))
    written = world.workload.acknowledged
    run_until(world, lambda: world.workload.acknowledged >= written + 3)
    change_addresses(world, 2)
    world.network.heal_all()
    world.run(100.0)
    return world
