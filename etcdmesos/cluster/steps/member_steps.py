"""Moves a member through the steps of its life cycle, as `statecharts/member.yaml` defines them.

No other code changes the step of a member that is in the record.
"""

from typing import Literal

from attrs import evolve

from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.cluster.steps.decisions import Machine

MemberEvent = Literal[
    "launched",
    "started",
    "restarted",
    "seen_voting",
    "seeded",
    "removal_begun",
    "removal_given_up",
]


def advance_member(member: Member, event: MemberEvent) -> Member:
    """Return `member` at the life cycle step that follows `event`.

    Raises IllegalEvent if none does.
    """
    fired = MEMBER.fire(member.step.value, event, member)
    return evolve(fired.context, step=Step(fired.state))


def assume_started(member: Member, framework_id: str) -> Member:
    """Return `member` as if its executor had reported its start, so that its data is used."""
    sandbox = member.sandbox or member.tasks[-1].sandbox(framework_id)
    return evolve(advance_member(member, "started"), sandbox=sandbox)


def has_id(member: Member) -> bool:
    """Return whether the member's etcd ID is known."""
    return bool(member.id)


def make_voter(member: Member) -> Member:
    """Return the member with the role of a voter."""
    return evolve(member, role=Role.VOTER)


MEMBER: Machine[Member] = Machine(
    "member", conditions={"has_id": has_id}, actions={"make_voter": make_voter}
)
