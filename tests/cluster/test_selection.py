"""Agent selection matches a brute-force search: it breaks no constraint and misses no agent."""

from collections import Counter
from collections.abc import Sequence
from itertools import permutations

from attrs import evolve
from hypothesis import example, given
from hypothesis import strategies as st

from etcdmesos.cluster.placement.places import (
    choose_placements,
    count_placements,
    excluded_by_constraints,
)
from etcdmesos.cluster.state.constraints import Constraint, Operator, parse
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.offers import Offer
from tests.cluster import make

FIELDS = ("hostname", "@zone", "rack")


def constraint_admits(
    constraint: Constraint, candidate: Offer | Member, placed: Sequence[Offer | Member]
) -> bool:
    """Return whether `constraint` admits the agent.  This oracle follows Marathon's docs."""

    def field_of(agent: Offer | Member) -> str | None:
        if constraint.field == "hostname":
            return agent.hostname
        if constraint.field == "@zone":
            return agent.zone or None
        return agent.attributes.get(constraint.field)

    own_value, placed_values = field_of(candidate), [field_of(other) for other in placed]
    sizes = Counter(placed_values)
    match constraint.operator, constraint.value:
        case Operator.UNLIKE, expression:
            return own_value is None or own_value not in expression.split("|")
        case _ if own_value is None:
            return False
        case Operator.LIKE, expression:
            return own_value in expression.split("|")
        case Operator.UNIQUE, _:
            return own_value not in placed_values
        case Operator.MAX_PER, number:
            return sizes[own_value] < int(number)
        case Operator.CLUSTER, "":
            return all(other == own_value for other in placed_values[:1])
        case Operator.CLUSTER, value:
            return own_value == value
        case Operator.GROUP_BY, number:
            enough = len(sizes) >= int(number or 0)
            return own_value not in sizes or (enough and sizes[own_value] == min(sizes.values()))
    raise AssertionError(constraint)


def meets_constraints(
    chosen: Sequence[Offer | Member], constraints: Sequence[Constraint], placed: Sequence[Member]
) -> bool:
    """Return whether placing members on `chosen`, in that order, meets the constraints."""
    occupied: list[Offer | Member] = list(placed)
    for agent in chosen:
        if not all(constraint_admits(constraint, agent, occupied) for constraint in constraints):
            return False
        occupied.append(agent)
    return True


def brute_force_count(
    offers: Sequence[Offer],
    count: int,
    constraints: Sequence[Constraint],
    placed: Sequence[Member],
    copies: int,
) -> int:
    """Return how many of `count` members fit with `copies` per agent, by trying all orders."""
    busy = {member.agent_id for member in placed} if copies == 1 else set()
    free = [offer for offer in offers if offer.agent_id not in busy for _ in range(copies)]
    for number in range(min(count, len(free)), 0, -1):
        if any(
            meets_constraints(order, constraints, placed) for order in permutations(free, number)
        ):
            return number
    return 0


@st.composite
def any_constraint(draw: st.DrawFn) -> Constraint:
    operator = draw(st.sampled_from(Operator))
    values = {
        Operator.UNIQUE: st.just(""),
        Operator.CLUSTER: st.sampled_from(["", "a", "b"]),
        Operator.GROUP_BY: st.sampled_from(["", "2", "3"]),
        Operator.MAX_PER: st.sampled_from(["1", "2"]),
        Operator.LIKE: st.sampled_from(["a", "a|b", "b|c", "host-p|host-q|host-r"]),
        Operator.UNLIKE: st.sampled_from(["a", "b|c", "host-p"]),
    }
    return Constraint(draw(st.sampled_from(FIELDS)), operator, draw(values[operator]))


locations = st.sampled_from(["a", "a", "b", "b", "c", ""])


@st.composite
def offers_and_members(draw: st.DrawFn) -> tuple[list[Offer], list[Member]]:
    """Draw offers from up to five agents, and members already placed on these or others."""
    offers = []
    for agent in "pqrst"[: draw(st.integers(0, 5))]:
        rack, zone = draw(locations), draw(locations)
        attributes = {"rack": rack} if rack else {}
        offers.append(evolve(make.offer(f"{agent}-1", cpus=2.0), zone=zone, attributes=attributes))
    placed = []
    for number, agent in enumerate(draw(st.sets(st.sampled_from("pxyz"), max_size=3)), 1):
        rack, zone = draw(locations), draw(locations)
        member = make.member(number, agent)
        attributes = {"rack": rack} if rack else {}
        placed.append(evolve(member, zone=zone, attributes=attributes))
    return offers, placed


constraint_sets = st.lists(any_constraint(), max_size=3).map(tuple)


@given(offers_and_members(), constraint_sets, st.integers(1, 4))
def test_selection_meets_all_constraints_and_matches_brute_force(
    world: tuple[list[Offer], list[Member]], constraints: tuple[Constraint, ...], count: int
) -> None:
    """The brute force tries every order of agents, with at most one member on each."""
    offers, placed = world
    settings = make.settings(constraints=constraints)
    places = choose_placements(offers, count, settings, placed)
    chosen = [next(o for o in offers if o.agent_id == place.agent_id) for place in places]
    assert meets_constraints(chosen, constraints, placed)
    assert len(places) == brute_force_count(offers, count, constraints, placed, 1)
    assert count_placements(offers, count, settings, placed) == len(places)
    for place, offer in zip(places, chosen, strict=True):
        assert (place.hostname, place.zone) == (offer.hostname, offer.zone)
        assert place.attributes == offer.attributes


@given(offers_and_members(), constraint_sets, st.integers(1, 3))
def test_selection_matches_brute_force_when_members_may_share_an_agent(
    world: tuple[list[Offer], list[Member]], constraints: tuple[Constraint, ...], count: int
) -> None:
    """Each of at most four agents has room for two members."""
    offers, placed = world
    settings = make.settings(constraints=constraints, single_instance_per_agent=False)
    places = choose_placements(offers[:4], count, settings, placed)
    chosen = [next(o for o in offers if o.agent_id == place.agent_id) for place in places]
    assert meets_constraints(chosen, constraints, placed)
    assert len(places) == brute_force_count(offers[:4], count, constraints, placed, 2)


@given(offers_and_members(), constraint_sets, st.integers(1, 4))
def test_each_excluded_agent_is_reported_with_its_constraint(
    world: tuple[list[Offer], list[Member]], constraints: tuple[Constraint, ...], count: int
) -> None:
    """Exclusions are reported only while some members cannot be placed."""
    offers, placed = world
    settings = make.settings(constraints=constraints)
    places = choose_placements(offers, count, settings, placed)
    excluded = excluded_by_constraints(offers, count, settings, placed)
    used = {place.agent_id for place in places} | {member.agent_id for member in placed}
    if len(places) == count:
        assert excluded == {}
    else:
        assert set(excluded) == {offer.agent_id for offer in offers} - used
    assert set(excluded.values()) <= {str(constraint) for constraint in constraints}


@given(offers_and_members(), st.integers(1, 4), st.sets(st.sampled_from("pqrst")))
@example(([], []), 3, set())
def test_members_are_spread_across_zones_by_default(
    world: tuple[list[Offer], list[Member]], count: int, backed_off: set[str]
) -> None:
    """Each member goes to a zone that has room and the fewest members.

    Agents that are not backed off are preferred among those zones.
    """
    offers, placed = world
    members = Counter(member.zone for member in placed)
    free_offers = {o.agent_id: o for o in offers if o.agent_id not in {m.agent_id for m in placed}}
    for place in choose_placements(offers, count, make.settings(), placed, backed_off=backed_off):
        fewest = min(members[offer.zone] for offer in free_offers.values())
        assert members[place.zone] == fewest
        others = [o.agent_id for o in free_offers.values() if members[o.zone] == fewest]
        assert place.agent_id not in backed_off or backed_off >= set(others)
        members[place.zone] += 1
        del free_offers[place.agent_id]


def test_agents_that_seem_broken_are_chosen_last_even_at_the_cost_of_zone_spread() -> None:
    """Agent p is in zone a, and q and r are in zone b, which already has a member.

    So p is the best choice, even in backoff.  Only if it is `avoided`, as probably broken, is it
    chosen last.
    """
    offers = [evolve(make.offer(f"{agent}-1"), zone=zone) for agent, zone in ("pa", "qb", "rb")]
    placed = [evolve(make.member(1, "x"), zone="b")]
    settings = make.settings(1)
    assert [p.agent_id for p in choose_placements(offers, 1, settings, placed)] == ["p"]
    assert [
        p.agent_id for p in choose_placements(offers, 1, settings, placed, backed_off={"p"})
    ] == ["p"]
    assert [p.agent_id for p in choose_placements(offers, 1, settings, placed, avoided={"p"})] == [
        "q"
    ]
    assert [p.agent_id for p in choose_placements(offers, 3, settings, placed, avoided={"p"})] == [
        "q",
        "r",
        "p",
    ]


def test_placement_treats_zones_with_the_same_name_in_different_regions_as_distinct() -> None:
    """A zone's name means something within its region only."""
    offers = [
        evolve(make.offer(f"{agent}-1"), zone="1", region=region)
        for agent, region in (("p", "x"), ("q", "x"), ("r", "y"))
    ]
    assert [p.agent_id for p in choose_placements(offers, 2, make.settings())] == ["p", "r"]


def test_the_preferred_agent_is_skipped_if_that_lets_all_members_fit() -> None:
    """Agent p would be chosen first, but shares its rack with q, and its zone with r."""
    racks = {"p": ("r1", "a"), "q": ("r1", "b"), "r": ("r2", "a")}
    offers = [
        evolve(make.offer(f"{agent}-1"), zone=zone, attributes={"rack": rack})
        for agent, (rack, zone) in racks.items()
    ]
    settings = make.settings(constraints=parse("rack:UNIQUE,@zone:UNIQUE"))
    assert [place.agent_id for place in choose_placements(offers, 2, settings)] == ["q", "r"]


def test_placement_search_terminates_with_100_agents_and_unsatisfiable_constraints() -> None:
    """Seven members are wanted, but the agents are in only two zones, so just `expected` fit.

    Trying every combination of a hundred agents would take far too long.
    """
    offers = [
        evolve(
            make.offer(f"{number:03}-1"),
            hostname=f"host-{number}",
            zone="ab"[number % 2],
            attributes={"rack": f"rack-{number // 5}"},
        )
        for number in range(100)
    ]
    for text, expected in (
        ("hostname:UNIQUE,rack:UNIQUE,@zone:GROUP_BY:3", 2),
        ("hostname:UNIQUE,rack:UNIQUE,@zone:MAX_PER:3", 6),
        ("hostname:GROUP_BY,@zone:UNIQUE", 2),
    ):
        constraints = parse(text)
        assert count_placements(offers, 7, make.settings(7, constraints=constraints)) == expected
