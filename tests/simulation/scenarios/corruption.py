"""Scenarios in which one member's data differs from the others'.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from typing import Any

from etcdmesos.backups.moment import Moment
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.change_log_cases import cluster_with_change_log
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    run_until,
    saved_record,
)

DAMAGED = "etcd-1"
"""The member to damage.  It is asked for its hash first when all have the same revision."""


def cluster_with_comparisons(cores: Cores | None, **options: Any) -> World:
    """Return a healthy cluster with some keys, whose members' data is compared regularly."""
    options = {"cluster_size": 3, "agents": 4, "compare_interval": 20.0, **options}
    world = healthy_cluster(cores, probe_interval=5.0, write_pause=5.0, **options)
    run_until(world, lambda: world.workload.acknowledged >= 3)
    return world


def etcd_of(world: World, name: str) -> EtcdProcess:
    process = executors_by_member(world)[name].etcd
    assert process is not None
    return process


def damage(process: EtcdProcess) -> None:
    """Corrupt the value of the first key in this member's data."""
    process.corrupt_value(next(iter(process.raft.state.keys)))


def run_until_marked_corrupt(world: World) -> None:
    run_until(world, lambda: any(member.corrupt for member in saved_record(world).members))


def a_value_is_corrupted(cores: Cores | None = None, **options: Any) -> World:
    world = cluster_with_comparisons(cores, **options)
    damage(etcd_of(world, DAMAGED))
    world.run(60.0)
    return world


def an_idle_member_loses_a_write(cores: Cores | None = None) -> World:
    world = cluster_with_comparisons(cores)
    world.workload.avoided_urls = {process.options.client_url for process in world.etcd.processes}
    world.run(10.0)
    etcd_of(world, DAMAGED).lose_last_write()
    world.run(60.0)
    return world


def the_alarm_names_an_intact_member(cores: Cores | None = None, frozen_for: float = 0.0) -> World:
    """Raise CORRUPT for an intact member, and freeze the damaged one for `frozen_for` seconds."""
    world = cluster_with_comparisons(cores)
    damaged = etcd_of(world, DAMAGED)
    intact = etcd_of(world, "etcd-2")
    damage(damaged)
    intact.server.raise_alarm(CORRUPT)
    run_until(world, lambda: intact.raft.state.has_alarm(CORRUPT))
    damaged.pause()
    world.undo_after(frozen_for, damaged.resume)
    world.run(frozen_for + 60.0)
    return world


def a_value_is_corrupted_before_a_backup(cores: Cores | None = None) -> World:
    """Damage the member that provides the backups, long before the next regular comparison."""
    world = cluster_with_comparisons(cores, compare_interval=300.0, backup_interval=1800.0)
    world.run(60.0)
    assert world.storage is not None
    damage(etcd_of(world, world.storage.intact_backups()[-1].member))
    world.operator.back_up()
    world.run(60.0)
    return world


def only_the_corrupt_member_survives(cores: Cores | None = None, **options: Any) -> World:
    """The other members lose their data before the corrupt member is removed."""
    world = cluster_with_comparisons(cores, reseed_timeout=10.0, **options)
    damage(etcd_of(world, DAMAGED))
    run_until_marked_corrupt(world)
    for name, executor in executors_by_member(world).items():
        if name != DAMAGED:
            executor.kill()
    world.run(60.0)
    return world


def a_follower_dies_beside_a_damaged_leader(cores: Cores | None = None, **options: Any) -> World:
    """No majority can agree, and a new member would get the leader's snapshot."""
    world = cluster_with_comparisons(cores, snapshot_count=3, **options)
    leader = next(
        process for process in world.etcd.processes if process.raft.leadership is not None
    )
    damage(leader)
    next(
        executor for executor in executors_by_member(world).values() if executor.etcd is not leader
    ).kill()
    world.run(100.0)
    return world


def make_the_leader_lose_a_write(world: World) -> None:
    """The client uses the other members, as the leader would answer with wrong revisions."""
    leader = next(
        process for process in world.etcd.processes if process.raft.leadership is not None
    )
    world.workload.avoided_urls.add(leader.options.client_url)
    world.run(1.0)
    leader.lose_last_write()


def a_wrong_history_is_stored(cores: Cores | None = None) -> World:
    """The leader has lost a write, so the change log lacks the next one.

    No comparison has detected that yet.
    """
    world = cluster_with_change_log(cores, compare_interval=60.0)
    world.run(40.0)
    make_the_leader_lose_a_write(world)
    world.run(20.0)
    return world


def fetch_every_revision(world: World) -> None:
    for revision in range(2, world.workload.acknowledged):
        world.operator.fetch(Moment(revision=revision))


def a_corrupt_leader_is_followed(cores: Cores | None = None) -> World:
    """The change log is read from a corrupt leader, and the operator fetches every revision."""
    world = a_wrong_history_is_stored(cores)
    world.run(90.0)
    fetch_every_revision(world)
    return world
