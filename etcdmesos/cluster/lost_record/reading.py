"""Without a quorum, every copy is read before etcd starts on any of them.

Volumes of a cluster that a reseed has replaced could form a quorum, and serve old data.  So each
copy is first saved as a leftover, whose task never starts etcd.  Running members are only asked.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.leftovers.tasks import LAUNCHES, launch_task
from etcdmesos.cluster.lost_record.building import next_member
from etcdmesos.cluster.lost_record.choice import missing_copies, reports
from etcdmesos.cluster.lost_record.remains import Remains, possible_copies
from etcdmesos.cluster.queries.leftovers import accepts_commands, is_running, view_of
from etcdmesos.cluster.state.model import QUESTIONS, Context, Questioned, with_leftovers
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.mesos.tasks import ALIVE
from etcdmesos.protocol.orders import DescribeCopy

LOOK_AGAIN = 30.0
"""A needed copy whose tasks keep failing is tried again after this many seconds."""


def note_copies(context: Context, remains: Remains) -> Context:
    """Save the copies that the master shows, and those that have moved to another address."""
    model = context.model
    for name, found in possible_copies(model, remains, model.record, context.now).items():
        known = model.record.leftover(name)
        status = model.tasks.get(found.task.id)
        runs = status is not None and status.state in ALIVE
        if known is None or (runs and known.task.ended and not is_running(model, known)):
            context = with_leftovers(context, found)
        elif any(volume.name == name for volume in remains.volumes):
            member = evolve(known.member, host=found.member.host, hostname=found.member.hostname)
            context = with_leftovers(context, evolve(known, member=member))
    highest = max((copy.member.number for copy in context.model.record.leftovers), default=0)
    if highest < model.record.next_member:
        return context
    return context.update_record(next_member=next_member(context.model, remains))


def read_copies(context: Context) -> Context:
    """Launch a task on each copy that has none, and ask each executor for its member list."""
    missing = missing_copies(context.model)
    # The newest members go first, because an agent may have room for only one task.
    for copy in sorted(context.model.record.leftovers, key=lambda each: -each.member.number):
        if accepts_commands(context.model, copy):
            context = _ask(context, copy)
        elif copy.member.data_gone and copy.name not in missing:
            continue
        elif copy.launches < LAUNCHES:
            context = launch_task(context, copy)
        elif copy.name in missing and copy.task.ended:
            context = _look_again(context, copy)
    return context


def note_progress(context: Context) -> Context:
    """Restart the timeout for the missing copies whenever another copy has been read."""
    progress, read = context.model.operator_task, frozenset(reports(context.model))
    if read == progress.read:
        return context
    return context.update(operator_task=evolve(progress, read=read, read_at=context.now))


def _look_again(context: Context, copy: Leftover) -> Context:
    due = view_of(context.model, copy).ended_at + LOOK_AGAIN
    if context.now < due:
        return context.wake_by(due)
    return with_leftovers(context, evolve(copy, launches=0))


def _ask(context: Context, copy: Leftover) -> Context:
    model, task_id = context.model, copy.task.id
    report = model.copies.get(task_id)
    if report is not None and report.members:
        return context
    asked = model.questioned.get(task_id, Questioned())
    if context.now < asked.again_at:
        return context.wake_by(asked.again_at)
    # An earlier executor ignores the request for a list, but it still reports its cluster.
    with_members = report is not None or asked.times < QUESTIONS
    command = DescribeCopy(task_id=task_id, epoch=model.record.epoch, with_members=with_members)
    asked = Questioned(times=asked.times + 1, again_at=context.now + model.settings.order_again)
    context = context.update(questioned={**model.questioned, task_id: asked})
    return context.wake_by(asked.again_at).emit(message(copy.member, command))
