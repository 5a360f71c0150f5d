"""After a master failover all agents register again, so a new volume has to wait for one."""

import pytest

from etcdmesos.simulation.schedule import healthy
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    cluster_with_writes,
    wait_until,
)
from tests.simulation.scenarios.quorum_risks import saved_record


@pytest.mark.parametrize("election_seconds", [5.0, 40.0])
def test_three_members_serve_within_three_minutes_of_losing_a_machine_and_the_master(
    election_seconds,
):
    world, writes = cluster_with_writes(agents=4, probe_interval=5.0, write_pause=5.0, **VOLUMES)
    lost = saved_record(world).members[-1]
    world.mesos.fail_over(down=election_seconds)
    world.mesos.power_off(lost.hostname)

    def is_repaired():
        return saved_record(world).member(lost.name) is None and healthy(world)

    wait_until(world, is_repaired, seconds=180.0)
    assert len(saved_record(world).members) == 3
    world.mesos.power_on(lost.hostname)
    assert_ends_healthy(world, writes)
