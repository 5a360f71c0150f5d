"""The plan for deleting old backups."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.commands import DeleteBackup, ReadCatalogue
from etcdmesos.cluster.state.model import Context

DELETED_AT_MOST = 3
"""Of the oldest backups: one that is locked, say, holds up no others.  But where nothing may be
deleted, there is no use in trying all."""


def plan_backup_retention(context: Context) -> Context:
    """Delete old backups one by one, while none is taken and the list is not being read."""
    model, view = context.model, context.model.backups
    if view.catalogue is None or view.run or model.under_way(ReadCatalogue, DeleteBackup):
        return context
    old = gate.expired_backups(model)
    if view.tidying and not old:
        return context.update(backups=evolve(view, tidying=""))
    for name in old[:DELETED_AT_MOST]:
        context = gate.delete_backup(context, name)
        if context.model.under_way(DeleteBackup):
            break
    return context
