"""A new master never reports on an agent that was marked gone before it registered again."""

from __future__ import annotations

import pytest

from etcdmesos.cluster.state.record import Step
from etcdmesos.simulation.schedule import healthy, settle
from tests.simulation.scenarios.dead_ends import cluster_with_writes, status_text, wait_until
from tests.simulation.scenarios.quorum_risks import saved_record


@pytest.mark.parametrize("step", [Step.VOTER, Step.LAUNCHING])
def test_the_operator_ends_the_wait_by_declaring_the_member_dead(step):
    """The member has served, or its task was only launched."""
    world, _ = cluster_with_writes(agents=5, probe_interval=10.0, write_pause=10.0)
    if step is Step.LAUNCHING:
        world.operator.resize(4)
        world.clock.run_while(lambda: saved_record(world).members[-1].step is not step, 100.0)
        world.run(0.1)  # the master accepts the launch
    member = saved_record(world).members[-1]
    assert member.step is step
    world.mesos.fail_over(down=1.0)
    world.mesos.power_off(member.hostname)
    world.run(5.0)
    world.mesos.mark_agent_gone(member.hostname)
    wait_until(world, lambda: f"report the state of {member.name}-1" in status_text(world))
    settle(world, 400.0)
    assert healthy(world), status_text(world)
    assert saved_record(world).member(member.name) is None
