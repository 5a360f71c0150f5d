"""Placements never use more than was offered, and as many are found as fit."""

import random
from collections import Counter, defaultdict
from itertools import combinations
from typing import Any

import pytest
from attrs import evolve
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.placement.places import (
    choose_placements,
    member_fits_offer,
    restart_placement,
    shortages_by_agent,
)
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Json, PortRange, Resource
from tests.cluster import make

RESERVED: Json = {"role": "etcd", "reservations": [{"role": "etcd", "type": "STATIC"}]}
REVOCABLE: Json = {"role": "*", "revocable": {}}
VOLUME: Json = {"role": "etcd", "disk": {"persistence": {"id": "v"}}}
TAGS: tuple[Json, ...] = (make.UNRESERVED_TAGS, make.UNRESERVED_TAGS, RESERVED, REVOCABLE, VOLUME)

amounts = {
    "cpus": st.sampled_from([0.1, 0.4, 0.5, 1.0, 1.5, 2.0, 4.0]),
    "mem": st.sampled_from([64.0, 1024.0, 2048.0, 5000.0]),
    "disk": st.sampled_from([1.0, 2048.0, 4096.0, 10000.0]),
}
ranges = st.lists(
    st.tuples(st.integers(0, 65535), st.integers(0, 3)).map(
        lambda pair: PortRange(pair[0], min(65535, pair[0] + pair[1]))
    ),
    min_size=1,
    max_size=3,
).map(tuple)


@st.composite
def resources(draw: st.DrawFn) -> tuple[Resource, ...]:
    """Draw the resources of one offer, including repeated, reserved and unusable ones."""
    drawn: list[Resource] = []
    for kind in draw(st.lists(st.sampled_from(["cpus", "mem", "disk", "ports"]), max_size=7)):
        tags = draw(st.sampled_from(TAGS))
        if kind == "ports":
            drawn.append(Resource(name=kind, ranges=draw(ranges), tags=tags))
        else:
            drawn.append(Resource(name=kind, amount=draw(amounts[kind]), tags=tags))
    return tuple(drawn)


@st.composite
def many_offers(draw: st.DrawFn) -> list[Offer]:
    """Draw offers from up to four agents.  Many are large enough for a member."""
    offers: list[Offer] = []
    for number in range(draw(st.integers(0, 6))):
        agent = draw(st.sampled_from("abcd"))
        offer = make.offer(
            f"{agent}-{number}", agent, ports=((31000 + 50 * number, 31020 + 50 * number),)
        )
        offered: tuple[Resource, ...] = draw(
            st.one_of(resources(), st.just(offer.resources), resources().map(lambda r: r * 2))
        )
        offers.append(
            Offer(
                id=offer.id,
                agent_id=agent,
                hostname=offer.hostname,
                address=offer.address,
                resources=offered,
                attributes={},
            )
        )
    return offers


any_settings = st.builds(
    make.settings,
    st.sampled_from([1, 3, 5]),
    single_instance_per_agent=st.booleans(),
    cpus=st.sampled_from([0.1, 0.5, 1.0]),
    memory=st.sampled_from([64.0, 2048.0]),
    disk=st.sampled_from([1.0, 4096.0]),
    plain_metrics=st.booleans(),
)


def resource_key(resource: Resource) -> tuple[str, str]:
    return resource.name, repr(sorted(resource.tags.items()))


def scalar_totals(parts: Any) -> Counter[tuple[str, str]]:
    """Sum the scalar resources by name and tags, in thousandths to keep the sums exact."""
    counted: Counter[tuple[str, str]] = Counter()
    for part in parts:
        if part.name != "ports":
            counted[resource_key(part)] += round(part.amount * 1000)
    return counted


def port_numbers(parts: Any) -> list[int]:
    return [p for part in parts for rng in part.ranges for p in range(rng.begin, rng.end + 1)]


def by_agent(places: tuple[Placement, ...]) -> dict[str, list[Placement]]:
    grouped: dict[str, list[Placement]] = defaultdict(list)
    for place in places:
        grouped[place.agent_id].append(place)
    return grouped


@given(many_offers(), any_settings, st.integers(1, 6))
def test_placements_never_use_more_than_an_agent_offered(
    offers: list[Offer], settings: Settings, count: int
) -> None:
    places = choose_placements(offers, count, settings)
    assert len(places) <= count
    for agent, placements in by_agent(places).items():
        agent_offers = [offer for offer in offers if offer.agent_id == agent]
        offered = [r for offer in agent_offers for r in offer.resources if r.usable]
        taken = [r for p in placements for r in (*p.resources, *p.executor_resources)]
        available = scalar_totals(offered)
        assert all(amount <= available[name] for name, amount in scalar_totals(taken).items())
        assert set(port_numbers(taken)) <= set(port_numbers(offered))
        assert all({*p.offer_ids} == {o.id for o in agent_offers} for p in placements)


@given(many_offers(), any_settings, st.integers(1, 6))
def test_each_placement_has_the_configured_resources_and_its_own_ports(
    offers: list[Offer], settings: Settings, count: int
) -> None:
    """Scalar totals are in thousandths.  A metrics port of 0 means that the member has none."""
    places = choose_placements(offers, count, settings)
    for place in places:
        total = scalar_totals((*place.resources, *place.executor_resources))
        for name, wanted in (
            ("cpus", settings.cpus),
            ("mem", settings.memory),
            ("disk", settings.disk),
        ):
            total_amount = sum(amount for (kind, _), amount in total.items() if kind == name)
            assert total_amount >= round(wanted * 1000)
        own_ports = [place.peer_port, place.client_port, place.metrics_port]
        assert sorted(port_numbers(place.resources)) == sorted(port for port in own_ports if port)
        assert min(own_ports[:2]) > 0
        assert (place.metrics_port > 0) is settings.plain_metrics
    used = [(p.agent_id, port) for p in places for port in port_numbers(p.resources)]
    assert len(set(used)) == len(used)


@given(many_offers(), any_settings, st.integers(1, 6), st.sets(st.sampled_from("abcd")))
def test_an_agent_gets_at_most_one_member_unless_sharing_is_allowed(
    offers: list[Offer], settings: Settings, count: int, occupied: set[str]
) -> None:
    placed = [make.member(number, agent) for number, agent in enumerate(sorted(occupied), 1)]
    places = choose_placements(offers, count, settings, placed)
    agents = [place.agent_id for place in places]
    if settings.single_instance_per_agent:
        assert len(set(agents)) == len(agents)
        assert not occupied & set(agents)


@given(many_offers(), any_settings, st.integers(1, 6), st.randoms(use_true_random=False))
def test_the_order_of_offers_does_not_matter(
    offers: list[Offer], settings: Settings, count: int, shuffler: random.Random
) -> None:
    shuffled = list(offers)
    shuffler.shuffle(shuffled)
    assert choose_placements(shuffled, count, settings) == choose_placements(
        offers, count, settings
    )


@given(many_offers(), any_settings, st.integers(1, 4), st.sets(st.sampled_from("abcd")))
def test_backed_off_agents_are_chosen_last(
    offers: list[Offer], settings: Settings, count: int, backed_off: set[str]
) -> None:
    """An agent that failed lately gets a member only if every other one with room has one."""
    places = choose_placements(offers, count, settings, backed_off=backed_off)
    agents = {place.agent_id for place in places}
    with_room = {place.agent_id for place in choose_placements(offers, 9, settings)}
    if agents & backed_off:
        assert with_room - backed_off <= agents
    assert len(places) == len(choose_placements(offers, count, settings))


def member_fits(offers: list[Offer], settings: Settings) -> bool:
    """Return whether one member fits on the agent of `offers`.  This is the naive oracle."""
    plain = [r for offer in offers for r in offer.resources if r.usable]
    for name, wanted in (
        ("cpus", settings.cpus),
        ("mem", settings.memory),
        ("disk", settings.disk),
    ):
        if sum(round(r.amount * 1000) for r in plain if r.name == name) < round(wanted * 1000):
            return False
    return any(
        first != second and first > 0 and second > 0
        for first, second in combinations(sorted({*port_numbers(plain)}), 2)
    )


@given(many_offers(), any_settings, st.integers(1, 6))
def test_every_agent_with_room_can_get_a_placement(
    offers: list[Offer], settings: Settings, count: int
) -> None:
    """`member_fits` is a naive oracle that sums an agent's resources, and looks for two ports."""
    agents = {offer.agent_id for offer in offers}
    with_room = sum(member_fits([o for o in offers if o.agent_id == a], settings) for a in agents)
    places = choose_placements(offers, count, settings)
    if settings.single_instance_per_agent:
        assert len(places) == min(count, with_room)
    else:
        assert len(places) >= min(count, with_room)
    assert [member_fits_offer(offer, settings) for offer in offers] == [
        member_fits([offer], settings) for offer in offers
    ]


@given(many_offers(), any_settings)
def test_shortages_name_exactly_the_agents_on_which_no_member_fits(
    offers: list[Offer], settings: Settings
) -> None:
    shortages = shortages_by_agent(offers, settings)
    for agent in {offer.agent_id for offer in offers}:
        agent_offers = [offer for offer in offers if offer.agent_id == agent]
        assert (agent in shortages) is not member_fits(agent_offers, settings)


def test_every_agent_gets_one_member_before_any_gets_a_second() -> None:
    offers = [make.offer("a-1"), make.offer("b-1")]
    places = choose_placements(offers, 3, make.settings(single_instance_per_agent=False))
    assert [place.agent_id for place in places] == ["a", "b", "a"]


def test_reserved_resources_are_taken_first() -> None:
    """A member needs 1 CPU, and takes the 0.4 reserved ones first, which other roles cannot use.

    The totals are in thousandths.
    """
    offer = make.offer("a-1")
    reserved = Resource(name="cpus", amount=0.4, tags=RESERVED)
    roomy = Offer(
        id="a-1",
        agent_id="a",
        hostname="h",
        address="x",
        resources=(*offer.resources, reserved),
        attributes={},
    )
    (place,) = choose_placements([roomy], 1, make.settings())
    taken = scalar_totals((*place.resources, *place.executor_resources))
    assert taken[resource_key(reserved)] == 400
    assert taken["cpus", repr(sorted(make.UNRESERVED_TAGS.items()))] == 600


@pytest.mark.parametrize(
    ("offered", "doubtful", "taken"),
    [
        (((31000, 31009),), (), (31000, 31001)),
        (((31000, 31009),), (31000,), (31001, 31002)),
        (((31000, 31009),), (31000, 31001, 31003), (31002, 31004)),
        # A port that has failed is still better than none.
        (((31000, 31002),), (31000, 31001), (31002, 31000)),
        (((31000, 31001),), (31000, 31001), (31000, 31001)),
        (((31000, 31001),), (40000,), (31000, 31001)),
    ],
)
def test_ports_on_which_a_member_failed_are_chosen_last(
    offered: tuple[tuple[int, int], ...], doubtful: tuple[int, ...], taken: tuple[int, int]
) -> None:
    """`doubtful` are the ports on which a member failed on agent a, so they may be in use.

    The failures on agent b must not affect the choice.
    """
    known = {"a": frozenset(doubtful), "b": frozenset((31002, 31004))}
    (place,) = choose_placements(
        [make.offer("a-1", ports=offered)], 1, make.settings(), doubtful=known
    )
    assert (place.peer_port, place.client_port) == taken


@pytest.mark.parametrize(
    ("offered", "before", "now"),
    [
        ((31000, 31009), 31005, 31005),
        ((31000, 31009), 0, 31002),
        ((31000, 31002), 31007, 31002),
        ((31000, 31001), 31007, 0),
    ],
)
def test_a_restarted_member_gets_a_metrics_port_if_one_is_free(
    offered: tuple[int, int], before: int, now: int
) -> None:
    """`before` is the member's old metrics port, `now` its new one, and 0 means none.

    The member keeps 31000 and 31001 for peers and clients.  Any other port will do for metrics.
    """
    member = make.member(1, "a", metrics_port=before)
    claim = make.record(member).claim_of(member.name)
    offer = evolve(make.offer("a-1", ports=(offered,)), address=member.host)
    place = restart_placement([offer], member, make.settings(plain_metrics=True), claim)
    assert place is not None
    assert (place.peer_port, place.client_port, place.metrics_port) == (31000, 31001, now)
    without = restart_placement([offer], member, make.settings(), claim)
    assert without is not None
    assert without.metrics_port == 0
