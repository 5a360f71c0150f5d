"""Mesos has lost every member's task, and the restarts on the machines' new agents keep failing."""

from etcdmesos.simulation.faults.addresses import AddressesChanged
from tests.simulation.scenarios.dead_ends import cluster_with_writes, status_text, wait_until

ALL_WITH_NEW_IDS = 1
"""The `pick` with which every machine returns as a new agent."""


def test_endless_retries_do_not_hide_the_advice_to_declare_the_members_dead():
    """The machines return with new addresses, and without their sandboxes.

    That does not prove that the data is gone, so the scheduler keeps looking for it.
    """
    world, _ = cluster_with_writes(keeps_sandboxes=False, probe_interval=10.0, write_pause=10.0)
    assert world.inject(AddressesChanged(pick=ALL_WITH_NEW_IDS, seconds=5.0))
    wait_until(world, lambda: "restarted etcd-1" in status_text(world))
    world.run(60.0)
    launched = world.scheduler.model.counters.launched
    for _ in range(600):
        world.run(0.25)
        assert "declare-dead etcd-1 etcd-2 etcd-3" in status_text(world)
    assert world.scheduler.model.counters.launched > launched
