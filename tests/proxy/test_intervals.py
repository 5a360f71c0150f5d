"""How many requests a proxy sends, depending on what its clients need."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.proxy.model import ClusterNotFound, FrontKind
from etcdmesos.proxy.routing import Condition
from tests.proxy.simulated_proxy import (
    SimulatedProxy,
    elect_successor,
    is_holding,
    lost_periods,
    member_ids,
)

NOT_FOUND = ClusterNotFound(why="no member responds", outdated=False)


def proxy_with_demand(jitter=0.5, **demand):
    """Return a proxy that has run for 20 s with the clients described by `demand`."""
    sim = SimulatedProxy(jitter=jitter)
    sim.demand(**demand)
    sim.run(20)
    return sim


def count_requests(sim, seconds):
    """Run for `seconds`, and return the number of checks by member, and of lookups."""
    sim.requests.clear()
    sim.run(seconds)
    return Counter(sim.requests)


@pytest.mark.parametrize(
    ("demand", "checks"),
    [
        ({}, (10, 10, 10)),
        ({"used": [2]}, (10, 50, 10)),
        ({"used": [2, 3], "waiting": [3]}, (10, 50, 100)),
    ],
)
def test_a_member_is_checked_often_only_while_clients_use_it(demand, checks):
    sent = count_requests(proxy_with_demand(**demand), 100)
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
    sim = proxy_with_demand(**demand)
    sim.requests.clear()
    if planned:
        sim.advise(transfer_at=sim.now + 5)
        sim.run(5)
        sim.elect(2)
        sim.run(5)
    else:
        sim.kill(1)
        elect_successor(sim)
        sim.run(8.7)
    checks = Counter(sim.requests)
    assert least <= checks[2] <= most
    assert checks[3] <= most


@given(start=st.floats(0, 10), write_after=st.floats(0, 1))
def test_a_lost_write_fails_early_although_its_proxy_was_quiet_when_the_leader_exited(
    start, write_after
):
    sim = proxy_with_demand(used=[2])
    sim.run(start)
    sim.kill(1)
    sim.set_condition(Condition.NO_LEADER, 2, 3)
    sim.run(write_after)
    written_at = sim.now
    sim.run(1 - write_after)
    sim.exited.clear()  # etcd is restarted, so nothing shows the exit any more
    sim.set_condition(Condition.NO_LEADER, 1)
    sim.run(0.4)
    sim.demand(used=[2], waiting=[2])
    sim.elect(2)
    sim.set_condition(Condition.SERVING, 1, 2, 3)
    sim.run(0.5)
    assert written_at in lost_periods(sim)[2]


def test_an_earlier_leader_change_that_is_seen_late_does_not_end_the_hold():
    sim = proxy_with_demand(jitter=1.0)
    sim.run(sim.model.checks[min(sim.model.checks)].last_at + 15.5 - sim.now)
    sim.elect(2)
    sim.advise(transfer_at=sim.now + 6)
    sim.run(5.85)
    sim.demand(used=[2], waiting=[2])
    sim.run(0.14)
    assert (sim.model.term.number, is_holding(sim)) == (sim.term, True)


@given(start=st.floats(0, 10))
def test_a_watcher_leaves_a_member_that_is_cut_off(start):
    sim = proxy_with_demand(used=[2])
    sim.run(start)
    sim.set_condition(Condition.NO_LEADER, 2)
    sim.run(4.1)
    assert (sim.accept, sim.closed) == ({1, 3}, {2})


def test_a_member_that_has_restarted_is_checked_before_the_next_one_is_drained():
    sim = proxy_with_demand(jitter=1.0, used=[2])
    sim.kill(1)
    sim.kill(3)
    sim.run(1)
    sim.set_condition(Condition.SERVING, 1, 3)
    sim.advise(draining=member_ids(2))
    sim.run(3.5)
    assert (sim.accept, sim.drained) == ({1, 3}, [2])


def test_an_idle_proxy_backs_off_during_an_outage_until_a_client_comes():
    sim = proxy_with_demand()
    sim.lookup = NOT_FOUND
    sim.set_condition(Condition.NO_LEADER, 1, 2, 3)
    sim.run(70)
    assert max(count_requests(sim, 100).values()) <= 11
    sim.set_condition(Condition.SERVING, 1, 2, 3)
    sim.demand(needs_member=True)
    sim.run(0.3)
    assert sim.accept == {1, 2, 3}


def test_failing_lookups_back_off_but_still_catch_every_notice_while_there_are_clients():
    sim = proxy_with_demand(used=[2])
    sim.lookup = NOT_FOUND
    assert count_requests(sim, 5)["lookup"] >= 6
    sim.run(20)
    assert count_requests(sim, 100)["lookup"] == pytest.approx(50, abs=1)


def test_proxies_that_start_together_fall_out_of_step():
    sent = [count_requests(proxy_with_demand(jitter), 300) for jitter in (0.0, 0.5, 1.0)]
    assert len({counts[1] for counts in sent}) == len({counts["lookup"] for counts in sent}) == 3


@pytest.mark.parametrize(
    ("kind", "results"),
    [(FrontKind.TCP, [True, True, False]), (FrontKind.GATEWAY, [None, None, None])],
)
def test_lookups_ask_the_members_only_after_an_outage_that_is_longer_than_an_election(
    kind, results
):
    sim = SimulatedProxy(kind)
    seen = [sim.members_serve]
    sim.set_condition(Condition.NO_LEADER, 1, 2, 3)
    for seconds in (4, 5):
        sim.run(seconds)
        seen.append(sim.members_serve)
    assert seen == results
