"""The reseeds and restores after which the record sweep puts an earlier record back.

Each one ends with a new cluster that has acknowledged writes.  Machines that it has turned off or
cut off are still away then.
"""

from collections.abc import Callable, Mapping

from attrs import frozen

from etcdmesos.cluster.state.codec import decode
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation import schedule
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.operator import CLIENT_ENDPOINT
from etcdmesos.simulation.simulated.zookeeper.record_history import SavedRecord
from etcdmesos.simulation.sweep.operations import (
    lose_data,
    restore_over_running_cluster,
    saved_record,
)
from etcdmesos.simulation.world import World

WARM_UP_SECONDS = 30.0
"""Seconds for which clients write to the first cluster."""
STEP_TIMEOUT = 600.0
"""Seconds that each step of a recovery may take."""
UNREACHABLE_SECONDS = 60.0
"""After this time, Mesos has reported silent agents as unreachable, which `declare-dead` needs."""
NEW_WRITES = 8
"""The number of writes that the new cluster acknowledges before the record is replaced."""
LOST = "lost"
"""The name of the version in which the record is deleted."""


@frozen
class Recovery:
    """One way in which a new cluster replaces the first one."""

    begin: Callable[[World], None]
    """Causes the recovery in a healthy cluster of three."""
    needs_backups: bool = False
    agents_without_spares: int = 3
    """With this many agents, the seed finds no machine for a second member."""


@frozen
class Recovered:
    """The result of a recovery."""

    seed_host: str
    cluster_id: str
    versions: Mapping[str, SavedRecord | None]
    """The first saved record of each stage, by name.  None stands for a deleted record."""


def recover(world: World, recovery: Recovery, *, seed_alone: bool) -> Recovered:
    """Start `world`, and run `recovery` until the new cluster has acknowledged some writes."""
    world.start()
    schedule.wait_for_startup(world)
    world.run(WARM_UP_SECONDS)
    first_save = len(world.records.history) - 1
    recovery.begin(world)

    _run_until(world, "the seed starts", lambda: _stage(saved_record(world)) == "seeding")
    seed_host = _seed_host(saved_record(world))
    if seed_alone:
        # A restore frees the old members' machines, and new members would join there at once.
        for host in _reachable_agents(world):
            if host != seed_host:
                world.mesos.power_off(host)
    _run_until(world, "the seed is verified", lambda: _stage(saved_record(world)) == "verified")
    if not seed_alone:
        _run_until(world, "new members join", lambda: schedule.healthy(world))

    cluster_id = saved_record(world).cluster_id
    writes = world.ledger.acknowledged.values()  # a view, which grows as the world runs
    _run_until(
        world,
        "clients write to the new cluster",
        lambda: sum(write.cluster == cluster_id for write in writes) >= NEW_WRITES,
    )
    versions: dict[str, SavedRecord | None] = {LOST: None}
    for saved in world.records.history[first_save:]:
        versions.setdefault(_stage(decode(saved.znode.data)), saved)
    return Recovered(seed_host, cluster_id, versions)


def _stage(record: Record) -> str:
    """Return how far the recovery has come in `record`.  Records of one stage differ in details."""
    if record.recoveries:
        return "verified"
    if record.reseed is not None:
        return record.reseed.stage.value
    if record.restore is not None:
        return record.restore.stage.value
    return "no-quorum" if record.quorum_lost_at else "before"


def _seed_host(record: Record) -> str:
    """Return the machine of the seed, given a record of the stage "seeding"."""
    seed = record.member(record.reseed.seed) if record.reseed else record.members[0]
    assert seed is not None
    return seed.hostname


def _reachable_agents(world: World) -> list[str]:
    scheduler_host = world.scheduler.host.name
    return [agent for agent in world.mesos.agents if world.network.connected(scheduler_host, agent)]


def _run_until(world: World, goal: str, is_reached: Callable[[], bool]) -> None:
    if not world.clock.run_while(lambda: not is_reached(), world.clock.now + STEP_TIMEOUT):
        raise ImpossibleWorld(f"the recovery never gets to the point where {goal}")


def _member_hosts(world: World) -> tuple[str, ...]:
    return tuple(member.hostname for member in saved_record(world).members)


def _power_off_majority(world: World) -> None:
    for host in _member_hosts(world)[:2]:
        world.mesos.power_off(host)


def _cut_off_majority(world: World) -> None:
    """Cut two members off from all but each other and the client, whose writes they still take."""
    majority = _member_hosts(world)[:2]
    others = (name for name in world.network.endpoints if name not in (*majority, CLIENT_ENDPOINT))
    world.network.partition(majority, tuple(others))


def _restore_after_power_loss(world: World) -> None:
    """Turn all members' machines off, declare the members dead, and restore the newest backup."""
    for host in _member_hosts(world):
        world.mesos.power_off(host)
    world.run(UNREACHABLE_SECONDS)
    world.operator.declare_dead()
    world.operator.restore_when_asked()


def _restore_after_data_loss(world: World) -> None:
    lose_data(world, 3)
    world.operator.restore_when_asked()


RECOVERIES: Mapping[str, Recovery] = {
    "record-reseed-off": Recovery(_power_off_majority),
    "record-reseed-cut": Recovery(_cut_off_majority),
    "record-restore-living": Recovery(restore_over_running_cluster, needs_backups=True),
    "record-restore-off": Recovery(
        _restore_after_power_loss, needs_backups=True, agents_without_spares=4
    ),
    "record-restore-wiped": Recovery(_restore_after_data_loss, needs_backups=True),
}
