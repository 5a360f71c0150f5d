"""On a large Mesos, the scheduler takes few offers, and its work for them grows only linearly."""

import sys
from collections.abc import Callable
from typing import Any

import pytest
from attrs import evolve

from etcdmesos.cluster.placement.places import count_placements
from etcdmesos.cluster.state.commands import Subscribe
from etcdmesos.cluster.state.constraints import parse
from etcdmesos.cluster.state.events import OfferRescinded, OffersReceived
from etcdmesos.cluster.state.record import FormerMemberVolume
from etcdmesos.mesos.offers import Offer
from tests.cluster import make
from tests.cluster.setups import stage_after

AGENTS = 1000
MAX_LINES_PER_OFFER = 500
"""Any loop over all offers for each offer would run more lines than this."""
GROWING = "given healthy role=etcd volume=512\nresize 4"


class TracedId(str):
    """This ID is compared by Python code, so that searching a list of IDs counts as work."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return str.__eq__(self, other)


def count_lines_run(action: Callable[[], object]) -> int:
    """Return how many lines of Python `action` runs."""
    count = 0

    def trace(_frame: Any, event: str, _argument: Any) -> Any:
        nonlocal count
        count += event == "line"
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(previous)
    return count


def many_offers(count: int = AGENTS, **amounts: Any) -> tuple[Offer, ...]:
    """Return offers from `count` agents, which are in two zones and a hundred racks."""
    return tuple(
        make.offer(
            TracedId(f"s{number}-1"),
            zone=f"z{number % 2}",
            attributes={"rack": f"r{number % 100}"},
            **amounts,
        )
        for number in range(count)
    )


@pytest.mark.parametrize(
    ("script", "cpus"),
    [
        ("given connected", 0.4),
        ("given connected", 4),
        ("given connected constraints=hostname:UNIQUE,@zone:GROUP_BY", 4),
        ("given connected size=5 constraints=rack:UNIQUE,@zone:GROUP_BY:3", 4),
        ("given healthy", 4),
        (GROWING, 0.4),
        (GROWING, 4),
    ],
)
def test_each_offer_costs_a_fixed_amount_of_work(script: str, cpus: float) -> None:
    """1000 agents make offers, and a loop over all offers for each offer would exceed the limit.

    An offer with 0.4 CPUs is too small for a member.  GROWING is a cluster that needs a fourth
    member.  It has volumes, so it looks at the offers again once it has read the chosen agent.
    """
    stage = stage_after(script)
    steps = 2 if script == GROWING and cpus > 1 else 1
    event = OffersReceived(offers=many_offers(cpus=cpus))
    assert count_lines_run(lambda: stage.feed(event)) < steps * AGENTS * MAX_LINES_PER_OFFER


def test_the_volumes_of_former_members_do_not_multiply_the_work() -> None:
    """A cluster with 100 former volumes needs a member, and gets 1000 offers that are too small."""
    stage = stage_after(GROWING)
    assert stage.model is not None
    volumes = tuple(
        FormerMemberVolume(
            member=f"etcd-{number}",
            framework_id="fw-1",
            size=512,
            agent_id=f"away-{number}",
            hostname="away",
            since=make.UNIX_START,
        )
        for number in range(10, 110)
    )
    record = evolve(stage.model.record, former_volumes=volumes, next_member=200)
    stage.model = evolve(stage.model, record=record)
    event = OffersReceived(offers=many_offers(cpus=0.4))
    assert count_lines_run(lambda: stage.feed(event)) < AGENTS * MAX_LINES_PER_OFFER


def test_later_steps_do_not_loop_over_the_agents_that_were_too_small() -> None:
    """Offers with 0.4 CPUs are too small.

    The next step runs less than half a line more per agent.
    """

    def lines_of_next_step(agents: int) -> int:
        stage = stage_after(GROWING)
        stage.feed(OffersReceived(offers=many_offers(agents, cpus=0.4)))
        return count_lines_run(lambda: stage.feed(OfferRescinded(offer_id="s0-1")))

    assert lines_of_next_step(AGENTS) < lines_of_next_step(10) + AGENTS / 2


def test_a_search_that_cannot_succeed_is_limited_on_many_agents() -> None:
    """The third zone has one agent, so only five of seven members can be spread evenly."""
    agents = (*many_offers(), make.offer("lonely-1", zone="z2", attributes={"rack": "other"}))
    settings = make.settings(7, constraints=parse("@zone:GROUP_BY:3"))
    assert count_placements(agents, 7, settings) == 5
    assert count_lines_run(lambda: count_placements(agents, 7, settings)) < AGENTS * 200


def test_only_a_cluster_that_has_members_subscribes_with_offers_suppressed() -> None:
    """The three subscriptions are of the new cluster, after a reconnection, and after a restart."""
    stage = stage_after("""\
        given healthy
        disconnected
        tick 2
        start
        record stored""")
    subscriptions = [command for command in stage.issued_commands if isinstance(command, Subscribe)]
    assert [command.suppressed for command in subscriptions] == [False, True, True]


@pytest.mark.parametrize(("old", "new"), [("*", "etcd"), ("etcd", "*"), ("etcd", "shop")])
@pytest.mark.parametrize("response_is_lost", [False, True])
def test_offers_are_not_suppressed_in_a_subscription_that_may_add_the_role(
    old: str, new: str, response_is_lost: bool
) -> None:
    """Some masters abort if a SUBSCRIBE adds a role and suppresses it.

    If the response is lost, the master may have the new role, so a return to the old one adds that.
    """
    stage = stage_after(f"given healthy role={old}")

    def subscribes_suppressed(role: str) -> bool:
        stage.play(f"start role={role}\nrecord stored")
        return [c for c in stage.issued_commands if isinstance(c, Subscribe)][-1].suppressed

    assert subscribes_suppressed(old)
    assert not subscribes_suppressed(new)
    if response_is_lost:
        assert not subscribes_suppressed(new)
        assert not subscribes_suppressed(old)
    else:
        stage.play("subscribed fw-1")
        assert subscribes_suppressed(new)


def test_a_new_cluster_that_cannot_start_yet_holds_one_agent_for_each_member() -> None:
    """The bootstrap of three members waits for the list of backups, and 20 agents make offers."""
    stage = stage_after("given looking backups=yes")
    stage.feed(OffersReceived(offers=many_offers(20)))
    assert stage.model is not None
    assert (len(stage.model.offers), stage.model.record.members) == (3, ())
