"""The plan for backups: one at a time, whenever it is due and the cluster serves.

A failed backup is reported and tried again, with growing pauses.  It never holds up anything else
for long, and nothing here changes the cluster.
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

# The choice of the member that a backup is taken of.


USERS_TIMEOUT = 2.0
"""Seconds that a backup waits for the follower to read etcd's users.  If its manifest lacks them, a
change of the users during the backup goes unnoticed."""
NAMES_APART = 1.0
"""Seconds between two backups at least: their names contain the time to the second, and must
differ."""


def plan_backups(context: Context) -> Context:
    """Read the list of backups, and continue or begin a backup: whatever is due."""
    settings = context.model.settings.backups
    if settings is None:
        return context
    if (run := context.model.backups.run) is not None and run.is_undo:
        context = fail(context, "the rollback has ended")
    context = _plan_calling_off(plan_look(context))
    if context.model.backups.run is not None:
        return _plan_run(context, settings)
    return _plan_beginning(context, settings)


def look_at_backups(context: Context) -> Context:
    """Read the list of backups.  Nothing is deleted, and only the undo of a rollback is sent."""
    settings = context.model.settings.backups
    if settings is None:
        return context
    if awaits_undo(context.model):
        context = _plan_run(context, settings)
    elif context.model.backups.run is not None:
        context = fail(context, "every member is gone")
    return plan_look(context)


def plan_look(context: Context) -> Context:
    """Read the list of backups when that is due."""
    context = note_target(context)
    view, settings = context.model.backups, context.model.settings.backups
    if settings is None or context.model.under_way(ReadCatalogue):
        return context
    if context.now < view.look_at:
        return context.wake_by(view.look_at)
    view = evolve(view, look_at=context.now + settings.look_again)
    return context.update(backups=view).ask(ReadCatalogue())


def _plan_calling_off(context: Context) -> Context:
    """Tell the executor once that a backup has failed; it also gives up by itself."""
    model = context.model
    if model.backups.called_off is None:
        return context
    task_id, name = model.backups.called_off
    context = context.update(backups=evolve(model.backups, called_off=None))
    member = model.record.holder(task_id)
    if member is None or model.known_dead(task_id):
        return context
    order = orders.CancelBackup(task_id=task_id, epoch=model.record.epoch, name=name)
    return context.emit(message(member, order))


# The next one


def _plan_beginning(context: Context, settings: BackupSettings) -> Context:
    """Begin a backup once it is due and a member can give one."""
    model, view = context.model, context.model.backups
    if view.catalogue is None:
        return context
    if model.phase == "closed" and not (view.asked or view.failures):
        return _wanted_since(context, None)  # nothing changes, and no old backup is deleted
    if view.survivor is None and not view.asked and context.now < view.due_at:
        return _wanted_since(context, None).wake_by(view.due_at)
    if view.opened_at is not None and context.now < view.opened_at + NAMES_APART:
        return context.wake_by(view.opened_at + NAMES_APART)
    if view.survivor is not None:
        return begin_backup(context, view.survivor, settings)
    if view.refused_at is not None and (model.progress.made_at or 0.0) <= view.refused_at:
        return context  # the next successful write brings a valid token
    member = chosen(model, assess(model, context.now), context.now)
    if member is None:
        return _wanted_since(context, None)  # a probe will show when there is one
    since = context.now if view.wanted_since is None else view.wanted_since
    context, waits = wait_for_comparison(context, since)
    if model.settings.change_log and _users(model) is None and context.now < since + USERS_TIMEOUT:
        context, waits = context.wake_by(since + USERS_TIMEOUT), True
    if waits:
        return _wanted_since(context, since)
    size = size_of(model, member)
    run = BackupRun(
        member=member.name,
        task_id=member.tasks[-1].id,
        floor=minimum_revision(model, assess(model, context.now)),
        ends_at=context.now + settings.limit_of(size),
        second=view.refused_at is not None,
        data_hash=agreed_since(model, member, since),
        users=_users(model),
        requests=view.requests,
        reason=view.reason,
        before_restore=view.before_restore,
    )
    begun = evolve(view, asked=False, refused_at=None, wanted_since=None)
    return _open(context.update(backups=begun), run, size)


def _users(model: Model) -> Users | None:
    follower = model.follower
    ours = follower.cluster_id == model.record.cluster_id
    return follower.tail.users if ours and follower.tail is not None else None


def _wanted_since(context: Context, since: float | None) -> Context:
    view = context.model.backups
    same = view.wanted_since == since
    return context if same else context.update(backups=evolve(view, wanted_since=since))


def begin_backup(context: Context, survivor: Survivor, settings: BackupSettings) -> Context:
    """Begin to send a survivor's snapshot.  It is a file, so the cluster need not serve."""
    context = context.update(backups=evolve(context.model.backups, survivor=None))
    run = BackupRun(
        member=survivor.member,
        task_id=survivor.task_id,
        floor=survivor.kept.revision,
        survivor=survivor,
        ends_at=context.now + settings.limit_of(survivor.size),
    )
    return _open(context, run, survivor.size)


def _open(context: Context, run: BackupRun, size: int) -> Context:
    record = context.model.record
    holders = (*record.members, *(leftover.member for leftover in record.leftovers))
    in_image = any(member.given.get("image") for member in holders)
    order = PrepareUpload(
        origin=origin_of(record.framework_id),
        generation=run.survivor.generation if run.survivor else record.generation,
        epoch=record.epoch,
        size=size,
        seconds=run.ends_at - context.now,
        forwarded=in_image or bool(context.model.settings.container_image),
        public_keys=in_force(context.model).public_keys,
    )
    return with_run(context, run).wake_by(run.ends_at).emit(order)


# The one under way


def _plan_run(context: Context, settings: BackupSettings) -> Context:
    run = context.model.backups.run
    assert run is not None
    if context.now >= run.ends_at:
        return fail(context, "it timed out")
    context = context.wake_by(run.ends_at)
    if run.stage is BackupStage.COMPARING:
        return _verify(context, run, settings)
    if run.stage is not BackupStage.SENDING:
        return context  # the target's answer is awaited, with its own time limit
    member = context.model.record.holder(run.task_id)
    if member is None or context.model.known_dead(run.task_id):
        return fail(context, f"{run.member} has exited")
    report = run.report
    if report is not None and report.sending is Sending.FAILED:
        if lacks_access(report.reason) and not (run.second or run.of_leftover):
            return _again(context, run)
        return fail(context, f"{run.member}: {report.reason}")
    if report is not None and report.sending is Sending.SENT:
        return _sent(context, member, run, settings)
    if context.now >= run.heard_at + settings.silence:
        return fail(context, f"{run.member}'s executor does not answer")
    context = context.wake_by(run.heard_at + settings.silence)
    return _tell(context, member, run, settings)


def _tell(context: Context, member: Member, run: BackupRun, settings: BackupSettings) -> Context:
    """Send the order, again if there was no report for a while, as messages can be lost."""
    if context.now < run.order_at:
        return context.wake_by(run.order_at)
    assert run.way is not None
    again = context.now + settings.order_again
    what: dict[str, Any] = {
        "task_id": run.task_id,
        "epoch": context.model.record.epoch,
        "name": run.name,
        "way": run.way,
        "seconds": run.ends_at - context.now,
        "idle_seconds": settings.idle,
        "user_token": context.model.progress.user_token,
    }
    kept = run.survivor.kept if run.survivor else None
    order = orders.BackupKept(**what, kept=kept) if kept else orders.Backup(**what)
    context = with_run(context, evolve(run, order_at=again)).wake_by(again)
    return context.emit(message(member, order))


def _sent(context: Context, member: Member, run: BackupRun, settings: BackupSettings) -> Context:
    """Describe the snapshot, after all of it was sent."""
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
    """Verify the upload, unless the member's data has changed on its disk while it was sent."""
    assert run.manifest is not None
    assert run.report is not None
    assert run.way is not None
    if run.survivor is None:
        context, waits = wait_for_comparison(context, run.heard_at)
        if waits:
            return context
        member = context.model.record.holder(run.task_id)
        if member is not None and suspected(context.model, member):
            return fail(context, str(Reason(Code.MEMBER_CORRUPT, member=run.member)))
    seconds = settings.limit_of(run.manifest.size)
    verify = VerifyBackup(manifest=run.manifest, way=run.way, tags=run.report.tags, seconds=seconds)
    counting = evolve(run, stage=BackupStage.COUNTING, ends_at=context.now + seconds)
    return with_run(context, counting).wake_by(counting.ends_at).emit(verify)


def _again(context: Context, run: BackupRun) -> Context:
    """Try again with a new token: etcd's authentication may have been enabled, a password changed,
    or the member may have joined or started since the last login."""
    again = evolve(context.model.backups, run=None, asked=True, refused_at=context.now)
    context = _call_off(context.update(backups=again), run)
    member = context.model.record.owner(run.task_id)
    if member is None:
        return context
    # A write through this one brings a token that it takes.
    return context.ask(ProbeProgress(member=member.name, **member.reached))


def trouble(model: Model) -> Reason | None:
    """What is wrong with backups; None when nothing is."""
    view = model.backups
    if model.settings.backups is None:
        return None
    if view.failures:
        return Reason(Code.BACKUP_FAILED, failures=view.failures, said=view.failure)
    if view.tidying:
        return Reason(Code.OLD_BACKUPS_KEPT, said=view.tidying)
    return None


def with_run(context: Context, run: BackupRun) -> Context:
    """Note `run` as the backup under way."""
    return context.update(backups=evolve(context.model.backups, run=run))


def fail(context: Context, reason: str) -> Context:
    """Note that the backup under way failed, have its traces deleted, and try again later."""
    view, settings = context.model.backups, context.model.settings.backups
    assert settings is not None
    run = view.run
    if awaits_undo(context.model):
        context = context.update(reseeding=evolve(context.model.reseeding, upload_failure=reason))
    if run is not None and (run.of_leftover or run.is_undo):
        context = note_failed_upload(context, run.task_id, reason)
        return _call_off(context.update(backups=evolve(view, run=None)), run)
    failures = view.failures + 1
    again = context.now + doubling(settings.again_first, settings.interval, failures)
    failed = evolve(
        view,
        run=None,
        failures=failures,
        failed=view.failed + 1,
        failure=reason,
        requests=view.requests - run.requests if run else view.requests,
        due_at=again,
        avoided=view.avoided
        if run is None or run.way is None
        else {**view.avoided, run.member: context.now + AVOIDED},
    )
    context = context.update(backups=failed).wake_by(again)
    return context if run is None else _call_off(context, run)


def _call_off(context: Context, run: BackupRun) -> Context:
    """Have all traces of a failed backup deleted."""
    if run.way is None:
        return context
    off = evolve(context.model.backups, called_off=(run.task_id, run.name))
    return context.update(backups=off).emit(AbandonBackup(name=run.name, way=run.way))


# Backups before dangerous changes: the next step of a rollout, the removal of a member that may be
# alive, and a reseed.
#
# Only a rollout depends on one, as it has time.  A removal waits a while, as that member may have
# the last good disk, but only if a backup can be expected.  A reseed does not wait: the snapshot
# that it starts from is a file by then, and is sent while the new cluster starts.


def awaits_undo(model: Model) -> bool:
    """Return whether a rollback waits for the backup in progress."""
    reseed = model.record.reseed
    run = model.backups.run
    if reseed is None or run is None:
        return False
    return reseed.undo_pending and run.is_undo and run.member == reseed.seed
