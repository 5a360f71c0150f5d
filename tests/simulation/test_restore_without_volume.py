"""A lost member's reservation takes a restore's room, although its volume no longer exists."""

import pytest
from attrs import evolve

from etcdmesos.cluster.state.events import ReleaseAsked
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults.machines import VolumeDestroyed
from etcdmesos.simulation.swarm import draw_world
from tests.simulation.scenarios.applied_settings import running_cluster
from tests.simulation.scenarios.quorum_risks import phase, run_until


@pytest.mark.parametrize("automatic", [False, True])
def test_the_status_advises_a_release_and_does_not_say_that_the_data_is_back(automatic):
    """The only member's volume is destroyed, but its reservation stays and leaves no room for a
    restore.  The status must advise releasing it, not cancelling the restore as if the data had
    returned."""
    world = running_cluster(
        agents=1,
        size=1,
        volume_size=4096.0,
        one_volume_per_agent=True,
        backup_interval=60.0,
        restore_automatic=automatic,
        reseed_policy="timeout",
    )
    world.run(70.0)
    world.inject(VolumeDestroyed(pick=0, seconds=1.0))
    run_until(world, lambda: phase(world) in ("lost", "restoring"))
    if not automatic:
        world.operator.restore()
    for _ in range(20):
        world.run(5.0)
        status = why(world.scheduler.model, world.scheduler.now)
        assert "run etcd-mesos-ctl restore -cancel" not in status
        assert "etcd-mesos-ctl release etcd-1" in status

    world.operator.send(ReleaseAsked, members=("etcd-1",))
    world.run(60.0)
    assert phase(world) == "healthy"


def test_no_advice_loops_while_the_backup_cannot_be_verified():
    """With this seed's random faults, the advice to cancel a restore once led back to that
    restore."""
    assert not schedule.run(evolve(draw_world(8764273), static_reservations=())).violation
