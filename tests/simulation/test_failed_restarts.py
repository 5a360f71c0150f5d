"""Members have their data on reachable agents, but their ports are taken or their launches fail."""

import pytest

from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import healthy_cluster, run_until, saved_record


def cluster_with_taken_ports(count: int) -> World:
    """Return a cluster of three in which `count` members have failed to restart for several times
    -reseed-timeout."""
    recovery = {"reseed_timeout": 20.0, "backup_interval": 1800.0, "restore_automatic": True}
    recovery["reseed_policy"] = "timeout"
    world = healthy_cluster(
        None, 4, cluster_size=3, keeps_sandboxes=True, probe_interval=5.0, **recovery
    )
    world.run(20.0)
    for executor in world.executors.running[:count]:
        executor.kill()
        agent = world.mesos.agents.index(executor.container.host.name)
        world.inject(registered()["PortTaken"](pick=agent, seconds=1000.0))
    world.run(150.0)
    return world


@pytest.mark.parametrize(("count", "command"), [(2, "reseed"), (3, "restore")])
def test_scheduler_waits_instead_of_reseeding_while_the_members_ports_are_in_use(
    count: int, command: str
) -> None:
    """`count` of three members have failed to restart for several times -reseed-timeout.

    Their data is intact, so the status only offers `command` to the operator.
    """
    world = cluster_with_taken_ports(count)
    assert world.scheduler.model is not None
    status = why(world.scheduler.model, world.scheduler.now)
    assert "cannot listen on" in status
    assert f"accept losing data with etcd-mesos-ctl {command}" in status
    settle(world, 300.0)  # frees the ports
    assert saved_record(world).generation == 1  # no reseed or restore


@pytest.mark.parametrize("count", [2, 3])
def test_the_cluster_is_recreated_if_its_failed_members_hosts_go_down(
    count: int,
) -> None:
    """`count` of three members cannot restart, because their ports are taken.

    Once their machines are off, their data is unreachable, so a reseed or restore starts a new
    generation.
    """
    world = cluster_with_taken_ports(count)
    for member in saved_record(world).members:
        if member.tasks[-1].final_state:  # the member's task has exited
            world.hosts[member.host].power_off()
    run_until(world, lambda: saved_record(world).generation > 1)


def test_the_backoff_from_an_earlier_outage_does_not_cause_a_reseed():
    """All three members fail to restart for 150 s, which raises their restart delays.

    After they recover, two are killed, and must restart before the -reseed-timeout of 20 s.
    """
    world = cluster_with_taken_ports(3)
    settle(world, 300.0)
    for executor in world.executors.running[:2]:
        executor.kill()
    world.run(60.0)
    settle(world, 300.0)
    assert saved_record(world).generation == 1  # no reseed


@pytest.mark.parametrize(("failures", "generation"), [(0, 1), (100, 2)])
def test_a_majority_that_shares_the_survivors_agent_is_replaced_only_if_it_cannot_be_launched(
    failures: int, generation: int
) -> None:
    """Two of three members on one agent are killed, and its next `failures` launches fail.

    The oracles must not take the survivor's executor as proof that the others could run.
    """
    world = healthy_cluster(
        None,
        1,
        cluster_size=3,
        single_instance=False,
        volume_size=512.0,
        reseed_timeout=20.0,
        reseed_policy="timeout",
    )
    world.run(20.0)
    world.mesos.fail_next_launch(world.mesos.agents[0], failures)
    for executor in world.executors.running[:2]:
        executor.kill()
    assert bool(world.observer.copies.census().majority) == (not failures)
    world.run(40.0)
    assert saved_record(world).generation == generation


@pytest.mark.parametrize(("size", "killed", "command"), [(1, 1, "restore"), (3, 2, "reseed")])
def test_intact_data_is_kept_while_the_master_refuses_to_launch_its_members(
    size: int, killed: int, command: str
) -> None:
    """The master answers every restart with TASK_ERROR, for several times -reseed-timeout."""
    recovery = {"reseed_timeout": 20.0, "backup_interval": 1800.0, "restore_automatic": True}
    world = healthy_cluster(
        None, 4, cluster_size=size, keeps_sandboxes=True, probe_interval=5.0, **recovery
    )
    world.run(20.0)
    world.mesos.registry.launches_to_refuse = 1000
    for executor in world.executors.running[:killed]:
        executor.kill()
    world.run(150.0)
    assert world.scheduler.model is not None
    status = why(world.scheduler.model, world.scheduler.now)
    assert "Not authorized" in status
    assert f"accept losing data with etcd-mesos-ctl {command}" in status
    world.mesos.registry.launches_to_refuse = 0
    settle(world, 300.0)
    assert saved_record(world).generation == 1  # no reseed or restore
