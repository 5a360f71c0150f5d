"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE
from etcdmesos.cluster.restore.permission import failure_of
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.restore import Restore, RestorePoint


def chosen(context: Context, restore: Restore, point: RestorePoint) -> Context:
    """`point` was read back, and is sound."""
    return decide(RESTORE, context.update_record(restore=restore), d.BackupChosen(point=point))


def unsound(context: Context, damage: e.BackupDamaged) -> Context:
    """The backup or segment is damaged for good, or there is none."""
    why = failure_of(damage)
    if not damage.name:
        return decide(RESTORE, context, d.BackupMissing(why=why))
    refused = d.BackupRefused(name=damage.name, reason=damage.reason, why=why)
    return decide(RESTORE, context, refused)


def again(context: Context, restore: Restore, why: str) -> Context:
    """The backup could not be checked; try again."""
    return decide(RESTORE, context.update_record(restore=restore), d.CheckFailed(why=why))
