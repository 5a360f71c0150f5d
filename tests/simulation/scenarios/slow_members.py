"""In these scenarios, members answer but are stuck or slow, or only seem so."""

import math
from typing import Any

from etcdmesos.simulation.faults.gray import SchedulerStarved, delay_disks
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.swarm import PROBE_JITTER
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, saved_record

UNTIL_HEALED = 3600.0


def stable_cluster(cores: Cores | None = None, **options: Any) -> World:
    """Return a cluster of three that has been healthy for a minute."""
    world = healthy_cluster(cores, 4, 3, probe_jitter=PROBE_JITTER, keeps_sandboxes=True, **options)
    world.run(60.0)
    return world


def leader(world: World) -> EtcdProcess:
    return next(process for process in world.etcd.processes if process.raft.leadership)


def followers(world: World) -> list[EtcdProcess]:
    return [process for process in world.etcd.processes if not process.raft.leadership]


def member_names(world: World) -> list[str]:
    return [member.name for member in saved_record(world).members]


def a_followers_disk_hangs(cores: Cores | None = None) -> World:
    """While one follower's disk hangs, the operator requests a restart of the other."""
    world = stable_cluster(cores)
    stuck, other = followers(world)
    delay_disks(world, [stuck.host], math.inf, UNTIL_HEALED)
    world.run(25.0)
    world.operator.restart(member_names(world).index(other.options.name))
    world.run(20.0)
    return world


def the_scheduler_is_starved(cores: Cores | None = None) -> World:
    world = stable_cluster(cores)
    assert world.inject(SchedulerStarved(seconds=UNTIL_HEALED))
    world.run(60.0)
    return world


def all_disks_are_slow(cores: Cores | None = None, delay: float = 1.5) -> World:
    world = stable_cluster(cores, reseed_timeout=10.0)
    delay_disks(world, [process.host for process in world.etcd.processes], delay, UNTIL_HEALED)
    world.run(60.0)
    return world
