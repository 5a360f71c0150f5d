"""Accidents that plain etcd would survive, and in which a careless scheduler loses data.

Each takes the cores that are to get through it, and ends before faults do.
"""

from __future__ import annotations

from typing import Any

from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import at_order
from etcdmesos.simulation.faults.masters import MasterAway
from etcdmesos.simulation.faults.outages import MINUTES, ORDER_ARRIVES, SurvivorOlderThanBackup
from etcdmesos.simulation.faults.records import FlagForgotten, RecordLost, RecordRolledBack
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.world import World
from tests.simulation.worst_moments import by_name, durable, healthy, phase, reach

RESTORES = {"backup_interval": 1800.0, "restore_automatic": True}


def _written_to(cores: Cores | None, agents: int, **options: Any) -> World:
    world = healthy(cores, agents, cluster_size=3, reseed_timeout=40.0, ping_timeout=5.0, **options)
    world.run(20.0)
    return world


def an_old_record_returns(cores: Cores | None = None) -> World:
    """All members were replaced since ZooKeeper's backup."""
    world = _written_to(cores, agents=4)
    old = len(world.records.history) - 1
    for name in sorted(by_name(world)):
        world.operator.replace(0)
        reach(
            world, lambda gone=name: not durable(world).member(gone) and phase(world) == "healthy"
        )
    world.run(10.0)
    world.inject(RecordRolledBack(pick=old, seconds=0.0))
    world.run(60.0)
    return world


def the_master_is_away_while_a_seed_serves(cores: Cores | None = None) -> World:
    """Clients write to the seed at the survivor's address."""
    world = _written_to(cores, agents=4, static_clients=True)
    outage = MasterAway(pick=0, seconds=MINUTES)
    at_order(
        world, orders.Seed, lambda _: world.clock.call_after(ORDER_ARRIVES, world.inject, outage)
    )
    lose_data(world, 2)
    world.run(MINUTES + 100.0)
    return world


def the_power_fails_after_a_rebuild(cores: Cores | None = None) -> World:
    """All data stays on the disks, and the backup is older."""
    world = _written_to(cores, agents=3, keeps_sandboxes=True, **RESTORES)
    world.inject(RecordLost(pick=0, seconds=0.0))
    reach(world, lambda: phase(world) == "healthy")
    world.run(20.0)
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(100.0)
    return world


def the_survivor_is_older_than_the_backup(cores: Cores | None = None) -> World:
    """The others are unreachable for longer than the reseed waits."""
    world = _written_to(cores, agents=3, keeps_sandboxes=True, backup_interval=1800.0)
    world.inject(SurvivorOlderThanBackup(pick=0, seconds=0.0))
    world.run(200.0)
    return world


def empty_volumes_fill_the_agents(cores: Cores | None = None) -> World:
    """Each agent has room for one volume, and all members lose their data."""
    world = _written_to(cores, 3, volume_size=4096.0, one_volume_per_agent=True, **RESTORES)
    lose_data(world, 3)
    world.run(60.0)
    return world


def a_successor_lacks_the_flag(cores: Cores | None = None) -> World:
    """The first scheduler, which was started with -adopt, is killed after its first save."""
    world = World(Options(seed=1, elected=False, outsiders=3), cores)
    world.start()
    world.inject(FlagForgotten(pick=0, seconds=0.0))
    world.run(20.0)
    return world


ALL = (
    a_successor_lacks_the_flag,
    an_old_record_returns,
    the_master_is_away_while_a_seed_serves,
    the_power_fails_after_a_rebuild,
    the_survivor_is_older_than_the_backup,
    empty_volumes_fill_the_agents,
)
