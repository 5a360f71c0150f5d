"""The data that a reseed left behind is found and kept, however its members return."""

from collections.abc import Callable
from typing import Any

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import phase, saved_record
from tests.simulation.scenarios.returning_members import AHEAD, a_partition_heals, the_power_returns

BACKUPS = {"backup_interval": 1800.0}
VOLUMES = {"volume_size": 4096.0}
WORLDS = {
    "sandboxes": {},
    "volumes": VOLUMES,
    "tls": {"tls": True, **BACKUPS},
    "no room": {"one_volume_per_agent": True, **VOLUMES, **BACKUPS},
}


@pytest.mark.parametrize("options", WORLDS.values(), ids=WORLDS)
@pytest.mark.parametrize("scenario", [a_partition_heals, the_power_returns])
def test_writes_lost_in_a_reseed_are_preserved_in_the_former_members_data(
    scenario: Callable[..., World], options: dict[str, Any]
) -> None:
    """A lagging member is reseeded while the two members in AHEAD are away, and then they return.

    The record keeps their data as `leftovers`.
    """
    world = scenario(**options)
    settle(world, 300.0)
    ledger, leftovers = world.ledger, saved_record(world).leftovers
    lost = [
        write.revision
        for write in ledger.acknowledged.values()
        if ledger.data.was_lost_in_recovery(write)
    ]
    assert phase(world) == "healthy"
    assert tuple(leftover.name for leftover in leftovers) == AHEAD
    # Every lost write is after the revision of the reseed, and within the leftovers' data.
    assert min(leftover.shared_revision for leftover in leftovers) < min(lost)
    assert max(leftover.revision for leftover in leftovers) >= max(lost)
    # The data is uploaded if there are backups, and its volume is freed only if room is short.
    assert all(bool(leftover.backup) is ("backup_interval" in options) for leftover in leftovers)
    assert all(leftover.released is ("one_volume_per_agent" in options) for leftover in leftovers)
