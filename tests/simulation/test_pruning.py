"""A scheduler that runs for a long time does not collect observations of former members."""

from etcdmesos.cluster.state.events import ReplaceAsked
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.world import World


def test_replaced_members_and_their_tasks_are_forgotten():
    """etcd-4 and etcd-5 replace etcd-1 and etcd-2.

    The views are the scheduler's observations, by member name and by task ID.
    """
    world = World(Options(seed=1))
    world.start()
    world.run(30.0)
    for number in 1, 2:
        world.scheduler.post(ReplaceAsked(number=number, member=f"etcd-{number}"))
        world.run(60.0)
    model = world.scheduler.model
    assert model.member_views.keys() == {"etcd-3", "etcd-4", "etcd-5"}
    assert model.task_views.keys() == {"etcd-3-1", "etcd-4-1", "etcd-5-1"}
