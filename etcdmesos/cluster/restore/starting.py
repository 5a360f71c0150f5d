"""Begins a restore, by adding it to the record before any command is sent.

A new cluster is restored if it was started with -restore-from.  A lost cluster is restored if the
operator requests that, or has set -restore-policy=auto.

Members may still have tasks, which serve clients or keep Mesos from deleting damaged data.  Then
the restore is pending until its source has been read, so that a bad source stops no task.
"""

from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.membership.restartable import has_untried_restart
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.members import all_members_exited, reachable_members
from etcdmesos.cluster.queries.own_data import only_doubtful_data_is_left
from etcdmesos.cluster.restore import decisions as d
from etcdmesos.cluster.restore.decisions import RESTORE, Begun
from etcdmesos.cluster.restore.stages import request_backup_check
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import RestoreLost, UseOriginFlag, Wait
from etcdmesos.cluster.safety.origin import origin_flag_pending
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_DAMAGE
from etcdmesos.cluster.state.restore import Restore, RestoreStage, Rollback
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.cluster.storage.missing_data import search_for_data_if_awaited
from etcdmesos.statemachine.context import NEXT_STEP_DELAY


def request_restore(
    context: Context, source: Source, why: str, *, older: bool, by_operator: bool = False
) -> Context:
    """Begin a restore, or make it pending if it would have to stop a member's task."""
    if all(map(is_given_up, reachable_members(context.model))):
        return begin_restore(context, source, why, older=older, by_operator=by_operator)
    begun = Begun(source=source, why=why, older=older, by_operator=by_operator)
    pending = decide(RESTORE, context, begun).model.record.restore
    view = evolve(context.model.restore_view, pending=pending, retry_at=context.now)
    # This restore supersedes any that has failed.
    context = context.update(restore_view=view, rollback=None).update_record(restore=None)
    return context.wake_by(context.now + NEXT_STEP_DELAY)


def plan_pending_restore(context: Context) -> Context:
    """Read the source of the pending restore, and begin the restore if that source is usable."""
    model = context.model
    restore = model.restore_view.pending
    if restore is None:
        return context
    if not _is_still_wanted(context, restore):
        return drop_pending_restore(context)
    if restore.stage is RestoreStage.FAILED:
        return _fail_pending_restore(context, restore, restore.failure)
    if context.now < model.restore_view.retry_at:
        return context.wake_by(model.restore_view.retry_at)
    point = restore.point
    if point is None:
        return request_backup_check(context, restore)
    if blocker := backup_blocker(model, point.name, point.size, point.etcd_version):
        return _fail_pending_restore(context, restore, str(blocker))
    # The restore chooses its backup again, because the change log can grow until the members stop.
    permitted = restore.by_operator or gate.allows(model, RestoreLost(), context.now)
    return _begin_postponed(context, restore) if permitted else context


def _is_still_wanted(context: Context, restore: Restore) -> bool:
    """Return whether the pending restore would still be accepted.  A member may have recovered."""
    model = context.model
    if restore.by_operator:
        return model.phase == "lost" or only_doubtful_data_is_left(model, context.now)
    return model.phase == "lost" and model.settings.restore.automatic


def drop_pending_restore(context: Context) -> Context:
    """Forget the restore that is reading its source, if there is one."""
    return context.update(restore_view=evolve(context.model.restore_view, pending=None))


def _fail_pending_restore(context: Context, restore: Restore, why: str) -> Context:
    """Report that the pending restore has failed.  The members keep running."""
    context = drop_pending_restore(context)
    if context.model.phase == "lost":
        failed = evolve(restore, stage=RestoreStage.FAILED, failure=why, point=None, bump=0)
        return context.update_record(restore=failed)
    # The record of a running cluster holds no restore, so report this like a failed rollback.
    return context.update(rollback=Rollback(source=restore.source, since=context.now, failure=why))


def _begin_postponed(context: Context, restore: Restore) -> Context:
    """Begin a restore that was pending or deferred."""
    return begin_restore(
        context,
        restore.source,
        restore.why,
        older=restore.allow_older,
        by_operator=restore.by_operator,
    )


def begin_restore(
    context: Context, source: Source, why: str, *, older: bool, by_operator: bool = False
) -> Context:
    """Add a new restore to the record.  `plan_restore` carries it out.

    With `older`, an older backup may be used if the newest is damaged.  A restore is deferred while
    members have tasks.  One that searches for its data may yet start etcd.  The others are stopped.
    """
    begun = Begun(source=source, why=why, older=older, by_operator=by_operator)
    context = drop_pending_restore(context)
    model = context.model
    restoring = decide(RESTORE, context, begun)
    if model.record.served and not (model.phase == "lost" and all_members_exited(model)):
        restoring = context.update_record(
            restore=None, deferred_restore=restoring.model.record.restore
        )
        for member in reachable_members(model):
            restoring = restoring.update_member(evolve(member, replace_reason=BY_DAMAGE))
    return restoring.wake_by(context.now + NEXT_STEP_DELAY).check_again()


def restore_if_new(context: Context) -> Context:
    """Begin to restore a new cluster that was started with -restore-from.  This is tried once."""
    settings = context.model.settings.restore
    # An origin flag says where a new cluster gets its data: -restore-from or -adopt.
    if settings.source is None or not origin_flag_pending(context.model):
        return context
    if not gate.allows(context.model, UseOriginFlag(), context.now):
        return context
    why = "-restore-from is set"
    if time_interpretation := settings.meaning:
        why += f", and {time_interpretation}"
    context = begin_restore(context, settings.source, why, older=settings.older)
    if settings.refusal:
        # This source may not be used for a new cluster.  Fail at once, and tell the operator why.
        return decide(RESTORE, context, d.BackupMissing(why=settings.refusal))
    return context


def restore_if_lost(context: Context) -> Context:
    """Restore a lost cluster from its newest backup, if -restore-policy and safety allow it."""
    verdict = gate.permit(context.model, RestoreLost(), context.now)
    if isinstance(verdict, Wait):
        # If the restore waits for a search of the members' disks, start that search now.
        context = search_for_data_if_awaited(context, verdict.reason)
        return context if verdict.until is None else context.wake_by(verdict.until)
    if (deferred := context.model.record.deferred_restore) is not None:
        return _begin_postponed(context, deferred)
    if context.model.restore_view.pending or has_untried_restart(context.model, context.now):
        return context
    allow_older = context.model.settings.restore.older  # in case the newest backup is damaged
    return request_restore(context, Source(), "-restore-policy=auto is set", older=allow_older)
