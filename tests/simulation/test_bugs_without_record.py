"""The oracles find planted bugs that show only after the record was lost or rolled back."""

from collections.abc import Callable

import pytest
from attrs import evolve

from etcdmesos.simulation.faults.records import RecordLost, RecordRolledBack
from etcdmesos.simulation.invariants import Violation
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.sweep.operations import BACKED_UP, lose_data
from etcdmesos.simulation.world import World
from tests.simulation.planted import registered
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record

Scenario = Callable[[World], None]


def serving_cluster(cores: Cores | None = None) -> World:
    world = World(evolve(BACKED_UP, restore_automatic=False, restore_answered=False), cores)
    world.start()
    run_until(world, lambda: world.workload.acknowledged >= 3)
    return world


def lose_and_rebuild_record(world: World) -> None:
    world.inject(RecordLost(pick=0, seconds=0.0))
    run_until(world, lambda: phase(world) == "healthy")
    world.run(20.0)


def reseed_after_rebuild(world: World) -> None:
    lose_and_rebuild_record(world)
    lose_data(world, 2)
    run_until(world, lambda: bool(saved_record(world).reseeds))


def reseed_after_rollback(world: World) -> None:
    world.inject(RecordRolledBack(pick=len(world.records.history) - 2, seconds=0.0))
    run_until(world, lambda: phase(world) == "healthy")
    lose_data(world, 2)
    run_until(world, lambda: bool(saved_record(world).reseeds))


def restore_after_rebuild(world: World) -> None:
    lose_and_rebuild_record(world)
    lose_data(world, 3)
    world.operator.restore_when_asked()
    run_until(world, lambda: bool(saved_record(world).restores))


def restore_into_new_framework(world: World) -> None:
    lose_data(world, 3)
    run_until(world, lambda: phase(world) == "lost")
    world.run(20.0)
    world.inject(RecordLost(pick=0, seconds=0.0))
    run_until(world, lambda: phase(world) == "healthy")


BUGS = (
    (reseed_after_rebuild, "announces_before_it_is_verified"),
    (reseed_after_rollback, "does_not_tell_of_it"),
    (restore_after_rebuild, "restores_what_nobody_read_back"),
    (restore_into_new_framework, "does_not_tell_what_is_missing"),
)


@pytest.mark.parametrize(("scenario", "name"), BUGS)
def test_oracles_catch_each_deliberate_bug_in_handling_lost_scheduler_state(
    scenario: Scenario, name: str
) -> None:
    """Each scenario loses or rolls back the scheduler's record, and causes a reseed or restore.

    The scheduler has the planted bug `name`, so one of the oracles that the bug lists must fail.
    """
    bug = registered()[name]
    world = serving_cluster(bug.cores())
    with pytest.raises(Violation) as raised:
        scenario(world)
    assert raised.value.oracle in bug.oracles


@pytest.mark.parametrize("scenario", [scenario for scenario, _ in BUGS])
def test_the_cluster_recovers_after_the_scheduler_loses_its_state(
    scenario: Scenario,
) -> None:
    """The real code runs the scenarios that expose the planted bugs.

    Each loses or rolls back the scheduler's record, and causes a reseed or restore.
    """
    world = serving_cluster()
    scenario(world)
    settle(world, 300.0)
    assert phase(world) == "healthy"


def test_no_etcd_keys_are_lost_when_the_scheduler_loses_its_state() -> None:
    world = serving_cluster()
    lose_and_rebuild_record(world)
    # The cluster serves every key whose write was acknowledged.
    assert world.observer.final_state().keys >= world.ledger.acknowledged.keys()
