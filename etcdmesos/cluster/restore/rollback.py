"""Prepares a rollback, which restores a backup over a running cluster.

First the backup is verified by starting a scratch etcd on it, and a member restores it into a spare
folder (`preparation.py`).  Then the undo backup is taken, which can reverse the rollback.
Meanwhile the cluster serves, and the record does not change.  The request is therefore lost if this
scheduler exits.  That is intended: it must not be carried out hours later.

Then a reseed begins: all members are held, the undo gets their last writes (`../reseed/undo.py`),
and one of them starts on the backup.  If that fails, they restart with their own data.
"""

from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.reason import Code, Reason, refusal
from etcdmesos.cluster.reseed.decisions import RESEED, Begun
from etcdmesos.cluster.reseed.last_writes import note_leader
from etcdmesos.cluster.restore.permission import describe_damage, expected_backup, required_origin
from etcdmesos.cluster.restore.preparation import is_prepared, plan_preparation, untried_members
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RestoreOverRunning
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.events import BackupDamaged
from etcdmesos.cluster.state.model import Context, Model, ReseedView
from etcdmesos.cluster.state.restore import RestoreDetails, RestorePoint, Rollback
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.cluster.steps.snapshot_download import (
    backup_command_in_progress,
    max_snapshot_bytes,
    revoke_download_url,
)
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def external_members_blocker(model: Model) -> Reason | None:
    """Return a refusal if members run outside Mesos, where a restore cannot stop them, or None."""
    names = ", ".join(member.name for member in external_members(model.record))
    if not names:
        return None
    return refusal(
        f"the scheduler cannot stop external members ({names}): first run etcd-mesos-ctl move-in"
    )


def begin_rollback(context: Context, source: Source, *, older: bool) -> Context:
    """Start to prepare restoring `source` over the running cluster; `plan_rollback` continues.

    With `older`, an older backup may be used if the newest is damaged.
    """
    request = Rollback(source=source, allow_older=older, since=context.now, seen_at=context.now)
    context = revoke_download_url(context)
    return context.update(rollback=request).wake_by(context.now + NEXT_STEP_DELAY)


def abandon_rollback(context: Context, why: str) -> Context:
    """Fail the requested restore over the running cluster.  No member has been stopped yet."""
    request = context.model.rollback
    assert request is not None
    return revoke_download_url(context).update(rollback=evolve(request, failure=why))


def plan_rollback(context: Context) -> Context:
    """Take the next step towards restoring a backup over the running cluster.

    The steps are: verify that backup, prepare the seed, take the undo backup, and stop etcd.
    """
    model = context.model
    now = context.now
    request = model.pending_rollback()
    if request is None:
        return context
    quorum_lost = model.quorum_watch is not None
    # Each call refreshes `seen_at`, so a long gap means that other work took precedence.  The
    # rollback must not resume later, when nobody expects it.
    was_interrupted = now - request.seen_at > model.settings.watch_gap
    if quorum_lost or was_interrupted:
        return abandon_rollback(context, "more urgent work interrupted it")
    if external_blocker := external_members_blocker(model):
        return abandon_rollback(context, str(external_blocker))
    request = evolve(request, seen_at=now)
    context = context.update(rollback=request).wake_by(now + model.settings.watch_gap / 2)
    if request.point is None:  # the backup has not been verified yet
        return _request_backup_check(context, request)
    if request.preparing is None and not untried_members(model, request):
        failures = "; ".join(f"{name} {why}" for name, why in request.unprepared.items())
        return abandon_rollback(context, f"no member could prepare the backup ({failures})")
    context = plan_preparation(context, request, request.point)
    request = context.model.rollback
    assert request is not None
    assert request.point is not None
    if not is_prepared(model, request):
        return context
    # The gate's last condition is the undo backup.  It answers BACKING_UP_FIRST if only that is
    # missing, and None once the most recent backup can serve as the undo.
    blocker = gate.blocker(context.model, RestoreOverRunning(), now)
    if blocker is None:
        assert model.backups.last is not None
        undo_backup = model.backups.last.name
        return stop_members(context, request.point, undo_backup)
    if blocker.code is not Code.BACKING_UP_FIRST:
        # This blocker may last long, and clients keep writing.  So take a new undo backup once the
        # blocker is gone.
        return context.update(rollback=evolve(request, undo_requested_at=None))
    return _await_undo_backup(context, request)


def _await_undo_backup(context: Context, request: Rollback) -> Context:
    """Request a backup of the current data once, and abandon the rollback if that backup fails."""
    if request.undo_requested_at is None:
        return _request_undo_backup(context, request)
    backups = context.model.backups
    if backups.failed_count > request.failed_backups_before:
        return abandon_rollback(context, f"the undo backup failed: {backups.failure}")
    return context


def _request_backup_check(context: Context, request: Rollback) -> Context:
    """Ask the adapter to verify the rollback's backup, unless it is already busy with a backup."""
    if backup_command_in_progress(context.model):
        return context
    return context.ask(
        rollback_check_command(context.model, request.source, tuple(request.refused))
    )


def rollback_check_command(
    model: Model, source: Source, refused: tuple[str, ...] = ()
) -> CheckBackup:
    """Return the command that finds and verifies `source` for a restore over a running cluster.

    `refused` names damaged backups to skip.  The check includes a trial start of etcd on the data.
    """
    return CheckBackup(
        source=source,
        origin=required_origin(model, source),
        expected=expected_backup(model, source),
        owner=model.record.framework_name,
        refused=refused,
        suspect_logs=model.record.suspect_logs,
        seconds=model.settings.restore.check_limit,
        room=max_snapshot_bytes(model),
        trial=Trial.REQUIRED,
        with_log=source.at is not None,
        living=True,  # the backup is to replace a running cluster
    )


def _request_undo_backup(context: Context, request: Rollback) -> Context:
    """Request a backup of the cluster's current data, with which the restore can be undone."""
    view = context.model.backups
    request = evolve(
        request, undo_requested_at=context.now, failed_backups_before=view.failed_count
    )
    return context.update(rollback=request, backups=evolve(view, requested=True))


def stop_members(context: Context, point: RestorePoint, undo_backup: str) -> Context:
    """Begin the reseed that carries out a rollback: it stops all members and restores `point`.

    `undo_backup` names the backup that was just taken, which can reverse the rollback.
    """
    request = context.model.rollback
    skipped_backups = request.refused if request is not None else {}
    moment = f" at {point.moment}" if point.moment is not None else ""
    begun = Begun(
        why=f"the operator requested a rollback to {point.name}{moment}",
        allow_unproven=False,  # require proof that the old cluster can no longer serve
        by_operator=True,
        restore_point=point,
        undo_backup=undo_backup,
        details=RestoreDetails.of(point, skipped_backups),
    )
    context = decide(RESEED, context.update(rollback=None), begun)
    reseed = context.model.record.reseed
    assert reseed is not None
    view = ReseedView(
        stage=(reseed.generation, reseed.stage), since=context.now, seen_at=context.now
    )
    context = note_leader(revoke_download_url(context).update(reseed_view=view))
    # Re-evaluate the phase in this step, and take another step right after the record is saved.
    return context.wake_by(context.now + NEXT_STEP_DELAY).check_again()


# Results of the backup's check


def handle_rollback_backup_checked(context: Context, point: RestorePoint) -> Context:
    """Accept the verified backup, or abandon the rollback if the members cannot restore it."""
    request = context.model.pending_rollback()
    assert request is not None
    model = context.model
    blocker = backup_blocker(model, point.name, point.size, point.etcd_version)
    why = str(blocker or _current_members_blocker(model, point))
    if why:
        return abandon_rollback(context, why)
    return context.update(rollback=evolve(request, point=point))


def _current_members_blocker(model: Model, point: RestorePoint) -> str:
    """Return why a current member cannot restore the backup, or "" if all of them can.

    In a rollback the members keep their quota and their etcd version.  So a backup that suits the
    current flags may still be too large or too new for them.
    """
    for member in model.record.members:
        # Check the backup as if the flags had this member's version and quota.
        settings = evolve(
            model.settings,
            artifacts=evolve(model.settings.artifacts, etcd_version=member.etcd_version),
            quota_bytes=quota_of(member, model.settings),
        )
        member_model = evolve(model, settings=settings)
        if backup_blocker(member_model, point.name, point.size, point.etcd_version) is not None:
            return (
                f"{member.name} has a smaller quota or an older etcd than {point.name} needs: run "
                "etcd-mesos-ctl rollout start first"
            )
    return ""


def handle_rollback_backup_damaged(context: Context, damage: BackupDamaged) -> Context:
    """Skip the damaged backup if an older one is allowed, or else abandon the rollback."""
    request = context.model.pending_rollback()
    assert request is not None
    if damage.name and request.source.is_latest and request.allow_older:
        refused = {**request.refused, damage.name: damage.reason}
        return context.update(rollback=evolve(request, refused=refused))
    failure = describe_damage(damage, is_rollback=True)
    skipped = "; ".join(f"{name} {reason}" for name, reason in request.refused.items())
    return abandon_rollback(context, f"{failure}; skipped: {skipped}" if skipped else failure)
