"""This planner takes backups, one at a time, whenever one is due and the cluster serves.

The target is prepared, a member's executor sends its snapshot, and the upload is verified.  The
members' hashes are compared before and after sending, so that corrupt data is not backed up.

A failed backup is reported and retried with growing delays.  It never blocks another operation for
long, and nothing here changes the cluster.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.backups.listed import note_target
from etcdmesos.cluster.backups.manifest import manifest_of
from etcdmesos.cluster.backups.member_choice import AVOIDED, chosen, minimum_revision, size_of
from etcdmesos.cluster.corruption.comparing import agreed_since, suspected, wait_for_comparison
from etcdmesos.cluster.leftovers.upload import note_failed_upload
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.protections import in_force
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import BackupRun, BackupStage, Survivor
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
from etcdmesos.cluster.tasks.messages import message
from etcdmesos.etcd.errors import lacks_access
from etcdmesos.etcd.users import Users
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import Sending
from etcdmesos.statemachine.asking import doubling

USERS_TIMEOUT_SECONDS = 2.0
"""A backup waits this long for the change log's follower to read etcd's users.  If the manifest
lacks them, a change of the users during the backup goes unnoticed."""
NAMES_APART = 1.0
"""Backups start at least this many seconds apart.  Their names contain the time to the second, and
must differ."""


def plan_backups(context: Context) -> Context:
    """Read the catalogue if that is due, and continue the backup in progress or start a new one."""
    settings = context.model.settings.backups
    if settings is None:
        return context
    if (run := context.model.backups.run) is not None and run.is_undo:
        context = fail(context, "the rollback has ended")
    context = _plan_cancel_message(plan_look(context))
    if context.model.backups.run is not None:
        return _plan_run(context, settings)
    return _plan_next_backup(context, settings)


def look_at_backups(context: Context) -> Context:
    """Keep the catalogue current in a phase that takes no backups and deletes none.

    A backup in progress fails, unless it is the undo backup that a rollback waits for.
    """
    settings = context.model.settings.backups
    if settings is None:
        return context
    if awaits_undo(context.model):
        context = _plan_run(context, settings)
    elif context.model.backups.run is not None:
        context = fail(context, "every member is gone")
    return plan_look(context)


def plan_look(context: Context) -> Context:
    """Read the catalogue, the list of the backups at the target, when that is due."""
    context = note_target(context)
    view, settings = context.model.backups, context.model.settings.backups
    if settings is None or context.model.under_way(ReadCatalogue):
        return context
    if context.now < view.look_at:
        return context.wake_by(view.look_at)
    view = evolve(view, look_at=context.now + settings.look_again)
    return context.update(backups=view).ask(ReadCatalogue())


def _plan_cancel_message(context: Context) -> Context:
    """Tell the executor to cancel a backup that has failed.

    The message is sent only once, because the executor also gives up by itself.
    """
    model = context.model
    if model.backups.called_off is None:
        return context
    task_id, name = model.backups.called_off
    context = context.update(backups=evolve(model.backups, called_off=None))
    member = model.record.holder(task_id)
    if member is None or model.known_dead(task_id):
        return context
    command = orders.CancelBackup(task_id=task_id, epoch=model.record.epoch, name=name)
    return context.emit(message(member, command))


# Starting a backup


def _plan_next_backup(context: Context, settings: BackupSettings) -> Context:
    """Start a backup once it is due or requested, and a member is fit to send it.

    A survivor's snapshot goes first.  Any other backup first waits for a comparison of the members'
    hashes, and for etcd's users to be read.
    """
    model, view = context.model, context.model.backups
    if view.catalogue is None:
        return context
    if model.phase == "closed" and not (view.asked or view.failures):
        return _set_waiting_since(context, None)  # nothing changes, and no old backup is deleted
    if view.survivor is None and not view.asked and context.now < view.due_at:
        return _set_waiting_since(context, None).wake_by(view.due_at)
    if view.opened_at is not None and context.now < view.opened_at + NAMES_APART:
        return context.wake_by(view.opened_at + NAMES_APART)
    if view.survivor is not None:
        return begin_backup(context, view.survivor, settings)
    if view.refused_at is not None and (model.progress.made_at or 0.0) <= view.refused_at:
        return context  # the next successful write brings a valid token
    member = chosen(model, assess(model, context.now), context.now)
    if member is None:
        return _set_waiting_since(context, None)  # a probe will show when there is one
    since = context.now if view.wanted_since is None else view.wanted_since
    context, must_wait = wait_for_comparison(context, since)
    users_deadline = since + USERS_TIMEOUT_SECONDS
    if model.settings.change_log and _known_users(model) is None and context.now < users_deadline:
        context = context.wake_by(users_deadline)
        must_wait = True
    if must_wait:
        return _set_waiting_since(context, since)
    size = size_of(model, member)
    run = BackupRun(
        member=member.name,
        task_id=member.tasks[-1].id,
        floor=minimum_revision(model, assess(model, context.now)),
        ends_at=context.now + settings.limit_of(size),
        second=view.refused_at is not None,
        data_hash=agreed_since(model, member, since),
        users=_known_users(model),
        requests=view.requests,
        reason=view.reason,
        before_restore=view.before_restore,
    )
    started = evolve(view, asked=False, refused_at=None, wanted_since=None)
    return _prepare_upload(context.update(backups=started), run, size)


def _known_users(model: Model) -> Users | None:
    """Return etcd's users as the change log's follower last read them, or None if unknown."""
    follower = model.follower
    follows_this_cluster = follower.cluster_id == model.record.cluster_id
    return follower.tail.users if follows_this_cluster and follower.tail is not None else None


def _set_waiting_since(context: Context, since: float | None) -> Context:
    """Set since when the next backup has waited to start, or None if it is not waiting."""
    view = context.model.backups
    same = view.wanted_since == since
    return context if same else context.update(backups=evolve(view, wanted_since=since))


def begin_backup(context: Context, survivor: Survivor, settings: BackupSettings) -> Context:
    """Start to upload a survivor's snapshot.  It is a file, so the cluster need not serve."""
    context = context.update(backups=evolve(context.model.backups, survivor=None))
    run = BackupRun(
        member=survivor.member,
        task_id=survivor.task_id,
        floor=survivor.kept.revision,
        survivor=survivor,
        ends_at=context.now + settings.limit_of(survivor.size),
    )
    return _prepare_upload(context, run, survivor.size)


def _prepare_upload(context: Context, run: BackupRun, size: int) -> Context:
    """Make `run` the backup in progress, and ask the target to prepare for `size` bytes."""
    record = context.model.record
    members = (*record.members, *(leftover.member for leftover in record.leftovers))
    in_image = any(member.given.get("image") for member in members)
    command = PrepareUpload(
        origin=origin_of(record.framework_id),
        generation=run.survivor.generation if run.survivor else record.generation,
        epoch=record.epoch,
        size=size,
        seconds=run.ends_at - context.now,
        forwarded=in_image or bool(context.model.settings.container_image),
        public_keys=in_force(context.model).public_keys,
    )
    return with_run(context, run).wake_by(run.ends_at).emit(command)


# The backup in progress


def _plan_run(context: Context, settings: BackupSettings) -> Context:
    """Take the next step of the backup in progress, or fail it after an error or a timeout."""
    run = context.model.backups.run
    assert run is not None
    if context.now >= run.ends_at:
        return fail(context, "it timed out")
    context = context.wake_by(run.ends_at)
    if run.stage is BackupStage.COMPARING:
        return _verify(context, run, settings)
    if run.stage is not BackupStage.SENDING:
        return context  # wait for the target's reply, which has its own timeout
    member = context.model.record.holder(run.task_id)
    if member is None or context.model.known_dead(run.task_id):
        return fail(context, f"{run.member} has exited")
    report = run.report
    if report is not None and report.sending is Sending.FAILED:
        if lacks_access(report.reason) and not (run.second or run.of_leftover):
            return _retry_with_new_token(context, run)
        return fail(context, f"{run.member}: {report.reason}")
    if report is not None and report.sending is Sending.SENT:
        return _finish_sending(context, member, run, settings)
    if context.now >= run.heard_at + settings.silence:
        return fail(context, f"{run.member}'s executor does not answer")
    context = context.wake_by(run.heard_at + settings.silence)
    return _send_backup_command(context, member, run, settings)


def _send_backup_command(
    context: Context, member: Member, run: BackupRun, settings: BackupSettings
) -> Context:
    """Tell the member's executor to send its snapshot.

    Messages can be lost, so the command is repeated when no report has arrived for a while.
    """
    if context.now < run.order_at:
        return context.wake_by(run.order_at)
    assert run.way is not None
    resend_at = context.now + settings.order_again
    arguments: dict[str, Any] = {
        "task_id": run.task_id,
        "epoch": context.model.record.epoch,
        "name": run.name,
        "way": run.way,
        "seconds": run.ends_at - context.now,
        "idle_seconds": settings.idle,
        "user_token": context.model.progress.user_token,
    }
    kept = run.survivor.kept if run.survivor else None
    command = orders.BackupKept(**arguments, kept=kept) if kept else orders.Backup(**arguments)
    context = with_run(context, evolve(run, order_at=resend_at)).wake_by(resend_at)
    return context.emit(message(member, command))


def _finish_sending(
    context: Context, member: Member, run: BackupRun, settings: BackupSettings
) -> Context:
    """Build the manifest of a snapshot that was sent completely, and go on to verify it.

    The backup fails if the snapshot is older than the revision that it must have.
    """
    model, report = context.model, run.report
    assert report is not None
    if report.revision < run.floor:
        return fail(
            context,
            f"{run.member} is behind: it has revision {report.revision}, and {run.floor} is needed",
        )
    manifest = manifest_of(model, member, run, settings)
    ends_at = context.now + settings.limit_of(report.size)
    run = evolve(
        run, stage=BackupStage.COMPARING, manifest=manifest, heard_at=context.now, ends_at=ends_at
    )
    return _verify(with_run(context, run), run, settings)


def _verify(context: Context, run: BackupRun, settings: BackupSettings) -> Context:
    """Compare the members' hashes again, and then ask the target to verify the upload.

    The backup fails if the member now differs, because its data may have been corrupted on disk
    while it was sent.
    """
    assert run.manifest is not None
    assert run.report is not None
    assert run.way is not None
    if run.survivor is None:
        context, must_wait = wait_for_comparison(context, run.heard_at)
        if must_wait:
            return context
        member = context.model.record.holder(run.task_id)
        if member is not None and suspected(context.model, member):
            return fail(context, str(Reason(Code.MEMBER_CORRUPT, member=run.member)))
    seconds = settings.limit_of(run.manifest.size)
    verify = VerifyBackup(manifest=run.manifest, way=run.way, tags=run.report.tags, seconds=seconds)
    verifying = evolve(run, stage=BackupStage.COUNTING, ends_at=context.now + seconds)
    return with_run(context, verifying).wake_by(verifying.ends_at).emit(verify)


def _retry_with_new_token(context: Context, run: BackupRun) -> Context:
    """Abandon a backup whose token etcd rejected, and request another one with a new token.

    Authentication may have been enabled, or a password changed.  The member may also have joined or
    restarted since the last login.
    """
    retrying = evolve(context.model.backups, run=None, asked=True, refused_at=context.now)
    context = _abandon_upload(context.update(backups=retrying), run)
    member = context.model.record.owner(run.task_id)
    if member is None:
        return context
    # A test write through this member returns a token that the member accepts.
    return context.ask(ProbeProgress(member=member.name, **member.reached))


def trouble(model: Model) -> Reason | None:
    """Return a reason if the last backup or the deletion of an old one failed, or else None."""
    view = model.backups
    if model.settings.backups is None:
        return None
    if view.failures:
        return Reason(Code.BACKUP_FAILED, failures=view.failures, said=view.failure)
    if view.tidying:
        return Reason(Code.OLD_BACKUPS_KEPT, said=view.tidying)
    return None


def with_run(context: Context, run: BackupRun) -> Context:
    """Put `run` into the model as the backup in progress."""
    return context.update(backups=evolve(context.model.backups, run=run))


def fail(context: Context, reason: str) -> Context:
    """Fail the backup in progress, delete its partial upload, and schedule a retry.

    The upload of a leftover or of an undo backup is not retried here, and does not count as a
    failed backup.
    """
    view, settings = context.model.backups, context.model.settings.backups
    assert settings is not None
    run = view.run
    if awaits_undo(context.model):
        context = context.update(reseeding=evolve(context.model.reseeding, upload_failure=reason))
    if run is not None and (run.of_leftover or run.is_undo):
        context = note_failed_upload(context, run.task_id, reason)
        return _abandon_upload(context.update(backups=evolve(view, run=None)), run)
    failures = view.failures + 1
    retry_at = context.now + doubling(settings.again_first, settings.interval, failures)
    failed = evolve(
        view,
        run=None,
        failures=failures,
        failed=view.failed + 1,
        failure=reason,
        requests=view.requests - run.requests if run else view.requests,
        due_at=retry_at,
        avoided=view.avoided
        if run is None or run.way is None
        else {**view.avoided, run.member: context.now + AVOIDED},
    )
    context = context.update(backups=failed).wake_by(retry_at)
    return context if run is None else _abandon_upload(context, run)


def _abandon_upload(context: Context, run: BackupRun) -> Context:
    """Delete the partial upload of a failed backup, and queue the cancellation for its executor."""
    if run.way is None:
        return context
    cancelled = evolve(context.model.backups, called_off=(run.task_id, run.name))
    return context.update(backups=cancelled).emit(AbandonBackup(name=run.name, way=run.way))


def awaits_undo(model: Model) -> bool:
    """Return whether a rollback waits for the backup in progress."""
    reseed = model.record.reseed
    run = model.backups.run
    if reseed is None or run is None:
        return False
    return reseed.undo_pending and run.is_undo and run.member == reseed.seed
