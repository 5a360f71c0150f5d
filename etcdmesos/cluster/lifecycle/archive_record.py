"""This planner archives a record that is no longer usable, so that a new one can take its place.

The record is renamed, not deleted, and only at the operator's request.
"""

from etcdmesos.cluster.backups.endings import mark_backups_uninstalled
from etcdmesos.cluster.state.commands import PutRecordAside
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.settings import RunMode


def plan_record_archiving(context: Context) -> Context:
    """Rename the scheduler's stored record, so that a new record can take its place.

    This happens only at the operator's request, if the record is unreadable or its framework gone.
    """
    model = context.model
    if not model.leadership.held:
        return context
    framework_gone = model.store.loaded and (
        model.mesos.framework_removed or not model.record.framework_id
    )
    requested = model.settings.run_mode is RunMode.FORGET or model.operator_task.forget_requested
    # `store.unreadable` is set only with -rebuild-record or -forget-cluster.
    if not (model.store.unreadable or (framework_gone and requested)):
        return context
    if framework_gone:
        # First note at the backup target that this cluster is gone.  Otherwise the next cluster of
        # this name would find its backups, and refuse to start empty.
        context, must_wait = mark_backups_uninstalled(context)
        if must_wait:
            return context
    return context.ask(PutRecordAside())
