"""Uploads the backups that the scheduler requests, one at a time, and reports their progress.

A backup does not change the member, so it has no phase of its own in the chart.  A backup of the
running etcd fails when the executor leaves the `running` phase.  The upload of a saved snapshot
does not need etcd, and fails when the task stops.  A scheduler that misses a report repeats its
command, and gets the current state.
"""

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

RUNNING_PHASE = "running"
"""The only phase in which the running etcd may be backed up."""
STOPPING_PHASE = "stopping"
"""The phase in which no backup may be uploaded."""


def handle_backup_command(context: Context, command: Backup | CancelBackup) -> Context:
    """Accept a new backup or cancel the current one.  A repeated command only causes a report."""
    task = context.model.task
    backup = context.model.backup
    assert task is not None
    is_current = backup.report is not None and backup.report.name == command.name
    if is_current:
        context = context.update(backup=evolve(backup, report_due=True))
        if isinstance(command, CancelBackup):
            return _fail_backup(context, "it was cancelled")
        return context
    if isinstance(command, CancelBackup):
        return context  # it is about another backup
    report = BackupReport(
        task_id=task.id, epoch=command.epoch, name=command.name, sending=Sending.UNDER_WAY
    )
    backup = evolve(backup, command=command, report=report, report_due=True)
    return context.update(
        backup=backup, log_message=f"received a request for backup {command.name}"
    )


def handle_backup_progress(context: Context) -> Context:
    """Record how many bytes of the backup have been uploaded."""
    event = event_of(context, BackupMoved)
    return _update_backup_report(context, event.name, sent=event.sent, size=event.size)


def handle_backup_sent(context: Context) -> Context:
    """Record that the whole backup was uploaded.  The scheduler still has to verify it."""
    event = event_of(context, BackupSent)
    backup = context.model.backup
    if backup.command is not None and backup.command.name == event.name:
        backup = evolve(backup, command=None)
    context = context.update(backup=backup, log_message=f"uploaded backup {event.name}")
    return _update_backup_report(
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


def handle_upload_failure(context: Context, name: str, reason: str) -> Context:
    """Record that the upload of backup `name` failed, unless a newer backup was requested."""
    report = context.model.backup.report
    if report is None or report.name != name:
        return context
    return _fail_backup(context, reason)


def _update_backup_report(context: Context, name: str, **changes: Any) -> Context:
    """Apply `changes` to the report of backup `name`, if that backup is still in progress."""
    backup = context.model.backup
    report = backup.report
    if report is None or report.name != name or report.sending is not Sending.UNDER_WAY:
        return context
    return context.update(backup=evolve(backup, report=evolve(report, **changes)))


def _fail_backup(context: Context, reason: str) -> Context:
    """Mark the backup in progress as failed.  A backup that has finished keeps its result."""
    backup = context.model.backup
    report = backup.report
    if report is None or report.sending is not Sending.UNDER_WAY:
        return context
    failed_report = evolve(report, sending=Sending.FAILED, reason=reason)
    backup = evolve(backup, report=failed_report, command=None)
    return context.update(backup=backup, log_message=f"backup {report.name} failed: {reason}")


def plan_backup(context: Context) -> Context:
    """Start uploading the requested backup, and stop an upload that is no longer wanted."""
    if blocker := _backup_blocker(context.model):
        context = _fail_backup(context, blocker)
    command = context.model.backup.command
    report = context.model.backup.report
    spec = context.model.spec
    wanted_name = command.name if command is not None else ""
    if upload := context.model.under_way(SendBackup):
        if upload.name == wanted_name:
            return context
        # That backup was cancelled, has failed or was replaced.  Only one upload runs at a time.
        return context.ask(StopBackup(name=upload.name), every=1.0)
    if command is None or report is None or report.sending is not Sending.UNDER_WAY:
        return context
    assert spec is not None
    send = SendBackup(
        name=wanted_name,
        client_url=spec.client_url,
        way=command.way,
        seconds=command.seconds,
        idle_seconds=command.idle_seconds,
        kept=command.kept if isinstance(command, BackupKept) else None,
        user_token=command.user_token,
    )
    return context.ask(send)


def _backup_blocker(model: Model) -> str:
    """Return why the requested backup cannot start or continue, or "" if nothing blocks it."""
    command = model.backup.command
    upload = model.under_way(SendBackup)
    if command is None:
        return ""
    if isinstance(command, BackupKept):
        # This uploads a snapshot file that a reseed left in the sandbox, so etcd need not run.
        file_exists = command.kept.path in model.reseed.kept
        # An upload that has started can finish even if its file is deleted meanwhile.
        has_started = upload and upload.name == command.name
        if not file_exists and not has_started:
            return "this member does not have that snapshot"
        return "the task is stopping" if model.phase == STOPPING_PHASE else ""
    return "" if model.phase == RUNNING_PHASE else "this member is not serving"


def plan_backup_report(context: Context) -> Context:
    """Report the last backup's state if the scheduler has asked, or if the state has changed."""
    backup = context.model.backup
    if backup.report is None or not context.model.link.subscribed:
        return context
    report = evolve(backup.report, epoch=context.model.record.epoch)
    if not backup.report_due and report == backup.last_report:
        return context
    backup = evolve(backup, report_due=False, last_report=report)
    return context.update(backup=backup).emit(SendMessage(data=encode(report)))
