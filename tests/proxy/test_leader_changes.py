"""When the proxy fails and holds requests around a leader change."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy.model import ClusterFound, ClusterNotFound
from etcdmesos.proxy.routing import Condition
from tests.locator.make import OTHER_ID, cluster
from tests.proxy.test_routing import World


def lost_before(world):
    return {int(key.member_id, 16): at for key, at in world.model.routes.lost_before.items()}


def holds(world):
    return world.model.routes.hold_until is not None


def lose_leader(world, condition):
    """Let member 1 fail, and the others elect member 2.  Return the time of that election."""
    world.set(condition, 1)
    world.set(Condition.NO_LEADER, 2, 3)
    world.run(1.3)
    assert lost_before(world) == {}
    world.elect(2)
    world.set(Condition.SERVING, 2, 3)
    return world.now


@given(start=st.floats(0, 1), failure=st.sampled_from([Condition.DOWN, Condition.UNRESPONSIVE]))
def test_writes_from_before_an_election_fail_within_half_a_second(start, failure):
    world = World()
    world.run(start)
    elected_at = lose_leader(world, failure)
    world.run(0.15)
    assert lost_before(world) == {}, "the writes that survived need time for their responses"
    world.run(0.35)
    lost = lost_before(world)
    assert elected_at <= lost[2] == lost[3] <= elected_at + 0.25
    if failure is Condition.UNRESPONSIVE:
        assert (lost[1], world.drained) == (math.inf, [1])
    assert world.accept == {2, 3}


@pytest.mark.parametrize("busy", [1, 3])
def test_the_writes_on_a_busy_member_are_left_alone_until_it_has_caught_up(busy):
    world = World()
    world.set(Condition.DEGRADED, busy)
    world.run(2)
    world.elect(2)
    world.run(10)
    assert lost_before(world).keys() == {1, 2, 3} - {busy}
    world.set(Condition.SERVING, busy)
    world.run(4)
    assert lost_before(world)[busy] == lost_before(world)[2]


def test_a_new_cluster_counts_its_own_terms():
    world = World()
    world.lookup, world.term = ClusterFound(cluster=cluster(4, 5, cluster_id=OTHER_ID)), 2
    world.run(5)
    assert lost_before(world) == {}
    world.elect(5)
    world.run(2)
    assert lost_before(world).keys() == {4, 5}


@pytest.mark.parametrize(("succeeds", "seconds"), [(True, 0.1), (False, 1.6)])
def test_requests_are_held_from_just_before_a_transfer_until_it_is_over(succeeds, seconds):
    world = World()
    world.advise(transfer_at=world.now + 5)
    world.run(2.5)
    world.lookup = ClusterNotFound(why="no scheduler", outdated=False)
    world.run(2.2)
    assert not holds(world)
    for _ in range(2):
        world.run(0.15)
        assert holds(world)
    if succeeds:
        world.elect(2)
    world.run(seconds)
    assert not holds(world)
    world.run(2)
    assert (world.drained, world.closed) == ([], set())


def test_without_fast_failover_nothing_is_held_or_failed():
    world = World(fast_failover=False)
    world.advise(transfer_at=world.now + 5)
    world.run(5)
    assert not holds(world)
    lose_leader(world, Condition.UNRESPONSIVE)
    world.run(5)
    assert lost_before(world) == {}
