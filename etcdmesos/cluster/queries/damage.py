"""A running task does not prove that its member has usable data.  These queries find out.

A member with damaged data is no survivor.  It keeps its task, and so its data, until a restore
gives it up.  After the restore, its data is kept like that of any former member.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.copies import copy_report
from etcdmesos.cluster.queries.members import (
    all_members_exited,
    down_reason,
    is_learner,
    reachable_members,
)
from etcdmesos.cluster.queries.quorum_loss import is_quorum_lost
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_DAMAGE, Member
from etcdmesos.etcd.errors import is_damage_error
from etcdmesos.protocol.member_spec import Down


def has_damaged_data(model: Model, member: Member) -> bool:
    """Return whether etcd keeps crashing, and it or the executor cannot read the member's data."""
    report = copy_report(model, member) if down_reason(model, member) is Down.CRASHING else None
    if report is None:
        return False
    return not (report.cluster_id and report.revision) or is_damage_error(report.reason)


def survivors(model: Model) -> tuple[Member, ...]:
    """Return the reachable members whose data a reseed might use."""
    return tuple(m for m in reachable_members(model) if not has_damaged_data(model, m))


def is_given_up(member: Member) -> bool:
    """Return whether a restore stops `member`, because its data cannot be used."""
    return member.leaving == BY_DAMAGE


def only_doubtful_data_is_left(model: Model, now: float) -> bool:
    """Return whether the operator may prefer a backup to the members that still have tasks.

    The cluster has lost revisions.  Or quorum is lost, and each such member keeps crashing, is
    corrupt, or is a learner.
    """
    reachable = reachable_members(model)
    if not all_members_exited(model, ignored=[member.name for member in reachable]):
        return False  # a member may be running that the scheduler cannot stop
    if model.record.lost_revision:
        return True
    return is_quorum_lost(model, now) and all(
        down_reason(model, m) is Down.CRASHING or m.corrupt or is_learner(model, m)
        for m in reachable
    )
