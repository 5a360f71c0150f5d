"""The undo of a rollback has every acknowledged write, or the result says what it may lack."""

import pytest

from etcdmesos.backups.moment import END
from etcdmesos.backups.purpose import purpose_json
from etcdmesos.cluster.state.commands import VerifyBackup
from etcdmesos.cluster.status.restore import describe_restore
from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import on_executor_command
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record
from tests.simulation.scenarios.rollbacks import (
    a_busy_cluster_is_rolled_back,
    busy_cluster,
    roll_back,
)


def assert_serves_the_first_clusters_writes(world: World) -> None:
    run_until(world, lambda: phase(world) == "healthy")
    first = next(iter(world.ledger.data.clusters))
    written = {key for key, write in world.ledger.acknowledged.items() if write.cluster == first}
    assert written
    assert written <= world.observer.copies.serving_cluster()[1]


def assert_undo_is_complete(world: World) -> None:
    run_until(world, lambda: phase(world) == "healthy")
    (restored,) = saved_record(world).restores
    assert "may lack" not in describe_restore(restored)
    (undo,) = (
        backup for backup in world.storage.manifests() if backup.name == restored.undo_backup
    )
    assert purpose_json(undo) == {"reason": "before restore", "undo": True}
    roll_back(world, source=restored.undo_backup, at=END)
    assert_serves_the_first_clusters_writes(world)


def host_of(world: World, order: orders.Order):
    containers = (executor.container for executor in world.executors.running)
    return next(
        container.host for container in containers if container.executor_id == order.task_id
    )


@pytest.mark.parametrize(
    "options",
    [
        {"cluster_size": 1},
        {"cluster_size": 5},
        {"volume_size": 1024.0},
        {"change_log_interval": 5.0},
    ],
    ids=str,
)
def test_restore_over_a_live_cluster_first_backs_up_every_acknowledged_write(options) -> None:
    """A backup is restored over a cluster that takes 20 writes a second.

    The assertion restores the "undo" backup that was taken before, and requires every write of the
    original cluster.
    """
    assert_undo_is_complete(a_busy_cluster_is_rolled_back(**options))


def test_the_pre_restore_backup_is_completed_after_a_scheduler_crash() -> None:
    """A restore over a running cluster first backs up a stopped member, so that it can be undone.

    The scheduler crashes before it verifies that backup, which must still have every write.
    """
    world = busy_cluster()
    epoch = saved_record(world).epoch
    world.scheduler.crash_before(
        lambda command: isinstance(command, VerifyBackup) and command.manifest.survivor
    )
    roll_back(world)
    assert saved_record(world).epoch > epoch  # another scheduler has taken over
    assert_undo_is_complete(world)


def test_restore_over_a_live_cluster_aborts_if_its_last_writes_cannot_be_backed_up() -> None:
    """The backup target fills up when the restore stops the members (Hold).

    Their last writes cannot be saved, so the original cluster must resume.
    """
    world = busy_cluster()
    on_executor_command(world, orders.Hold, lambda _: setattr(world.storage, "full", True))
    roll_back(world)
    assert not saved_record(world).restores
    assert_serves_the_first_clusters_writes(world)


def test_restore_over_a_live_cluster_aborts_if_most_members_die_as_it_starts() -> None:
    """Two of three members die when the restore tells them to stop (Hold).

    The last writes may be only on their disks, so the original cluster must resume.
    """
    world = busy_cluster(volume_size=1024.0)
    for executor in list(world.executors.running)[:2]:
        on_executor_command(world, orders.Hold, lambda _, executor=executor: executor.kill())
    roll_back(world)
    assert not saved_record(world).restores
    assert_serves_the_first_clusters_writes(world)


def test_the_cluster_recovers_if_all_members_are_lost_during_a_restore() -> None:
    """All members' data is damaged when the operator's restore is about to start its seed.

    That restore is abandoned, and an automatic one must bring back the original cluster's writes.
    """
    world = busy_cluster(restore_automatic=True, reseed_timeout=40.0)
    directories = [process.directory for process in world.etcd.processes]

    def lose_all_members(_order: orders.Order) -> None:
        for directory in directories:
            directory.damaged = True
        for executor in tuple(world.executors.running):
            executor.kill()

    on_executor_command(world, orders.Seed, lose_all_members)
    roll_back(world)
    run_until(world, lambda: bool(saved_record(world).restores))
    assert not saved_record(world).restores[-1].by_operator
    assert_serves_the_first_clusters_writes(world)


def fail_the_first_copy(world: World, until: type[orders.Order]) -> None:
    """Fill the disk of the first member that is asked for a copy, until `until` is sent."""

    def fill_disk(order: orders.Order) -> None:
        disk = host_of(world, order).disk
        disk.full = True
        on_executor_command(world, until, lambda _: setattr(disk, "full", False))

    on_executor_command(
        world, orders.MeasureCopy, lambda order: world.clock.call_after(0, fill_disk, order)
    )


def test_the_pre_restore_backup_is_taken_from_another_member_if_the_first_one_fails() -> None:
    """A restore over a running cluster first backs up a stopped member, so that it can be undone.

    The first member's disk is too full for the copy, but the backup must still have every write.
    """
    world = busy_cluster()
    fail_the_first_copy(world, until=orders.BackupKept)
    roll_back(world)
    assert_undo_is_complete(world)


def test_a_restore_reports_which_writes_an_incomplete_pre_restore_backup_may_lack() -> None:
    """The only member's disk is too full to copy its data after it has stopped.

    So the undo has only the backup that was taken while clients still wrote.
    """
    world = busy_cluster(cluster_size=1)
    fail_the_first_copy(world, until=orders.Seed)
    roll_back(world)
    world.run(2.0)
    (restored,) = saved_record(world).restores
    revision = world.storage.snapshots()[restored.undo_backup].revision
    assert f"the undo may lack writes after revision {revision}," in describe_restore(restored)
