"""The simulated executor takes over the data that a reseed has set aside, as the real one does."""

from __future__ import annotations

from etcdmesos.simulation.faults.addresses import AddressesChanged
from etcdmesos.simulation.faults.records import RecordRolledBack
from tests.simulation.scenarios.dead_ends import VOLUMES, cluster_with_writes, wait_until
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
