"""These queries choose the healthy members that leave, because they are replaced or are surplus.

The replacement is added first: a member that serves is removed only while there are more voters
than the target size.
"""

from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import (
    BY_DAMAGE,
    BY_DRAIN,
    BY_EXPIRY,
    BY_MAINTENANCE,
    BY_MOVE,
    BY_NEW_AGENT,
    BY_NO_ANSWER,
    BY_OPERATOR,
    BY_ROLLOUT,
    BY_SLOWNESS,
    ChangeKind,
    Member,
    Record,
    Role,
)

LEAVING_EXPLANATIONS = {
    BY_OPERATOR: "the operator requested it",
    BY_ROLLOUT: "it does not match the current flags",
    BY_MAINTENANCE: "its machine is scheduled for maintenance",
    BY_DRAIN: "its agent is being drained",
    BY_EXPIRY: "its certificates have expired",
    BY_MOVE: "the cluster is being migrated",
    BY_SLOWNESS: "it is much slower than the other members",
    BY_DAMAGE: "its data cannot be used",
    BY_NEW_AGENT: "its agent has a new ID, so Mesos no longer manages it or keeps its sandbox",
    BY_NO_ANSWER: "the scheduler has never been able to reach it",
}
"""This maps each value of `Member.replace_reason` to a clause that explains it to operators."""


def leaving_voters(record: Record) -> tuple[Member, ...]:
    """Return the voters that are marked for replacement."""
    return tuple([m for m in record.members if m.replace_reason and m.role is Role.VOTER])


def member_in_planned_removal(record: Record) -> str:
    """Return the name of the healthy member that is being removed, or "" if there is none.

    Its etcd may exit before the answer to the removal arrives, which is not a failure.
    """
    change = record.change
    if change is not None and change.planned and change.kind is ChangeKind.REMOVE:
        return change.member
    return ""


@memoised
def max_members(record: Record) -> int:
    """Return how many members are allowed: the target size, plus one during a replacement.

    While the cluster moves out of Mesos, the additional member is an external one.
    """
    # A new member on Mesos replaces one that leaves individually, and each external one during a
    # move into Mesos.
    replacing = any(m.leaves_individually or m.is_external for m in leaving_voters(record))
    external_joining = any(m.is_external and m.role is Role.LEARNER for m in record.members)
    extra_members = 1 if replacing or external_joining else 0
    return record.target_size + extra_members


def next_to_leave(model: Model, state: Assessment) -> Member | None:
    """Return the voter to remove next if the cluster has too many voters, or else None."""
    current_voters = voters(model.record)
    if len(current_voters) <= model.record.target_size:
        return None
    return next(
        (m for m in in_leaving_order(current_voters, state) if may_leave(model.record, m)), None
    )


def may_leave(record: Record, member: Member) -> bool:
    """Return whether `member` may be removed from a cluster that has too many voters.

    A member that is marked as leaving always may.  Otherwise an external member stays until the
    operator releases it, and the last voter on Mesos stays, too.
    """
    voters_on_mesos = sum(not other.is_external for other in voters(record))
    return bool(member.replace_reason) or (not member.is_external and voters_on_mesos > 1)


def departure_reason(model: Model, member: Member) -> Reason:
    """Return why the healthy `member` is removed: it was replaced, or the cluster is too large."""
    if member.replace_reason:
        return Reason(
            Code.MEMBER_TO_REPLACE,
            member=member.name,
            said=LEAVING_EXPLANATIONS.get(member.replace_reason, member.replace_reason),
        )
    return Reason(Code.MEMBERS_TOO_MANY, size=model.record.target_size)
