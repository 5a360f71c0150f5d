"""A machine may return with another address than the one in etcd's member list.

It is the same if another task has taken the member's ports.  The member cannot rejoin, because the
peers connect to the old address.  Its data may still be the newest copy, so the member gets a task
that holds the data and does not start etcd.  A quorum of the others then replaces the member.
Without a quorum, it takes part in the reseed like any survivor.
"""

from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.record import Member


def has_new_address(model: Model, member: Member) -> bool:
    """Return whether an executor holds the member's data at a new address, or with other ports."""
    # A read-only task never starts etcd, so its address does not matter.
    if not member.has_moved or READS_ONLY_KEY in member.launch_config:
        return False
    status = model.tasks.get(member.tasks[-1].id)
    return status is not None and status.state in EXECUTOR_RUNNING_STATES


def names_at_new_address(model: Model) -> frozenset[str]:
    """Return the members that cannot vote because their addresses have changed."""
    return frozenset(m.name for m in model.record.members if has_new_address(model, m))


def found_by_name_only(member: Member) -> bool:
    """Return whether only the hostname links the member's last task to the member's machine.

    The task ran at a new address, and no persistent volume identifies the machine.  So it may have
    run on another machine of that name, while the data is still on the original one.
    """
    return bool(member.tasks[-1].new_address) and not member.volume_size


def address_changed_reason(member: Member) -> Reason:
    """Explain that the member does not serve because no cluster lists its task's address."""
    if member.is_recalled:
        return Reason(Code.MEMBERS_RECALLED, members=(member.name,))
    old, new = member.host, member.address
    if old == new:
        old = f"ports {member.peer_port} and {member.client_port}"
        new = " and ".join(map(str, member.task_ports))
    return Reason(Code.ADDRESS_CHANGED, member=member.name, old=old, new=new)
