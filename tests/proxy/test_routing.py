"""Where the proxy sends clients while members fail, elect a leader or leave."""

import heapq
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.locator.announcement import Advice
from etcdmesos.proxy import model as w
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.routing import Condition, endpoints_of
from etcdmesos.statemachine.step import CommandDone, Exit, TimerFired
from tests.locator.make import OTHER_ID, cluster, listed

CONTROLLER = Controller()
TIMEOUTS = (Condition.UNRESPONSIVE, Condition.DEGRADED)
FAILURES = {
    Condition.NO_LEADER: 3.5,
    Condition.DOWN: 3.5,
    Condition.UNRESPONSIVE: 9,
    Condition.STUCK: 9,
}


def numbers(endpoints):
    return {int(endpoint.member_id, 16) for endpoint in endpoints}


def endpoints(*members):
    return frozenset(endpoints_of(cluster(*members)))


def ids(*members):
    return frozenset(listed(number).id for number in members)


class World:
    """A proxy for members 1, 2 and 3, in virtual time.  At first, requests wait at all members."""

    def __init__(self, kind=w.FrontKind.TCP, healthy=Condition.SERVING, **settings):
        front = w.Front(
            kind=kind, syncs_members=kind is not w.FrontKind.GATEWAY, listen="", advertise=""
        )
        self.model = w.Model(settings=w.Settings(front=front, **settings))
        self.term, self.leader, self.exited = 5, 1, set()
        self.lookup = w.ClusterFound(cluster=cluster(1, 2, 3))
        self.conditions = dict.fromkeys(range(1, 6), healthy)
        self.accept, self.keep, self.closed = set(), set(), set()
        self.fronts, self.drained, self.front_is_well = [], [], True
        self.now = self._wake_at = 0.0
        self._events, self._order = [], itertools.count()
        self.requests, self.members_serve = [], None
        if kind is w.FrontKind.TCP:
            self.demand(used=range(1, 6), waiting=range(1, 6))
        self.run(5)

    def demand(self, used=(), waiting=(), needs_member=False):
        demand = w.Demand(
            used=endpoints(*used), waiting=endpoints(*waiting), needs_member=needs_member
        )
        self._post(w.DemandChanged(demand=demand), 0.0)

    def _post(self, event, delay):
        heapq.heappush(self._events, (self.now + delay, next(self._order), event))

    def set(self, condition, *members):
        self.conditions.update(dict.fromkeys(members, condition))

    def kill(self, member):
        self.set(Condition.DOWN, member)
        self.exited.add(member)
        self._post(w.MemberDisconnected(endpoint=min(endpoints(member))), 0.2)

    def elect(self, leader):
        self.term, self.leader = self.term + 1, leader

    def advise(self, **advice):
        self.lookup = w.ClusterFound(cluster=self.lookup.cluster, advice=Advice(**advice))

    def run(self, seconds):
        end = self.now + seconds
        while (at := min([self._wake_at, *(entry[0] for entry in self._events)])) <= end:
            self.now = at
            event = TimerFired() if at == self._wake_at else heapq.heappop(self._events)[2]
            step = CONTROLLER.step(self.model, event, at)
            self.model, self._wake_at = step.model, step.wake_at or float("inf")
            for command in step.commands:
                for reply in self._replies(command):
                    delay = 1.0 if getattr(reply, "condition", None) in TIMEOUTS else 0.003
                    self._post(reply, delay)
        self.now = end

    def _replies(self, command):
        match command:
            case w.FindCluster(members_serve=members_serve):
                self.requests.append("lookup")
                self.members_serve = members_serve
                yield self.lookup
            case w.CheckMember(endpoint=endpoint):
                number = int(endpoint.member_id, 16)
                self.requests.append(number)
                condition = self.conditions[number]
                yield w.MemberChecked(
                    endpoint=endpoint,
                    condition=condition,
                    term=self.term if condition is Condition.SERVING else 0,
                    is_leader=number == self.leader,
                    has_exited=condition is Condition.DOWN and number in self.exited,
                )
            case w.SetRoutes(routes=routes):
                self.drained += numbers(routes.drain - self.model.routes.drain)
                self.closed |= self.keep - numbers(routes.keep)
                self.accept, self.keep = numbers(routes.accept), numbers(routes.keep)
                assert self.accept <= self.keep
                yield w.RoutesSet(routes=routes)
            case w.StartFront(run=run, arguments=arguments):
                self.fronts.append(" ".join(arguments))
                self.accept = {n for n in self.conditions if f"10.0.0.{n}:" in self.fronts[-1]}
                yield w.FrontStarted(run=run, pid=7)
            case w.CheckFront(run=run):
                yield w.FrontChecked(run=run, well=self.front_is_well)
            case w.SignalFront(run=run):
                yield CommandDone(command=command)
                yield w.FrontExited(run=run, wait_status=0, said="")


@pytest.mark.parametrize(("failure", "seconds"), FAILURES.items())
def test_proxy_closes_connections_only_to_the_failed_member_even_without_a_scheduler(
    failure, seconds
):
    world = World()
    world.lookup = w.ClusterNotFound(why="no scheduler", outdated=False)
    world.set(failure, 2)
    world.run(seconds)
    assert (world.accept, world.closed) == ({1, 3}, {2})
    world.set(Condition.SERVING, 2)
    world.run(3)
    assert (world.accept, world.closed, world.fronts) == ({1, 2, 3}, {2}, [])


@pytest.mark.parametrize("failure", FAILURES)
def test_a_failed_members_connections_wait_for_their_writes_until_it_leaves_the_cluster(failure):
    world = World()
    world.set(failure, 2)
    failed_at = world.now
    world.run(10)
    [(endpoint, unreadable_at)] = world.model.routes.closing.items()
    assert numbers([endpoint]) == {2}
    assert unreadable_at >= failed_at + 5, "its leader may still receive a forwarded write"
    world.lookup = w.ClusterFound(cluster=cluster(1, 3))
    world.run(3)
    assert (world.keep, world.model.routes.closing) == ({1, 3}, {})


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
    world = World()
    world.run(start)
    for member, symptom in enumerate(symptoms, 1):
        world.set(symptom, member)
        world.run(delays.pop())
    world.run(duration)
    for member in order:
        world.set(Condition.SERVING, member)
        world.run(delays.pop())
    world.run(3)
    assert (world.accept, world.drained, world.closed) == ({1, 2, 3}, [], set())


def test_proxy_closes_connections_to_a_silent_etcd_leader_only_once_a_new_one_is_elected():
    world = World()
    world.set(Condition.UNRESPONSIVE, 1)
    world.set(Condition.NO_LEADER, 2, 3)
    world.run(60)
    assert (world.accept, world.closed) == (set(), set())
    world.set(Condition.SERVING, 2, 3)
    world.run(7)
    assert (world.accept, world.closed) == ({2, 3}, {1})


@pytest.mark.parametrize(("draining", "closed"), [(ids(), {1}), (ids(1), set())])
def test_a_stalled_member_is_drained_and_only_a_long_unplanned_stall_disconnects(draining, closed):
    world = World()
    world.advise(draining=draining, not_serving=ids(1))
    world.set(Condition.DEGRADED, 1)
    world.run(5)
    assert (world.accept, world.drained) == ({2, 3}, [1])
    world.run(100)
    assert world.closed == set()
    world.run(30)
    assert world.closed == closed


def test_a_busy_member_keeps_its_clients_but_gets_no_new_ones():
    world = World()
    for condition in (
        Condition.UNRESPONSIVE,
        Condition.BUSY,
        Condition.DEGRADED,
        Condition.BUSY,
    ) * 5:
        world.set(condition, 1)
        world.run(2.3)
        assert (world.accept, world.drained, world.closed) == ({2, 3}, [], set())


def test_a_client_that_stalls_every_member_is_not_moved_for_ever():
    world = World()
    for member in (1, 2, 3) * 3:
        world.set(Condition.DEGRADED, member)
        world.run(10)
        world.set(Condition.SERVING, member)
    assert (world.drained, world.closed) == ([1, 2, 3], set())


def test_proxy_keeps_using_all_members_if_all_are_degraded():
    world = World()
    world.set(Condition.DEGRADED, 1, 2, 3)
    world.run(60)
    assert (world.accept, world.closed) == ({1, 2, 3}, set())


@pytest.mark.parametrize("reason", ["not_serving", "leaving"])
def test_the_proxy_avoids_unavailable_members_if_others_are_available(reason):
    world = World()
    world.advise(**{reason: ids(1)})
    world.run(30)
    assert world.accept == {2, 3}
    world.advise(**{reason: ids(1, 2, 3)})
    world.run(30)
    assert (world.accept, world.closed) == ({1, 2, 3}, set())


def test_a_proxy_without_a_client_certificate_relies_on_the_scheduler_for_member_health():
    world = World(healthy=Condition.REACHABLE)
    world.advise(not_serving=ids(1))
    world.run(30)
    assert (world.accept, world.closed) == ({2, 3}, set())
    world.advise(not_serving=ids(1), leaderless=ids(1))
    world.run(10)
    assert (world.accept, world.closed) == ({2, 3}, {1})


def test_a_replacement_receives_clients_once_it_has_passed_a_check():
    world = World()
    world.set(Condition.UNRESPONSIVE, 4)
    world.lookup = w.ClusterFound(cluster=cluster(2, 3, 4))
    world.run(2)
    assert (world.accept, world.closed) == ({2, 3}, {1})
    world.set(Condition.SERVING, 4)
    world.run(3)
    assert world.accept == {2, 3, 4}


def test_proxy_disconnects_clients_during_a_reseed_then_routes_to_the_new_cluster():
    world = World()
    world.lookup = w.ClusterNotFound(why="reseeding", outdated=True)
    world.run(3)
    assert (world.accept, world.closed) == (set(), {1, 2, 3})
    world.lookup = w.ClusterFound(cluster=cluster(5, cluster_id=OTHER_ID))
    world.run(1)
    assert world.accept == {5}
    assert CONTROLLER.step(world.model, w.StopAsked(signal=15), 99).commands == (Exit(status=0),)


@pytest.mark.parametrize("kind", [kind for kind in w.FrontKind if kind is not w.FrontKind.TCP])
def test_etcds_own_proxy_is_restarted_once_to_exclude_a_member_that_has_no_leader(kind):
    world = World(kind)
    world.set(Condition.NO_LEADER, 1, 2, 3)
    world.run(60)
    assert len(world.fronts) == 1
    world.set(Condition.SERVING, 2, 3)
    world.run(60)
    assert world.accept == {2, 3}
    for would_find_it_again in (w.AUTO_SYNC, "--proxy=on"):
        assert would_find_it_again not in world.fronts[-1]
    world.set(Condition.SERVING, 1)
    world.run(60)
    assert len(world.fronts) == 2
    world.set(Condition.NO_LEADER, 2)
    world.run(10)
    assert world.accept == {1, 3}
    world.lookup = w.ClusterFound(cluster=cluster(1, 3, 4))
    world.run(3)
    assert world.accept == {1, 3, 4}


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
    world = World(kind)
    world.set(failure, 1)
    world.run(4)
    assert len(world.fronts) == 1
    world.run(10)
    assert world.accept == used


def test_a_member_is_drained_only_while_another_can_take_its_clients():
    world = World()
    world.advise(draining=ids(2), leaving=ids(1, 2, 3))
    world.run(3)
    assert (world.accept, numbers(world.model.routes.drain), world.closed) == ({1, 3}, {2}, set())
    world.advise(draining=ids(2))
    world.set(Condition.UNRESPONSIVE, 1, 3)
    world.run(5)
    assert (world.accept, world.model.routes.drain, world.closed) == ({2}, set(), set())


def test_a_member_that_freezes_during_its_drain_loses_its_connections():
    world = World()
    world.advise(draining=ids(2))
    world.set(Condition.UNRESPONSIVE, 2)
    world.run(10)
    assert world.closed == {2}


@pytest.mark.parametrize("kind", [w.FrontKind.GATEWAY, w.FrontKind.GRPC_PROXY])
def test_etcds_own_proxy_is_not_restarted_for_a_busy_member(kind):
    world = World(kind)
    world.front_is_well = False
    for condition in (Condition.DEGRADED, Condition.UNRESPONSIVE) * 10:
        world.set(condition, 2)
        world.run(3)
    assert len(world.fronts) == 1


def test_a_heavy_client_is_moved_off_the_leader_and_is_not_sent_back():
    world = World()
    world.advise(leader=listed(1).id)
    world.run(5)
    assert world.accept == {1, 2, 3}
    world.set(Condition.BUSY, 1)
    world.run(1.5)
    assert (world.drained, world.accept) == ([1], {2, 3})
    world.set(Condition.SERVING, 1)
    world.set(Condition.BUSY, 2)
    world.run(60)
    assert (world.drained, world.accept, world.closed) == ([1], {3}, set())
