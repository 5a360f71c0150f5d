"""Members return to their own disks after Mesos forgets their volumes, and harm no neighbour.

In every world with MOUNT disks, an oracle fails if the neighbour's data is destroyed.
"""

import pytest

from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.simulation.faults.dead_ends import VolumesForgotten
from etcdmesos.simulation.schedule import healthy, settle, uninstall, wait_for_startup
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_recovers,
    cluster_with_writes,
    status_text,
    wait_until,
)
from tests.simulation.scenarios.forgotten_volumes import (
    AGENT,
    NEIGHBOURS_DISK,
    OWN_DISK,
    erase_own_disk,
    swap_disks,
    the_agent_forgets_its_disks,
    the_neighbours_disk_replaces_the_members,
    world_with_mount_disks,
)
from tests.simulation.scenarios.quorum_risks import saved_record

WARNING = f"{OWN_DISK} on {AGENT} may hold another owner's data"


def test_a_member_restarts_on_its_own_disk_and_an_uninstall_frees_it():
    """The only member's agent forgets its volumes, and offers two MOUNT disks as free.

    One has the member's data, and the other has another framework's.
    """
    world = the_agent_forgets_its_disks()
    assert_recovers(world)
    assert not saved_record(world).recoveries  # no reseed or restore
    uninstall(world)
    assert not world.mesos.disks[AGENT].total.reserved


def test_a_scheduler_that_crashes_before_it_creates_the_volumes_causes_no_reseed():
    """All agents forget their volumes, but keep the folders.

    The scheduler crashes just before the launch that would create the volumes again.
    """
    world, _ = cluster_with_writes(**VOLUMES)
    world.scheduler.crash_before(lambda command: isinstance(command, Launch))
    assert world.inject(VolumesForgotten(pick=0, seconds=2.0))  # an even `pick` hits all members
    assert_recovers(world)
    assert not saved_record(world).recoveries


def test_the_status_names_a_swapped_disk_and_the_member_returns_once_that_is_corrected():
    """The only member's agent forgets its volumes, and boots with another framework's disk at the
    member's mount point.  WARNING says that this disk may hold another owner's data."""
    world = the_agent_forgets_its_disks()
    swap_disks(world)
    wait_until(world, lambda: WARNING in status_text(world))
    swap_disks(world)
    assert_recovers(world)
    assert not saved_record(world).doubtful_volumes


def test_a_disk_that_proves_empty_makes_room_for_a_restore():
    """The only member's agent forgets its volumes, and the member's disk is erased.

    An empty disk has no other owner's data, so the restore may use it.
    """
    world = the_agent_forgets_its_disks()
    erase_own_disk(world)
    world.run(60.0)
    settle(world)  # the simulated operator requests the restore
    assert healthy(world)
    assert not saved_record(world).doubtful_volumes


@pytest.fixture
def restored_beside_neighbour():
    world = the_neighbours_disk_replaces_the_members(mount_disks=2)
    settle(world)
    world.operator.send(ReleaseAsked, members=("etcd-1",))
    world.run(60.0)
    assert healthy(world)
    assert WARNING in status_text(world)
    return world


def test_neither_a_release_nor_an_uninstall_empties_the_neighbours_disk(restored_beside_neighbour):
    """The member's disk has failed, and another framework's disk is now mounted at OWN_DISK.

    The fixture has restored the cluster on a third disk, and released the former member.
    """
    world = restored_beside_neighbour
    uninstall(world)
    assert world.disk_neighbour.roots() == {OWN_DISK}  # where the other framework's data is


def test_the_warning_ends_when_the_operator_has_destroyed_the_volume(restored_beside_neighbour):
    """The volume of the former member etcd-1 is on OWN_DISK, where another framework's disk is now
    mounted.  The scheduler never destroys such a volume, and shows WARNING instead."""
    world = restored_beside_neighbour
    assert world.mesos.destroy_volume(AGENT, saved_record(world).claim_of("etcd-1").volume_id)
    wait_until(world, lambda: WARNING not in status_text(world))
    world.run(60.0)
    assert OWN_DISK not in str(world.mesos.disks[AGENT].total.reserved)


def test_a_new_member_on_a_disk_that_was_offered_as_free_leaves_its_files():
    """The agent offers another framework's MOUNT disk as free, and the first member is placed on
    it.  The uninstall must leave that disk to the operator, with the other framework's data."""
    world = world_with_mount_disks()
    world.disk_neighbour.forget_disk(AGENT, downtime=1e6)  # the other framework never reclaims it
    world.start()
    wait_for_startup(world)
    uninstall(world)
    assert world.disk_neighbour.disks_left_to_operator == {NEIGHBOURS_DISK}
    assert world.disk_neighbour.roots() == {NEIGHBOURS_DISK}
