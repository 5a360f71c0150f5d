"""When the proxy fails and holds requests around a leader change."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy.model import ClusterFound, ClusterNotFound
from etcdmesos.proxy.routing import Condition
from tests.locator.make import OTHER_ID, cluster
from tests.proxy.test_routing import World


def lost(world):
    return {int(key.member_id, 16): period for key, period in world.model.routes.lost.items()}


def holds(world):
    return world.model.routes.hold_until is not None


def elect_successor(world, leader=2, voters=(2, 3)):
    """Let the voters elect a new leader after their timeout.  Return the time of that election."""
    world.set(Condition.NO_LEADER, *voters)
    world.run(1.3)
    world.elect(leader)
    world.set(Condition.SERVING, *voters)
    return world.now


@given(start=st.floats(0, 1))
def test_the_writes_that_a_killed_leader_has_lost_fail_within_half_a_second_of_the_election(start):
    world = World()
    world.run(start)
    killed_at = world.now
    world.kill(1)
    elected_at = elect_successor(world)
    world.run(0.15)
    assert lost(world) == {}, "the writes that survived need time for their responses"
    world.run(0.35)
    assert lost(world).keys() == world.accept == {2, 3}
    for period in lost(world).values():
        assert killed_at in period
        assert elected_at <= period.end <= elected_at + 0.25


@given(
    start=st.floats(0, 1),
    failure=st.sampled_from([Condition.UNRESPONSIVE, Condition.NO_LEADER, Condition.DOWN]),
)
def test_no_write_fails_while_the_former_leader_may_still_forward_it(start, failure):
    """It is paused or cut off.  Even once it has caught up, a write may be retransmitted to it."""
    world = World()
    world.run(start)
    world.set(failure, 1)
    elect_successor(world)
    for condition in (failure, Condition.SERVING):
        world.set(condition, 1)
        for _ in range(20):
            world.run(0.25)
            assert lost(world) == {}


@given(start=st.floats(0, 1))
def test_new_requests_leave_a_silent_leader_within_half_a_second_of_the_election(start):
    world = World()
    world.run(start)
    world.set(Condition.UNRESPONSIVE, 1)
    elect_successor(world)
    world.run(0.5)
    assert (world.drained, world.accept, world.closed) == ([1], {2, 3}, set())


def test_writes_fail_once_a_paused_former_leader_is_killed():
    world = World()
    world.set(Condition.UNRESPONSIVE, 1)
    elect_successor(world)
    world.run(1)
    world.kill(1)
    world.run(2)
    assert lost(world).keys() == {2, 3}


def test_the_exit_of_a_follower_proves_nothing_about_the_leader():
    world = World()
    world.kill(3)
    world.run(2)
    world.set(Condition.UNRESPONSIVE, 1)
    elect_successor(world)
    world.run(5)
    assert lost(world) == {}


def test_a_leader_that_serves_again_in_its_term_had_not_exited():
    world = World()
    world.kill(1)
    world.run(2)
    world.set(Condition.SERVING, 1)
    world.run(2)
    world.set(Condition.UNRESPONSIVE, 1)
    elect_successor(world)
    world.run(5)
    assert lost(world) == {}


def test_no_write_fails_if_a_term_with_an_unknown_leader_came_in_between():
    world = World()
    world.kill(1)
    world.elect(3)
    elect_successor(world)
    world.run(5)
    assert lost(world) == {}


def test_a_killed_leader_does_not_fail_the_writes_that_its_paused_predecessor_holds():
    world = World()
    world.lookup = ClusterFound(cluster=cluster(1, 2, 3, 4, 5))
    world.run(5)
    world.set(Condition.UNRESPONSIVE, 1)
    first_election_at = elect_successor(world, 2, (2, 3, 4, 5))
    world.run(0.5)
    world.kill(2)
    elect_successor(world, 3, (3, 4, 5))
    world.run(1)
    assert lost(world).keys() == {3, 4, 5}
    assert all(period.start >= first_election_at for period in lost(world).values())


def test_the_writes_on_a_busy_member_are_left_alone_until_it_has_caught_up():
    world = World()
    world.set(Condition.DEGRADED, 3)
    world.kill(1)
    elect_successor(world, voters=[2])
    world.run(10)
    assert lost(world).keys() == {2}
    world.set(Condition.SERVING, 3)
    world.run(4)
    assert lost(world)[3].end == lost(world)[2].end


def test_a_new_cluster_counts_its_own_terms():
    world = World()
    world.lookup = ClusterFound(cluster=cluster(4, 5, cluster_id=OTHER_ID))
    world.set(Condition.DOWN, 1, 2, 3)
    world.term, world.leader = 2, 4
    world.run(5)
    assert lost(world) == {}
    world.kill(4)
    elect_successor(world, 5, [5])
    world.run(2)
    assert lost(world).keys() == {5}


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
    world.kill(1)
    elect_successor(world)
    world.run(5)
    assert lost(world) == {}
