"""A cluster of one is reseeded whenever its address changes.  Then an earlier record returns."""

import pytest

from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.faults.records import RecordRolledBack
from etcdmesos.simulation.schedule import healthy
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    cluster_with_writes,
    wait_until,
)
from tests.simulation.scenarios.quorum_risks import saved_record

CHANGE_ADDRESS = registered()["AddressesChanged"](pick=0, seconds=1.0)


def change_address_and_write(world: World) -> None:
    generation = saved_record(world).generation
    assert world.inject(CHANGE_ADDRESS)
    wait_until(world, lambda: saved_record(world).generation > generation and healthy(world))
    acknowledged = world.workload.acknowledged
    wait_until(world, lambda: world.workload.acknowledged > acknowledged)


@pytest.mark.parametrize("disks", [{}, VOLUMES], ids=["sandboxes", "volumes"])
@pytest.mark.parametrize(
    ("saves_back", "moves_again"),
    [(back, False) for back in range(1, 11)] + [(back, True) for back in range(2, 10)],
)
def test_no_earlier_record_undoes_a_seed_or_repeats_its_reseed(saves_back, moves_again, disks):
    """The earlier records are from each stage of the second reseed, and from before it.

    If the machine moves again, the seed restarts under a record that expects the replaced data.
    The records that are 1 and 10 saves back await a seed at its address, so no move follows them.
    """
    world, _ = cluster_with_writes(cluster_size=1, **disks)
    change_address_and_write(world)
    change_address_and_write(world)
    writes = set(world.ledger.acknowledged)
    save = len(world.records.history) - 1 - saves_back
    if moves_again:
        assert world.inject(CHANGE_ADDRESS)
    assert world.inject(RecordRolledBack(pick=save, seconds=0.0))
    world.run(150.0)
    assert_ends_healthy(world, writes)
