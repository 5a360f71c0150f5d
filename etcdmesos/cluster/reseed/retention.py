"""Lists the files that reseeds have left in members' sandboxes, and later deletes them.

The files of the two newest attempts are always kept.
"""

from etcdmesos.cluster.queries.members import last_report, reachable_members
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DeleteReseedFiles
from etcdmesos.cluster.state.commands import SendMessage
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.member_spec import oldest_generation_to_keep
from etcdmesos.protocol.orders import ExecutorState


def plan_reseed_cleanup(context: Context) -> Context:
    """Periodically ask the executors to list the files that reseeds left, or to delete old ones."""
    model = context.model
    recovering = model.record.reseed is not None or model.quorum_watch is not None
    if not _reseed_was_attempted(model.record) or recovering:
        return context
    if context.now < model.check_kept_data_at:
        return context.wake_by(model.check_kept_data_at)
    check_interval = model.settings.ask_kept_again
    next_at = context.now + check_interval
    messages = [_cleanup_message(model, member, context.now) for member in reachable_members(model)]
    return (
        context.update(check_kept_data_at=next_at)
        .wake_by(next_at)
        .emit(*(command for command in messages if command is not None))
    )


def _reseed_was_attempted(record: Record) -> bool:
    """Return whether a reseed, or a restore over a running cluster, may have left files behind."""
    has_completed = record.reseeds or any(restore.undo_backup for restore in record.restores)
    return bool(has_completed) or record.attempted_generation > record.generation


def _cleanup_message(model: Model, member: Member, now: float) -> SendMessage | None:
    """Return a message that makes the executor delete the files left by old reseeds, or None.

    If the scheduler does not know those files yet, the message only asks for their list.
    """
    report = last_report(model, member)
    command = None
    if report is not None and (oldest_generation := oldest_generation_to_keep(report.kept)):
        command = gate.discard_command(
            model, DeleteReseedFiles(member, before=oldest_generation), now
        )
    if command is None and (report is None or report.standing is ExecutorState.SEEDED):
        # With generation 0 nothing is deleted, but the executor reports its files.  The command
        # also tells the member that started the new cluster (SEEDED) that the reseed has succeeded.
        # Until then, that member keeps the files for returning to its old data.
        command = gate.discard_command(model, DeleteReseedFiles(member, before=0), now)
    return None if command is None else executor_message(member, command)
