"""Two members with newer data return after the third has become a new cluster."""

from typing import Any

from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    run_until,
    saved_record,
)

AHEAD = ("etcd-1", "etcd-2")


def _reseed_without_newer_members(cores: Cores | None, *, partition: bool, **options: Any) -> World:
    """Reseed from a lagging member while the two in AHEAD are away, and then bring them back.

    They are cut off if `partition` is true, and powered off otherwise.
    """
    timeouts = {"reseed_policy": "timeout", "reseed_timeout": 40.0, "ping_timeout": 5.0}
    world = healthy_cluster(cores, 3, cluster_size=3, keeps_sandboxes=True, **timeouts, **options)
    hosts = {
        name: executor.container.host.name for name, executor in executors_by_member(world).items()
    }
    ahead = [hosts.pop(name) for name in AHEAD]
    (behind,) = hosts.values()
    world.run(20.0)
    world.operator.pause(25)  # or the member that is behind would be replaced
    world.run(2.0)
    world.mesos.power_off(behind)
    world.run(20.0)
    others = [endpoint for endpoint in world.network.endpoints if endpoint not in ahead]
    cuts = [(host, other) for host in ahead for other in others] if partition else []
    for pair in cuts:
        world.network.cut(*pair)
    for host in () if partition else ahead:
        world.mesos.power_off(host)
    world.mesos.power_on(behind)
    run_until(world, lambda: bool(saved_record(world).reseeds))
    for pair in cuts:
        world.network.heal(*pair)
    for host in () if partition else ahead:
        world.mesos.power_on(host)
    world.run(100.0)
    return world


def a_partition_heals(cores: Cores | None = None, **options: Any) -> World:
    """The returning members' tasks still run, and their etcds serve as a second cluster."""
    return _reseed_without_newer_members(cores, partition=True, **options)


def the_power_returns(cores: Cores | None = None, **options: Any) -> World:
    """The returning members were powered off, so their tasks have exited."""
    return _reseed_without_newer_members(cores, partition=False, **options)
