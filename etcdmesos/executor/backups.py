"""One backup at a time: taken in from orders, streamed, and reported.

Beside the phases: a backup changes nothing of the member.  One of the running etcd ends when that
is no longer to serve; one of a snapshot that was kept needs no etcd, and ends with the task.
A scheduler that misses a report repeats its order, and is answered how the backup stands.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.executor.commands import SendBackup, SendMessage, StopBackup
from etcdmesos.executor.events import BackupMoved, BackupSent
from etcdmesos.executor.model import Context, Model
from etcdmesos.protocol.orders import (
    Backup,
    BackupKept,
    BackupReport,
    CancelBackup,
    Sending,
    encode,
)
from etcdmesos.statemachine.context import event_of

SERVING = "running"
"""The phase in which a backup of the running etcd may be under way."""
LEAVING = "stopping"
"""The phase in which none may be."""


def take_backup_order(context: Context, order: Backup | CancelBackup) -> Context:
    """A backup is wanted, or one no longer; the same order again asks how it stands."""
    task, known = context.model.task, context.model.backing_up
    assert task is not None
    ours = known.report is not None and known.report.name == order.name
    if ours:
        context = context.update(backing_up=evolve(known, answer_due=True))
    if isinstance(order, CancelBackup):
        return _failed(context, "it was cancelled") if ours else context
    if ours:
        return context
    report = BackupReport(
        task_id=task.id, epoch=order.epoch, name=order.name, sending=Sending.UNDER_WAY
    )
    begun = evolve(known, order=order, report=report, answer_due=True)
    return context.update(backing_up=begun, remark=f"received a request for backup {order.name}")


def take_backup_progress(context: Context) -> Context:
    """So much is sent."""
    event = event_of(context, BackupMoved)
    return _reported(context, event.name, sent=event.sent, size=event.size)


def take_backup_sent(context: Context) -> Context:
    """All of it is at the target, which has still to be asked whether it is as it was sent."""
    event = event_of(context, BackupSent)
    known = context.model.backing_up
    if known.order is not None and known.order.name == event.name:
        known = evolve(known, order=None)
    context = context.update(backing_up=known, remark=f"uploaded backup {event.name}")
    return _reported(
        context,
        event.name,
        sending=Sending.SENT,
        sent=event.size,
        size=event.size,
        sha256=event.sha256,
        revision=event.revision,
        term=event.term,
        tags=event.tags,
    )


def backup_not_sent(context: Context, name: str, reason: str) -> Context:
    """The stream ended before its end."""
    report = context.model.backing_up.report
    if report is None or report.name != name:
        return context
    return _failed(context, reason)


def _reported(context: Context, name: str, **news: Any) -> Context:
    known = context.model.backing_up
    report = known.report
    if report is None or report.name != name or report.sending is not Sending.UNDER_WAY:
        return context
    return context.update(backing_up=evolve(known, report=evolve(report, **news)))


def _failed(context: Context, reason: str) -> Context:
    """What is wanted no more, or did not work; what was sent before that stays sent."""
    known = context.model.backing_up
    report = known.report
    if report is None or report.sending is not Sending.UNDER_WAY:
        return context
    failed = evolve(report, sending=Sending.FAILED, reason=reason)
    over = evolve(known, report=failed, order=None)
    return context.update(backing_up=over, remark=f"backup {report.name} failed: {reason}")


def plan_backup(context: Context) -> Context:
    """Begin the one that is wanted; stop one that is not."""
    if obstacle := _obstacle(context.model):
        context = _failed(context, obstacle)
    known, spec = context.model.backing_up, context.model.spec
    wanted = known.order.name if known.order is not None else ""
    if sending := context.model.under_way(SendBackup):
        if sending.name == wanted:
            return context
        return context.ask(StopBackup(name=sending.name), every=1.0)
    report = known.report
    if known.order is None or report is None or report.sending is not Sending.UNDER_WAY:
        return context
    assert spec is not None
    send = SendBackup(
        name=wanted,
        client_url=spec.client_url,
        way=known.order.way,
        seconds=known.order.seconds,
        idle_seconds=known.order.idle_seconds,
        kept=known.order.kept if isinstance(known.order, BackupKept) else None,
        user_token=known.order.user_token,
    )
    return context.ask(send)


def _obstacle(model: Model) -> str:
    """Why the backup that is wanted cannot be sent (on); "" when it can, or none is wanted."""
    order, sending = model.backing_up.order, model.under_way(SendBackup)
    if order is None:
        return ""
    if isinstance(order, BackupKept):
        # A file that is removed while it is sent is sent all the same.
        if order.kept.path not in model.reseed.kept and not (
            sending and sending.name == order.name
        ):
            return "this member does not have that snapshot"
        return "the task is stopping" if model.phase == LEAVING else ""
    return "" if model.phase == SERVING else "this member is not serving"


def plan_backup_report(context: Context) -> Context:
    """Tell how the last backup stands: when asked, and when it is news."""
    known, link = context.model.backing_up, context.model.link
    if known.report is None or not link.subscribed:
        return context
    report = evolve(known.report, epoch=context.model.record.epoch)
    if not known.answer_due and report == known.told:
        return context
    told = evolve(known, answer_due=False, told=report)
    return context.update(backing_up=told).emit(SendMessage(data=encode(report)))
