"""In these scenarios the record is lost while no quorum runs, and an operator rebuilds it."""

from collections.abc import Iterable
from typing import Any

from etcdmesos.backups.manifest import origin_of
from etcdmesos.simulation.faults.machines import PowerCut
from etcdmesos.simulation.faults.records import RecordLost, RecordLostInPowerCut
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    run_until,
    saved_record,
)

RESEED_TIMEOUT = 40.0


def request_rebuild(world: World) -> None:
    """Restart the schedulers, and run `rebuild` as soon as one accepts it."""

    def request() -> None:
        model = world.scheduler.model
        has_begun = model is not None and (model.rebuilding or model.record.epoch > epoch + 100)
        if not has_begun and world.clock.now < until:
            world.operator.rebuild()
            world.clock.call_after(0.5, request)

    epoch = max(world.ledger.writer_of_epoch, default=0)
    until = world.clock.now + 120.0
    world.restart_schedulers()
    world.clock.call_after(0.5, request)


def cluster_on_volumes(cores: Cores | None = None, agents: int = 3, **options: Any) -> World:
    """Return a healthy cluster that has acknowledged writes."""
    defaults = {"cluster_size": 3, "volume_size": 512.0, "keeps_sandboxes": True}
    defaults["reseed_policy"] = "timeout"  # it leaves old majorities, and rebuilds without them
    world = healthy_cluster(
        cores, agents, reseed_timeout=RESEED_TIMEOUT, ping_timeout=5.0, **defaults | options
    )
    world.run(20.0)
    return world


def member_hosts(world: World) -> list[str]:
    return [
        executor.container.host.name for _, executor in sorted(executors_by_member(world).items())
    ]


def lose_power_and_record(world: World, off: Iterable[str], back: Iterable[str]) -> None:
    """Power the hosts in `off` down, delete the record, and power those in `back` up.

    The master keeps running.
    """
    for host in off:
        world.mesos.power_off(host)
    world.inject(RecordLost(pick=0, seconds=0.0))
    world.run(5.0)
    for host in back:
        world.mesos.power_on(host)


def reseed_without_two_members(world: World) -> list[str]:
    """Switch two members' machines off, wait for the new cluster, and return those machines."""
    former = member_hosts(world)[1:]
    for host in former:
        world.mesos.power_off(host)
    run_until(world, lambda: bool(saved_record(world).reseeds))
    world.run(40.0)
    return former


def only_the_volumes_are_left(cores: Cores | None = None, **options: Any) -> World:
    """The master forgets all tasks too, and there is room for a second, empty cluster."""
    world = cluster_on_volumes(cores, agents=6, **options)
    world.inject(RecordLostInPowerCut(pick=15, seconds=10.0))  # the agents get new IDs
    world.run(20.0)
    world.heal()
    return world


def the_operator_waits_for_advice(cores: Cores | None = None) -> World:
    """The scheduler gets no `rebuild` until the master drops the agents' old IDs."""
    world = cluster_on_volumes(cores, agents=6, served_note=False)
    world.inject(PowerCut(pick=15, seconds=10.0))
    world.records.restore(None)
    world.run(620.0)
    world.operator.rebuild_when_asked()
    return world


def an_old_majority_returns_first(cores: Cores | None = None, agents: int = 3) -> World:
    """The volumes that return first belong to a cluster that a reseed has replaced."""
    world = cluster_on_volumes(cores, agents)
    former = reseed_without_two_members(world)
    current = member_hosts(world)
    lose_power_and_record(world, current, former)
    world.run(RESEED_TIMEOUT - 10.0)
    for host in current:
        world.mesos.power_on(host)
    world.run(100.0)
    return world


def a_minority_returns_beside_a_newer_backup(cores: Cores | None = None) -> World:
    """The other two machines stay off until a reseed has replaced them."""
    world = cluster_on_volumes(cores, backup_interval=1800.0)
    behind, *ahead = member_hosts(world)
    world.operator.pause(60)  # or the member that is behind would be replaced
    world.run(2.0)
    world.mesos.power_off(behind)
    world.run(20.0)
    world.operator.back_up()
    world.run(15.0)
    lose_power_and_record(world, ahead, [behind])
    world.run(30.0)
    run_until(world, lambda: bool(saved_record(world).reseeds))
    return world


def allow_empty_start(world: World) -> None:
    """Restart the schedulers with permission to abandon this framework's data."""
    world.restart_schedulers(start_empty=(origin_of(saved_record(world).framework_id),))
