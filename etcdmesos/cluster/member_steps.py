"""TODO."""

from __future__ import annotations

from typing import Literal

from attrs import evolve

from etcdmesos.cluster.decisions import Machine
from etcdmesos.cluster.state.record import Member, Role, Step

MemberEvent = Literal[
    "launched",
    "started",
    "restarted",
    "seen_voting",
    "seeded",
    "removal_begun",
    "removal_given_up",
]


def advance(member: Member, event: MemberEvent) -> Member:
    """`member` after `event`.  Raises IllegalEvent when that cannot happen in its step."""
    fired = MEMBER.fire(member.step.value, event, member)
    return evolve(fired.context, step=Step(fired.state))


def has_id(member: Member) -> bool:
    """Its ID in etcd is known."""
    return bool(member.id)


def make_voter(member: Member) -> Member:
    """It is a voter from now on."""
    return evolve(member, role=Role.VOTER)


MEMBER: Machine[Member] = Machine(
    "member", conditions={"has_id": has_id}, actions={"make_voter": make_voter}
)
