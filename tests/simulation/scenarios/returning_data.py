"""Scenarios in which data that was considered lost becomes available again."""

from typing import Any

from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.faults.returning_data import boot_without_disk, mount_data_disk
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, phase, run_until, saved_record

VOLUMES = {"volume_size": 4096.0}
FULL_AGENTS = {**VOLUMES, "one_volume_per_agent": True, "backup_interval": 1800.0}


def cluster_with_recent_writes(cores: Cores | None = None, size: int = 3, **options: Any) -> World:
    """Return a cluster with one member on each agent, and writes that no backup has."""
    timeouts = {"reseed_timeout": 60.0, "ping_timeout": 2.0}
    world = healthy_cluster(
        cores, size, cluster_size=size, keeps_sandboxes=True, **timeouts, **options
    )
    world.run(20.0)
    return world


def cluster_without_disks(cores: Cores | None = None, **options: Any) -> World:
    """All agents have started without their disks, and the executors have found no data."""
    world = cluster_with_recent_writes(cores, **options)
    for host in world.mesos.agents:
        boot_without_disk(world, host)
    run_until(world, lambda: phase(world) in ("lost", "restoring"))
    return world


def mount_all_disks(world: World, pause: float = 0.0) -> World:
    for host in world.mesos.agents:
        mount_data_disk(world, host)
        world.run(pause)
    return world


def disks_are_mounted_late(cores: Cores | None = None, **options: Any) -> World:
    """The disks are mounted one by one, and no agent is restarted."""
    return mount_all_disks(cluster_without_disks(cores, **options), pause=40.0)


def cluster_declared_dead(cores: Cores | None = None, **options: Any) -> World:
    """All machines are off, and the operator has declared their members dead."""
    world = cluster_with_recent_writes(cores, **options)
    for host in world.mesos.agents:
        world.mesos.power_off(host)
    world.run(25.0)
    world.operator.declare_dead()
    run_until(world, lambda: phase(world) == "lost")
    return world


def volumes_return_during_a_restore(cores: Cores | None = None) -> World:
    """The returning volumes leave no room for the restore that the operator has requested."""
    world = cluster_declared_dead(cores, **FULL_AGENTS)
    world.operator.restore()
    run_until(world, lambda: phase(world) == "restoring")
    return world


def volumes_return_after_the_record_is_lost(cores: Cores | None = None) -> World:
    """Only the backups seemed to be left, so the operator has requested a restore."""
    world = cluster_with_recent_writes(cores, **FULL_AGENTS)
    for host in world.mesos.agents:
        world.mesos.power_off(host)
    world.run(25.0)
    world.mesos.fail_over()
    world.inject(RecordLost(pick=0, seconds=0.0))
    run_until(world, lambda: phase(world) == "restoring")
    for host in world.mesos.agents:
        world.mesos.power_on(host, new_id=True)
    return world


def members_declared_dead_return_after_a_restore(cores: Cores | None = None) -> World:
    """The returning members' volumes have writes that the backup lacks."""
    world = cluster_declared_dead(cores, size=1, backup_interval=1800.0, **VOLUMES)
    world.operator.restore()
    run_until(world, lambda: phase(world) == "restoring")
    world.heal()
    world.run(60.0)
    return world


def a_majority_boots_without_disks(**options: Any) -> tuple[World, list[str]]:
    """Return a world in which two of three agents have no disk, and those agents."""
    world = cluster_with_recent_writes(**options)
    late = hosts_with_executors(world)[1:]
    for host in late:
        boot_without_disk(world, host)
    run_until(world, lambda: sum(member.data_gone for member in saved_record(world).members) == 2)
    return world, late
