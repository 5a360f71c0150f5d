"""A member cannot answer clients while it loads, defragments or hashes its database."""

from etcdmesos.cluster.queries.addresses import has_new_address
from etcdmesos.cluster.queries.members import down_reason, statuses
from etcdmesos.cluster.state.commands import Defragment
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import LOADING, parse_update_data
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND


def is_loading_or_defragmenting(model: Model, member: Member) -> bool:
    """Return whether `member` loads or defragments its whole database, which explains its silence.

    A defragmentation counts only if this scheduler has requested it, and the task is reachable.
    Loading does not count if etcd is reported to be down.
    """
    reachable = not any(model.task_view(task.id).unreachable for task in member.tasks)
    defragments = reachable and _defrag_request_pending(model, member)
    loads = any(map(may_be_loading, statuses(model, member))) and down_reason(model, member) is None
    return defragments or loads


def is_being_defragmented(model: Model, member: Member) -> bool:
    """Return whether `member` is being defragmented, by this scheduler or by an operator."""
    latest = model.member_view(member.name).latest
    return _defrag_request_pending(model, member) or (latest is not None and latest.defragmenting)


def is_stalled_as_planned(model: Model, member: Member) -> bool:
    """Return whether `member` is being defragmented, or hashed for more than a moment."""
    run = model.comparison.run
    drained_for_hash = run is not None and run.hashing == member.name and run.drained
    return drained_for_hash or is_being_defragmented(model, member)


def _defrag_request_pending(model: Model, member: Member) -> bool:
    """Return whether this scheduler has asked `member` to defragment, and has no answer yet."""
    command = model.under_way(Defragment)
    return command is not None and command.member == member.name


def is_loading(model: Model, member: Member) -> bool:
    """Return whether the executor of `member` reports that etcd may be loading its data."""
    if has_new_address(model, member):
        return False  # its task is starting, but runs no etcd
    return any(map(reports_loading, statuses(model, member))) and down_reason(model, member) is None


def reports_loading(status: TaskStatus) -> bool:
    """Return whether `status` says that etcd has started and has not answered yet."""
    if status.state is TaskState.RUNNING:
        return LOADING in parse_update_data(status.data)
    return status.state is TaskState.STARTING


def may_be_loading(status: TaskStatus) -> bool:
    """Return whether etcd is loading its data, or `status` cannot rule that out.

    After a takeover, the master repeats a task's status without the executor's details.
    """
    # A status that the master generates has neither a UUID nor data.
    from_master = status.state is TaskState.RUNNING and not (status.uuid or status.data)
    return reports_loading(status) or (from_master and status.healthy is False)


def copy_seconds(model: Model) -> float:
    """Return the extra seconds to allow for copying the largest known database."""
    sizes = [
        latest.db_size for m in model.record.members if (latest := model.member_view(m.name).latest)
    ]
    return float(max(sizes, default=0) // COPY_BYTES_PER_SECOND)
