"""The oracles do not blame the scheduler for a record that a fault has lost or rolled back."""

from etcdmesos.cluster.state.availability import State
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.corruption import a_value_is_corrupted
from tests.simulation.scenarios.lost_records import allow_empty_start
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def test_a_new_framework_may_reuse_the_task_id_of_a_removed_member() -> None:
    """A corrupt member is removed, and then all data and the record are lost.

    The new, empty cluster starts at etcd-1 again, and the oracles must not take it for the removed
    member.
    """
    world = a_value_is_corrupted()
    [removed] = saved_record(world).leftovers
    for executor in list(world.executors.running):
        executor.kill()
    world.run(30.0)
    allow_empty_start(world)
    world.records.restore(None)
    settle(world, 300.0)
    assert saved_record(world).member_of_task(removed.task.id) is not None


def test_availability_is_reported_as_unknown_while_scheduler_state_is_stale() -> None:
    """The record is rolled back to before etcd-4 replaced etcd-1, and all etcds freeze.

    Clients cannot write, but members that the record does not list might be serving.
    """
    world = healthy_cluster(None, agents=4, cluster_size=3)
    earlier = world.records.history[-1]
    executors_by_member(world)["etcd-1"].kill()
    run_until(world, lambda: "etcd-4" in executors_by_member(world) and phase(world) == "healthy")
    world.records.restore(earlier)
    for process in world.etcd.processes:
        process.pause()
    world.run(60.0)
    assert world.scheduler.model is not None
    assert world.scheduler.model.availability.state is State.UNKNOWN


def test_bootstrap_waits_if_the_existing_backups_need_a_newer_etcd() -> None:
    """All data and the record of an etcd 3.4 cluster are lost.

    The only backups are from etcd 3.5, so none can be restored.  The oracles must accept a
    scheduler that keeps waiting.
    """
    world = World(Options(seed=5004, elected=False, etcd_version="3.4.23", backup_interval=1800.0))
    world.storage.full = True  # so the target keeps only this seed's old backups, from etcd 3.5
    world.start()
    run_until(world, lambda: phase(world) == "healthy" and bool(world.storage.manifests()))
    lose_data(world, 3)
    world.run(20.0)
    allow_empty_start(world)
    world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(30.0)
    settle(world, 60.0)
    assert phase(world) == "bootstrapping"
