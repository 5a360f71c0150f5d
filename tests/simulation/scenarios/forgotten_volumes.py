"""Scenarios in which an agent forgets its volumes, and offers a neighbour's MOUNT disk as free."""

from etcdmesos.simulation.faults.dead_ends import VolumesForgotten
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import wait_for_startup
from etcdmesos.simulation.world import World

AGENT = "agent-1"
NEIGHBOURS_DISK, OWN_DISK = "/volumes/agent-1-disk-0", "/volumes/agent-1-disk-1"


def world_with_mount_disks(cores=None, mount_disks=1):
    options = Options(
        seed=1,
        agents=1,
        cluster_size=1,
        elected=False,
        ping_timeout=2.0,
        reseed_timeout=20.0,
        volume_size=1024.0,
        mount_disks=mount_disks,
        backup_interval=1800.0,
    )
    return World(options, cores, write=print)


def the_agent_forgets_its_disks(cores=None, mount_disks=1):
    """The only member's machine is off, and its agent's `meta` folder is deleted."""
    world = world_with_mount_disks(cores, mount_disks)
    world.start()
    wait_for_startup(world)
    world.run(15.0)
    assert world.inject(VolumesForgotten(pick=0, seconds=5.0))
    return world


def the_neighbours_disk_is_offered_first(cores=None):
    """The only member's machine returns, and its agent offers both disks as free."""
    world = the_agent_forgets_its_disks(cores)
    world.run(30.0)
    return world


def swap_disks(world):
    disk = world.hosts[AGENT].disk
    for path in disk.paths:
        for old, new in ((OWN_DISK, NEIGHBOURS_DISK), (NEIGHBOURS_DISK, OWN_DISK)):
            if path.startswith(old):
                disk.rename(path, path.replace(old, new))


def erase_own_disk(world):
    disk = world.hosts[AGENT].disk
    for path in disk.paths:
        if path.startswith(OWN_DISK):
            disk.delete(path)


def the_neighbours_disk_replaces_the_members(cores=None, mount_disks=1):
    """The member's disk has failed, so the machine boots with the neighbour's in its place."""
    world = the_agent_forgets_its_disks(cores, mount_disks)
    erase_own_disk(world)
    swap_disks(world)
    world.run(60.0)
    return world
