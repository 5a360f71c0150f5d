"""The answer to DescribeCopy: which copy of the data this executor holds.

The data directory is read for every answer, so the answer does not depend on a running etcd, and
nothing has to be remembered across a seeding or from an earlier task.
"""

from __future__ import annotations

from etcdmesos.executor.commands import Prepare, PutBack, ReadCopy, RestoreSeed, SendMessage
from etcdmesos.executor.events import CopyRead
from etcdmesos.executor.model import Context
from etcdmesos.protocol.orders import CopyReport, encode
from etcdmesos.statemachine.context import event_of


def plan_copy_report(context: Context) -> Context:
    """Read the data directory if a scheduler has asked, but not while data is moved there."""
    model = context.model
    if not model.copy_asked or model.under_way(ReadCopy, Prepare, RestoreSeed, PutBack):
        return context
    context = context.update(copy_asked=False)
    if model.spec is None:  # the task was refused
        return _report(context, CopyRead())
    return context.ask(ReadCopy(data_directory=model.data_directory))


def report_copy(context: Context) -> Context:
    """Tell the scheduler what was read."""
    if context.model.under_way(RestoreSeed, PutBack):
        return context.update(copy_asked=True)  # the data may have been moved during the read
    return _report(context, event_of(context, CopyRead))


def _report(context: Context, read: CopyRead) -> Context:
    model = context.model
    if model.task is None or not model.link.subscribed:
        return context
    outage = model.outage_to_report
    report = CopyReport(
        task_id=model.task.id,
        epoch=model.record.epoch,
        generation=max(model.record.generation, model.spec.generation if model.spec else 0),
        seeded=model.record.seeded,
        cluster_id=read.cluster_id,
        revision=read.revision,
        members=read.members if model.members_asked else (),
        sandbox=model.settings.sandbox,
        down=outage.down.value if outage else "",
        reason=outage.reason if outage else "",
    )
    return context.emit(SendMessage(data=encode(report)))
