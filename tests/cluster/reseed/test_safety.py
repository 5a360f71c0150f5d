"""No seed may start while a second cluster could serve.  Checked against a brute-force oracle."""

from collections.abc import Iterator
from itertools import product

import pytest
from attrs import evolve

from etcdmesos.cluster.queries.quorum import may_still_serve, possible_voter_sets, quorum_impossible
from etcdmesos.cluster.state.record import ChangeKind, Member, MembershipChange, Record, Role, Step
from tests.cluster import make

DEAD, HELD, NEITHER = "dead", "held", "neither"


def could_serve(voting: frozenset[str], rest: frozenset[str]) -> bool:
    """Return whether the members in `rest` could form a majority of `voting`."""
    return any(2 * taken > len(voting) for taken in range(len(voting & rest) + 1))


def voting_members(size: int) -> tuple[Member, ...]:
    return tuple(make.member(number, f"agent-{number}") for number in range(1, size + 1))


def pending_changes(size: int) -> Iterator[tuple[str, Record, list[set[str]]]]:
    """Yield a label, a record and its possible voter sets for each kind of pending change."""
    voters = voting_members(size)
    names = {m.name for m in voters}
    plain = make.record(*voters, size=size)
    yield "none", plain, [names]
    joining = make.member(9, "agent-9", step=Step.JOINING, role=Role.LEARNER)
    added = make.record(*voters, joining, size=size + 1)
    yield "a joining learner", added, [names]
    for kind in ChangeKind:
        change = MembershipChange(kind=kind, member=joining.name, id="id-9", generation=1)
        both = [names, names | {joining.name}] if kind is ChangeKind.PROMOTE else [names]
        yield f"{kind.value} the learner", evolve(added, change=change), both
    promoted = evolve(joining, role=Role.VOTER, step=Step.VOTER)
    promoting = evolve(
        added, change=MembershipChange(kind=ChangeKind.PROMOTE, member="etcd-9", generation=1)
    )
    yield (
        "a learner that reports its promotion",
        promoting.with_member(promoted),
        [names, names | {"etcd-9"}],
    )
    if size > 1:
        removal = MembershipChange(kind=ChangeKind.REMOVE, member="etcd-1", id="id-1", generation=1)
        leaving = plain.with_member(evolve(voters[0], step=Step.REMOVING))
        yield "remove a voter", evolve(leaving, change=removal), [names, names - {"etcd-1"}]
    foreign = evolve(plain, foreign_voters=("77",))
    yield "a foreign voter", foreign, [names | {"member 77"}]
    foreign_removal = MembershipChange(kind=ChangeKind.REMOVE, member="", id="77", generation=1)
    yield (
        "remove the foreign voter",
        evolve(foreign, change=foreign_removal),
        [names, names | {"member 77"}],
    )


@pytest.mark.parametrize("size", [1, 3, 5, 7])
def test_the_proof_that_no_quorum_can_form_agrees_with_brute_force(size: int) -> None:
    """Try every size, every pending membership change, and every combination of member states.

    A pending change may or may not be applied, so there can be two sets of voters.  A member is
    dead, HELD (stopped by the reseed), or NEITHER, in which case it may still serve.
    """
    for label, record, expected in pending_changes(size):
        possible = possible_voter_sets(record)
        assert {frozenset(voter_set) for voter_set in expected} == set(possible), label
        names = sorted(frozenset().union(*possible))
        for states in product((DEAD, HELD, NEITHER), repeat=len(names)):
            by_state = {
                state: frozenset(n for n, s in zip(names, states, strict=True) if s == state)
                for state in (DEAD, HELD, NEITHER)
            }
            second_cluster_possible = any(
                could_serve(voter_set, by_state[NEITHER]) for voter_set in possible
            )
            assert quorum_impossible(possible, by_state[DEAD], by_state[HELD]) == (
                not second_cluster_possible
            ), label
            remaining = may_still_serve(possible, by_state[DEAD], by_state[HELD])
            assert set(remaining) == by_state[NEITHER]


def test_a_learner_being_added_does_not_count_as_a_voter() -> None:
    adding = make.member(4, "d", step=Step.ADDING, role=Role.LEARNER)
    record = make.record(*voting_members(3), adding, size=4)
    assert possible_voter_sets(record) == (frozenset({"etcd-1", "etcd-2", "etcd-3"}),)


def test_stopping_more_members_never_makes_a_quorum_possible_again() -> None:
    """If the dead members (`out`) leave no quorum, stopping any other member leaves none either.

    This is checked for three voters with each kind of pending membership change.
    """
    for _, record, _ in pending_changes(3):
        possible = possible_voter_sets(record)
        names = sorted(frozenset().union(*possible))
        for states in product((False, True), repeat=len(names)):
            out = frozenset(n for n, gone in zip(names, states, strict=True) if gone)
            if quorum_impossible(possible, out, frozenset()):
                assert all(quorum_impossible(possible, out, frozenset({name})) for name in names)
