"""A rebuild reads every copy before it chooses a cluster, or starts etcd on any copy.

Volumes of a cluster that a reseed has replaced could form a quorum, and serve old data.  So each
copy is first saved as a leftover, whose task never starts etcd.  Running members are only asked.
"""

from attrs import evolve

from etcdmesos.cluster.leftovers.tasks import MAX_LAUNCHES, launch_leftover_task
from etcdmesos.cluster.lost_record.building import unused_member_number
from etcdmesos.cluster.lost_record.choice import (
    copy_reports,
    members_with_unread_data,
    reading_deadline,
)
from etcdmesos.cluster.lost_record.remains import MesosInventory, possible_data_copies
from etcdmesos.cluster.queries.leftovers import accepts_commands, is_running, leftover_view_of
from etcdmesos.cluster.state.model import Context, with_leftovers
from etcdmesos.cluster.state.observations import DescribeRequests
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.storage.missing_data import search_pause
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.protocol.orders import DescribeCopy


def save_found_copies(context: Context, inventory: MesosInventory) -> Context:
    """While a lost record is rebuilt, save each copy: a sandbox or volume that may have etcd data.

    A copy that is already saved is updated if a task runs on it after all, or if its volume is now
    at another address.  The next member number is raised above those of all copies.
    """
    model = context.model
    for name, copy in possible_data_copies(model, inventory, model.record, context.now).items():
        saved = model.record.leftover(name)
        status = model.tasks.get(copy.task.id)
        task_is_alive = status is not None and status.state in ALIVE
        if saved is None:
            context = with_leftovers(context, copy)
        elif task_is_alive and saved.task.final_state and not is_running(model, saved):
            # The saved task has exited, but the master shows a running one.
            context = with_leftovers(context, copy)
        elif any(volume.name == name for volume in inventory.volumes):
            member = evolve(saved.member, host=copy.member.host, hostname=copy.member.hostname)
            context = with_leftovers(context, evolve(saved, member=member))
    highest_number = max((copy.member.number for copy in context.model.record.leftovers), default=0)
    if highest_number < model.record.next_member:
        return context
    return context.update_record(next_member=unused_member_number(context.model, inventory))


def read_copies(context: Context) -> Context:
    """Read etcd's member list from each member's data directory, to rebuild a lost record.

    A task is first launched on each such copy of the data that has none.
    """
    # The rebuild waits until these are read.
    may_be_newest = members_with_unread_data(context.model)
    # The newest members go first, because an agent may have room for only one task.
    copies = context.model.record.leftovers
    for copy in sorted(copies, key=lambda leftover: -leftover.member.number):
        if accepts_commands(context.model, copy):
            context = _ask_for_description(context, copy)
        elif copy.member.data_gone and copy.name not in may_be_newest:
            continue  # Its data was not found, and the rebuild does not wait for it.
        elif copy.launches < MAX_LAUNCHES:
            context = launch_leftover_task(context, copy)
        elif copy.name in may_be_newest:
            # Its tasks keep failing or vanishing, but it may be the newest copy, so do not give up.
            context = _allow_more_launches(context, copy)
    return context


def reset_timeout_on_progress(context: Context) -> Context:
    """Restart the wait for unread data directories whenever another member's data has been read."""
    rebuild = context.model.operator_task
    read_names = frozenset(copy_reports(context.model))
    if read_names == rebuild.members_read:
        return context
    return context.update(
        operator_task=evolve(rebuild, members_read=read_names, members_read_at=context.now)
    )


def _allow_more_launches(context: Context, copy: Leftover) -> Context:
    """After a delay, allow new tasks on a member's data (`copy`) whose tasks kept failing.

    Each task fills a sandbox with programs, so the delay grows once the rebuild waits only for the
    operator.  Until then it stays short, or a repaired copy could miss the deadline.
    """
    # A task that vanishes with its agent reports no exit, so count from its launch.
    launched_at = min(copy.task.launched_at - context.model.settings.wall_clock, context.now)
    ended_at = leftover_view_of(context.model, copy).ended_at
    failed_at = ended_at if copy.task.final_state else launched_at
    due_at = failed_at + search_pause(failed_at - reading_deadline(context.model))
    if context.now < due_at:
        return context.wake_by(due_at)
    return with_leftovers(context, evolve(copy, launches=0))


def _ask_for_description(context: Context, copy: Leftover) -> Context:
    """Ask an executor to describe its etcd data (`copy`), until it reports a member list."""
    model = context.model
    task_id = copy.task.id
    report = model.task_view(task_id).copy_report
    if report is not None and report.members:
        return context
    requests = model.task_view(task_id).describe_requests
    if context.now < requests.retry_at:
        return context.wake_by(requests.retry_at)
    command = DescribeCopy(
        task_id=task_id, epoch=model.record.epoch, with_members=True, with_seed_note=True
    )
    requests = DescribeRequests(
        count=requests.count + 1, retry_at=context.now + model.settings.order_again
    )
    context = context.update_task_view(task_id, describe_requests=requests)
    return context.wake_by(requests.retry_at).emit(executor_message(copy.member, command))
