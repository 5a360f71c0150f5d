"""These queries count voters, as in section 5 of the raft paper.

A reseed relies on them to prove that the old cluster can never commit again.  Otherwise clients
could write to two clusters, and the writes to one cluster would be lost.

A voter cannot vote if it is dead or held.  It is held when its executor has confirmed that etcd is
stopped and will stay stopped.  If the remaining voters are fewer than a quorum, the old cluster
cannot serve.  For example, two of three voters must be dead or held.

If quorum is lost during a membership change, the scheduler cannot know whether etcd applied the
change.  The proof must therefore hold both before and after the change.
"""

from collections.abc import Iterable, Set

from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.record import ChangeKind, Member, MembershipChange, Record, Role, Step


def quorum(voters: int) -> int:
    """Return the size of a majority of `voters`.  It is at least 1, even without voters."""
    return voters // 2 + 1


def has_quorum(present: int, voters: int) -> bool:
    """Return whether `present` members are a majority of `voters`."""
    return present >= quorum(voters)


def tolerated_failures(voters: int) -> int:
    """Return how many of `voters` can fail at once without a loss of quorum."""
    return max(0, voters - quorum(voters))


@memoised
def voters(record: Record) -> tuple[Member, ...]:
    """Return the voters of the current configuration, according to the record."""
    return tuple([m for m in record.members if m.role is Role.VOTER and m.step is not Step.ADDING])


def learner(record: Record) -> Member | None:
    """Return the learner, or None.  A cluster has at most one learner."""
    for member in record.members:  # a loop, as this runs many times in each step
        if member.role is Role.LEARNER:
            return member
    return None


Configuration = frozenset[str]
"""A configuration holds the names of raft's voters.

A voter that the scheduler did not add is named "member <etcd ID>".
"""


@memoised
def possible_voter_sets(record: Record) -> tuple[Configuration, ...]:
    """Return each set of voters that etcd may be using: before and after a pending change.

    Changes that an operator made after the member list was last read are unknown.
    """
    recorded = frozenset(member.name for member in voters(record))
    # Foreign voters are those that etcd lists, but that no scheduler added.
    foreign = frozenset(_foreign_name(member_id) for member_id in record.foreign_voters)
    return tuple(
        sorted(set(_voters_before_and_after(recorded | foreign, record.change)), key=sorted)
    )


def _foreign_name(member_id: str) -> str:
    """Return the name that stands for a voter which the scheduler did not add."""
    return f"member {member_id}"


def _voters_before_and_after(
    voting: Configuration, change: MembershipChange | None
) -> Iterable[Configuration]:
    """Return the voters before and after `change`, which `voting` may or may not reflect."""
    # A member is added as a learner, so the voters stay the same.
    if change is None or change.kind is ChangeKind.ADD:
        return (voting,)
    subject = {change.member or _foreign_name(change.id)}
    if change.kind is ChangeKind.PROMOTE:
        return (voting - subject, voting | subject)
    return (voting, voting - subject)


def may_be_quorum(record: Record, names: Set[str]) -> bool:
    """Return whether the members `names` are a quorum of any possible set of voters."""
    return any(has_quorum(len(each & names), len(each)) for each in possible_voter_sets(record))


def quorum_impossible(
    voter_sets: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]
) -> bool:
    """Return whether every `voter_sets` set of voters has too few left for a quorum.

    `dead` members have exited, and `held` members have their etcd kept stopped.
    """
    return all(not has_quorum(len(config - dead - held), len(config)) for config in voter_sets)


def may_still_serve(
    possible: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]
) -> tuple[str, ...]:
    """Return the sorted names of the voters that are neither dead nor held (kept stopped)."""
    return tuple(sorted(frozenset().union(*possible) - dead - held))
