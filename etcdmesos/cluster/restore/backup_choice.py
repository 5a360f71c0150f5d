"""Turns the result of a backup's check into a decision of the restore that is in progress."""

from attrs import evolve

from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.restore.permission import describe_damage
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.restore import Restore, RestorePoint
from etcdmesos.cluster.steps.decisions import Decision, decide


def apply_check_result(context: Context, restore: Restore, decision: Decision) -> Context:
    """Apply the result of a backup's check to `restore`, which is either saved or pending."""
    decided = decide(RESTORE, context.update_record(restore=restore), decision)
    view = context.model.restore_view
    if view.pending is None:
        return decided
    # A pending restore follows the same chart, but must leave the record unchanged.
    result = decided.model
    view = evolve(view, pending=result.record.restore, retry_at=result.restore_view.retry_at)
    return context.update(restore_view=view)


def accept_backup(context: Context, restore: Restore, point: RestorePoint) -> Context:
    """Choose the backup `point`, which has passed verification, for the restore."""
    return apply_check_result(context, restore, d.BackupChosen(point=point))


def reject_backup(context: Context, restore: Restore, damage: e.BackupDamaged) -> Context:
    """Handle a failed verification of the backup to restore: it is missing, or it is damaged."""
    why = describe_damage(damage)
    no_backup_exists = not damage.name
    if no_backup_exists:
        return apply_check_result(context, restore, d.BackupMissing(why=why))
    refused = d.BackupRefused(name=damage.name, reason=damage.reason, why=why)
    return apply_check_result(context, restore, refused)
