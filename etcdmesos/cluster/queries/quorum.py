"""Could the old cluster still serve beside a new one?

A reseed starts a new cluster from one survivor.  If the old cluster could still commit writes,
somewhere out of reach, clients would write to two clusters, and the writes to one of them would be
lost.  So what must hold before a seed starts: the old cluster can never commit anything again.

It commits only with a quorum of its voters.  A voter can't vote if it is dead, or if its executor
has confirmed that etcd is stopped and will stay so ("held").  If all other voters together are
fewer than a quorum, it is proven that no second cluster can serve (`proven`).  For example, of
three voters two must be dead or held; the third alone decides nothing.

A membership change may have been under way when quorum was lost, and nobody knows whether etcd
carried it out.  So the count must be right for the voters before the change and after it
(`configurations`).

Only sets of members' names and arithmetic; nothing about time, tasks or orders.  A member that
somebody else added is called "member <etcd's id>".
"""

from __future__ import annotations

from collections.abc import Iterable

from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.record import Change, ChangeKind, Member, Record, Role, Step

Configuration = frozenset[str]
"""The names of the voters in one configuration of raft."""


@memoised
def configurations(record: Record) -> tuple[Configuration, ...]:
    """Every configuration that may be in force: the recorded one before and after the change under
    way.

    Learners have no vote.  Changes that somebody else made after the list was last read are not
    known.
    """
    recorded = frozenset(member.name for member in voters(record))
    foreign = frozenset(_foreign_name(member_id) for member_id in record.foreign_voters)
    return tuple(sorted(set(_before_and_after(recorded | foreign, record.change)), key=sorted))


def _foreign_name(member_id: str) -> str:
    return f"member {member_id}"


def _before_and_after(voting: Configuration, change: Change | None) -> Iterable[Configuration]:
    """The voters before and after `change`; `voting` is one of the two."""
    if change is None or change.kind is ChangeKind.ADD:
        return (voting,)
    subject = {change.member or _foreign_name(change.id)}
    if change.kind is ChangeKind.PROMOTE:
        return (voting - subject, voting | subject)
    return (voting, voting - subject)


def quorum_impossible(
    possible: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]
) -> bool:
    """Whether no second cluster can serve: in every configuration, the voters that are neither dead
    nor held are fewer than a quorum."""
    return all(not has_quorum(len(one - dead - held), len(one)) for one in possible)


def may_still_serve(
    possible: Iterable[Configuration], dead: frozenset[str], held: frozenset[str]
) -> tuple[str, ...]:
    """The voters that are neither dead nor held, sorted."""
    return tuple(sorted(frozenset().union(*possible) - dead - held))


# Quorum arithmetic, as in raft's paper (section 5) and etcd's own package `quorum`.


def quorum(voters: int) -> int:
    """How many of `voters` make a majority; 1 for no voters, so that nobody is never a quorum."""
    return voters // 2 + 1


def has_quorum(present: int, voters: int) -> bool:
    """Whether `present` of `voters` are a majority."""
    return present >= quorum(voters)


def tolerated(voters: int) -> int:
    """How many of `voters` may fail at once without losing the quorum."""
    return max(0, voters - quorum(voters))


def voters(record: Record) -> tuple[Member, ...]:
    """The voters of the configuration in force, as recorded."""
    return tuple([m for m in record.members if m.role is Role.VOTER and m.step is not Step.ADDING])


def learner(record: Record) -> Member | None:
    """The member on its way to becoming a voter; there is at most one."""
    for member in record.members:  # a loop, as this runs many times in each step
        if member.role is Role.LEARNER:
            return member
    return None
