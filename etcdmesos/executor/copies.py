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
    """Read the data directory if the scheduler waits for a CopyReport and no data is being
    moved."""
    model = context.model
    if not model.copy_report_due or model.under_way(ReadCopy, Prepare, RestoreSeed, PutBack):
        return context
    context = context.update(copy_report_due=False)
    if model.spec is None:  # the task was refused
        return _send_copy_report(context, CopyRead())
    return context.ask(ReadCopy(data_directory=model.data_directory))


def report_copy(context: Context) -> Context:
    """Send a CopyReport with what was read from the data directory, or read it again if stale."""
    if context.model.under_way(RestoreSeed, PutBack):
        return context.update(copy_report_due=True)  # the data may have been moved during the read
    return _send_copy_report(context, event_of(context, CopyRead))


def _send_copy_report(context: Context, copy: CopyRead) -> Context:
    """Send a CopyReport to the scheduler.  It is dropped if the executor is not subscribed."""
    model = context.model
    if model.task is None or not model.link.subscribed:
        return context
    outage = model.outage_to_report
    report = CopyReport(
        task_id=model.task.id,
        epoch=model.record.epoch,
        generation=max(model.record.generation, model.spec.generation if model.spec else 0),
        seeded=model.record.seeded,
        cluster_id=copy.cluster_id,
        revision=copy.revision,
        members=copy.members if model.members_requested else (),
        sandbox=model.settings.sandbox,
        down=outage.down.value if outage else "",
        reason=outage.reason if outage else "",
    )
    return context.emit(SendMessage(data=encode(report)))
