"""Data that was not found, or whose member was declared dead, is used again when it returns."""

from typing import Any

import pytest

from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.reason import Code
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.faults.returning_data import mount_data_disk
from etcdmesos.simulation.schedule import run, settle
from etcdmesos.simulation.swarm import draw
from etcdmesos.simulation.world import World
from tests.simulation.scenarios import returning_data as scenarios
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record
from tests.simulation.scenarios.returning_data import (
    FULL_AGENTS,
    VOLUMES,
    cluster_without_disks,
    mount_all_disks,
)


def assert_original_cluster_recovers(world: World) -> None:
    """Assert that the original cluster becomes healthy.  The oracles check its writes."""
    settle(world, 200.0)
    record = saved_record(world)
    assert (phase(world), record.recoveries, record.deferred_restore) == ("healthy", [], None)


def assert_writes_recoverable(world: World) -> None:
    """Assert that the scheduler finds a leftover with writes that the cluster lacks."""
    run_until(
        world,
        lambda: any(kept.revision > kept.shared_revision for kept in saved_record(world).leftovers),
    )


@pytest.mark.parametrize("options", [{}, {"size": 1}, {"size": 5, **VOLUMES}], ids=str)
def test_members_restart_with_their_data_when_their_disks_are_mounted_late(
    options: dict[str, Any],
) -> None:
    assert_original_cluster_recovers(scenarios.disks_are_mounted_late(**options))


def test_scheduler_keeps_looking_for_missing_member_data_after_a_failover() -> None:
    """All agents have booted without their data disks.

    Each search for the data launches a task, so the ID etcd-1-4 shows that the new scheduler has
    kept searching.
    """
    world = cluster_without_disks()
    world.scheduler.kill()
    run_until(world, lambda: phase(world) == "lost")
    world.clock.run_while(lambda: phase(world) == "lost", world.clock.now + 80.0)
    assert (phase(world), saved_record(world).members[0].tasks[-1].id) == ("lost", "etcd-1-4")
    assert_original_cluster_recovers(mount_all_disks(world))


def test_members_declared_dead_restart_with_their_data_when_their_hosts_come_back() -> None:
    world = scenarios.cluster_declared_dead()
    for host in world.mesos.agents:
        world.mesos.power_on(host)
        world.run(25.0)
    assert_original_cluster_recovers(world)


def test_a_new_scheduler_waits_for_the_offers_of_declared_dead_members_before_it_reseeds() -> None:
    """All three machines are off, and their members were declared dead.

    One returns, and the other two return during a scheduler failover.  The new scheduler must
    restart them instead of reseeding.
    """
    world = scenarios.cluster_declared_dead()
    first, *others = (member.hostname for member in saved_record(world).members)
    world.mesos.power_on(first)
    run_until(world, lambda: bool(world.etcd.processes))
    world.run(2.0)
    world.scheduler.pause()
    for host in others:
        world.mesos.power_on(host)
    world.run(10.0)
    world.scheduler.kill()
    assert_original_cluster_recovers(world)


def test_a_majority_that_returns_during_a_reseed_is_restarted_when_the_seed_fails() -> None:
    """Three of five machines lose power, and return just as the chosen seed's machine fails.

    The reseed must be abandoned, so that the original cluster recovers.
    """
    # The client does not write.
    world = scenarios.cluster_with_recent_writes(
        size=5, write_pause=1000.0, reseed_policy="timeout"
    )
    majority = hosts_with_executors(world)[2:]
    for host in majority:
        world.mesos.power_off(host)
    run_until(world, lambda: seed_of(saved_record(world)) is not None)
    seed_host = seed_of(saved_record(world)).hostname
    world.mesos.power_off(seed_host)
    for host in majority:
        world.mesos.power_on(host)
    run_until(world, lambda: saved_record(world).reseed is None)
    world.mesos.power_on(seed_host)
    assert_original_cluster_recovers(world)


@pytest.mark.parametrize("mounted", [True, False])
def test_scheduler_checks_again_for_missing_member_data_before_it_reseeds(mounted: bool) -> None:
    """Two of three agents boot without their disks, and the operator requests a reseed.

    If the disks were mounted meanwhile, a last search finds the data and no reseed happens.
    """
    world, late = scenarios.a_majority_boots_without_disks(auto_reseed=False)
    world.run(12.0)
    for host in late if mounted else ():
        mount_data_disk(world, host)
    world.operator.reseed()
    world.run(15.0)
    if mounted:
        assert_original_cluster_recovers(world)
    else:
        # Each lost member has had three tasks: the original, a failed restart and the last search.
        assert [kept.task.id[-2:] for kept in saved_record(world).leftovers] == ["-3", "-3"]


def test_a_reseed_completes_if_returning_agents_turn_out_to_have_no_member_data() -> None:
    """Two of three machines return without their disks.

    Their agents have new IDs, so the members' earlier tasks stay unreachable.  The first reseed
    must succeed.
    """
    world = scenarios.cluster_with_recent_writes(reseed_policy="timeout", **VOLUMES)
    for host in hosts_with_executors(world)[1:]:
        world.mesos.power_off(host)
        world.hosts[host].disk.unmount()
    world.run(25.0)
    for host in world.mesos.agents:
        world.mesos.power_on(host, new_id=True)
    run_until(world, lambda: saved_record(world).reseed is not None)
    run_until(world, lambda: saved_record(world).reseed is None)
    assert saved_record(world).reseed_count == 1, saved_record(world).last_reseed_failure


@pytest.mark.parametrize("options", [{}, VOLUMES], ids=str)
def test_writes_on_a_disk_that_is_remounted_after_a_restore_can_be_recovered(
    options: dict[str, Any],
) -> None:
    """The only member boots without its disk, so an older backup is restored.

    When the disk is mounted, the scheduler must find the newer writes on it and keep them.
    """
    world = cluster_without_disks(size=1, backup_interval=1800.0, restore_automatic=True, **options)
    run_until(world, lambda: phase(world) == "healthy")
    # The searches in this time exceed the three launches that an unreadable leftover gets.
    world.run(130.0)
    assert_writes_recoverable(mount_all_disks(world))


def test_writes_of_a_member_wrongly_declared_dead_stay_recoverable() -> None:
    """The only member is declared dead while its machine is off, and an older backup is restored.

    When the machine returns, the scheduler must find the newer writes on it and keep them.
    """
    assert_writes_recoverable(scenarios.members_declared_dead_return_after_a_restore())


@pytest.mark.parametrize("mounted", [True, False])
def test_a_restore_destroys_volumes_that_look_empty_only_after_a_release(mounted: bool) -> None:
    """All agents have booted without their disks, and have no room for a second volume.

    The restore waits, even across a failover, and keeps searching.  If it finds the data, the
    original cluster recovers, and otherwise the operator follows the advice to release the volumes.
    """
    world = cluster_without_disks(**FULL_AGENTS)
    world.operator.restore()
    run_until(world, lambda: saved_record(world).deferred_restore is not None)
    world.scheduler.kill()
    world.run(150.0)
    run_until(world, lambda: Code.DATA_TAKES_ROOM in world.operator.reason_codes())
    assert len(saved_record(world).volume_owners) == 3
    if mounted:
        mount_all_disks(world)
    world.operator.intervene_when_asked()
    run_until(world, lambda: phase(world) == "healthy")
    if mounted:
        assert_original_cluster_recovers(world)
    else:
        assert saved_record(world).restores


def test_an_automatic_restore_looks_for_the_data_again_after_the_agents_have_settled() -> None:
    world = cluster_without_disks(restore_automatic=True, backup_interval=1800.0, **VOLUMES)
    run_until(world, lambda: phase(world) == "restoring")
    world.run(30.0)
    assert_original_cluster_recovers(mount_all_disks(world))


def test_a_restore_waits_until_the_running_check_for_missing_member_data_ends() -> None:
    """The only member's agent has booted without its disk.

    The restore is requested while the task etcd-1-3 searches for the data, so it is deferred until
    that search fails.
    """
    world = cluster_without_disks(size=1, backup_interval=1800.0)
    run_until(world, lambda: saved_record(world).members[0].tasks[-1].id == "etcd-1-3")
    world.operator.restore()
    run_until(world, lambda: saved_record(world).deferred_restore is not None)
    run_until(world, lambda: bool(saved_record(world).restores))


def test_operator_can_cancel_a_restore_when_the_members_volumes_reappear() -> None:
    """All members were declared dead, and a restore has begun.

    When their machines return, the simulated operator follows the advice to cancel it.
    """
    assert_original_cluster_recovers(scenarios.volumes_return_during_a_restore())


def test_members_restart_from_volumes_that_reappear_after_scheduler_state_loss() -> None:
    """The record is lost while all machines are off, so the operator starts a restore.

    Then the agents return with new IDs and their volumes, and the original cluster must recover.
    """
    assert_original_cluster_recovers(scenarios.volumes_return_after_the_record_is_lost())


def test_an_automatic_restore_that_cannot_start_gives_way_to_disks_that_are_mounted_late() -> None:
    """This seed's only backup is too new for the scheduler's etcd."""
    assert not run(draw(8820073, registered())).violation
