"""TODO."""

from __future__ import annotations

from collections.abc import Sequence

from etcdmesos.cluster.leftovers.choice import after_corruption
from etcdmesos.cluster.migration.failures import count_failure
from etcdmesos.cluster.placement.selection import back_off_from
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.reason import Code, Reason, of_an_end
from etcdmesos.cluster.state.migration import LeftOutside
from etcdmesos.cluster.state.model import Context, with_leftovers, without
from etcdmesos.cluster.state.placement import Failure
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.cluster.volumes import leave_volumes
from etcdmesos.mesos.tasks import TaskState, TaskStatus


def dismiss(context: Context, members: Sequence[Member], *, keep: float = 0.0) -> Context:
    """Prepare for `members` to leave the record: their tasks become strays, and their volumes are
    left, to be kept for `keep` seconds."""
    # A task without any status yet was launched all the same.
    launched = {
        task.id: TaskStatus(
            task_id=task.id,
            agent_id=task.agent_id,
            executor_id=task.executor_id,
            state=TaskState.STAGING,
        )
        for member in members
        for task in member.tasks
    }
    context = context.update(tasks={**launched, **context.model.tasks})
    return leave_volumes(context, members, keep=keep)


def forget(context: Context, member: Member) -> Context:
    """Take `member` off the record; its tasks that still run are to be killed."""
    model = context.model
    record = model.record
    members = tuple(m for m in record.members if m.name != member.name)
    change = record.change
    planned = change is not None and change.planned and not model.ended(member)
    ids = [task.id for task in member.tasks]
    if member.outside is not None:
        context = _note_left_outside(context, member)
    elif not planned:
        context = _learn_from(context, member)
    if member.corrupt:
        kept = after_corruption(model, member, context.now)
        context = with_leftovers(context, *kept).update_record(corrupt_removed=member.name)
    return (
        dismiss(context, [member])
        .update_record(members=members, change=None)
        .update(
            views=without(model.views, member.name),
            joining_since=without(model.joining_since, member.name),
            out_of_reach=without(model.out_of_reach, *ids),
            abandoned=model.abandoned.difference(ids),
        )
    )


def _note_left_outside(context: Context, member: Member) -> Context:
    """From now on `member` may be stopped, if anybody ever started it."""
    if not member.client_url:
        return context
    left = LeftOutside(
        name=member.name,
        client_url=member.client_url,
        since=context.model.unix_time(context.now),
    )
    return context.update_record(left_outside=(*context.model.record.left_outside, left))


def _learn_from(context: Context, member: Member) -> Context:
    """Avoid the agent on which `member` failed, and count the failure if the member was new."""
    model, failure = context.model, _failure(member)
    ports = frozenset[int]() if failure is Failure.ADDITION else member.ports
    agent_failures = back_off_from(
        model.agent_failures, {member.agent_id: ports}, failure, model.settings, context.now
    )
    return _count_attempt(context.update(agent_failures=agent_failures), member)


def _count_attempt(context: Context, member: Member) -> Context:
    """Count a failed attempt to add a member, if `member` was launched not long ago."""
    model, settings = context.model, context.model.settings
    since = model.joining_since.get(member.name)
    if since is None or not member.tasks:
        return context
    if member.role is Role.VOTER and context.now - since >= settings.retry_most:
        return context
    heard = statuses(model, member)
    ends = [of_an_end(member.name, status) for status in heard if status.dead]
    about = {"said": heard[-1].complaint} if heard and heard[-1].complaint else {}
    never = Reason(Code.MEMBER_NEVER_SERVED, member=member.name, hostname=member.hostname, **about)
    failure = ends[-1] if ends else never
    if member.role is Role.LEARNER:
        context = count_failure(context)
    return context.update(attempts=model.attempts.failing(failure, settings, context.now))


def _failure(member: Member) -> Failure:
    """What has failed on the agent of `member`."""
    if not member.tasks:
        return Failure.ADDITION
    return Failure.LAUNCH if member.role is Role.LEARNER else Failure.MEMBER
