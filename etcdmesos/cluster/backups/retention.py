"""This planner deletes the backups that have expired.  The gate decides which those are."""

from attrs import evolve

from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.commands import DeleteBackup, ReadCatalogue
from etcdmesos.cluster.state.model import Context

MAX_DELETION_CANDIDATES = 3
"""Only this many of the oldest backups are tried.  One that is locked does not block the others,
but a target that forbids all deletions is not asked about every backup."""


def plan_backup_retention(context: Context) -> Context:
    """Delete one expired backup, unless a backup, a deletion or a catalogue read is in progress."""
    model, view = context.model, context.model.backups
    if view.catalogue is None or view.run or model.under_way(ReadCatalogue, DeleteBackup):
        return context
    expired = gate.expired_backups(model)
    if view.deletion_failure and not expired:  # nothing is left to delete, so stop reporting it
        return context.update(backups=evolve(view, deletion_failure=""))
    # `delete_backup` may send no command, so try the candidates until a deletion has begun.
    for name in expired[:MAX_DELETION_CANDIDATES]:
        context = gate.delete_backup(context, name)
        if context.model.under_way(DeleteBackup):
            break
    return context
