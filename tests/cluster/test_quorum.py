"""Quorum arithmetic against its definition, by enumeration."""

from itertools import combinations

import pytest

from etcdmesos.cluster.queries.quorum import has_quorum, quorum, tolerated_failures

SIZES = range(1, 10)


def smallest_intersecting(voters: int) -> int:
    """Return the smallest size at which any two sets of voters overlap, by brute force."""
    names = range(voters)
    for size in range(1, voters + 1):
        sets = [set(subset) for subset in combinations(names, size)]
        if all(first & second for first in sets for second in sets):
            return size
    raise AssertionError("all voters together intersect")


@pytest.mark.parametrize("voters", SIZES)
def test_the_quorum_size_is_the_smallest_at_which_any_two_sets_of_voters_overlap(
    voters: int,
) -> None:
    """Any two majorities intersect, and nothing smaller than a majority does."""
    assert quorum(voters) == smallest_intersecting(voters)


@pytest.mark.parametrize("voters", SIZES)
def test_fault_tolerance_is_the_largest_number_of_failures_that_leaves_a_quorum(
    voters: int,
) -> None:
    assert has_quorum(voters - tolerated_failures(voters), voters)
    assert not has_quorum(voters - tolerated_failures(voters) - 1, voters)


@pytest.mark.parametrize("voters", range(2, 9, 2))
def test_an_even_sized_cluster_tolerates_no_more_failures_than_one_with_a_voter_fewer(
    voters: int,
) -> None:
    """The scheduler therefore warns of even sizes."""
    assert tolerated_failures(voters) == tolerated_failures(voters - 1)


def test_zero_voters_have_no_quorum() -> None:
    assert not has_quorum(0, 0)
    assert tolerated_failures(0) == 0
