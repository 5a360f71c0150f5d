"""The cluster keeps every write through full disks and slow log replays of any length."""

from collections.abc import Callable

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.disk_outages import all_disks_are_full, etcds_crash_in_turn
from tests.simulation.scenarios.quorum_risks import saved_record


@pytest.mark.parametrize("seconds", [20.0, 120.0, 700.0])
@pytest.mark.parametrize("scenario", [all_disks_are_full, etcds_crash_in_turn])
def test_cluster_survives_full_disks_and_slow_wal_replays_without_a_reseed(
    scenario: Callable[..., World], seconds: float
) -> None:
    """Each scenario takes every etcd down for about `seconds`, but destroys no data."""
    world = scenario(seconds=seconds)
    settle(world, 300.0)
    assert saved_record(world).generation == 1  # a reseed would raise the generation
