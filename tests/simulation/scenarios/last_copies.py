"""Scenarios in which the cluster is down, and only a few copies of its data are left."""

from etcdmesos.simulation.faults.dead_ends import (
    GC_DELAY_SECONDS,
    AgentsGetNewIds,
    ReseededMemberDies,
)
from etcdmesos.simulation.sweep.operations import lose_data
from tests.simulation.scenarios.quorum_risks import run_until
from tests.simulation.scenarios.returning_data import VOLUMES, cluster_with_recent_writes


def only_former_members_are_left(cores=None):
    """The reseeded member's machine is destroyed before the former members' volumes return."""
    world = cluster_with_recent_writes(cores, reseed_policy="timeout", **VOLUMES)
    world.inject(ReseededMemberDies(seconds=20.0))
    run_until(world, lambda: not world.executors.running)
    world.run(30.0)
    return world


def a_reseed_needs_the_operator(cores=None):
    """Two of three members lose their data, and -auto-reseed=false is set."""
    world = cluster_with_recent_writes(cores, auto_reseed=False)
    lose_data(world, 2)
    world.run(30.0)
    return world


def mesos_deletes_the_sandboxes_of_former_agents(cores=None):
    """The only member's agent gets a new ID, and nothing else fails."""
    world = cluster_with_recent_writes(cores, size=1)
    world.inject(AgentsGetNewIds(pick=0, seconds=0.0))
    world.heal()
    world.run(GC_DELAY_SECONDS + 1.0)
    return world
