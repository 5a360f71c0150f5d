"""A running task does not prove that its member has usable data.  These queries find out.

A member with damaged data is no survivor.  It keeps its task, and so its data, until a restore
gives it up.  After the restore, its data is kept like that of any former member.
"""

from etcdmesos.cluster.queries.copies import copy_report, newest_backup
from etcdmesos.cluster.queries.members import (
    down_reason,
    is_learner,
    reachable_members,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import BY_DAMAGE, Member
from etcdmesos.etcd.errors import is_damage_error
from etcdmesos.protocol.member_spec import Down


def has_damaged_data(model: Model, member: Member) -> bool:
    """Return whether the member's task runs, but etcd cannot start on the data that it keeps."""
    if keeps_last_copy_aside(model, member):
        return True
    report = copy_report(model, member) if down_reason(model, member) is Down.CRASHING else None
    if report is None:
        return False
    return not (report.cluster_id and report.revision) or is_damage_error(report.reason)


def keeps_last_copy_aside(model: Model, member: Member) -> bool:
    """Return whether the member has lost its data, and what a reseed set aside is all that is left.

    Mesos would delete that copy with the sandbox if the task ended.
    """
    data_gone = down_reason(model, member) is Down.DATA_GONE
    if not data_gone or member.volume_size or newest_backup(model):
        return False
    return all(m.data_gone or is_learner(model, m) for m in reachable_members(model))


def survivors(model: Model) -> tuple[Member, ...]:
    """Return the reachable members whose data a reseed might use."""
    return tuple(m for m in reachable_members(model) if not has_damaged_data(model, m))


def is_given_up(member: Member) -> bool:
    """Return whether a restore stops `member`, because its data cannot be used."""
    return member.replace_reason == BY_DAMAGE
