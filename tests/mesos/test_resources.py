"""Tests of arithmetic on Mesos resources."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.mesos.resources import (
    PortRange,
    Resource,
    lowest_ports,
    port_ranges,
    scalar_total,
    subtract_scalars,
    take_ports,
    take_scalar,
    without_ports,
)

PLAIN = {"role": "*"}
RESERVED = {"role": "etcd"}

tags = st.sampled_from([PLAIN, RESERVED, {"role": "*", "revocable": {}}, {"role": "*", "disk": {}}])
scalars = st.lists(
    st.builds(
        Resource,
        name=st.sampled_from(["cpus", "mem"]),
        amount=st.integers(0, 5000).map(lambda n: n / 1000),
        tags=tags,
    ),
    max_size=6,
)
port_lists = st.lists(
    st.builds(
        Resource,
        name=st.just("ports"),
        ranges=st.lists(
            st.tuples(st.integers(0, 30), st.integers(0, 5)).map(
                lambda pair: PortRange(pair[0], pair[0] + pair[1])
            ),
            min_size=1,
            max_size=4,
        ).map(tuple),
        tags=tags,
    ),
    max_size=4,
)


def thousandths(resources: tuple[Resource, ...] | list[Resource], name: str) -> int:
    return sum(round(r.amount * 1000) for r in resources if r.name == name)


def usable_ports(resources: list[Resource]) -> set[int]:
    return {
        port
        for r in resources
        if r.usable
        for rng in r.ranges
        for port in range(max(1, rng.begin), rng.end + 1)
    }


@given(scalars, st.integers(0, 9000))
def test_take_scalar_takes_the_exact_amount_of_usable_resources_or_raises(
    resources: list[Resource], wanted: int
) -> None:
    """`wanted` is in thousandths of a CPU.  Revocable resources and volumes are not `usable`."""
    plain = [r for r in resources if r.usable]
    if thousandths(plain, "cpus") < wanted:
        with pytest.raises(ValueError, match="cpus wanted"):
            take_scalar(resources, "cpus", wanted / 1000)
        return
    taken = take_scalar(resources, "cpus", wanted / 1000)
    assert thousandths(taken, "cpus") == wanted
    assert all(part.name == "cpus" and part.usable and part.amount > 0 for part in taken)
    remaining = subtract_scalars(resources, taken)
    assert thousandths(remaining, "cpus") == thousandths(resources, "cpus") - wanted
    assert thousandths(remaining, "mem") == thousandths(resources, "mem")
    assert all(r.amount >= 0 for r in remaining)
    assert [(r.name, r.tags) for r in remaining] == [(r.name, r.tags) for r in resources]


@given(scalars, st.lists(st.integers(1, 2000), max_size=4))
def test_repeated_takes_never_exceed_the_usable_resources(
    resources: list[Resource], wants: list[int]
) -> None:
    remaining: tuple[Resource, ...] = tuple(resources)
    sum_taken = 0
    for wanted in wants:
        try:
            taken = take_scalar(remaining, "cpus", wanted / 1000)
        except ValueError:
            break
        remaining = subtract_scalars(remaining, taken)
        sum_taken += wanted
    assert sum_taken <= thousandths([r for r in resources if r.usable], "cpus")
    assert round(scalar_total(remaining, "cpus") * 1000) + sum_taken == round(
        scalar_total(resources, "cpus") * 1000
    )


@given(port_lists, st.integers(0, 12))
def test_lowest_ports_are_distinct_usable_and_never_zero(
    resources: list[Resource], count: int
) -> None:
    assert list(lowest_ports(resources, count)) == sorted(usable_ports(resources))[:count]


@given(port_lists, st.sets(st.integers(0, 30)))
def test_without_ports_removes_only_the_given_ports(
    resources: list[Resource], ports: set[int]
) -> None:
    remaining = without_ports(resources, ports)
    assert usable_ports(list(remaining)) == usable_ports(resources) - ports
    assert [r.tags for r in remaining if not r.ranges] == [
        r.tags for r in resources if not r.ranges
    ]


@given(port_lists, st.integers(0, 6))
def test_take_ports_takes_each_port_from_a_resource_that_offers_it(
    resources: list[Resource], count: int
) -> None:
    wanted = lowest_ports(resources, count)
    taken = take_ports(resources, wanted)
    assert sorted(p for r in taken for rng in r.ranges for p in range(rng.begin, rng.end + 1)) == (
        sorted(wanted)
    )
    for part in taken:
        offering = [r for r in resources if r.tags == part.tags and r.usable]
        for port in part.ranges:
            assert port.begin == port.end
            assert any(rng.begin <= port.begin <= rng.end for r in offering for rng in r.ranges)


def test_a_port_that_is_not_offered_cannot_be_taken() -> None:
    ports = Resource(name="ports", ranges=(PortRange(5, 6),), tags=PLAIN)
    with pytest.raises(ValueError, match="ports 7 are not offered"):
        take_ports([ports], [5, 7])


def test_port_ranges_from_several_resources_are_returned_in_ascending_order() -> None:
    """Ranges come in any order and from several resources."""
    first = Resource(name="ports", ranges=(PortRange(9, 9), PortRange(1, 2)), tags=PLAIN)
    second = Resource(name="ports", ranges=(PortRange(4, 5),), tags=RESERVED)
    assert port_ranges([first, second]) == (PortRange(1, 2), PortRange(4, 5), PortRange(9, 9))


def test_reserved_resources_are_taken_before_unreserved_ones() -> None:
    taken = take_scalar(
        [
            Resource(name="cpus", amount=1.0, tags=PLAIN),
            Resource(name="cpus", amount=0.3, tags=RESERVED),
        ],
        "cpus",
        0.5,
    )
    assert [(part.amount, part.tags) for part in taken] == [(0.3, RESERVED), (0.2, PLAIN)]


@pytest.mark.parametrize(
    "data",
    [
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.5}, "role": "*"},
        {
            "name": "mem",
            "type": "SCALAR",
            "scalar": {"value": 2.0},
            "reservations": [{"type": "STATIC", "role": "etcd"}],
            "allocation_info": {"role": "etcd"},
        },
        {
            "name": "ports",
            "type": "RANGES",
            "ranges": {"range": [{"begin": 1, "end": 2}, {"begin": 4, "end": 4}]},
            "role": "*",
        },
    ],
)
def test_a_resource_round_trips_through_json_unchanged(data: dict[str, object]) -> None:
    """All fields survive: the master refuses a resource that is not the one it offered."""
    assert Resource.from_json(data).to_json() == data


def test_mount_disks_and_revocable_resources_are_not_usable() -> None:
    extras: list[dict[str, Any]] = [{"disk": {"source": {"type": "MOUNT"}}}, {"revocable": {}}]
    for extra in extras:
        resource = Resource.from_json(
            {"name": "disk", "type": "SCALAR", "scalar": {"value": 9}, **extra}
        )
        assert not resource.usable
        assert scalar_total([resource], "disk") == 0.0


def test_a_port_range_includes_both_ends_and_is_empty_if_reversed() -> None:
    assert [len(PortRange(5, 5)), len(PortRange(5, 7)), len(PortRange(5, 4))] == [1, 3, 0]
