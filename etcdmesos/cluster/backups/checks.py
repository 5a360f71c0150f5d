"""Checks once a minute that the newest moment can be restored, and requests a backup if not."""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import MISSING, Catalogue, is_newer, origin_of
from etcdmesos.backups.purpose import AFTER_FAILED_CHECK, FOR_PROTECTIONS
from etcdmesos.backups.restorable import Fault, in_turn, lacks
from etcdmesos.backups.source import NO_WHOLE
from etcdmesos.change_log.model import OpenLog
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.listed import with_catalogue
from etcdmesos.cluster.backups.member_choice import chosen, size_of
from etcdmesos.cluster.queries.copies import base_backups, installation
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.known_backups import missing_backups
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.protections import in_force, target_has_protections, with_protections
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.commands import (
    CheckRestorable,
    Command,
    DeleteBackup,
    ListLogs,
    ReadCatalogue,
)
from etcdmesos.cluster.state.events import RestorableChecked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.target_notes import notes_of
from etcdmesos.statemachine.context import event_of

EVERY, RETRY = 60.0, 15.0
"""Seconds until the next check, and the same if the target has failed."""
REPORTED_FAILURES = 3
REPAIRS = 2
"""If so many backups in a row have not helped, no more are requested."""


def plan_checks(context: Context) -> Context:
    """Begin the check that is due."""
    model, follower = context.model, context.model.follower
    if model.backups.catalogue is None:
        return context
    if context.now < model.checks.due_at:
        return context.wake_by(model.checks.due_at)
    newest = next(base_backups(model), None)
    if newest is None and model.phase != "closed" and not model.checks.lost:
        return context  # the first backup is due anyway
    if _must_wait(model, context.now):
        return context
    check = CheckRestorable(
        origin=origin_of(model.record.framework_id),
        newest=newest.name if newest else "",
        older=tuple(in_turn(installation(model).with_logs[1:], model.checks.turn, 1)),
        with_log=bool(model.settings.change_log),
        public_keys=in_force(model).public_keys,
        stored=follower.run if follower.base == newest else None,
    )
    return _note(context, outdated=False).ask(check)


def _must_wait(model: Model, now: float) -> bool:
    busy = model.under_way(CheckRestorable, ListLogs, ReadCatalogue, DeleteBackup)
    opening = model.follower.under_way(OpenLog)
    return bool(busy or opening or model.record.suspect_logs) or not assess(model, now).serving


def take_restorable(context: Context) -> Context:
    """Believe the target, unless this scheduler has changed it meanwhile."""
    event, check, model = event_of(context, RestorableChecked), context.ended, context.model
    known = model.backups.catalogue
    if not isinstance(check, CheckRestorable) or known is None or model.checks.outdated:
        return context
    context = _with_logs(context, check, event)
    if evolve(event.catalogue, read_at=known.read_at) != known:
        context = note_catalogue(context, event.catalogue)
    context = _note(context, due_at=context.now + EVERY, turn=model.checks.turn + 1, failures=0)
    if context.model.checks.lost:
        return context
    fault = event.fault or _unfit(context.model, context.now)
    if fault:
        return _report(context, fault)
    if not target_has_protections(context.model):
        context = ask_for_backup(context, FOR_PROTECTIONS)
    return _note(context, fault="", repairs=0)


def _with_logs(context: Context, check: CheckRestorable, event: RestorableChecked) -> Context:
    follower, base = context.model.follower, context.model.follower.base
    if any(follower.older.get(name, runs) != runs for name, runs in event.logs.items()):
        follower = follower.without_older(follower.older)  # other folders may have changed, too
    follower, remains = follower.with_older(event.logs), event.logs.get(check.newest, ())
    if base and base.name == check.newest and check.stored and lacks(remains, base, check.stored):
        follower = follower.with_remains(check.stored, remains)
    return context.update(follower=follower, follower_wakes_at=context.now)


def note_catalogue(context: Context, catalogue: Catalogue) -> Context:
    """Use a list that was read from the target, and report if it lacks the newest backup."""
    newest = next(base_backups(context.model), None)
    expected = context.model.checks.lost or (newest.name if newest else "")
    if catalogue.lacks(known := notes_of(context.model.record).newest_backup):
        expected = known
    context = with_catalogue(context, catalogue)
    context = context.update(record=with_protections(context.model.record, context.model))
    if missing_backups(context.model):
        context = look_again_soon(context)
    found = next(base_backups(context.model), None)
    superseded = found is not None and is_newer(found.name, expected)
    if not expected or superseded or expected in installation(context.model).by_name:
        return _note(context, lost="", fault="") if context.model.checks.lost else context
    what = NO_WHOLE if expected in catalogue.broken else MISSING
    return _report(_note(context, lost=expected), Fault(f"{expected} {what}"))


def look_again_soon(context: Context) -> Context:
    """Read the list again soon, because the target may be mounted by then."""
    view = context.model.backups
    return context.update(backups=evolve(view, look_at=min(view.look_at, context.now + RETRY)))


def _unfit(model: Model, now: float) -> Fault | None:
    """Whether new members could not start from the newest backup."""
    newest = next(base_backups(model), None)
    reason = newest and backup_blocker(model, newest.name, newest.size, newest.etcd_version)
    if reason is None:
        return None
    member = chosen(model, assess(model, now), now)
    helps = member and not backup_blocker(model, "", size_of(model, member), member.etcd_version)
    return Fault(str(reason), backup_helps=bool(helps))


def _report(context: Context, fault: Fault) -> Context:
    context = _note(context, fault=fault.text)
    if not fault.backup_helps:
        return _note(context, repairs=0)
    hopeless = context.model.checks.repairs >= REPAIRS
    return context if hopeless else ask_for_backup(context, AFTER_FAILED_CHECK)


def note_new_backup(context: Context) -> Context:
    """If it replaces one with a fault, check both at once."""
    view = context.model.checks
    if not view.fault:
        return context
    return _note(context, fault="", lost="", repairs=view.repairs + 1, due_at=context.now, turn=0)


def take_check_failure(context: Context, _command: Command) -> Context:
    """A target that fails has not shown that anything is missing."""
    failures, failure = context.model.checks.failures + 1, getattr(context.event, "reason", "")
    return _note(context, due_at=context.now + RETRY, failures=failures, failure=failure)


def check_trouble(model: Model) -> Reason | None:
    """That the last check has found a fault, or that checks cannot be run; None if all is well."""
    view = model.checks
    if view.fault:
        return Reason(Code.BACKUP_CHECK_FAILED, said=view.fault)
    reported = model.backups.failures or model.follower.store_failure
    if view.failures >= REPORTED_FAILURES and not reported:
        return Reason(Code.BACKUPS_NOT_CHECKED, said=view.failure)
    return None


def _note(context: Context, **changes: Any) -> Context:
    return context.update(checks=evolve(context.model.checks, **changes))
