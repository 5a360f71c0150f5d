"""Turns the result of a backup's check into a decision of the restore that is in progress."""

from __future__ import annotations

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.restore.permission import describe_damage
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.restore import Restore, RestorePoint


def accept_backup(context: Context, restore: Restore, point: RestorePoint) -> Context:
    """Choose the backup `point`, which has passed verification, for the restore."""
    return decide(RESTORE, context.update_record(restore=restore), d.BackupChosen(point=point))


def reject_backup(context: Context, damage: e.BackupDamaged) -> Context:
    """Handle a failed verification of the backup to restore: it is missing, or it is damaged."""
    why = describe_damage(damage)
    no_backup_exists = not damage.name
    if no_backup_exists:
        return decide(RESTORE, context, d.BackupMissing(why=why))
    refused = d.BackupRefused(name=damage.name, reason=damage.reason, why=why)
    return decide(RESTORE, context, refused)


def handle_check_failure(context: Context, restore: Restore, why: str) -> Context:
    """Count a failed attempt to check the backup.  The check is retried while attempts remain."""
    return decide(RESTORE, context.update_record(restore=restore), d.CheckFailed(why=why))
