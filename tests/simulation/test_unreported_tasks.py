"""A new master reports nothing for ten minutes about an agent that has not registered again."""

import pytest

from etcdmesos.cluster.state.record import Step
from etcdmesos.simulation.schedule import healthy, settle
from tests.simulation.scenarios.dead_ends import (
    VOLUMES,
    assert_ends_healthy,
    cluster_with_writes,
    status_text,
    wait_until,
)
from tests.simulation.scenarios.quorum_risks import saved_record


def lose_with_the_master(world, member, how="power"):
    world.mesos.fail_over(down=1.0)
    if how == "power":
        world.mesos.power_off(member.hostname)
    else:
        world.network.isolate(member.hostname)


def is_replaced(world, member):
    return saved_record(world).member(member.name) is None and healthy(world)


@pytest.mark.parametrize("how", ["power", "network"])
@pytest.mark.parametrize("storage", [{}, VOLUMES], ids=["sandbox", "volume"])
def test_an_unreported_member_is_replaced_and_its_data_outlasts_its_return(how, storage):
    world, writes = cluster_with_writes(agents=4, probe_interval=5.0, write_pause=5.0, **storage)
    member = saved_record(world).members[-1]
    disk = world.hosts[member.hostname].disk
    data = {path for path in disk.all_contents() if "/data/" in path}
    assert data
    lose_with_the_master(world, member, how)
    world.run(world.settings.member_timeout)
    assert saved_record(world).member(member.name) is not None
    wait_until(world, lambda: is_replaced(world, member), seconds=60.0)

    if how == "power":
        world.mesos.power_on(member.hostname)
    else:
        world.network.heal_all()
    world.run(120.0)
    assert is_replaced(world, member)
    assert len(world.executors.running) == 3
    assert data <= set(disk.all_contents())
    assert_ends_healthy(world, writes)


def test_no_reseed_begins_if_quorum_is_lost_while_a_member_is_unreported():
    """The oracles check that, and the operator then ends the wait."""
    world, _ = cluster_with_writes(agents=5, probe_interval=5.0, write_pause=5.0)
    _, second, third = saved_record(world).members
    generation = saved_record(world).generation
    lose_with_the_master(world, third)
    wait_until(world, lambda: "has not reported this task" in status_text(world))
    world.mesos.power_off(second.hostname)
    world.run(150.0)
    assert f"report the state of {third.name}-1" in status_text(world)
    assert saved_record(world).generation == generation
    settle(world, 400.0)
    assert healthy(world), status_text(world)


@pytest.mark.parametrize("step", [Step.VOTER, Step.LAUNCHING])
def test_a_member_is_replaced_although_the_master_never_reports_its_gone_agent(step):
    """The member has served, or its task was only launched."""
    world, _ = cluster_with_writes(agents=5, probe_interval=10.0, write_pause=10.0)
    if step is Step.LAUNCHING:
        world.operator.resize(4)
        world.clock.run_while(lambda: saved_record(world).members[-1].step is not step, 100.0)
        world.run(0.1)  # the master accepts the launch
    member = saved_record(world).members[-1]
    assert member.step is step
    lose_with_the_master(world, member)
    world.run(5.0)
    world.mesos.mark_agent_gone(member.hostname)
    wait_until(world, lambda: is_replaced(world, member))
