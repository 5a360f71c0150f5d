"""A large or busy cluster without a fault keeps its clients, its members and its leader."""

import pytest

from etcdmesos.simulation.schedule import settle
from etcdmesos.simulation.simulated.proxy.heavy_reader import HeavyReader
from tests.simulation.scenarios.corruption import cluster_with_comparisons, damage
from tests.simulation.scenarios.large_clusters import (
    a_large_database_is_compared,
    fault_free_cluster,
)
from tests.simulation.scenarios.quorum_risks import run_until, saved_record
from tests.simulation.scenarios.slow_members import leader


def test_comparing_a_large_database_disrupts_no_client() -> None:
    """The members hash 8 million keys, which blocks each for 8 s.

    An oracle raises if the proxy disconnects a client, or the scheduler moves the leader or removes
    a member.
    """
    world = a_large_database_is_compared()
    assert world.scheduler.model.comparison.last_result.agreeing


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_a_heavy_reader_stays_on_one_follower(leads: bool) -> None:
    """A heavy reader makes the member that the proxy uses answer 1 to 3 s late.

    The proxy moves it off the leader once, and then leaves it on that follower.
    """
    world = fault_free_cluster()
    world.run(10.0)
    busy = world.proxy.connected_member()
    other = next(process for process in world.etcd.processes if process is not busy)
    # Make the proxy's member the leader if `leads` is true, and otherwise a follower.
    if leads != (busy is leader(world)):
        leader(world).raft.leadership.transfer_to((busy if leads else other).member_id)
    world.run(5.0)
    HeavyReader(world, world.proxy)
    world.run(10.0)
    follower = world.proxy.connected_member()
    assert follower is not leader(world)
    assert leads or follower is busy
    for _ in range(12):
        world.run(10.0)
        assert world.proxy.connected_member() is follower
        assert world.scheduler.model.phase == "healthy"
    assert leads == (busy is leader(world))  # the leadership has not moved


def test_the_load_follows_a_heavy_reader_to_another_member() -> None:
    """The proxy's client slows down the member that it uses, which shows as `load_delay`."""
    world = fault_free_cluster(heavy_reader=True)
    world.observer.harm.sees_all_faults = False  # the oracles must excuse the kill below
    world.run(10.0)
    first = world.proxy.connected_member()
    first.kill()
    world.run(10.0)
    busy = [process for process in (first, *world.etcd.processes) if process.server.load_delay]
    assert busy == [world.proxy.connected_member()]


def test_a_new_scheduler_waits_for_the_answers_of_busy_members() -> None:
    """Every member answers 2.5 s late.  A new scheduler must still find the cluster writable."""
    world = fault_free_cluster()
    world.observer.harm.sees_all_faults = False  # this test breaks things without `inject`
    for process in world.etcd.processes:
        process.server.load_delay = 2.5
    world.restart_schedulers()
    world.run(40.0)
    assert world.scheduler.model.availability.writable


def test_a_run_waits_for_the_next_comparison_of_a_large_database() -> None:
    """Hashing takes 3 s, so the next comparison is six intervals away, beyond the time limit."""
    world = cluster_with_comparisons(None, database_keys=3_000_000, compare_interval=20.0)
    run_until(world, lambda: bool(world.scheduler.model.comparison.last_result.agreeing))
    follower = next(process for process in world.etcd.processes if process is not leader(world))
    damage(follower)
    settle(world, within=30.0)
    assert saved_record(world).member(follower.options.name) is None
