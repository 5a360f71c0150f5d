"""This planner takes backups, one at a time, whenever one is due and the cluster serves.

The target is prepared, a member's executor sends its snapshot, and the upload is verified.  The
members' hashes are compared before and after sending, so that corrupt data is not backed up.

A failed backup is reported and retried with growing delays.  It never blocks another operation for
long, and nothing here changes the cluster.
"""

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.backups.listed import save_backup_notes
from etcdmesos.cluster.backups.manifest import manifest_of
from etcdmesos.cluster.backups.member_choice import (
    AVOID_MEMBER_SECONDS,
    estimated_snapshot_size,
    member_to_back_up,
    minimum_revision,
)
from etcdmesos.cluster.corruption.comparing import may_be_corrupt
from etcdmesos.cluster.corruption.schedule import (
    agreed_hash_since,
    is_spared,
    max_duration,
    wait_for_comparison,
)
from etcdmesos.cluster.leftovers.upload import retry_leftover_upload_later
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import BackupRun, BackupStage, SnapshotToUpload
from etcdmesos.cluster.state.commands import (
    AbandonBackup,
    PrepareUpload,
    ProbeProgress,
    ReadCatalogue,
    VerifyBackup,
)
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.etcd.users import Users
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Sending
from etcdmesos.statemachine.asking import exponential_backoff

USERS_TIMEOUT_SECONDS = 2.0
"""A backup waits this long for the change log's follower to read etcd's users.  If the manifest
lacks them, a change of the users during the backup goes unnoticed."""
MIN_BACKUP_GAP_SECONDS = 1.0
"""Backups start at least this many seconds apart.  Their names contain the time to the second, and
must differ."""


def plan_backups(context: Context) -> Context:
    """List the stored backups if that is due, and continue the backup in progress or start one."""
    settings = context.model.settings.backups
    if settings is None:
        return context
    if (run := context.model.backups.run) is not None and run.is_undo:
        # This backup saves the data that a rollback was about to replace.  The rollback is over,
        # because this action does not run during one.
        context = fail_backup(context, "the rollback has ended")
    context = _plan_cancel_message(plan_catalogue_read(context))
    if context.model.backups.run is not None:
        return _continue_backup(context, settings)
    return _plan_next_backup(context, settings)


def plan_catalogue_only(context: Context) -> Context:
    """Keep the list of stored backups current, while no backups may be taken or deleted.

    A backup in progress fails, unless it saves the data that a restore is about to replace.
    """
    settings = context.model.settings.backups
    if settings is None:
        return context
    if rollback_awaits_backup(context.model):
        context = _continue_backup(context, settings)
    elif context.model.backups.run is not None:
        # This action runs in the phases "lost" and "restoring".
        context = fail_backup(context, "every member is gone")
    return plan_catalogue_read(context)


def plan_catalogue_read(context: Context) -> Context:
    """Read the catalogue, the list of the backups at the target, when that is due."""
    # First save the newest backup's name and the backup policies, so they outlast a failover.
    context = save_backup_notes(context)
    view, settings = context.model.backups, context.model.settings.backups
    if settings is None or context.model.under_way(ReadCatalogue):
        return context
    if context.now < view.next_list_at:
        return context.wake_by(view.next_list_at)
    read_interval = settings.look_again
    view = evolve(view, next_list_at=context.now + read_interval)
    return context.update(backups=view).ask(ReadCatalogue())


def _plan_cancel_message(context: Context) -> Context:
    """Tell the executor to cancel a backup that has failed.

    The message is sent only once, because the executor also gives up by itself.
    """
    model = context.model
    if model.backups.pending_cancel is None:
        return context
    task_id, name = model.backups.pending_cancel
    context = context.update(backups=evolve(model.backups, pending_cancel=None))
    member = model.record.member_or_leftover_of_task(task_id)
    if member is None or model.known_dead(task_id):
        return context
    command = orders.CancelBackup(task_id=task_id, epoch=model.record.epoch, name=name)
    return context.emit(executor_message(member, command))


# Starting a backup


def _plan_next_backup(context: Context, settings: BackupSettings) -> Context:
    """Start a backup once it is due or requested, and a member is fit to send it.

    A snapshot that was saved without quorum (`survivor`) is uploaded first.
    """
    model, view = context.model, context.model.backups
    if view.catalogue is None:
        return context
    if model.phase == "closed" and not (view.requested or view.failures):
        # The cluster is read-only for a move: no data changes, and no old backup is deleted.
        return _set_waiting_since(context, None)
    if view.survivor is None and not view.requested and context.now < view.due_at:
        return _set_waiting_since(context, None).wake_by(view.due_at)
    if view.upload_prepared_at is not None:
        earliest_start = view.upload_prepared_at + MIN_BACKUP_GAP_SECONDS
        if context.now < earliest_start:
            return context.wake_by(earliest_start)
    if view.survivor is not None:
        return start_snapshot_upload(context, view.survivor, settings)
    return _plan_backup_of_serving_member(context, settings)


def _plan_backup_of_serving_member(context: Context, settings: BackupSettings) -> Context:
    """Start the backup that is due, after a limited wait for two facts that its manifest stores.

    One is the data hash on which the members agree.  The other is the state of etcd's users, which
    only the change log reads: it logs only keys, so it needs a new backup when the users change.
    """
    model, view = context.model, context.model.backups
    last_test_write_at = model.write_probe.committed_at or 0.0
    if view.token_refused_at is not None and last_test_write_at <= view.token_refused_at:
        return context  # etcd rejected the auth token; the next test write brings a valid one
    member = member_to_back_up(model, assess(model, context.now), context.now)
    if member is None:
        return _set_waiting_since(context, None)  # a probe will show when there is one

    since = context.now if view.waiting_since is None else view.waiting_since
    if _should_wait_for_follower(model, member, since, context.now):
        return _set_waiting_since(context, since)

    # The waits for the hash and for the users run at the same time.
    data_hash = agreed_hash_since(model, member, since)
    awaits_comparison = False
    if data_hash is None:
        context, awaits_comparison = wait_for_comparison(context, since)
    users_deadline = since + USERS_TIMEOUT_SECONDS
    awaits_users = model.settings.change_log_interval and _known_users(model) is None
    if awaits_users and context.now < users_deadline:
        return _set_waiting_since(context.wake_by(users_deadline), since)
    if awaits_comparison:
        return _set_waiting_since(context, since)

    size = estimated_snapshot_size(model, member)
    run = BackupRun(
        member=member.name,
        task_id=member.tasks[-1].id,
        min_revision=minimum_revision(model, assess(model, context.now)),
        deadline=context.now + settings.timeout_for_size(size),
        is_token_retry=view.token_refused_at is not None,
        data_hash=data_hash,
        users=_known_users(model),
        requests=view.requests,
        reason=view.reason,
        before_restore=view.before_restore,
    )
    started = evolve(view, requested=False, token_refused_at=None, waiting_since=None)
    return _prepare_upload(context.update(backups=started), run, size)


def _should_wait_for_follower(model: Model, member: Member, since: float, now: float) -> bool:
    """Return whether to pass over `member`, because checking its backup needs a leader transfer."""
    if not model.settings.compare_interval or len(assess(model, now).agreeing) == 1:
        return False
    return is_spared(model, member, now) and now < since + max_duration(model)


def _known_users(model: Model) -> Users | None:
    """Return the state of etcd's users as last read for the change log, or None if unknown."""
    follower = model.follower
    follows_this_cluster = follower.cluster_id == model.record.cluster_id
    return follower.tail.users if follows_this_cluster and follower.tail is not None else None


def _set_waiting_since(context: Context, since: float | None) -> Context:
    """Set since when the next backup has waited to start, or None if it is not waiting."""
    view = context.model.backups
    same = view.waiting_since == since
    return context if same else context.update(backups=evolve(view, waiting_since=since))


def start_snapshot_upload(
    context: Context, snapshot: SnapshotToUpload, settings: BackupSettings
) -> Context:
    """Start to upload a snapshot that an executor has saved from a member without quorum.

    The snapshot is already a file, so the cluster need not serve.
    """
    # `survivor` holds the snapshot that is queued for upload.  Clear the queue.
    context = context.update(backups=evolve(context.model.backups, survivor=None))
    run = BackupRun(
        member=snapshot.member,
        task_id=snapshot.task_id,
        min_revision=snapshot.kept.revision,
        survivor=snapshot,
        deadline=context.now + settings.timeout_for_size(snapshot.size),
    )
    return _prepare_upload(context, run, snapshot.size)


def _prepare_upload(context: Context, run: BackupRun, size: int) -> Context:
    """Make `run` the backup in progress, and ask the target to prepare for `size` bytes."""
    record = context.model.record
    former_members = [leftover.member for leftover in record.leftovers]
    members = (*record.members, *former_members)
    in_image = any(member.launch_config.get("image") for member in members)
    command = PrepareUpload(
        origin=origin_of(record.installation_id),
        generation=run.survivor.generation if run.survivor else record.generation,
        epoch=record.epoch,
        size=size,
        seconds=run.deadline - context.now,
        # An executor in a container image cannot see the agent's folders and CA certificates, so
        # it sends the snapshot through the scheduler.
        forwarded=in_image or bool(context.model.settings.container_image),
        public_keys=context.model.settings.public_keys,
    )
    return with_backup_run(context, run).wake_by(run.deadline).emit(command)


# The backup in progress


def _continue_backup(context: Context, settings: BackupSettings) -> Context:
    """Take the next step of the backup in progress, or fail it after an error or a timeout."""
    run = context.model.backups.run
    assert run is not None
    if context.now >= run.deadline:
        return fail_backup(context, "it timed out")
    context = context.wake_by(run.deadline)
    if run.stage is BackupStage.COMPARING:
        return _compare_then_verify(context, run, settings)
    if run.stage is not BackupStage.SENDING:
        return context  # wait for the target's reply, which has its own timeout
    return _continue_sending(context, run, settings)


def _continue_sending(context: Context, run: BackupRun, settings: BackupSettings) -> Context:
    """Act on the last report of the executor that uploads the backup, or on its silence."""
    member = context.model.record.member_or_leftover_of_task(run.task_id)
    if member is None or context.model.known_dead(run.task_id):
        return fail_backup(context, f"{run.member} has exited")
    report = run.report
    if report is not None and report.sending is Sending.FAILED:
        # A rejected auth token gets one retry, except in the backup of a former member.
        may_retry = not (run.is_token_retry or run.is_of_former_member)
        if is_access_denied(report.reason) and may_retry:
            return _retry_with_new_token(context, run)
        return fail_backup(context, f"{_describe_upload(run)}: {report.reason}")
    if report is not None and report.sending is Sending.SENT:
        return _finish_sending(context, member, run, settings)
    report_deadline = run.last_activity_at + settings.silence
    if context.now >= report_deadline:
        return fail_backup(context, f"{run.member}'s executor does not answer")
    context = context.wake_by(report_deadline)
    return _send_backup_command(context, member, run, settings)


def _describe_upload(run: BackupRun) -> str:
    """Name both ends of the upload, because an error such as a cut connection may be either's."""
    assert run.upload_target is not None
    server = orders.server_of(run.upload_target.parts[0])
    return f"uploading from {run.member} to {server}" if server else run.member


def _send_backup_command(
    context: Context, member: Member, run: BackupRun, settings: BackupSettings
) -> Context:
    """Tell the member's executor to send its snapshot.

    Messages can be lost, so the command is repeated when no report has arrived for a while.
    """
    if context.now < run.send_command_at:
        return context.wake_by(run.send_command_at)
    assert run.upload_target is not None
    resend_delay = settings.order_again
    resend_at = context.now + resend_delay
    arguments: dict[str, Any] = {
        "task_id": run.task_id,
        "epoch": context.model.record.epoch,
        "name": run.name,
        "way": run.upload_target,
        "seconds": run.deadline - context.now,
        "idle_seconds": settings.idle,
        "user_token": context.model.write_probe.user_token,
    }
    # The executor sends either a file that it saved earlier, or a new snapshot of its running etcd.
    saved_snapshot = run.survivor.kept if run.survivor else None
    command = (
        orders.BackupKept(**arguments, kept=saved_snapshot)
        if saved_snapshot
        else orders.Backup(**arguments)
    )
    context = with_backup_run(context, evolve(run, send_command_at=resend_at)).wake_by(resend_at)
    return context.emit(executor_message(member, command))


def _finish_sending(
    context: Context, member: Member, run: BackupRun, settings: BackupSettings
) -> Context:
    """Build the manifest of a snapshot that was sent completely, and go on to verify it.

    The backup fails if the snapshot is older than the revision that it must have.
    """
    model, report = context.model, run.report
    assert report is not None
    if report.revision < run.min_revision:
        return fail_backup(
            context,
            f"{run.member} is behind: it has revision {report.revision}, "
            f"and {run.min_revision} is needed",
        )
    manifest = manifest_of(model, member, run, settings)
    ends_at = context.now + settings.timeout_for_size(report.size)
    run = evolve(
        run,
        stage=BackupStage.COMPARING,
        manifest=manifest,
        last_activity_at=context.now,
        deadline=ends_at,
    )
    return _compare_then_verify(with_backup_run(context, run), run, settings)


def _compare_then_verify(context: Context, run: BackupRun, settings: BackupSettings) -> Context:
    """Check that the sending member is not corrupt, and then have the upload read back.

    The members' hashes were compared before the snapshot was sent.  They are compared again,
    because the member's data may have been corrupted on disk in the meantime.  This is skipped for
    a snapshot that was saved without quorum, which has no majority to compare with.
    """
    assert run.manifest is not None
    assert run.report is not None
    assert run.upload_target is not None
    taken_with_quorum = run.survivor is None
    if taken_with_quorum:
        sending_ended_at = run.last_activity_at
        context, must_wait = wait_for_comparison(context, sending_ended_at)
        if must_wait:
            return context
        member = context.model.record.member_or_leftover_of_task(run.task_id)
        if member is not None and may_be_corrupt(context.model, member):
            return fail_backup(context, str(Reason(Code.MEMBER_CORRUPT, member=run.member)))
    seconds = settings.timeout_for_size(run.manifest.size)
    verify = VerifyBackup(
        manifest=run.manifest, way=run.upload_target, tags=run.report.tags, seconds=seconds
    )
    verifying = evolve(run, stage=BackupStage.VERIFYING, deadline=context.now + seconds)
    return with_backup_run(context, verifying).wake_by(verifying.deadline).emit(verify)


def _retry_with_new_token(context: Context, run: BackupRun) -> Context:
    """Abandon a backup whose token etcd rejected, and request another one with a new token.

    A token becomes invalid when authentication is enabled or a password changes.  A member also
    rejects it if that member has joined or restarted since the scheduler logged in.
    """
    retrying = evolve(context.model.backups, run=None, requested=True, token_refused_at=context.now)
    context = _abandon_upload(context.update(backups=retrying), run)
    member = context.model.record.member_of_task(run.task_id)
    if member is None:
        return context
    # A test write through this member returns a token that the member accepts.
    return context.ask(ProbeProgress(member=member.name, **member.connection_args))


def backup_problem(model: Model) -> Reason | None:
    """Return a reason if the last backup or the deletion of an old one failed, or else None."""
    view = model.backups
    if model.settings.backups is None:
        return None
    if view.failures:
        return Reason(Code.BACKUP_FAILED, failures=view.failures, said=view.failure)
    if view.deletion_failure:
        return Reason(Code.OLD_BACKUPS_KEPT, said=view.deletion_failure)
    return None


def with_backup_run(context: Context, run: BackupRun) -> Context:
    """Put `run` into the model as the backup in progress."""
    return context.update(backups=evolve(context.model.backups, run=run))


def fail_backup(context: Context, reason: str) -> Context:
    """Fail the backup in progress, delete its partial upload, and schedule a retry.

    Two kinds of upload do not count as a failed backup.  A former member's data has its own retry
    schedule.  For the data that a rollback is about to replace (`is_undo`), the failure is only
    passed on to the rollback.
    """
    view, settings = context.model.backups, context.model.settings.backups
    assert settings is not None
    run = view.run
    if rollback_awaits_backup(context.model):  # a rollback runs as a reseed, and uses that view
        context = context.update(
            reseed_view=evolve(context.model.reseed_view, upload_failure=reason)
        )
    if run is not None and (run.is_of_former_member or run.is_undo):
        # This schedules a retry only if the task is a former member's.
        context = retry_leftover_upload_later(context, run.task_id, reason)
        return _abandon_upload(context.update(backups=evolve(view, run=None)), run)
    failures_in_a_row = view.failures + 1
    first_delay = settings.again_first
    retry_at = context.now + exponential_backoff(first_delay, settings.interval, failures_in_a_row)
    avoided_until = view.avoided_until
    if run is not None and run.upload_target is not None:
        # The target was ready, so the member may be at fault.  Prefer another one for a while.
        avoided_until = {**avoided_until, run.member: context.now + AVOID_MEMBER_SECONDS}
    failed = evolve(
        view,
        run=None,
        failures=failures_in_a_row,
        failed_count=view.failed_count + 1,
        failure=reason,
        # The operators' requests that waited for this backup end with it.
        requests=view.requests - run.requests if run else view.requests,
        due_at=retry_at,
        avoided_until=avoided_until,
    )
    context = context.update(backups=failed).wake_by(retry_at)
    return context if run is None else _abandon_upload(context, run)


def _abandon_upload(context: Context, run: BackupRun) -> Context:
    """Delete the partial upload of a failed backup, and queue the cancellation for its executor."""
    if run.upload_target is None:
        return context  # the upload never began
    cancelled = evolve(context.model.backups, pending_cancel=(run.task_id, run.name))
    return context.update(backups=cancelled).emit(
        AbandonBackup(name=run.name, way=run.upload_target)
    )


def rollback_awaits_backup(model: Model) -> bool:
    """Return whether the backup in progress saves data that a waiting restore will replace."""
    reseed = model.record.reseed
    run = model.backups.run
    if reseed is None or run is None:
        return False
    # Such a restore runs as a reseed, in which the member `seed` starts the new cluster.
    return reseed.undo_pending and run.is_undo and run.member == reseed.seed
