"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.backups.endings import end_own_timeline
from etcdmesos.cluster.state.commands import PutRecordAside
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.settings import RunMode


def plan_putting_aside(context: Context) -> Context:
    """Put aside a record that can't be read or used any more, if the operator asked for it."""
    model = context.model
    if not model.leadership.held:
        return context
    forgotten = model.store.loaded and (model.mesos.removed or not model.record.framework_id)
    told = model.settings.run_mode is RunMode.FORGET or model.operator_task.forgetting
    if not (model.store.unreadable or (forgotten and told)):
        return context
    context, marking = end_own_timeline(context) if forgotten else (context, False)
    return context if marking else context.ask(PutRecordAside())
