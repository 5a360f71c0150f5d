"""These handlers apply the backup target's replies and the executors' reports to the model."""

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, origin_of
from etcdmesos.cluster.backups.checks import (
    apply_catalogue,
    recheck_after_new_backup,
    reread_catalogue_soon,
)
from etcdmesos.cluster.backups.listed import with_backup, without_backup
from etcdmesos.cluster.backups.schedule import fail_backup, rollback_awaits_backup, with_backup_run
from etcdmesos.cluster.leftovers.upload import save_leftover_upload
from etcdmesos.cluster.queries.copies import backups_with_quorum
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.known_backups import describe_missing_backup
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.backups import BackupRun, BackupStage, BackupView
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import BackupReport, BadMessage, Sending
from etcdmesos.statemachine.context import event_of

# The target


def handle_catalogue_read(context: Context) -> Context:
    """Apply the list of backups that was read from the target, and schedule the next backup.

    The due time stays as it is after a failed backup, during a backup, and if the target has lost
    the newest backup.
    """
    settings = context.model.settings.backups
    if settings is None:
        return context
    catalogue = event_of(context, e.CatalogueRead).catalogue
    view = context.model.backups
    if _newest_vanished_during_outage(context, catalogue):
        # Keep the earlier list: a reseed needs it to see that a backup is newer than any survivor.
        return reread_catalogue_soon(context)
    context = apply_catalogue(context, catalogue)
    due_at = view.due_at
    if not view.failures and view.run is None and not context.model.checks.lost_backup:
        due_at = _next_backup_at(context, settings, catalogue)
        if view.catalogue is not None:
            # Only the first read may postpone the next backup.  Otherwise a backup that is dated in
            # the future would postpone it with every read.
            due_at = min(due_at, view.due_at)
    return context.update(backups=evolve(context.model.backups, due_at=due_at))


def _newest_vanished_during_outage(context: Context, catalogue: Catalogue) -> bool:
    """Return whether the cluster is down, and this new list of backups lacks the newest backup.

    The caller then keeps the earlier list of backups.  A reseed needs that list to notice that a
    backup has newer data than any surviving member.
    """
    model = context.model
    listed_before = model.backups.catalogue is not None and not describe_missing_backup(model)
    vanished = listed_before and catalogue.is_missing(model.record.newest_backup)
    return vanished and not assess(model, context.now).serving


def _next_backup_at(context: Context, settings: BackupSettings, catalogue: Catalogue) -> float:
    """Return when the next backup is due: one interval after this cluster's newest backup.

    It is due now if there is none, as after a reseed.  A jitter that depends on the framework ID
    keeps clusters that started together from taking backups at the same time.
    """
    origin = origin_of(context.model.record.installation_id)
    newest = next(backups_with_quorum(context.model), None)
    if newest is None:
        return context.now
    fraction = int(origin, 16) / 16**8  # 8 hex digits of a hash, as a number from 0 to 1
    jitter_share = fraction * settings.jitter
    # If the clock was set back, a negative age would delay the backup by more than one interval.
    age = max(0.0, catalogue.read_at - newest.taken_at)
    return context.now + max(0.0, settings.interval * (1 - jitter_share) - age)


def handle_upload_prepared(context: Context) -> Context:
    """Move the backup on to sending its snapshot, now that the storage is ready for the upload.

    If no backup waits for this upload any more, abandon the upload.
    """
    event = event_of(context, e.UploadPrepared)
    run = context.model.backups.run
    if run is None or run.stage is not BackupStage.OPENING:
        return context.emit(c.AbandonBackup(name=event.name, way=event.way))
    view = evolve(context.model.backups, upload_prepared_at=context.now)
    return with_backup_run(
        context.update(backups=view),
        evolve(
            run,
            stage=BackupStage.SENDING,
            name=event.name,
            taken_at=event.taken_at,
            upload_target=event.way,
            send_command_at=context.now,
            last_activity_at=context.now,
        ),
    )


def handle_backup_verified(context: Context) -> Context:
    """Count a backup as complete, and schedule the next one.

    The catalogue is read again, after which old backups may be deleted.
    """
    manifest = event_of(context, e.BackupVerified).manifest
    context = with_backup(context, manifest)
    is_current_run = _run_has_name(context.model.backups.run, manifest.name)
    if is_current_run and rollback_awaits_backup(context.model):
        context = _report_backup_to_rollback(context, manifest.name)
    view = context.model.backups
    of_former_member = manifest.leftover
    if of_former_member:  # it is no backup of this cluster, so the schedule stays as it is
        view = evolve(view, run=None if is_current_run else view.run, next_list_at=context.now)
        return save_leftover_upload(context.update(backups=view), manifest.member, manifest.name)
    return _complete_and_schedule_next(context, manifest)


def _report_backup_to_rollback(context: Context, name: str) -> Context:
    """Tell the waiting rollback that the backup `name` has the data that it will replace.

    A rollback is a restore over the running cluster.  It runs as a reseed, and so uses that view.
    """
    return context.update(
        reseed_view=evolve(context.model.reseed_view, uploaded_undo=name),
        # The next backup is due at once, whether the rollback completes or is abandoned.
        backups=evolve(context.model.backups, due_at=context.now),
    )


def _complete_and_schedule_next(context: Context, manifest: Manifest) -> Context:
    """Count `manifest` as this cluster's latest backup, and set when the next one is due."""
    view = context.model.backups
    completed = _with_completed_backup(view, manifest, context.now)
    settings = context.model.settings.backups
    due_at = context.now + settings.interval if settings else view.due_at
    taken_without_quorum = manifest.survivor
    if taken_without_quorum:
        due_at = context.now  # the reseeded cluster has no backup of its own yet
    else:
        # If the previous backup failed its integrity check, check both it and the new one now.
        context = recheck_after_new_backup(context, manifest)
    return context.update(backups=evolve(completed, due_at=due_at))


def _with_completed_backup(view: BackupView, manifest: Manifest, now: float) -> BackupView:
    """Return `view` with the backup `manifest` as its latest, and without the requests it met."""
    is_current_run = _run_has_name(view.run, manifest.name)
    # A run answers only those operators' requests that were already waiting when it began.
    fulfilled_requests = view.run.requests if view.run and is_current_run else frozenset()
    another_requested = view.requested
    # A restore of some keys first waits for a backup that is taken for that purpose.
    restore_was_waiting = view.before_restore
    taken_for_restore = manifest.before_restore
    restore_still_waits = restore_was_waiting and (another_requested or not taken_for_restore)
    return evolve(
        view,
        run=None if is_current_run else view.run,
        # A run begins by preparing its upload.  That time is known only for the current run.
        last_started_at=view.upload_prepared_at if is_current_run else None,
        last_completed_at=now,
        failures=0,
        failure="",
        last=manifest,
        requests=view.requests - fulfilled_requests,
        before_restore=restore_still_waits,
        reason=view.reason if another_requested else "",
        completed_count=view.completed_count + 1,
        next_list_at=now,
    )


def handle_backup_outcome(context: Context, command: c.Command) -> Context:
    """Handle a failed command to the backup target, or the outcome of deleting a backup."""
    view, settings = context.model.backups, context.model.settings.backups
    if settings is None:
        return context
    done = isinstance(context.event, e.CommandDone)
    reason = getattr(context.event, "reason", "")
    match command:
        case c.ReadCatalogue():
            retry_delay = settings.again_first
            after_failure = evolve(view, next_list_at=context.now + retry_delay)
            if view.catalogue is None:
                # No backup starts before the first successful read, so report a failed backup.
                after_failure = evolve(after_failure, failures=view.failures + 1, failure=reason)
            return context.update(backups=after_failure)
        case c.PrepareUpload() if view.run is not None and view.run.stage is BackupStage.OPENING:
            return fail_backup(context, reason)
        case c.VerifyBackup(manifest=manifest) if _run_has_name(view.run, manifest.name):
            return fail_backup(context, reason)
        case c.DeleteBackup():
            # A success does not clear an earlier failure, which may be about another backup.
            deletion_failure = view.deletion_failure if done else reason
            context = context.update(backups=evolve(view, deletion_failure=deletion_failure))
            return without_backup(context, command.name) if done else context
        case _:
            return context


def _run_has_name(run: BackupRun | None, name: str) -> bool:
    return run is not None and run.name == name


# Executors


def handle_backup_report(context: Context) -> Context:
    """Apply an executor's report about the backup in progress, and ignore other messages."""
    event = event_of(context, e.ExecutorSaid)
    run = context.model.backups.run
    if run is None or run.stage is not BackupStage.SENDING:
        return context
    try:
        report = orders.decode(event.data)
    except BadMessage:
        return context
    if not isinstance(report, BackupReport) or report.task_id != run.task_id:
        return context
    if report.epoch > context.model.record.epoch:
        return fail_backup(
            context, f"{run.member} is controlled by a newer scheduler (epoch {report.epoch})"
        )
    if report.name != run.name or _is_older(report, run.report):
        return context
    settings = context.model.settings.backups
    assert settings is not None
    # The executor has the command, so repeat it only if its reports stop.
    resend_delay = 2 * settings.order_again
    resend_at = context.now + resend_delay
    return with_backup_run(
        context, evolve(run, report=report, last_activity_at=context.now, send_command_at=resend_at)
    )


def _is_older(report: BackupReport, previous: BackupReport | None) -> bool:
    """Return whether `report` was sent before `previous`.  Messages can arrive out of order."""
    if previous is None:
        return False
    previous_was_final = previous.sending is not Sending.UNDER_WAY
    fewer_bytes_sent = report.sent < previous.sent
    return previous_was_final or fewer_bytes_sent
