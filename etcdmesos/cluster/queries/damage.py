"""A running task does not prove that its member has usable data.  These queries find out.

A member with damaged data is no survivor.  It keeps its task, and so its data, until a restore
gives it up.  After the restore, its data is kept like that of any former member.
"""

from __future__ import annotations

from etcdmesos.cluster.queries.copies import copy_report
from etcdmesos.cluster.queries.members import (
    down_reason,
    reachable_members,
)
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
