"""Handles the results of checking and publishing a backup, for a restore, a rollback or a reseed.

A result that arrives after its stage is over is ignored.
"""

from attrs import evolve

from etcdmesos.backups.manifest import MissingBackup, NoKey
from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.known_backups import describe_read_failure
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import newer
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore import rollback
from etcdmesos.cluster.restore.backup_choice import (
    accept_backup,
    apply_check_result,
    reject_backup,
)
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestorePoint, RestoreStage
from etcdmesos.cluster.steps.revocations import add_revocations
from etcdmesos.statemachine.context import event_of


def _restore_in_stage(context: Context, stage: RestoreStage) -> Restore | None:
    """Return the restore if it is in `stage` and this scheduler is in charge, or else None."""
    restore = context.model.record.restore or context.model.restore_view.pending
    in_charge = context.model.may_change_record
    return restore if in_charge and restore is not None and restore.stage is stage else None


def _rollback_awaits_check(context: Context, source: Source) -> bool:
    """Return whether a restore over the running cluster waits for `source` to be verified."""
    request = context.model.pending_rollback()
    return request is not None and request.point is None and request.source == source


def handle_backup_checked(context: Context) -> Context:
    """Pass a verified backup to the operation that is waiting for it.

    That is a rollback (a restore over the running cluster), a reseed whose surviving members have
    older data than the backup, or the restore of a lost or new cluster.
    """
    event = event_of(context, e.BackupChecked)
    context = add_revocations(context, event.revoked).update(unread_backup=None)
    if _rollback_awaits_check(context, event.source):
        return rollback.handle_rollback_backup_checked(context, event.point)
    if newer.awaits_check_of(context.model, event.source):
        return newer.handle_newer_backup_checked(context, event)
    restore = _restore_in_stage(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return accept_backup(context, restore, event.point)


def handle_backup_damaged(context: Context) -> Context:
    """Report a damaged or missing backup to the rollback, reseed or restore that waits for it."""
    event = event_of(context, e.BackupDamaged)
    context = context.update(unread_backup=None)
    if _rollback_awaits_check(context, event.source):
        return rollback.handle_rollback_backup_damaged(context, event)
    if newer.awaits_check_of(context.model, event.source):
        # A reseed wanted this backup, because it is newer than the surviving members' data.
        return newer.handle_newer_backup_damaged(context, event)
    restore = _restore_in_stage(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return reject_backup(context, restore, event)


def handle_snapshot_published(context: Context) -> Context:
    """Remember the snapshot's download URL, or revoke it if no member needs that snapshot now.

    If the source is a data directory, each publication makes a new snapshot with another hash.  The
    record must get the new hash, because the member verifies its download against the record.
    """
    event = event_of(context, e.SnapshotPublished)
    point = _point_to_fetch(context)
    if point is None or point.name != event.point.name:
        return context.emit(c.UnpublishSnapshot())
    view = evolve(
        context.model.restore_view, url=event.url, send_command_at=context.now, failure=""
    )
    context = context.update(restore_view=view)
    if point == event.point:
        return context
    if request := context.model.pending_rollback():
        return context.update(rollback=evolve(request, point=event.point))
    if context.model.record.reseed is not None:
        return context.update_reseed(restore_point=event.point)
    return context.update_restore(point=event.point)


def _point_to_fetch(context: Context) -> RestorePoint | None:
    """Return the backup that a member must download now for a restore or reseed, or None."""
    reseed = context.model.record.reseed
    restore = _restore_in_stage(context, RestoreStage.FETCHING)
    if reseed is None:
        wanted = restore or context.model.pending_rollback()
        return wanted.point if wanted is not None else None
    is_fetching = context.model.may_change_record and reseed.stage is ReseedStage.COPYING
    return reseed.backup_to_fetch if is_fetching else None


def handle_restore_command_failure(context: Context, command: c.Command) -> Context:
    """Handle the failure to verify a backup, or to offer it to a member for download."""
    if isinstance(command, c.CheckBackup):
        reason = describe_read_failure(context.model, context.event, command.expected)
        return _handle_unchecked_backup(context, command.source, reason)
    if isinstance(command, c.PublishSnapshot) and _point_to_fetch(context) is not None:
        reason = getattr(context.event, "reason", "")
        if context.model.pending_rollback():
            return rollback.abandon_rollback(context, f"the backup could not be read: {reason}")
        retry_delay = context.model.settings.restore.again_first
        retry_at = context.now + retry_delay
        view = evolve(context.model.restore_view, retry_at=retry_at, failure=reason)
        # The retry normally offers the same backup.  Only a reseed that has added the change log to
        # its backup drops it and chooses again, because it may be unable to rebuild that data.
        return newer.drop_unpublishable_backup(context.update(restore_view=view))
    return context


def _handle_unchecked_backup(context: Context, source: Source, reason: str) -> Context:
    """Tell the rollback, restore or reseed that waits for `source` why it could not be checked."""
    if _rollback_awaits_check(context, source):
        return rollback.abandon_rollback(context, f"the backup could not be checked: {reason}")
    restore = _restore_in_stage(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != source:
        # A reseed also checks a backup, if that is newer than the surviving members' data.
        return newer.handle_newer_backup_unreadable(context, source, reason)
    if restore.by_operator:
        # An operator waits for an answer, so report a missing decryption key or backup at once,
        # without retries.  The backup is not marked as damaged, so no older one is tried.
        error_type = getattr(context.event, "error_type", Exception)
        if issubclass(error_type, NoKey):
            return apply_check_result(context, restore, d.BackupMissing(why=reason))
        if issubclass(error_type, MissingBackup):
            why = str(Reason(Code.BACKUPS_MISSING, said=reason))
            return apply_check_result(context, restore, d.BackupMissing(why=why))
    return apply_check_result(context, restore, d.CheckFailed(why=reason))
