"""A scheduler's model does not keep growing while it runs for months."""

from __future__ import annotations

import pickle

from etcdmesos.cluster.observe.tasks import MAX_FORMER_TASKS
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.worst_moments import by_name, durable, healthy, phase, reach


def replaced(world: World, count: int) -> int:
    """Replace `count` members in turn, and return the size of the scheduler's model in bytes."""
    for _ in range(count):
        oldest = durable(world).members[0].name
        by_name(world)[oldest].kill()
        reach(world, lambda gone=oldest: durable(world).member(gone) is None)
        reach(world, lambda: phase(world) == "healthy")
    return len(pickle.dumps(world.scheduler.model))


def test_the_model_does_not_grow_with_the_number_of_replaced_members() -> None:
    world = healthy(None, agents=5, cluster_size=3)
    few = replaced(world, MAX_FORMER_TASKS + 2)
    assert replaced(world, 12) < 1.2 * few
    assert world.scheduler.process == 1
