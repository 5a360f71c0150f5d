"""Where the proxy sends clients while members fail, elect a leader or leave."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy import model as w
from etcdmesos.proxy.routing import Condition
from etcdmesos.statemachine.step import Exit
from tests.locator.make import OTHER_ID, cluster, listed
from tests.proxy.simulated_proxy import CONTROLLER, SimulatedProxy, member_ids, member_numbers

FAILURES = {
    Condition.NO_LEADER: 3.5,
    Condition.DOWN: 3.5,
    Condition.UNRESPONSIVE: 9,
    Condition.STUCK: 9,
}


@pytest.mark.parametrize(("failure", "seconds"), FAILURES.items())
def test_proxy_closes_connections_only_to_the_failed_member_even_without_a_scheduler(
    failure, seconds
):
    """`seconds` is 3.5 for a member that is down or has no leader, and 9 if silent or stuck.

    `accept` has the members that get new connections, and `closed` all that ever lost theirs.
    """
    sim = SimulatedProxy()
    sim.lookup = w.ClusterNotFound(why="no scheduler", outdated=False)
    sim.set_condition(failure, 2)
    sim.run(seconds)
    assert (sim.accept, sim.closed) == ({1, 3}, {2})
    sim.set_condition(Condition.SERVING, 2)
    sim.run(3)
    assert (sim.accept, sim.closed, sim.fronts) == ({1, 2, 3}, {2}, [])  # no etcd process


@pytest.mark.parametrize("failure", FAILURES)
def test_a_failed_members_connections_wait_for_their_writes_until_it_leaves_the_cluster(failure):
    """`closing` has the failed members, whose connections close once their writes are answered.

    Its value is when to close those with the client's own TLS, whose writes the proxy cannot see.
    """
    sim = SimulatedProxy()
    sim.set_condition(failure, 2)
    failed_at = sim.now
    sim.run(10)
    [(endpoint, unreadable_at)] = sim.model.routes.closing.items()
    assert member_numbers([endpoint]) == {2}
    assert unreadable_at >= failed_at + 5, "its leader may still receive a forwarded write"
    sim.lookup = w.ClusterFound(cluster=cluster(1, 3))
    sim.run(3)
    assert (sim.keep, sim.model.routes.closing) == ({1, 3}, {})


@given(
    start=st.floats(0, 1),
    duration=st.floats(0, 10),
    delays=st.lists(st.floats(0, 0.1), min_size=6, max_size=6),
    order=st.permutations([1, 2, 3]),
    symptoms=st.tuples(*[st.sampled_from([Condition.NO_LEADER, Condition.DEGRADED])] * 3),
)
def test_an_etcd_leader_election_closes_no_client_connection(
    start, duration, delays, order, symptoms
):
    """All three members fail within 0.3 s of each other, and recover likewise in any `order`.

    No member fails alone for long, so none is drained or loses its connections.
    """
    sim = SimulatedProxy()
    sim.run(start)
    for member, symptom in enumerate(symptoms, 1):
        sim.set_condition(symptom, member)
        sim.run(delays.pop())
    sim.run(duration)
    for member in order:
        sim.set_condition(Condition.SERVING, member)
        sim.run(delays.pop())
    sim.run(3)
    assert (sim.accept, sim.drained, sim.closed) == ({1, 2, 3}, [], set())


def test_proxy_closes_connections_to_a_silent_etcd_leader_only_once_a_new_one_is_elected():
    """While no member serves, the proxy closes no connection, and new ones wait.

    A silent member loses its connections (`closed`) only after another has served for 5 s.
    """
    sim = SimulatedProxy()
    sim.set_condition(Condition.UNRESPONSIVE, 1)
    sim.set_condition(Condition.NO_LEADER, 2, 3)
    sim.run(60)
    assert (sim.accept, sim.closed) == (set(), set())
    sim.set_condition(Condition.SERVING, 2, 3)
    sim.run(7)
    assert (sim.accept, sim.closed) == ({2, 3}, {1})


@pytest.mark.parametrize(("draining", "closed"), [(member_ids(), {1}), (member_ids(1), set())])
def test_a_stalled_member_is_drained_and_only_a_long_unplanned_stall_disconnects(draining, closed):
    """Member 1 responds but completes no reads, so its clients are moved within seconds.

    Its connections are closed after 120 s, unless the scheduler has announced the stall
    (`draining`).
    """
    sim = SimulatedProxy()
    sim.advise(draining=draining, not_serving=member_ids(1))
    sim.set_condition(Condition.DEGRADED, 1)
    sim.run(5)
    assert (sim.accept, sim.drained) == ({2, 3}, [1])
    sim.run(100)
    assert sim.closed == set()
    sim.run(30)
    assert sim.closed == closed


def test_a_busy_member_keeps_its_clients_but_gets_no_new_ones():
    """Member 1 completes a read late (BUSY) between its failures, so no failure lasts long."""
    sim = SimulatedProxy()
    for condition in (
        Condition.UNRESPONSIVE,
        Condition.BUSY,
        Condition.DEGRADED,
        Condition.BUSY,
    ) * 5:
        sim.set_condition(condition, 1)
        sim.run(2.3)
        assert (sim.accept, sim.drained, sim.closed) == ({2, 3}, [], set())


def test_a_client_that_stalls_every_member_is_not_moved_forever():
    """A heavy client stalls each member in turn, three times round, in 90 s.

    A member is drained at most once in 10 minutes, so only the first round moves clients.
    """
    sim = SimulatedProxy()
    for member in (1, 2, 3) * 3:
        sim.set_condition(Condition.DEGRADED, member)
        sim.run(10)
        sim.set_condition(Condition.SERVING, member)
    assert (sim.drained, sim.closed) == ([1, 2, 3], set())


def test_proxy_keeps_using_all_members_if_all_are_degraded():
    sim = SimulatedProxy()
    sim.set_condition(Condition.DEGRADED, 1, 2, 3)
    sim.run(60)
    assert (sim.accept, sim.closed) == ({1, 2, 3}, set())


@pytest.mark.parametrize("reason", ["not_serving", "leaving"])
def test_the_proxy_avoids_unavailable_members_if_others_are_available(reason):
    """`advise` sets the scheduler's report.

    All members pass the proxy's own checks throughout.  `accept` has the members that get new
    connections.
    """
    sim = SimulatedProxy()
    sim.advise(**{reason: member_ids(1)})
    sim.run(30)
    assert sim.accept == {2, 3}
    sim.advise(**{reason: member_ids(1, 2, 3)})
    sim.run(30)
    assert (sim.accept, sim.closed) == ({1, 2, 3}, set())


def test_a_proxy_without_a_client_certificate_relies_on_the_scheduler_for_member_health():
    """Such a proxy can only see that a member's port is REACHABLE.

    `advise` sets the scheduler's report: a member that does not serve gets no new connections, and
    one without a leader loses its own.
    """
    sim = SimulatedProxy(healthy=Condition.REACHABLE)
    sim.advise(not_serving=member_ids(1))
    sim.run(30)
    assert (sim.accept, sim.closed) == ({2, 3}, set())
    sim.advise(not_serving=member_ids(1), leaderless=member_ids(1))
    sim.run(10)
    assert (sim.accept, sim.closed) == ({2, 3}, {1})


def test_a_replacement_receives_clients_once_it_has_passed_a_check():
    sim = SimulatedProxy()
    sim.set_condition(Condition.UNRESPONSIVE, 4)
    sim.lookup = w.ClusterFound(cluster=cluster(2, 3, 4))
    sim.run(2)
    assert (sim.accept, sim.closed) == ({2, 3}, {1})
    sim.set_condition(Condition.SERVING, 4)
    sim.run(3)
    assert sim.accept == {2, 3, 4}


def test_proxy_disconnects_clients_during_a_reseed_then_routes_to_the_new_cluster():
    """`outdated` means that the cluster of members 1 to 3 must no longer be used."""
    sim = SimulatedProxy()
    sim.lookup = w.ClusterNotFound(why="reseeding", outdated=True)
    sim.run(3)
    assert (sim.accept, sim.closed) == (set(), {1, 2, 3})
    sim.lookup = w.ClusterFound(cluster=cluster(5, cluster_id=OTHER_ID))
    sim.run(1)
    assert sim.accept == {5}
    # The proxy has no child process to wait for, so it exits at once on SIGTERM.
    assert CONTROLLER.step(sim.model, w.StopAsked(signal=15), 99).commands == (Exit(status=0),)


@pytest.mark.parametrize("kind", [kind for kind in w.FrontKind if kind is not w.FrontKind.TCP])
def test_etcds_own_proxy_is_restarted_once_to_exclude_a_member_that_has_no_leader(kind):
    """`fronts` has the command line of each start, and `accept` the members in the last one.

    No restart helps while all members lack a leader.  A front without member 1 must not sync the
    member list, which would add that member again.
    """
    sim = SimulatedProxy(kind)
    sim.set_condition(Condition.NO_LEADER, 1, 2, 3)
    sim.run(60)
    assert len(sim.fronts) == 1
    sim.set_condition(Condition.SERVING, 2, 3)
    sim.run(60)
    assert sim.accept == {2, 3}
    for sync_option in (w.AUTO_SYNC, "--proxy=on"):
        assert sync_option not in sim.fronts[-1]
    sim.set_condition(Condition.SERVING, 1)
    sim.run(60)
    assert len(sim.fronts) == 2  # the return of member 1 causes no restart
    sim.set_condition(Condition.NO_LEADER, 2)
    sim.run(10)
    assert sim.accept == {1, 3}
    sim.lookup = w.ClusterFound(cluster=cluster(1, 3, 4))
    sim.run(3)
    assert sim.accept == {1, 3, 4}


@pytest.mark.parametrize(
    ("kind", "failure", "used"),
    [
        (w.FrontKind.GATEWAY, Condition.UNRESPONSIVE, {2, 3}),
        (w.FrontKind.GATEWAY, Condition.DOWN, {1, 2, 3}),
        (w.FrontKind.GRPC_PROXY, Condition.UNRESPONSIVE, {1, 2, 3}),
        (w.FrontKind.GRPC_PROXY, Condition.STUCK, {2, 3}),
        (w.FrontKind.GRPC_PROXY, Condition.DOWN, {1, 2, 3}),
    ],
)
def test_etcds_own_proxy_is_restarted_only_if_it_cannot_avoid_a_failed_member_by_itself(
    kind, failure, used
):
    """Both fronts skip a member that is down, and grpc-proxy also one that is unresponsive.

    For other failures, the front is restarted without member 1 after 5 s.  `used` has the members
    on the front's command line.
    """
    sim = SimulatedProxy(kind)
    sim.set_condition(failure, 1)
    sim.run(4)
    assert len(sim.fronts) == 1  # no restart yet
    sim.run(10)
    assert sim.accept == used


def test_a_member_is_drained_only_while_another_can_take_its_clients():
    """The scheduler asks to drain member 2.

    Members 1 and 3 take its clients even if leaving.  Once 1 and 3 stop responding, the drain is
    cancelled, and member 2 gets all new connections.
    """
    sim = SimulatedProxy()
    sim.advise(draining=member_ids(2), leaving=member_ids(1, 2, 3))
    sim.run(3)
    assert (sim.accept, member_numbers(sim.model.routes.drain), sim.closed) == ({1, 3}, {2}, set())
    sim.advise(draining=member_ids(2))
    sim.set_condition(Condition.UNRESPONSIVE, 1, 3)
    sim.run(5)
    assert (sim.accept, sim.model.routes.drain, sim.closed) == ({2}, set(), set())


def test_a_member_that_freezes_during_its_drain_loses_its_connections():
    """A drain excuses a member that stalls, but not one that stops responding altogether."""
    sim = SimulatedProxy()
    sim.advise(draining=member_ids(2))
    sim.set_condition(Condition.UNRESPONSIVE, 2)
    sim.run(10)
    assert sim.closed == {2}


@pytest.mark.parametrize("kind", [w.FrontKind.GATEWAY, w.FrontKind.GRPC_PROXY])
def test_etcds_own_proxy_is_not_restarted_for_a_busy_member(kind):
    """The front's own checks fail, which does not count while a member is slow.

    Member 2 also never stays unresponsive for the 5 s after which a front is restarted without it.
    """
    sim = SimulatedProxy(kind)
    sim.front_is_healthy = False
    for condition in (Condition.DEGRADED, Condition.UNRESPONSIVE) * 10:
        sim.set_condition(condition, 2)
        sim.run(3)
    assert len(sim.fronts) == 1  # only the first start


def test_a_heavy_client_is_moved_off_the_leader_and_is_not_sent_back():
    """The load of one client makes first the leader, member 1, and then member 2 BUSY.

    A busy leader is drained at once.  While a follower is busy, new connections avoid the leader
    too.
    """
    sim = SimulatedProxy()
    sim.advise(leader=listed(1).id)
    sim.run(5)
    assert sim.accept == {1, 2, 3}
    sim.set_condition(Condition.BUSY, 1)
    sim.run(1.5)
    assert (sim.drained, sim.accept) == ([1], {2, 3})
    sim.set_condition(Condition.SERVING, 1)
    sim.set_condition(Condition.BUSY, 2)
    sim.run(60)
    assert (sim.drained, sim.accept, sim.closed) == ([1], {3}, set())
