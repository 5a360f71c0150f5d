"""The real controller and executors survive a bootstrap and small failures in virtual time."""

import pytest

from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
from tests.simulation.simulated.mesos.minimal_world import healthy_world


@pytest.mark.parametrize("seed", range(5))
def test_a_cluster_of_three_becomes_healthy_on_three_hosts(seed: int) -> None:
    world = healthy_world(seed)
    assert len({process.host.name for process in world.etcd.processes}) == 3
    world.etcd.check()


def test_an_etcd_that_was_killed_is_started_again_in_place() -> None:
    world = healthy_world(1)
    task = world.scheduler.model.record.members[0].tasks[0].id
    executor = world.executors.find_by_task(task)
    assert executor is not None
    first = executor.etcd
    first.kill()
    world.run(30.0)
    assert executor.etcd is not None
    assert executor.etcd is not first
    assert world.phase == "healthy"
    # The member still has its original task.
    assert [m.tasks[0].id for m in world.scheduler.model.record.members].count(task) == 1


def test_killing_an_executor_stops_its_etcd_and_keeps_its_data() -> None:
    world = healthy_world(2)
    member = world.scheduler.model.record.members[0]
    executor = world.executors.find_by_task(member.tasks[0].id)
    assert executor is not None
    executor.kill()
    world.run(0.2)  # the member soon restarts with that data
    assert len(world.etcd.processes) == 2
    assert world.phase == "degraded"
    host, path = executor.container.host, f"{executor.container.sandbox}/data/{member.name}"
    kept = host.disk.read(path)
    assert isinstance(kept, DataDirectory)
    assert not kept.empty
    world.executors.delete_finished_sandboxes(host)
    assert host.disk.read(path) is kept  # the task's end is not acknowledged yet


def test_the_cluster_is_healthy_again_after_a_master_failover() -> None:
    world = healthy_world(3)
    world.mesos.fail_over(down=5.0, agents_after=10.0)
    assert world.run_until_phase("recovering", within=1.0)
    assert world.run_until_phase("healthy", within=60.0), world.phase
    assert len(world.etcd.processes) == 3


def test_a_new_scheduler_takes_the_cluster_over() -> None:
    world = healthy_world(4)
    world.scheduler.kill()
    world.run(3.0)
    world.start_scheduler()
    assert world.run_until_phase("healthy", within=60.0), world.phase
    assert len(world.etcd.processes) == 3
    assert world.scheduler.model.record.epoch == 2  # each takeover raises the epoch by one


def test_the_cluster_is_healthy_after_all_agent_daemons_restart() -> None:
    world = healthy_world(5)
    for agent in world.mesos.agents:
        world.mesos.restart_agent(agent, down=1.0)
    world.run(60.0)
    assert world.phase == "healthy"
    assert len(world.etcd.processes) == 3
