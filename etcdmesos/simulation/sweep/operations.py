"""The operations that the sweep interrupts: their options, how they start, and when they finish."""

from collections.abc import Callable, Mapping

from attrs import evolve, frozen

from etcdmesos.backups.moment import Moment
from etcdmesos.cluster.state.record import Record, Step
from etcdmesos.simulation.faults.change_log import OperatorCloses
from etcdmesos.simulation.faults.operations import MembersRolledOn
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
lazy from etcdmesos.simulation.world import World

PLAIN = Options(
    seed=1,
    elected=False,
    agents=4,
    keeps_sandboxes=True,
    static_clients=True,
    probe_interval=5.0,
    ping_timeout=5.0,
    session_timeout=20.0,
    write_pause=4.0,
    reseed_timeout=40.0,
)
"""Short timeouts and few probes make a case cheap."""
BACKED_UP = evolve(PLAIN, backup_interval=1800.0, restore_automatic=True, restore_answered=True)
LOGGED = evolve(BACKED_UP, change_log_interval=10.0)
ON_VOLUMES = evolve(BACKED_UP, agents=3, volume_size=4096.0, one_volume_per_agent=True)


@frozen
class Operation:
    """What an operator requests, or what the scheduler does after a failure."""

    options: Options
    begin: Callable[[World], object] | None
    """Starts the operation once the cluster has taken writes.

    If None, it starts with the world.
    """
    done: Callable[[World, Record], object]
    """Returns whether the operation has finished, given the saved record."""
    repeats: bool = False
    """Whether its last steps repeat for each member.  The sweep stops after the first one."""


def lose_data(world: World, count: int) -> None:
    """Delete the data of `count` members, and kill their containers."""
    for executor in world.executors.running[:count]:
        _wipe_and_kill(executor)


def _wipe_and_kill(executor: ExecutorHost) -> None:
    assert executor.etcd is not None
    executor.container.host.disk.delete(executor.etcd.options.data_directory)
    executor.kill()


def lose_all_but_one_that_lags(world: World) -> None:
    """Make one follower miss some writes, and then destroy the other members' data."""
    members = [member for member in world.executors.running if member.etcd is not None]
    lagging = next(
        member for member in members if member.etcd and member.etcd.raft.leadership is None
    )
    others = [member for member in members if member is not lagging]
    for other in others:
        world.network.cut(lagging.container.host.name, other.container.host.name)
    target_writes = world.workload.acknowledged + 3
    world.clock.run_while(
        lambda: world.workload.acknowledged < target_writes, world.clock.now + 60.0
    )
    world.run(1.0)
    for other in others:
        _wipe_and_kill(other)
    world.network.heal_all()


def _restore_at(world: World) -> None:
    """Roll the running cluster back to a recent time that the change log covers."""
    world.run(2 * LOGGED.change_log_interval)
    at = Moment(time=UNIX_START + world.clock.now - 1.5 * LOGGED.change_log_interval)
    world.operator.restore(over_living=True, at=at)


def restore_over_running_cluster(world: World) -> None:
    """Restore the newest backup over the running cluster."""
    world.operator.restore(world.operator.restorable_backups()[-1].name, over_living=True)


def _move_out(world: World) -> None:
    """Finish the adoption of the external cluster, and then start to move out again."""
    assert world.outsiders is not None
    world.outsiders.move_in()
    world.clock.run_while(lambda: saved_record(world).move is not None, world.clock.now + 600.0)
    world.outsiders.move_out()


def saved_record(world: World) -> Record:
    assert world.ledger.saved_record is not None
    return world.ledger.saved_record


def _has_second_voter(_world: World, record: Record) -> bool:
    """Return whether a reseeded or restored cluster has gained its second voter."""
    voters = sum(member.step is Step.VOTER for member in record.members)
    return bool(record.reseeds or record.restores) and voters > 1


def _count_external(record: Record) -> int:
    return sum(member.is_external for member in record.members)


def _is_rollout_finished(_world: World, record: Record) -> bool:
    """Return whether the rollout is over, and no member still runs its first task."""
    return not record.rollout and all(m.tasks[-1].id != f"{m.name}-1" for m in record.members)


def _defragmented(world: World, _record: Record) -> bool:
    model = world.scheduler.model
    return model is not None and model.defrag is not None and not model.defrag.in_progress


def _reopened(world: World, record: Record) -> bool:
    """Return whether the cluster was made read-only for a move, and accepts writes again."""
    return "closed" in world.ledger.phases and record.closure is None


def _has_second_backup(world: World, record: Record) -> bool:
    """Return whether the current cluster has a second backup, besides its initial one."""
    backups = world.operator.restorable_backups()
    return sum(backup.cluster_id == record.cluster_id for backup in backups) > 1


OPERATIONS: Mapping[str, Operation] = {
    "bootstrap": Operation(PLAIN, None, lambda _, record: record.served),
    "replace": Operation(
        PLAIN, lambda world: world.operator.replace(0), lambda _, r: r.member("etcd-1") is None
    ),
    "restart": Operation(
        PLAIN,
        lambda world: world.operator.restart(0),
        lambda _, r: r.member_of_task("etcd-1-1") is None,
    ),
    "grow": Operation(
        PLAIN, lambda world: world.operator.resize(4), lambda _, r: len(r.members) == 4
    ),
    "shrink": Operation(
        PLAIN, lambda world: world.operator.resize(1), lambda _, r: len(r.members) == 1
    ),
    "rollout": Operation(PLAIN, MembersRolledOn(pick=0, seconds=0.0).inject, _is_rollout_finished),
    "defrag": Operation(PLAIN, lambda world: world.operator.defragment(), _defragmented),
    "backup": Operation(BACKED_UP, lambda world: world.operator.back_up(), _has_second_backup),
    "pause": Operation(PLAIN, lambda world: world.operator.pause(10), lambda _, r: not r.pause),
    "reseed": Operation(
        BACKED_UP, lambda world: lose_data(world, 2), _has_second_voter, repeats=True
    ),
    "restore": Operation(
        evolve(ON_VOLUMES, agents=6),
        lambda world: lose_data(world, 3),
        _has_second_voter,
        repeats=True,
    ),
    "restore-over-living": Operation(
        BACKED_UP, restore_over_running_cluster, _has_second_voter, repeats=True
    ),
    "restore-from": Operation(
        evolve(BACKED_UP, restore_from=True), None, _has_second_voter, repeats=True
    ),
    "reseed-with-log": Operation(
        LOGGED, lose_all_but_one_that_lags, _has_second_voter, repeats=True
    ),
    "restore-with-log": Operation(
        LOGGED, lambda world: lose_data(world, 3), _has_second_voter, repeats=True
    ),
    "restore-at": Operation(LOGGED, _restore_at, _has_second_voter, repeats=True),
    "close": Operation(LOGGED, OperatorCloses(pick=0, seconds=0.0).inject, _reopened),
    "adopt": Operation(
        evolve(PLAIN, outsiders=3), None, lambda _, r: _count_external(r) == 2, repeats=True
    ),
    "move-out": Operation(
        evolve(PLAIN, outsiders=3),
        _move_out,
        lambda _, r: _count_external(r) and len(r.members) == 3,
    ),
    "rebuild": Operation(BACKED_UP, RecordLost(pick=0, seconds=0.0).inject, lambda _, r: r.members),
}
