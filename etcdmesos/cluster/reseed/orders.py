"""Chooses the command for each executor in each stage of a reseed, and sends it.

Mesos delivers a message at most once, so a command is repeated until a report confirms it.
"""

from attrs import evolve

from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES, reachable_members
from etcdmesos.cluster.queries.recovery_attempt import (
    command_fields,
    is_released,
    needs_snapshot,
    reports_state,
    seed_started,
)
from etcdmesos.cluster.reseed.last_writes import keeps_running
from etcdmesos.cluster.reseed.timeouts import copy_timeout
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.state.model import Context, Model, SentCommand
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.steps.snapshot_download import max_snapshot_bytes
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Order


def send_executor_commands(context: Context) -> Context:
    """Send each reachable member its reseed command, if that is new or due to be repeated."""
    context = _forget_commands_to_unreachable(context)
    for member in reachable_members(context.model):
        command = _command_for(context.model, member, context.now)
        if command is not None:
            context = _send_if_due(context, member, command)
    return context


def _forget_commands_to_unreachable(context: Context) -> Context:
    """Forget the commands to unreachable members, so that their timeouts restart on return."""
    view = context.model.reseed_view
    reachable_tasks = {m.tasks[-1].id for m in reachable_members(context.model)}
    unreachable_recipients = view.sent_commands.keys() - reachable_tasks
    if unreachable_recipients:
        sent = {
            task_id: entry
            for task_id, entry in view.sent_commands.items()
            if task_id in reachable_tasks
        }
        context = context.update(reseed_view=evolve(view, sent_commands=sent))
    return context


def _send_if_due(context: Context, member: Member, command: Order) -> Context:
    """Send `command` to the member, unless the same command was sent only a moment ago."""
    view = context.model.reseed_view
    task_id = member.tasks[-1].id
    previous = view.sent_commands.get(task_id)
    first_sent_at = context.now
    if previous is not None and previous.command == command:
        if context.now < previous.retry_at:
            return context.wake_by(previous.retry_at)
        first_sent_at = previous.since
    resend_interval = context.model.settings.order_again
    resend_at = context.now + resend_interval
    sent = {
        **view.sent_commands,
        task_id: SentCommand(command=command, since=first_sent_at, retry_at=resend_at),
    }
    return (
        context.update(reseed_view=evolve(view, sent_commands=sent))
        .wake_by(resend_at)
        .emit(executor_message(member, command))
    )


def _command_for(model: Model, member: Member, now: float) -> Order | None:
    """Return the command for the member's executor in the reseed's current stage, or None."""
    reseed = model.record.reseed
    fields = command_fields(model, member)
    assert reseed is not None
    if reseed.stage is ReseedStage.MEASURING:
        if not needs_snapshot(model, member):
            return None
        return orders.TakeSnapshot(**fields, user_token=model.write_probe.user_token)
    if reseed.stage is ReseedStage.RELEASING and not member.is_recalled:
        # The reseed was abandoned, so etcd may run on its old data again.  A recalled member stays
        # stopped, because it would bring back a cluster that was replaced.
        released = is_released(model, member)
        return None if released else orders.Release(**fields, in_force=model.record.generation)
    # The chosen member (`seed`) gets a snapshot, adds the change log, and starts the new cluster.
    if member.name == reseed.seed:
        if reseed.stage is ReseedStage.COPYING:
            if reseed.backup_to_fetch is None:
                return orders.MeasureCopy(**fields)
            return fetch_backup_command(model, member, reseed.backup_to_fetch, copy_timeout(model))
        if reseed.stage is ReseedStage.EXTENDING:
            # Until the download URL exists, repeat the command to stop etcd.  It triggers a report.
            return _extend_snapshot_command(model, member) or gate.hold_command(model, member, now)
        if reseed.stage is ReseedStage.SEEDING:
            if reseed.seed_snapshot is None or seed_started(model, member):
                return None
            return gate.seed_command(
                model, member, reseed.seed_snapshot.sha256, reseed.seed_snapshot.bump, now
            )
    # Every other member must stop its etcd and keep its data.
    if reports_state(model, member, *ETCD_STOPPED_STATES) or keeps_running(model, member, now):
        return None
    return gate.hold_command(model, member, now)


def fetch_backup_command(
    model: Model, member: Member, point: RestorePoint, seconds: float
) -> orders.FetchBackup | None:
    """Return the command to download the backup `point`, or None until it has a URL.

    `seconds` is the timeout of the download.
    """
    if not model.restore_view.url:
        return None
    return orders.FetchBackup(
        **command_fields(model, member),
        url=model.restore_view.url,
        size=point.size,
        sha256=point.sha256,
        revision=point.revision,
        seconds=seconds,
        idle_seconds=model.settings.restore.idle,
    )


def _extend_snapshot_command(model: Model, member: Member) -> orders.ExtendSnapshot | None:
    """Return the command to replay the change log into a snapshot, or None until it has a URL."""
    # `search.continuation` is the part of the log that is newer than the member's snapshot.
    search = change_log.search_result_for(model, member)
    if search is None or not model.restore_view.url:
        return None
    return orders.ExtendSnapshot(
        **command_fields(model, member),
        url=model.restore_view.url,
        cluster_id=model.record.cluster_id,
        revision=search.continuation.last,
        size=search.continuation.size,
        largest=max_snapshot_bytes(model),
        seconds=copy_timeout(model),
        idle_seconds=model.settings.restore.idle,
    )


def last_command_is(model: Model, member: Member, kind: type[Order]) -> bool:
    """Return whether the last command to `member` in the reseed's current stage is a `kind`."""
    sent = model.reseed_view.sent_commands.get(member.tasks[-1].id)
    return sent is not None and isinstance(sent.command, kind)


def command_timed_out(context: Context, member: Member, timeout: float) -> bool:
    """Return whether the last command to `member` was first sent at least `timeout` seconds ago."""
    sent = context.model.reseed_view.sent_commands.get(member.tasks[-1].id)
    return sent is not None and context.now >= sent.since + timeout
