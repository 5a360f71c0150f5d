"""Scenarios with external members.  Each takes the step functions under test (`cores`)."""

from typing import Any

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    RESEED_DEADLINE,
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def a_cluster_is_adopted(
    cores: Cores | None = None, cluster_size: int = 3, **options: Any
) -> World:
    """Adopt a cluster until one external member is left.

    The operator does not confirm its removal.
    """
    world = healthy_cluster(
        cores, agents=cluster_size + 1, cluster_size=cluster_size, outsiders=cluster_size, **options
    )
    run_until(
        world, lambda: len(external_members(saved_record(world))) == 1 and phase(world) == "healthy"
    )
    world.run(60.0)
    return world


def the_last_external_member_is_down(cores: Cores | None = None) -> World:
    """One of two managed members dies while the external member has no power.

    Until the external member is back, the scheduler cannot know whether it serves, or with which
    peers.
    """
    world = a_cluster_is_adopted(cores)
    [last] = external_members(saved_record(world))
    host = world.hosts[last.host]
    host.power_off()
    world.undo_after(2 * RESEED_DEADLINE, host.power_on)
    next(iter(executors_by_member(world).values())).kill()
    world.run(2 * RESEED_DEADLINE)
    assert saved_record(world).generation == 1
    return world


def a_majority_is_lost_beside_an_external_member(cores: Cores | None = None) -> World:
    """Three of four managed members die while one external member is left.

    The scheduler cannot stop the external member, which could serve with them.  So it waits for the
    operator to stop that member too.
    """
    world = a_cluster_is_adopted(cores, cluster_size=5)
    for executor in list(executors_by_member(world).values())[:3]:
        executor.kill()
    world.run(RESEED_DEADLINE)
    assert saved_record(world).generation == 1
    return world


def a_cluster_is_moved_out(cores: Cores | None = None, **options: Any) -> World:
    """The operator starts an external member to replace each managed member."""
    world = a_cluster_is_adopted(cores, **options)
    assert world.outsiders is not None
    for count in (2, 3):
        world.outsiders.move_out()
        run_until(world, lambda: len(external_members(saved_record(world))) == count)  # noqa: B023
        run_until(world, lambda: len(saved_record(world).members) == 3)
    return world
