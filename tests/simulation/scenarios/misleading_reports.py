"""Scenarios in which Mesos or a machine reports something misleading, or nothing at all.

Each takes the step functions under test (`cores`), and returns its world before the faults heal.
"""

from etcdmesos.simulation.faults.masters import MachineScheduledSilently, SchedulePostedAgain
from etcdmesos.simulation.faults.operations import MachineScheduled
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import executors_by_member, healthy_cluster

SCHEDULE_READ_SECONDS = 65.0
"""Seconds within which the maintenance schedule is read."""


def a_schedule_is_posted_again(cores: Cores | None = None) -> World:
    """The maintenance schedule is posted again while a member waits for room for its
    replacement."""
    world = healthy_cluster(cores, agents=5)
    world.inject(MachineScheduled(pick=0, seconds=SCHEDULE_READ_SECONDS))
    world.run(SCHEDULE_READ_SECONDS)
    world.inject(SchedulePostedAgain(pick=1))
    world.run(SCHEDULE_READ_SECONDS)
    return world


def maintenance_without_an_inverse_offer(cores: Cores | None = None) -> World:
    """A member's machine is scheduled for maintenance, but Mesos sends no inverse offer."""
    world = healthy_cluster(cores, agents=6)
    world.inject(MachineScheduledSilently(pick=0, seconds=SCHEDULE_READ_SECONDS))
    world.run(2 * SCHEDULE_READ_SECONDS)
    return world


def a_namesake_is_hidden(cores: Cores | None = None) -> World:
    """At the bootstrap, the master's ACLs hide another framework of the same name."""
    options = Options(seed=1, agents=6, elected=False, neighbour=True, frameworks_hidden=True)
    world = World(options, cores)
    world.start()
    world.run(30.0)
    return world


def a_machine_vanishes(cores: Cores | None = None) -> World:
    """A member's machine loses power, and Mesos does not report that yet."""
    world = healthy_cluster(cores, agents=6)
    world.mesos.power_off(executors_by_member(world)["etcd-1"].container.host.name)
    world.run(30.0)
    return world


def authentication_is_enabled_with_tls(cores: Cores | None = None) -> World:
    """etcd's authentication is enabled in a cluster that uses TLS, and stays enabled."""
    world = healthy_cluster(cores, agents=4, cluster_size=3, tls=True, etcd_user=True)
    world.operator.set_auth_enabled(True)
    world.run(10.0)
    return world


def a_member_with_a_certificate_is_lost(cores: Cores | None = None) -> World:
    """A member dies while authentication is enabled, and its replacement needs a certificate."""
    world = healthy_cluster(cores, agents=4, cluster_size=3, tls=True, etcd_user=True)
    world.operator.set_auth_enabled(True)
    world.run(10.0)
    executors_by_member(world)["etcd-1"].kill()
    world.run(100.0)
    return world
