"""A member cannot answer clients while it loads or defragments its database."""

from __future__ import annotations

from etcdmesos.cluster.queries.members import down_reason, statuses
from etcdmesos.cluster.state.commands import Defragment
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import LOADING, said_with
from etcdmesos.protocol.orders import COPIED


def busy_with_data(model: Model, member: Member) -> bool:
    """Whether etcd of `member` reads or rewrites all its data, so that its silence says nothing.

    Who says itself that it is being defragmented is not silent.
    """
    seen = not any(task.id in model.out_of_reach for task in member.tasks)
    rewrites = seen and _defragmented_by_us(model, member)
    loads = any(map(may_load_data, statuses(model, member))) and down_reason(model, member) is None
    return rewrites or loads


def defragmenting(model: Model, member: Member) -> bool:
    """Whether `member` is being defragmented, and so answers no client."""
    latest = model.view(member.name).latest
    return _defragmented_by_us(model, member) or (latest is not None and latest.defragmenting)


def _defragmented_by_us(model: Model, member: Member) -> bool:
    asked = model.under_way(Defragment)
    return asked is not None and asked.member == member.name


def is_loading(model: Model, member: Member) -> bool:
    """Whether etcd of `member` may be reading its data, by its executor's word."""
    return any(map(loads_data, statuses(model, member))) and down_reason(model, member) is None


def loads_data(status: TaskStatus) -> bool:
    """Whether an executor says that etcd was started, and has yet to answer."""
    if status.state is TaskState.RUNNING:
        return LOADING in said_with(status.data)
    return status.state is TaskState.STARTING


def may_load_data(status: TaskStatus) -> bool:
    """The same, or it may have said so to the scheduler before us: the master leaves that out."""
    unheard = status.state is TaskState.RUNNING and not (status.uuid or status.data)
    return loads_data(status) or (unheard and status.healthy is False)


def copy_seconds(model: Model) -> float:
    """How much longer than a small one the largest database in sight may take to be copied."""
    seen = [latest.db_size for m in model.record.members if (latest := model.view(m.name).latest)]
    return float(max(seen, default=0) // COPIED)
