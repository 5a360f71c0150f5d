"""On a volume, later tasks find the data that a reseed has set aside."""

from etcdmesos.simulation.faults.addresses import AddressesChanged
from etcdmesos.simulation.faults.records import RecordLostInPowerCut, RecordRolledBack
from etcdmesos.simulation.schedule import healthy
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    cluster_with_writes,
    served_keys,
    wait_until,
)
from tests.simulation.scenarios.lost_records import request_rebuild
from tests.simulation.scenarios.quorum_risks import saved_record


def test_a_record_from_before_a_reseed_moves_the_newer_data_aside_on_its_volume():
    """Nothing shows that the record is outdated, because the new cluster has stopped."""
    world, _ = cluster_with_writes(cluster_size=1, **VOLUMES)
    host = world.hosts[saved_record(world).members[0].hostname]
    assert world.inject(AddressesChanged(pick=0, seconds=1.0))
    wait_until(world, lambda: saved_record(world).members[0].has_moved)
    world.run(5.0)
    save = len(world.records.history) - 1
    wait_until(world, lambda: saved_record(world).generation == 2)
    assert world.inject(AddressesChanged(pick=1, seconds=1.0))
    assert world.inject(RecordRolledBack(pick=save, seconds=0.0))
    wait_until(world, lambda: any(path.endswith("/aside/failed-2") for path in host.disk.paths))


def test_a_reseed_that_repeats_a_lost_generation_keeps_the_newer_data():
    """Twice, a power cut loses the record and all tasks, and a new address then forces a reseed.

    Both reseeds get the same generation, so the first one's folder in `aside/` is in the way.
    """
    world, _ = cluster_with_writes(cluster_size=1, **VOLUMES)
    for pick in range(2):
        assert world.inject(RecordLostInPowerCut(pick=15, seconds=10.0))
        world.run(20.0)
        request_rebuild(world)
        wait_until(world, lambda: healthy(world))
        assert saved_record(world).generation == 200
        assert world.inject(AddressesChanged(pick=pick, seconds=1.0))
        wait_until(world, lambda: saved_record(world).reseeds)
        world.run(30.0)
    assert saved_record(world).generation > 201
    assert served_keys(world) >= world.ledger.acknowledged.keys()
