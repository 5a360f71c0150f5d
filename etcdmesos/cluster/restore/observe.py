"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.manifest import MissingBackup, NoKey
from etcdmesos.backups.source import Source
from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed import newer
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore import rollback
from etcdmesos.cluster.restore.backup_choice import again, chosen, unsound
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import Restore, RestorePoint, RestoreStage
from etcdmesos.statemachine.context import event_of


def _at(context: Context, stage: RestoreStage) -> Restore | None:
    """The restore on record, if it is ours to change and at that stage."""
    restore, ours = context.model.record.restore, context.model.in_charge
    return restore if ours and restore is not None and restore.stage is stage else None


def _prepared(context: Context, source: Source) -> bool:
    """Whether a living cluster is to be set back to this backup, once it was checked."""
    order = context.model.restore_prepared()
    return order is not None and order.point is None and order.source == source


def take_checked(context: Context) -> Context:
    """The backup was read back, and is sound."""
    event, context = event_of(context, e.BackupChecked), context.update(unread_backup=None)
    if _prepared(context, event.source):
        return rollback.take_point(context, event.point)
    if newer.wants_backup(context.model, event.source):
        return newer.take_backup(context, event)
    restore = _at(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return chosen(context, restore, event.point)


def take_damaged(context: Context) -> Context:
    """The backup cannot be restored."""
    event, context = event_of(context, e.BackupDamaged), context.update(unread_backup=None)
    if _prepared(context, event.source):
        return rollback.take_damage(context, event)
    if newer.wants_backup(context.model, event.source):
        return newer.take_damage(context, event)
    restore = _at(context, RestoreStage.CHOOSING)
    if restore is None or restore.source != event.source:
        return context
    return unsound(context, event)


def take_published(context: Context) -> Context:
    """There is an address for the snapshot.

    A snapshot made from a data directory is different each time, so the record is updated.
    """
    event = event_of(context, e.SnapshotPublished)
    point = _to_fetch(context)
    if point is None or point.name != event.point.name:
        return context.emit(c.UnpublishSnapshot())
    view = evolve(context.model.restoring, url=event.url, order_at=context.now, failure="")
    context = context.update(restoring=view)
    if point == event.point:
        return context
    if context.model.record.reseed is not None:
        return context.update_reseed(point=event.point)
    return context.update_restore(point=event.point)


def _to_fetch(context: Context) -> RestorePoint | None:
    """The backup that a member is to fetch."""
    reseed, restore = context.model.record.reseed, _at(context, RestoreStage.FETCHING)
    if reseed is None:
        return restore.point if restore is not None else None
    fetches = context.model.in_charge and reseed.stage is ReseedStage.COPYING
    return reseed.to_fetch if fetches else None


def take_restore_outcome(context: Context, command: c.Command) -> Context:
    """Note that a command about the backup failed."""
    reason = getattr(context.event, "reason", "")
    error_type = getattr(context.event, "error_type", Exception)
    choosing = _at(context, RestoreStage.CHOOSING)
    if isinstance(command, c.CheckBackup) and _prepared(context, command.source):
        return rollback.give_up(context, f"the backup could not be checked: {reason}")
    if isinstance(command, c.CheckBackup) and choosing and choosing.source == command.source:
        if choosing.by_operator and issubclass(error_type, NoKey):
            # The operator waits for an answer.  No backup is refused, so no older one is tried.
            return decide(RESTORE, context, d.BackupMissing(why=reason))
        if choosing.by_operator and issubclass(error_type, MissingBackup):
            why = str(Reason(Code.BACKUPS_MISSING, said=reason))
            return decide(RESTORE, context, d.BackupMissing(why=why))
        return again(context, choosing, reason)
    if isinstance(command, c.CheckBackup):
        return newer.take_check_failure(context, command.source, reason)
    if isinstance(command, c.PublishSnapshot) and _to_fetch(context) is not None:
        wait = context.model.settings.restore.again_first
        view = evolve(context.model.restoring, again_at=context.now + wait, failure=reason)
        return newer.drop_unpublished(context.update(restoring=view))
    return context
