"""When the proxy fails and holds requests around a leader change."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy.model import ClusterFound, ClusterNotFound
from etcdmesos.proxy.routing import Condition
from tests.locator.make import OTHER_ID, cluster
from tests.proxy.simulated_proxy import SimulatedProxy, elect_successor, is_holding, lost_periods


@given(start=st.floats(0, 1))
def test_the_writes_that_a_killed_leader_has_lost_fail_within_half_a_second_of_the_election(start):
    """Member 1 leads, and `elect_successor` lets members 2 and 3 elect member 2.

    `lost_periods` has, by member, the period whose unanswered writes the proxy fails.
    """
    sim = SimulatedProxy()
    sim.run(start)
    killed_at = sim.now
    sim.kill(1)
    elected_at = elect_successor(sim)
    sim.run(0.15)
    assert lost_periods(sim) == {}, "the writes that survived need time for their responses"
    sim.run(0.35)
    assert lost_periods(sim).keys() == sim.accept == {2, 3}
    for period in lost_periods(sim).values():
        assert killed_at in period
        assert elected_at <= period.end <= elected_at + 0.25


@given(
    start=st.floats(0, 1),
    failure=st.sampled_from([Condition.UNRESPONSIVE, Condition.NO_LEADER, Condition.DOWN]),
)
def test_no_write_fails_while_the_former_leader_may_still_forward_it(start, failure):
    """The former leader, member 1, is paused or cut off, but is never seen to exit.

    Even after it has caught up, a write may be retransmitted to it.  `lost_periods` would have the
    writes to fail.
    """
    sim = SimulatedProxy()
    sim.run(start)
    sim.set_condition(failure, 1)
    elect_successor(sim)
    for condition in (failure, Condition.SERVING):
        sim.set_condition(condition, 1)
        for _ in range(20):
            sim.run(0.25)
            assert lost_periods(sim) == {}


@given(start=st.floats(0, 1))
def test_new_requests_leave_a_silent_leader_within_half_a_second_of_the_election(start):
    """Member 1 leads until it goes silent.  Its clients are then moved, but not disconnected."""
    sim = SimulatedProxy()
    sim.run(start)
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    elect_successor(sim)
    sim.run(0.5)
    assert (sim.drained, sim.accept, sim.closed) == ([1], {2, 3}, set())


def test_writes_fail_once_a_paused_former_leader_is_killed():
    """Only the exit of the former leader, member 1, proves that it will forward no write.

    `lost_periods` has the members whose unanswered writes the proxy fails.
    """
    sim = SimulatedProxy()
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    elect_successor(sim)
    sim.run(1)
    sim.kill(1)
    sim.run(2)
    assert lost_periods(sim).keys() == {2, 3}


def test_the_exit_of_a_follower_proves_nothing_about_the_leader():
    """Follower 3 exits, but the leader, member 1, only goes silent and may still forward writes.

    So the proxy fails no writes (`lost_periods`) after the election.
    """
    sim = SimulatedProxy()
    sim.kill(3)
    sim.run(2)
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    elect_successor(sim)
    sim.run(5)
    assert lost_periods(sim) == {}


def test_a_leader_that_serves_again_in_its_term_had_not_exited():
    """The leader, member 1, seems to exit, but then serves in the same term, as no restart could.

    When it later goes silent, it may still forward writes, so the proxy fails none.
    """
    sim = SimulatedProxy()
    sim.kill(1)
    sim.run(2)
    sim.set_condition(Condition.SERVING, 1)
    sim.run(2)
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    elect_successor(sim)
    sim.run(5)
    assert lost_periods(sim) == {}


def test_no_write_fails_if_a_term_with_an_unknown_leader_came_in_between():
    """The leader, member 1, exits, and two elections follow before the proxy sees a new term.

    The leader in between may be alive and still forward writes, so the proxy fails none.
    """
    sim = SimulatedProxy()
    sim.kill(1)
    sim.elect(3)
    elect_successor(sim)
    sim.run(5)
    assert lost_periods(sim) == {}


def test_a_killed_leader_does_not_fail_the_writes_that_its_paused_predecessor_holds():
    """Leader 1 is paused, its successor 2 is killed, and then member 3 is elected.

    The proxy may fail only the writes since the first election, as member 1 may still forward older
    ones.
    """
    sim = SimulatedProxy()
    sim.lookup = ClusterFound(cluster=cluster(1, 2, 3, 4, 5))
    sim.run(5)
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    first_election_at = elect_successor(sim, 2, (2, 3, 4, 5))
    sim.run(0.5)
    sim.kill(2)
    elect_successor(sim, 3, (3, 4, 5))
    sim.run(1)
    assert lost_periods(sim).keys() == {3, 4, 5}
    assert all(period.start >= first_election_at for period in lost_periods(sim).values())


def test_the_writes_on_a_busy_member_are_not_failed_until_it_has_caught_up():
    """The leader, member 1, exits while member 3 is too slow to complete reads.

    Member 3 may yet answer writes that survived, so at first only those on member 2 are failed
    (`lost_periods`).
    """
    sim = SimulatedProxy()
    sim.set_condition(Condition.DEGRADED, 3)
    sim.kill(1)
    elect_successor(sim, voters=[2])
    sim.run(10)
    assert lost_periods(sim).keys() == {2}
    sim.set_condition(Condition.SERVING, 3)
    sim.run(4)
    assert lost_periods(sim)[3].end == lost_periods(sim)[2].end


def test_a_new_cluster_counts_its_own_terms():
    """The old cluster was in term 5, and the new one, led by member 4, is only in term 2.

    The proxy must still notice the next election, and fail the writes that member 4 has lost.
    """
    sim = SimulatedProxy()
    sim.lookup = ClusterFound(cluster=cluster(4, 5, cluster_id=OTHER_ID))
    sim.set_condition(Condition.DOWN, 1, 2, 3)
    sim.term, sim.leader = 2, 4
    sim.run(5)
    assert lost_periods(sim) == {}
    sim.kill(4)
    elect_successor(sim, 5, [5])
    sim.run(2)
    assert lost_periods(sim).keys() == {5}


@pytest.mark.parametrize(("succeeds", "seconds"), [(True, 0.1), (False, 1.6)])
def test_requests_are_held_from_just_before_a_transfer_until_it_is_over(succeeds, seconds):
    """The transfer is due in 5 s, and losing the scheduler does not cancel it.

    The hold begins 0.2 s before that time.  It ends when a check sees the new leader, or else 1.5 s
    after that time.
    """
    sim = SimulatedProxy()
    sim.advise(transfer_at=sim.now + 5)
    sim.run(2.5)
    sim.lookup = ClusterNotFound(why="no scheduler", outdated=False)
    sim.run(2.2)  # 0.3 s before the transfer
    assert not is_holding(sim)
    for _ in range(2):
        sim.run(0.15)
        assert is_holding(sim)
    if succeeds:
        sim.elect(2)
    sim.run(seconds)
    assert not is_holding(sim)
    sim.run(2)
    assert (sim.drained, sim.closed) == ([], set())


def test_without_fast_failover_nothing_is_held_or_failed():
    """By default, a transfer would hold requests, and the exit of leader 1 would fail writes."""
    sim = SimulatedProxy(fast_failover=False)
    sim.advise(transfer_at=sim.now + 5)
    sim.run(5)
    assert not is_holding(sim)
    sim.kill(1)
    elect_successor(sim)
    sim.run(5)
    assert lost_periods(sim) == {}
