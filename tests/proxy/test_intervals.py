"""How many requests a proxy sends, depending on what its clients need."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy.model import ClusterNotFound, FrontKind
from etcdmesos.proxy.routing import Condition
from tests.proxy.test_leader_changes import elect_successor, holds, lost
from tests.proxy.test_routing import World, ids

NOT_FOUND = ClusterNotFound(why="no member responds", outdated=False)


def world_with(jitter=0.5, **demand):
    world = World(jitter=jitter)
    world.demand(**demand)
    world.run(20)
    return world


def requests(world, seconds):
    """Return the number of checks by member, and of lookups."""
    world.requests.clear()
    world.run(seconds)
    return Counter(world.requests)


@pytest.mark.parametrize(
    ("demand", "checks"),
    [
        ({}, (10, 10, 10)),
        ({"used": [2]}, (10, 50, 10)),
        ({"used": [2, 3], "waiting": [3]}, (10, 50, 100)),
    ],
)
def test_a_member_is_checked_often_only_while_clients_use_it(demand, checks):
    sent = requests(world_with(**demand), 100)
    assert [sent[member] for member in (1, 2, 3)] == pytest.approx(checks, abs=1)
    assert sent["lookup"] == pytest.approx(50, abs=1)


@pytest.mark.parametrize(
    ("demand", "least", "most"),
    [({}, 0, 2), ({"used": [2]}, 4, 7), ({"used": [2], "waiting": [2]}, 12, 40)],
)
@pytest.mark.parametrize("planned", [True, False])
def test_only_a_proxy_with_a_waiting_request_hurries_at_a_leader_change(
    planned, demand, least, most
):
    world = world_with(**demand)
    world.requests.clear()
    if planned:
        world.advise(transfer_at=world.now + 5)
        world.run(5)
        world.elect(2)
        world.run(5)
    else:
        world.kill(1)
        elect_successor(world)
        world.run(8.7)
    checks = Counter(world.requests)
    assert least <= checks[2] <= most
    assert checks[3] <= most


@given(start=st.floats(0, 10), write_after=st.floats(0, 1))
def test_a_lost_write_fails_early_although_its_proxy_was_quiet_when_the_leader_exited(
    start, write_after
):
    world = world_with(used=[2])
    world.run(start)
    world.kill(1)
    world.set(Condition.NO_LEADER, 2, 3)
    world.run(write_after)
    written_at = world.now
    world.run(1 - write_after)
    world.exited.clear()  # etcd is restarted, so nothing shows the exit any more
    world.set(Condition.NO_LEADER, 1)
    world.run(0.4)
    world.demand(used=[2], waiting=[2])
    world.elect(2)
    world.set(Condition.SERVING, 1, 2, 3)
    world.run(0.5)
    assert written_at in lost(world)[2]


def test_an_earlier_leader_change_that_is_seen_late_does_not_end_the_hold():
    world = world_with(jitter=1.0)
    world.run(world.model.checks[min(world.model.checks)].last_at + 15.5 - world.now)
    world.elect(2)
    world.advise(transfer_at=world.now + 6)
    world.run(5.85)
    world.demand(used=[2], waiting=[2])
    world.run(0.14)
    assert (world.model.term.number, holds(world)) == (world.term, True)


@given(start=st.floats(0, 10))
def test_a_watcher_leaves_a_member_that_is_cut_off(start):
    world = world_with(used=[2])
    world.run(start)
    world.set(Condition.NO_LEADER, 2)
    world.run(4.1)
    assert (world.accept, world.closed) == ({1, 3}, {2})


def test_a_member_that_has_restarted_is_checked_before_the_next_one_is_drained():
    world = world_with(jitter=1.0, used=[2])
    world.kill(1)
    world.kill(3)
    world.run(1)
    world.set(Condition.SERVING, 1, 3)
    world.advise(draining=ids(2))
    world.run(3.5)
    assert (world.accept, world.drained) == ({1, 3}, [2])


def test_an_idle_proxy_backs_off_during_an_outage_until_a_client_comes():
    world = world_with()
    world.lookup = NOT_FOUND
    world.set(Condition.NO_LEADER, 1, 2, 3)
    world.run(70)
    assert max(requests(world, 100).values()) <= 11
    world.set(Condition.SERVING, 1, 2, 3)
    world.demand(needs_member=True)
    world.run(0.3)
    assert world.accept == {1, 2, 3}


def test_failing_lookups_back_off_but_still_catch_every_notice_while_there_are_clients():
    world = world_with(used=[2])
    world.lookup = NOT_FOUND
    assert requests(world, 5)["lookup"] >= 6
    world.run(20)
    assert requests(world, 100)["lookup"] == pytest.approx(50, abs=1)


def test_proxies_that_start_together_fall_out_of_step():
    sent = [requests(world_with(jitter), 300) for jitter in (0.0, 0.5, 1.0)]
    assert len({counts[1] for counts in sent}) == len({counts["lookup"] for counts in sent}) == 3


@pytest.mark.parametrize(
    ("kind", "results"),
    [(FrontKind.TCP, [True, True, False]), (FrontKind.GATEWAY, [None, None, None])],
)
def test_lookups_ask_the_members_only_after_an_outage_that_is_longer_than_an_election(
    kind, results
):
    world = World(kind)
    seen = [world.members_serve]
    world.set(Condition.NO_LEADER, 1, 2, 3)
    for seconds in (4, 5):
        world.run(seconds)
        seen.append(world.members_serve)
    assert seen == results
