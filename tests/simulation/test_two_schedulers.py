"""Tests of failovers and uninstalls in a world with an active and a standby scheduler."""

import pytest

from etcdmesos.simulation.faults.base import Fault
from etcdmesos.simulation.faults.masters import MasterFailsOver
from etcdmesos.simulation.faults.schedulers import (
    SchedulerCutFromZooKeeper,
    SchedulerKilled,
    SchedulerStoodStill,
    SessionExpires,
)
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import settle, uninstall
from etcdmesos.simulation.world import World

SESSION_SECONDS = 4.0
TAKEOVER_SECONDS = 1.5 * SESSION_SECONDS + 2.0
"""Seconds for ZooKeeper's periodic check to expire a session, and for the standby to take over."""


def healthy_world() -> World:
    world = World(Options(seed=1, session_timeout=SESSION_SECONDS))
    world.start()
    world.run(20.0)
    model = world.scheduler.model
    assert model is not None
    assert model.phase == "healthy"
    return world


@pytest.mark.parametrize(
    "fault",
    [
        SchedulerKilled(),
        SchedulerStoodStill(seconds=30.0),
        SchedulerCutFromZooKeeper(pick=1, seconds=60.0),
        SessionExpires(),
    ],
    ids=lambda fault: fault.name,
)
def test_the_standby_takes_over_and_no_executor_is_restarted(fault: Fault) -> None:
    world = healthy_world()
    before, running = world.scheduler, world.mesos.executors()
    epoch = before.epoch
    world.inject(fault)
    world.run(TAKEOVER_SECONDS)
    after = world.scheduler.model
    assert world.scheduler is not before
    assert after is not None
    assert (after.phase, after.leadership.epoch) == ("healthy", epoch + 1)
    settle(world)
    assert world.mesos.executors() == running


def test_a_scheduler_that_was_replaced_while_cut_off_exits_and_changes_nothing() -> None:
    """The schedulers run without an election.

    The second replaces a member while the first is cut off.
    """
    world = World(Options(seed=1, agents=5, elected=False))
    world.start()
    world.run(20.0)
    first, second = world.schedulers
    world.network.isolate(first.host.name)
    first.supervised, second.supervised = False, True  # only the second is restarted if it exits
    second.start()
    world.run(10.0)
    world.executors.running[0].kill()
    world.run(60.0)
    world.network.heal_all()
    world.run(120.0)
    assert not first.running
    model = second.model
    assert model is not None
    # Only one member, etcd-4, was ever added.
    assert (model.phase, model.record.next_member) == ("healthy", 5)
    settle(world)


def test_an_uninstall_leaves_no_executor_or_etcd_and_restarted_schedulers_start_none() -> None:
    world = healthy_world()
    uninstall(world)
    world.restart_schedulers()
    world.run(120.0)
    assert world.scheduler.model.framework_uninstalled
    assert world.mesos.executors() == ()
    assert not world.etcd.processes


@pytest.mark.parametrize("fault", [SchedulerKilled(), MasterFailsOver()], ids=lambda f: f.name)
def test_a_healthy_cluster_is_offered_nothing_after_a_failover(fault: Fault) -> None:
    """A healthy cluster needs no resources, so the scheduler must suppress offers when it
    resubscribes."""
    world = healthy_world()
    assert world.mesos.master is not None
    (framework,) = world.mesos.master.records.frameworks.values()
    framework.offer_count = 0
    world.inject(fault)
    world.run(60.0)
    (framework,) = world.mesos.master.records.frameworks.values()
    assert (framework.connected, framework.offer_count) == (True, 0)
