"""A scheduler's model does not keep growing while it runs for months."""

import pickle

from etcdmesos.cluster.observe.tasks import MAX_FORMER_TASKS
from etcdmesos.simulation.world import World
from tests.simulation.scenarios.quorum_risks import (
    executors_by_member,
    healthy_cluster,
    phase,
    run_until,
    saved_record,
)


def model_size_after_replacements(world: World, count: int) -> int:
    """Replace `count` members in turn, and return the size of the scheduler's model in bytes."""
    for _ in range(count):
        oldest = saved_record(world).members[0].name
        executors_by_member(world)[oldest].kill()
        run_until(world, lambda gone=oldest: saved_record(world).member(gone) is None)
        run_until(world, lambda: phase(world) == "healthy")
    return len(pickle.dumps(world.scheduler.model))


def test_scheduler_memory_does_not_grow_with_the_number_of_replaced_members() -> None:
    """The model remembers up to MAX_FORMER_TASKS exited tasks, so the first replacements fill that
    list.  Twelve more must add less than 20% to the model's pickled size."""
    world = healthy_cluster(None, agents=5, cluster_size=3)
    initial_size = model_size_after_replacements(world, MAX_FORMER_TASKS + 2)
    assert model_size_after_replacements(world, 12) < 1.2 * initial_size
    assert world.scheduler.process == 1  # the scheduler was never restarted
