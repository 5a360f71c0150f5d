"""This planner runs restore drills, which restore the newest backup into a scratch etcd.

A drill runs for the first backup of each generation, and then once per interval.  After a failed
drill, it runs for every new backup.  No other operation waits for a drill.
"""

from attrs import evolve

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Manifest, generation_in
from etcdmesos.backups.purpose import AFTER_FAILED_DRILL
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.listed import with_catalogue
from etcdmesos.cluster.backups.member_choice import AVOID_MEMBER_SECONDS
from etcdmesos.cluster.corruption.suspect_log import distrust_log_after
from etcdmesos.cluster.queries.copies import backup_index, current_backups, drills
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import DrillView
from etcdmesos.cluster.state.commands import Command, DrillBackup, SaveDrill
from etcdmesos.cluster.state.events import BackupDrilled, CommandDone
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of

FIRST_RETRY_SECONDS = 60.0
"""A drill that could not be run is retried after this delay, which doubles with each failure."""
MAX_RETRY_SECONDS = 3600.0


def plan_drills(context: Context) -> Context:
    """Store the result of the last drill (a test restore), or start the next drill if it is due."""
    model, view = context.model, context.model.drills
    settings = model.settings.backups
    if settings is None or not settings.drill_interval or model.backups.catalogue is None:
        return context
    if view.last is not None and not view.saved:
        return context.ask(SaveDrill(drill=view.last))
    backup = _backup_to_drill(model)
    if backup is None or model.under_way(DrillBackup):
        return context
    if model.record.suspect_logs:
        return context  # the drill could replay segments that may come from a corrupt member
    retry_at = view.retry_at
    due_at = max(retry_at, _next_drill_at(model, settings.drill_interval, context.now))
    if context.now < due_at:
        return context.wake_by(due_at)
    return context.ask(DrillBackup(manifest=backup, seconds=settings.timeout_for_size(backup.size)))


def _backup_to_drill(model: Model) -> Manifest | None:
    """Return the current cluster's newest backup if it has had no restore drill, or else None."""
    newest = next(iter(current_backups(model)), None)
    return None if newest is None or newest.name in drills(model) else newest


def _next_drill_at(model: Model, interval: float, now: float) -> float:
    """Return when the next drill, a test restore of a backup, is due.

    It is due now if the last drill found a fault, or if none has run since the cluster was created,
    reseeded or restored.  Otherwise it is due one interval after the last drill.
    """
    last = last_drill(model)
    if (
        last is None
        or not last.passed_with_intact_log
        or generation_in(last.backup) != model.record.generation
    ):
        return now
    last_at = last.at - model.settings.wall_clock  # from Unix time to the monotonic clock
    # A time far in the future comes from a wrong clock, and must not delay drills.
    return now if last_at > now + interval else last_at + interval


def last_drill(model: Model) -> Drill | None:
    """Return the result of the test restore of the newest backup that has had one, or None."""
    return backup_index(model).last_drill


def handle_backup_drilled(context: Context) -> Context:
    """Handle the result of a drill (a test restore).  At its first failure, request a new backup.

    If the backup itself was bad, another member is preferred for the next one.  If replaying the
    change log gave another hash than the members had, save that restores must skip that log.
    """
    drill = event_of(context, BackupDrilled).drill
    model = context.model
    previous = last_drill(model)
    backup = backup_index(model).by_name.get(drill.backup)
    if backup is None or model.backups.catalogue is None:
        return context
    context = with_catalogue(context.update(drills=DrillView(last=drill)), model.backups.catalogue)
    if drill.log_matches is False and model.may_change_record:
        context = distrust_log_after(context, drill.backup)
    if not drill.passed:
        view = context.model.backups
        avoided = {**view.avoided_until, backup.member: context.now + AVOID_MEMBER_SECONDS}
        context = context.update(backups=evolve(view, avoided_until=avoided))
    if _is_first_failure(drill, previous):
        return ask_for_backup(context, AFTER_FAILED_DRILL)
    return context


def _is_first_failure(drill: Drill, previous: Drill | None) -> bool:
    """Return whether this test restore found a bad snapshot or change log, unlike the last one."""
    if not drill.passed:
        return previous is None or previous.passed
    if drill.log_failure:  # the snapshot is intact, but its change log is not
        return previous is None or previous.passed_with_intact_log
    return False


def handle_drill_outcome(context: Context, command: Command) -> Context:
    """Remember that a test restore's result was stored, or retry one that could not be run."""
    view, backups = context.model.drills, context.model.backups
    if isinstance(command, SaveDrill):
        # If storing the result failed, `plan_drills` tries again.
        if not isinstance(context.event, CommandDone):
            return context
        relist_now = evolve(backups, next_list_at=context.now)
        return context.update(drills=evolve(view, saved=True), backups=relist_now)
    # The drill itself could not be run, which says nothing about the backup.
    failures = view.failures + 1
    retry_at = context.now + exponential_backoff(FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS, failures)
    failure = getattr(context.event, "reason", "")
    return context.update(
        drills=evolve(view, failures=failures, failure=failure, retry_at=retry_at)
    )


def drill_problem(model: Model) -> Reason | None:
    """Return a reason if the last test restore of a backup failed or could not run, or None."""
    if (last := last_drill(model)) is not None and not last.passed:
        good_backup = backup_index(model).last_passed_name
        return Reason(Code.DRILL_FAILED, backup=last.backup, said=last.result, passed=good_backup)
    if last is not None and last.log_failure:
        # This snapshot is intact, so there is no need to name another backup that passed.
        return Reason(Code.DRILL_FAILED, backup=last.backup, said=last.result, passed="")
    if model.drills.failure:
        return Reason(Code.DRILL_NOT_RUN, said=model.drills.failure)
    return None
