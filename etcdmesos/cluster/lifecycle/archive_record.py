"""This planner archives the record for `forget` or `rebuild`.  It is renamed, and never deleted."""

from attrs import evolve

from etcdmesos.cluster.backups.endings import mark_backups_uninstalled
from etcdmesos.cluster.state.commands import LoadRecord, PutRecordAside
from etcdmesos.cluster.state.model import Context


def plan_record_archiving(context: Context) -> Context:
    """Rename the stored record if the operator has asked for that, so that a new one can follow."""
    model, task = context.model, context.model.operator_task
    has_read = model.store.loaded or model.store.unreadable
    is_wanted = task.forget_requested or task.rebuild_requested
    if not (is_wanted and has_read and model.leadership.held) or model.under_way(LoadRecord):
        return context
    if task.forget_requested and model.store.loaded:
        # First note at the backup target that this cluster is gone.  Otherwise the next cluster of
        # this name would find its backups, and refuse to start empty.
        context, must_wait = mark_backups_uninstalled(context)
        if must_wait:
            return context
    # A save would create the record again.
    return context.update(store=evolve(model.store, loaded=False)).ask(PutRecordAside())
