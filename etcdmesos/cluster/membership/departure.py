"""Members that are to leave: replaced, declared dead, or one too many.

A replacement is added first: a serving member is removed only while more serve than are wanted.
Pure; asks for nothing.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import (
    BY_DRAIN,
    BY_EXPIRY,
    BY_MAINTENANCE,
    BY_MOVE,
    BY_OPERATOR,
    BY_ROLLOUT,
    ChangeKind,
    Member,
    Record,
    Role,
)

WHY = {
    BY_OPERATOR: "the operator requested it",
    BY_ROLLOUT: "it does not match the current flags",
    BY_MAINTENANCE: "its machine is scheduled for maintenance",
    BY_DRAIN: "its agent is being drained",
    BY_EXPIRY: "its certificates have expired",
    BY_MOVE: "the cluster is being migrated",
}
"""Why, by `Member.leaving`: the rest of a sentence."""


def leaving(record: Record) -> tuple[Member, ...]:
    """The voters that are to be replaced."""
    return tuple([m for m in record.members if m.leaving and m.role is Role.VOTER])


def departing(record: Record) -> str:
    """The healthy member whose removal is under way; "" when there is none.

    Its etcd may end before the answer to the removal has come, and that is no trouble.
    """
    change = record.change
    planned = change is not None and change.planned and change.kind is ChangeKind.REMOVE
    return change.member if change is not None and planned else ""


def most_members(record: Record) -> int:
    """How many there may be: one more than wanted while one is being replaced.

    While the cluster moves out, that one comes from outside.
    """
    replaced = any(m.leaves_alone or m.outside is not None for m in leaving(record))
    joining = any(m.outside is not None and m.role is Role.LEARNER for m in record.members)
    return record.target_size + (replaced or joining)


def next_to_leave(model: Model, state: Assessment) -> Member | None:
    """The member that leaves next; None unless there are more voters than wanted."""
    config = voters(model.record)
    if len(config) <= model.record.target_size:
        return None
    return next((m for m in in_leaving_order(config, state) if may_leave(model.record, m)), None)


def may_leave(record: Record, member: Member) -> bool:
    """Whether `member` may leave where there are more than wanted: the last one outside stays until
    the operator lets it go, and isn't left alone."""
    here = sum(other.outside is None for other in voters(record))
    return bool(member.leaving) or (member.outside is None and here > 1)


def why(model: Model, member: Member) -> Reason:
    """Why `member` leaves."""
    if member.leaving:
        return Reason(
            Code.MEMBER_TO_REPLACE, member=member.name, said=WHY.get(member.leaving, member.leaving)
        )
    return Reason(Code.MEMBERS_TOO_MANY, size=model.record.target_size)


# How many members are wanted: the operator's last request.
#
# Schedulers are restarted with the same -cluster-size long after the operator has resized the
# cluster by a command.  So each value of the flag takes effect only once.


# Members that the operator declares dead, because Mesos can't tell.
#
# Mesos never reports the end of a task whose agent unregistered, or was forgotten by a new master.
# The declaration is refused while the member itself or its agent shows that the member is alive.


# Hands etcd's leadership to another member: because the operator asked for it, or before the
# leader is removed or restarted.
#
# That takes milliseconds, while an election takes a second or more.  Nothing of it is on record, as
# the cluster serves whoever leads it.
