"""A scheduler that nobody restarts for months holds no more than one that has just taken over."""

from __future__ import annotations

import pickle

from etcdmesos.cluster.observe.tasks import MAX_FORMER_TASKS
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.worst_moments import by_name, durable, healthy, phase, reach


def replaced(world: World, count: int) -> int:
    """Replace so many members, one after the other; how much the scheduler holds then, in bytes."""
    for _ in range(count):
        oldest = durable(world).members[0].name
        by_name(world)[oldest].kill()
        reach(world, lambda gone=oldest: durable(world).member(gone) is None)
        reach(world, lambda: phase(world) == "healthy")
    return len(pickle.dumps(world.scheduler.model))


def test_it_holds_nothing_of_members_that_were_replaced_long_ago() -> None:
    world = healthy(None, agents=5, cluster_size=3)
    few = replaced(world, MAX_FORMER_TASKS + 2)
    assert replaced(world, 12) < 1.2 * few
    assert world.scheduler.process == 1
