"""The plan for restore drills: the newest backup is restored into a scratch etcd.

That happens for the first backup of each generation, then once per interval, and for every new
backup while the last drill has failed.  Nothing waits for a drill.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.manifest import Manifest, generation_in
from etcdmesos.backups.purpose import AFTER_FAILED_DRILL
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.listed import with_catalogue
from etcdmesos.cluster.backups.member_choice import AVOIDED
from etcdmesos.cluster.corruption.suspect_log import suspect_log_after
from etcdmesos.cluster.queries.copies import current_backups, drills, installation
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.backups import DrillView
from etcdmesos.cluster.state.commands import Command, DrillBackup, SaveDrill
from etcdmesos.cluster.state.events import BackupDrilled, CommandDone
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of

AGAIN_FIRST, AGAIN_MOST = 60.0, 3600.0
"""Seconds until a drill that could not be run is tried again; the wait doubles."""


def plan_drills(context: Context) -> Context:
    """Store the last result at the target, or begin the drill that is due."""
    model, view, settings = context.model, context.model.drills, context.model.settings.backups
    if settings is None or not settings.drill_interval or model.backups.catalogue is None:
        return context
    if view.last is not None and not view.saved:
        return context.ask(SaveDrill(drill=view.last))
    backup = _untried(model)
    if backup is None or model.under_way(DrillBackup) or model.record.suspect_logs:
        return context
    due_at = max(view.again_at, _due_at(model, settings.drill_interval, context.now))
    if context.now < due_at:
        return context.wake_by(due_at)
    return context.ask(DrillBackup(manifest=backup, seconds=settings.limit_of(backup.size)))


def _untried(model: Model) -> Manifest | None:
    """The newest backup of the present cluster, unless it has been drilled."""
    newest = next(iter(current_backups(model)), None)
    return None if newest is None or newest.name in drills(model) else newest


def _due_at(model: Model, interval: float, now: float) -> float:
    last = last_drill(model)
    if last is None or not last.flawless or generation_in(last.backup) != model.record.generation:
        return now
    at = last.at - model.settings.wall_clock
    return now if at > now + interval else at + interval  # a clock was far ahead


def last_drill(model: Model) -> Drill | None:
    """The drill of the newest backup of this framework that has had one."""
    return installation(model).last_drill


def take_drill(context: Context) -> Context:
    """Keep the result.  After a first failure, another member gives a backup at once."""
    drill, model = event_of(context, BackupDrilled).drill, context.model
    before, backup = last_drill(model), installation(model).by_name.get(drill.backup)
    if backup is None or model.backups.catalogue is None:
        return context
    context = with_catalogue(context.update(drills=DrillView(last=drill)), model.backups.catalogue)
    if drill.log_matches is False and model.in_charge:
        context = suspect_log_after(context, drill.backup)
    if drill.passed:
        first = drill.log_failure and (before is None or before.flawless)
        return ask_for_backup(context, AFTER_FAILED_DRILL) if first else context
    view = context.model.backups
    avoided = {**view.avoided, backup.member: context.now + AVOIDED}
    context = context.update(backups=evolve(view, avoided=avoided))
    first = before is None or before.passed
    return ask_for_backup(context, AFTER_FAILED_DRILL) if first else context


def take_drill_outcome(context: Context, command: Command) -> Context:
    """Note that a result is stored, or that a drill could not be run."""
    view, backed_up = context.model.drills, context.model.backups
    if isinstance(command, SaveDrill):
        if not isinstance(context.event, CommandDone):
            return context
        listed = evolve(backed_up, look_at=context.now)
        return context.update(drills=evolve(view, saved=True), backups=listed)
    failures = view.failures + 1
    again_at = context.now + doubling(AGAIN_FIRST, AGAIN_MOST, failures)
    failure = getattr(context.event, "reason", "")
    return context.update(
        drills=evolve(view, failures=failures, failure=failure, again_at=again_at)
    )


def drill_trouble(model: Model) -> Reason | None:
    """That the last drill has failed or could not be run; None if all is well."""
    if (last := last_drill(model)) is not None and not last.passed:
        passed = installation(model).last_passed
        return Reason(Code.DRILL_FAILED, backup=last.backup, said=last.result, passed=passed)
    if last is not None and last.log_failure:
        return Reason(Code.DRILL_FAILED, backup=last.backup, said=last.result, passed="")
    if model.drills.failure:
        return Reason(Code.DRILL_NOT_RUN, said=model.drills.failure)
    return None
