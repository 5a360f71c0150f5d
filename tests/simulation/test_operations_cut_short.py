"""Repairs and operator requests finish, at whichever save the scheduler is killed."""

from collections.abc import Callable
from typing import Any

import pytest
from attrs import frozen

from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation.faults.operations import REDUCED_CPUS, MachineScheduled
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    cpus,
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
    start_a_rollout,
    undo_a_rollout,
)

FOREVER = 1e6
"""A number of seconds that outlasts any test."""


def cluster_of_three() -> World:
    """Return a healthy cluster of three on five agents, with one scheduler at a time."""
    return healthy_cluster(None, agents=5, cluster_size=3, keeps_sandboxes=True)


def drain_first_members_agent(world: World) -> None:
    world.mesos.drain_agent(executors_by_member(world)["etcd-1"].container.host.name)


def freeze_first_member(world: World) -> None:
    """Freeze the process of etcd-1, which Mesos does not notice."""
    etcd = executors_by_member(world)["etcd-1"].etcd
    assert etcd is not None
    etcd.pause()


def first_member_stopped(world: World) -> bool:
    return "etcd-1" not in executors_by_member(world)


def first_member_replaced(world: World) -> bool:
    names = [member.name for member in saved_record(world).members]
    return len(names) == 3 and "etcd-1" not in names


def pause_has_ended(world: World) -> bool:
    """A pause that expires while no scheduler runs stays in the record, without effect."""
    pause = saved_record(world).pause
    restarted = world.scheduler.process > 1
    return pause is None or (restarted and pause.until <= UNIX_START + world.clock.now)


def _has_membership_change(record: Record) -> bool:
    return record.change is not None


def _first_member_restarted(record: Record) -> bool:
    return record.members[0].tasks[-1].id == "etcd-1-2"


@frozen
class Operation:
    """A request or failure: how to start it, and how to tell that it has been handled."""

    begin: Callable[[World], None]
    recorded: Callable[[Record], Any]
    """Tells whether the record has the operation.  Only then is a request reported as accepted."""
    done: Callable[[World], bool]


def _has_marked_member(record: Record) -> bool:
    return any(member.replace_reason or member.restart_reason for member in record.members)


OPERATIONS = {
    "ended member": Operation(
        lambda world: executors_by_member(world)["etcd-1"].kill(),
        _first_member_restarted,
        lambda world: _first_member_restarted(saved_record(world)),
    ),
    "silent member": Operation(freeze_first_member, _has_membership_change, first_member_replaced),
    "more members": Operation(
        lambda world: world.operator.resize(5),
        lambda record: record.target_size == 5,
        lambda world: len(saved_record(world).members) == 5,
    ),
    "fewer members": Operation(
        lambda world: world.operator.resize(1),
        lambda record: record.target_size == 1,
        lambda world: len(saved_record(world).members) == 1,
    ),
    "replace": Operation(
        lambda world: world.operator.replace(0), _has_marked_member, first_member_stopped
    ),
    "restart": Operation(
        lambda world: world.operator.restart(0),
        _has_marked_member,
        lambda world: _first_member_restarted(saved_record(world)),
    ),
    "rollout": Operation(
        start_a_rollout,
        lambda record: record.rollout,
        lambda world: cpus(world) == [REDUCED_CPUS] * 3,
    ),
    "undone rollout": Operation(
        undo_a_rollout,
        lambda record: record.rollout.undone,
        lambda world: (
            cpus(world) == [1.0] * 3 and saved_record(world).rollout.stop_reason == UNDONE
        ),
    ),
    "pause": Operation(
        lambda world: world.operator.pause(30),
        lambda record: record.pause,
        pause_has_ended,
    ),
    "drained agent": Operation(drain_first_members_agent, _has_marked_member, first_member_stopped),
    "maintenance": Operation(
        lambda world: world.inject(MachineScheduled(pick=0, seconds=FOREVER)),
        _has_marked_member,
        first_member_stopped,
    ),
}


SLOW = ("more members", "rollout", "undone rollout", "drained agent", "maintenance")


@pytest.mark.parametrize(
    "name", [pytest.param(n, marks=pytest.mark.long if n in SLOW else ()) for n in OPERATIONS]
)
def test_an_operation_finishes_if_the_scheduler_is_killed_at_any_save(name: str) -> None:
    """The scheduler is killed right before each save (None), and in another run right after it
    (0.0).  `_run_with_crash` asserts that the operation finishes without a reseed, and returns
    False once the operation has fewer saves than `save`."""
    save = 1
    while all([_run_with_crash(name, save, None), _run_with_crash(name, save, 0.0)]):
        save += 1
    assert save > 1


def _run_with_crash(name: str, save: int, seconds: float | None) -> bool:
    """Run and check the operation with a crash at save number `save`.

    Return whether the scheduler reached that save.
    """
    operation, world = OPERATIONS[name], cluster_of_three()
    operation.begin(world)
    run_until(world, lambda: operation.recorded(saved_record(world)))
    process = world.scheduler.process
    world.scheduler.crash_at_save(save, seconds)
    run_until(world, lambda: operation.done(world) and phase(world) == "healthy")
    killed = world.scheduler.process != process
    settle(world)
    assert operation.done(world)
    assert saved_record(world).generation == 1
    return killed
