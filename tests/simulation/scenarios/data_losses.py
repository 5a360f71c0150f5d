"""Accidents that plain etcd would survive, and in which a careless scheduler loses data.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from typing import Any

from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import on_executor_command
from etcdmesos.simulation.faults.masters import MasterAway
from etcdmesos.simulation.faults.outages import (
    COMMAND_DELIVERY_SECONDS,
    OUTAGE_SECONDS,
    SurvivorOlderThanBackup,
)
from etcdmesos.simulation.faults.records import FlagForgotten, RecordLost, RecordRolledBack
from etcdmesos.simulation.faults.targets import BareMountPoint
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.simulated.advice_follower import LAST_RESORT_SECONDS
from etcdmesos.simulation.simulated.etcd.world import EtcdClient
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from etcdmesos.simulation.sweep.operations import lose_data
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)
from tests.simulation.scenarios.returning_members import the_power_returns

RESTORES = {"backup_interval": 1800.0, "restore_automatic": True}


def _cluster_with_writes(cores: Cores | None, agents: int, **options: Any) -> World:
    world = healthy_cluster(
        cores,
        agents,
        cluster_size=3,
        reseed_timeout=40.0,
        ping_timeout=5.0,
        **{"reseed_policy": "timeout"} | options,
    )
    world.run(20.0)
    return world


def an_old_record_returns(cores: Cores | None = None) -> World:
    """ZooKeeper is restored from a backup, and all members have been replaced since that backup."""
    world = _cluster_with_writes(cores, agents=4)
    old = len(world.records.history) - 1
    for name in sorted(executors_by_member(world)):
        world.operator.replace(0)
        run_until(
            world,
            lambda gone=name: not saved_record(world).member(gone) and phase(world) == "healthy",
        )
    world.run(10.0)
    world.inject(RecordRolledBack(pick=old, seconds=0.0))
    world.run(60.0)
    return world


def the_master_is_away_while_a_seed_serves(cores: Cores | None = None) -> World:
    """Clients write to the seed at the survivor's address."""
    world = _cluster_with_writes(cores, agents=4, static_clients=True)
    outage = MasterAway(pick=0, seconds=OUTAGE_SECONDS)
    on_executor_command(
        world,
        orders.Seed,
        lambda _: world.clock.call_after(COMMAND_DELIVERY_SECONDS, world.inject, outage),
    )
    lose_data(world, 2)
    world.run(OUTAGE_SECONDS + 100.0)
    return world


def the_power_fails_after_a_rebuild(cores: Cores | None = None) -> World:
    """All data stays on the disks, and the backup is older."""
    world = _cluster_with_writes(cores, agents=3, keeps_sandboxes=True, **RESTORES)
    world.inject(RecordLost(pick=0, seconds=0.0))
    run_until(world, lambda: phase(world) == "healthy")
    world.run(20.0)
    for executor in tuple(world.executors.running):
        executor.kill()
    world.run(100.0)
    return world


def the_site_is_lost(cores: Cores | None = None, **options: Any) -> World:
    """Only the backups are left, and the scheduler starts with its usual flags."""
    options = {"backup_interval": 1800.0, "served_note": False, **options}
    world = _cluster_with_writes(cores, agents=3, **options)
    lose_data(world, 3)
    run_until(world, lambda: phase(world) == "lost")
    world.run(20.0)
    world.mesos.remove_framework(saved_record(world).framework_id)
    world.run(5.0)
    world.records.restore(None)
    world.restart_schedulers()
    world.run(400.0)
    assert not saved_record(world).members
    world.operator.rebuild_when_asked()
    return world


def a_successor_finds_all_members_dead(cores: Cores | None = None) -> World:
    """The record is intact, and the operator restores a backup later."""
    world = _cluster_with_writes(cores, agents=3, backup_interval=1800.0)
    lose_data(world, 3)
    world.run(60.0)
    world.restart_schedulers()
    world.run(60.0)
    world.operator.restore_when_asked()
    world.run(60.0)
    return world


def a_restored_site_is_lost(cores: Cores | None = None) -> World:
    """The usual flags still have -restore-from."""
    return the_site_is_lost(cores, restore_from=True)


def the_scheduler_boots_without_its_target(cores: Cores | None = None) -> World:
    """The only survivor is older than the backup, which is mounted within -reseed-timeout."""
    world = healthy_cluster(cores, 3, cluster_size=3, reseed_timeout=300.0, backup_interval=1800.0)
    world.run(20.0)
    survivor, *others = sorted(world.executors.running, key=lambda e: bool(e.etcd.raft.leadership))
    for other in others:
        world.network.cut(survivor.container.host.name, other.container.host.name)
    world.run(15.0)
    world.operator.back_up()
    world.run(15.0)
    world.inject(BareMountPoint(pick=1, seconds=0.0))
    for other in others:
        other.container.host.disk.delete(other.etcd.options.data_directory)
        other.kill()
    world.network.heal_all()
    world.run(OUTAGE_SECONDS + 60.0)
    assert saved_record(world).reseeds[-1].backup
    return world


def the_survivor_is_older_than_the_backup(cores: Cores | None = None, **options: Any) -> World:
    """The others are unreachable for longer than the reseed waits."""
    world = _cluster_with_writes(
        cores, agents=3, keeps_sandboxes=True, backup_interval=1800.0, **options
    )
    world.operator.intervene_when_asked()
    world.inject(SurvivorOlderThanBackup(pick=0, seconds=0.0))
    world.run(200.0)
    return world


def empty_volumes_fill_the_agents(cores: Cores | None = None) -> World:
    """Each agent has room for one volume, and all members lose their data."""
    world = _cluster_with_writes(
        cores, 3, volume_size=4096.0, one_volume_per_agent=True, **RESTORES
    )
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


def the_operator_reseeds_beside_a_newer_backup(cores: Cores | None = None) -> World:
    """The request accepts only the loss of what is unreachable."""
    world = _cluster_with_writes(
        cores, agents=3, keeps_sandboxes=True, backup_interval=1800.0, auto_reseed=False
    )
    world.operator.intervene_when_asked()
    # The status asks to reconnect the others first, so they stay off until the operator gives up.
    world.inject(SurvivorOlderThanBackup(pick=0, seconds=LAST_RESORT_SECONDS + 60.0))
    world.run(LAST_RESORT_SECONDS + 200.0)
    assert saved_record(world).reseeds[-1].by_operator
    return world


def _run_until_next_write(world: World) -> None:
    written = world.workload.acknowledged
    run_until(world, lambda: world.workload.acknowledged > written)


def all_members_hang(cores: Cores | None = None) -> World:
    """Every etcd is frozen, but the executors still respond."""
    world = _cluster_with_writes(cores, agents=3)
    _run_until_next_write(world)
    for process in world.etcd.processes:
        process.pause()
    world.run(200.0)
    return world


def the_last_write_is_above_the_commit_index(cores: Cores | None = None) -> World:
    """The survivor is killed before it has stored that the write is committed."""
    world = _cluster_with_writes(cores, agents=4)
    _run_until_next_write(world)
    world.run(0.05)
    world.executors.running[2].etcd.kill()
    lose_data(world, 2)
    world.run(100.0)
    return world


def _depose_the_leader(world: World) -> list[ExecutorHost]:
    """Cut the leader off with uncommitted proposals, and return the other members' executors.

    The other members use the revisions of those proposals for a few other writes.
    """
    leader = next(process for process in world.etcd.processes if process.raft.leadership)
    others = [executor for executor in world.executors.running if executor.etcd is not leader]
    for other in others:
        world.network.cut(leader.host.name, other.container.host.name)
    client = EtcdClient(world.network, leader.host.name, 5.0)
    for number in range(50):
        client.put(leader.options.client_url, f"proposal-{number}", lambda _: None)
    world.run(10.0)
    _run_until_next_write(world)
    return others


def a_deposed_leader_is_reseeded_and_the_others_return(cores: Cores | None = None) -> World:
    """The returning members have lower revisions than the seed, but also writes that it lacks."""
    world = _cluster_with_writes(cores, agents=3, keeps_sandboxes=True, volume_size=4096.0)
    hosts = [other.container.host.name for other in _depose_the_leader(world)]
    for host in hosts:
        world.mesos.power_off(host)
    run_until(world, lambda: bool(saved_record(world).reseeds))
    for host in hosts:
        world.mesos.power_on(host)
    world.run(100.0)
    assert any(0 < kept.shared_revision < kept.revision for kept in saved_record(world).leftovers)
    return world


def a_deposed_leader_survives(cores: Cores | None = None, **options: Any) -> World:
    """Only a backup has the writes that replaced the survivor's uncommitted proposals."""
    world = _cluster_with_writes(cores, agents=3, backup_interval=1800.0, **options)
    others = _depose_the_leader(world)
    if not world.options.change_log_interval:
        before = world.operator.restorable_backups()
        world.operator.back_up()
        run_until(world, lambda: world.operator.restorable_backups() != before)
    world.run(5.0)
    for other in others:
        other.container.host.disk.delete(other.etcd.options.data_directory)
        other.kill()
    world.network.heal_all()
    world.run(100.0)
    return world


def the_change_log_contradicts_the_tail(cores: Cores | None = None) -> World:
    """Only the change log has the writes that replaced the survivor's uncommitted proposals."""
    return a_deposed_leader_survives(cores, change_log_interval=10.0)


def lost_writes_are_ignored_for_two_days(cores: Cores | None = None) -> World:
    """Writes that a reseed left behind are ignored for two days, and there is no backup target."""
    world = the_power_returns(cores, volume_size=4096.0)
    world.restart_schedulers(wall_clock=world.settings.wall_clock + 2 * 86400.0)
    world.run(100.0)
    return world


def the_survivors_task_dies_twice(cores: Cores | None = None) -> World:
    """The task dies after -reseed-timeout has passed, and the backup is older than its data."""
    world = _cluster_with_writes(
        cores, agents=4, keeps_sandboxes=True, auto_reseed=False, **RESTORES
    )
    lose_data(world, 2)
    for _ in range(2):
        world.run(100.0)
        world.executors.running[0].kill()
    world.run(100.0)
    return world


ALL = (
    the_operator_reseeds_beside_a_newer_backup,
    all_members_hang,
    the_last_write_is_above_the_commit_index,
    a_deposed_leader_survives,
    a_deposed_leader_is_reseeded_and_the_others_return,
    the_change_log_contradicts_the_tail,
    lost_writes_are_ignored_for_two_days,
    the_survivors_task_dies_twice,
    a_successor_lacks_the_flag,
    an_old_record_returns,
    the_master_is_away_while_a_seed_serves,
    the_power_fails_after_a_rebuild,
    the_site_is_lost,
    a_restored_site_is_lost,
    a_successor_finds_all_members_dead,
    the_scheduler_boots_without_its_target,
    the_survivor_is_older_than_the_backup,
    empty_volumes_fill_the_agents,
)


def the_survivor_lacks_writes(cores: Cores | None = None) -> World:
    """One member is cut off while clients write, and then the others are destroyed."""
    world = healthy_cluster(cores, 5, cluster_size=3)
    survivor = next(p.host.name for p in world.etcd.processes if p.raft.leadership is None)
    others = tuple(p.host.name for p in world.etcd.processes if p.host.name != survivor)
    world.network.partition((survivor,), others)
    world.run(15.0)
    for executor in tuple(world.executors.running):
        if executor.container.host.name in others:
            executor.kill()
    return world
