"""Chooses and sends the commands to the executor of the member that restores the backup.

Mesos delivers a message at most once, so a command is repeated until a report confirms it.
"""

from attrs import evolve

from etcdmesos.cluster.queries.recovery_attempt import recovery_report
from etcdmesos.cluster.reseed.orders import fetch_backup_command
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.restore import Restore, RestoreStage
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import Order


def has_fetched_backup(model: Model, member: Member, restore: Restore) -> bool:
    """Return whether the member has fetched and verified the snapshot to restore."""
    report = recovery_report(model, member)
    point = restore.point
    return (
        report is not None
        and report.snapshot is not None
        and point is not None
        and report.snapshot.sha256 == point.sha256
    )


def send_executor_command(
    context: Context, member: Member, restore: Restore, deadline: float
) -> Context:
    """Tell the member's executor to fetch the backup by `deadline`, or to restore it.

    The command is repeated at intervals, because Mesos may lose a message.
    """
    view = context.model.restore_view
    command = _command_for(context, member, restore, deadline)
    if command is None:
        return context
    if context.now < view.send_command_at:
        return context.wake_by(view.send_command_at)
    resend_interval = context.model.settings.order_again
    resend_at = context.now + resend_interval
    context = context.update(restore_view=evolve(view, send_command_at=resend_at))
    return context.wake_by(resend_at).emit(executor_message(member, command))


def _command_for(
    context: Context, member: Member, restore: Restore, deadline: float
) -> Order | None:
    """Return the command to fetch the backup or to restore it, or None if none may be sent yet."""
    model = context.model
    point = restore.point
    assert point is not None
    if restore.stage is RestoreStage.FETCHING:
        return fetch_backup_command(model, member, point, deadline - context.now)
    # This command starts a new cluster from the snapshot, with its revision raised by `bump`.
    return gate.seed_command(model, member, point.sha256, restore.bump, context.now)
