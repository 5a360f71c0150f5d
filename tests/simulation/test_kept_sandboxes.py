"""Agents delete a sandbox once its task's end is acknowledged, which therefore has to wait."""

import pytest

from etcdmesos.cluster.state import events as e
from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.simulation.faults.records import RecordLost
from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.lost_records import request_rebuild
from tests.simulation.scenarios.quorum_risks import phase, run_until, saved_record
from tests.simulation.scenarios.returning_data import cluster_with_recent_writes


def cut_power_and_take_cpus(world: World, hosts: tuple[str, ...]) -> None:
    """Reboot the machines, and give all their CPUs to another framework."""
    for host in hosts:
        world.mesos.power_off(host)
        cpus = world.mesos.disks[host].total.scalars["cpus"]
        world.mesos.registry.used_elsewhere[host] = Resources({"cpus": cpus})
    world.run(1.0)
    for host in hosts:
        world.mesos.power_on(host)


def cluster_without_cpus() -> World:
    world = cluster_with_recent_writes(collects_at_once=True, probe_interval=5.0)
    cut_power_and_take_cpus(world, world.mesos.agents)
    world.run(60.0)
    return world


def kept_sandboxes(world: World) -> list[str]:
    """Return the exited tasks whose sandboxes still exist."""
    return sorted(container.executor_id for container in world.executors.finished)


FIRST_TASKS = ["etcd-1-1", "etcd-2-1", "etcd-3-1"]


@pytest.mark.parametrize("trouble", ["none", "scheduler", "master", "record", "launches"])
def test_members_restart_with_their_data_whenever_their_agents_have_room(trouble: str) -> None:
    world = cluster_without_cpus()
    if trouble == "scheduler":
        world.scheduler.kill()
    elif trouble == "master":
        world.mesos.fail_over()
    elif trouble == "record":
        world.inject(RecordLost(pick=0, seconds=0.0))
        request_rebuild(world)
    elif trouble == "launches":
        for host in world.mesos.agents:
            world.mesos.fail_next_launch(host, 4)
    world.run(100.0)  # By now, Mesos repeats the updates only every few minutes.
    assert kept_sandboxes(world) == FIRST_TASKS
    world.mesos.registry.used_elsewhere.clear()
    run_until(world, lambda: phase(world) == "healthy")
    world.run(2.0)
    assert (kept_sandboxes(world), saved_record(world).recoveries) == ([], [])
    settle(world, 60.0)


def test_a_drain_finishes_although_the_sandbox_is_needed() -> None:
    world = cluster_without_cpus()
    world.mesos.drain_agent("agent-1")
    world.run(31.0)
    assert not world.mesos.is_draining("agent-1")
    assert len(kept_sandboxes(world)) == 2


def test_an_uninstall_gives_the_sandboxes_up() -> None:
    world = cluster_without_cpus()
    world.operator.send(e.UninstallAsked, cluster=world.settings.cluster_name)
    world.run(10.0)
    assert kept_sandboxes(world) == []
    assert not world.mesos.master.records.frameworks


def test_a_former_members_sandbox_is_kept_until_its_release() -> None:
    """Two members are declared dead, and return after the reseed without room for a task."""
    world = cluster_with_recent_writes(collects_at_once=True, probe_interval=5.0)
    away = world.mesos.agents[1:]
    for host in away:
        world.mesos.power_off(host)
    world.run(25.0)
    world.operator.declare_dead()
    run_until(world, lambda: bool(saved_record(world).reseeds))
    cut_power_and_take_cpus(world, away)
    world.run(100.0)
    released, kept = saved_record(world).leftovers
    assert kept_sandboxes(world) == sorted([released.task.id, kept.task.id])
    world.operator.send(e.ReleaseAsked, members=(released.name,))
    world.run(1.0)
    assert kept_sandboxes(world) == [kept.task.id]
