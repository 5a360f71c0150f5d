"""This planner checks once a minute that the cluster's latest state can be restored.

Files can disappear from the backup target after they were verified.  If a check finds a fault that
a new backup would repair, it requests one.
"""

from typing import Any

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, is_newer, origin_of
from etcdmesos.backups.purpose import AFTER_FAILED_CHECK, FOR_SETTINGS
from etcdmesos.backups.restorable import Fault, has_lost_segments, round_robin
from etcdmesos.backups.source import BROKEN_BACKUP_REASON
from etcdmesos.change_log.model import OpenLog
from etcdmesos.cluster.backups.before_changes import ask_for_backup
from etcdmesos.cluster.backups.listed import with_catalogue
from etcdmesos.cluster.backups.member_choice import estimated_snapshot_size, member_to_back_up
from etcdmesos.cluster.configuration import take_settings_from_backup
from etcdmesos.cluster.queries.copies import backup_index, backups_with_quorum
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.known_backups import describe_absence, describe_missing_backup
from etcdmesos.cluster.queries.launch_blockers import backup_blocker
from etcdmesos.cluster.queries.saved_settings import settings_to_save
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
from etcdmesos.statemachine.context import event_of

CHECK_INTERVAL_SECONDS = 60.0
RETRY_SECONDS = 15.0
"""The target is read again this soon after it has failed, or has lacked known backups."""
REPORT_AFTER_FAILURES = 3
"""A problem is reported after this many checks in a row could not be run."""
MAX_REPAIR_BACKUPS = 2
"""No more backups are requested after this many in a row have not repaired a fault."""


def plan_checks(context: Context) -> Context:
    """Check that the newest backup and one older backup are still restorable, when that is due."""
    model, log_writer = context.model, context.model.follower
    if model.backups.catalogue is None:
        return context
    if context.now < model.checks.due_at:
        return context.wake_by(model.checks.due_at)
    newest = next(backups_with_quorum(model), None)
    # A check that finds no backup requests one.  Leave the first backup to the schedule, unless
    # a backup has been lost, or the cluster is closed to writes, which stops the schedule.
    if newest is None and model.phase != "closed" and not model.checks.lost_backup:
        return context
    if _check_must_wait(model, context.now):
        return context
    older_backups = backup_index(model).names_with_logs[1:]
    # The check must find the unbroken series of log segments that follows the newest backup.
    log_continues_newest = log_writer.base == newest
    stored_segments = log_writer.gapless_extent if log_continues_newest else None
    check = CheckRestorable(
        origin=origin_of(model.record.installation_id),
        newest=newest.name if newest else "",
        older=tuple(round_robin(older_backups, model.checks.older_backup_index, count=1)),
        with_log=bool(model.settings.change_log_interval),
        public_keys=model.settings.public_keys,
        stored=stored_segments,
    )
    # If the backups change during the check, `outdated` is set again and the result is ignored.
    return _update_checks(context, outdated=False).ask(check)


def _check_must_wait(model: Model, now: float) -> bool:
    """Return whether checking the backups must wait: their storage is busy, or etcd is down.

    It also waits while log segments that may come from a corrupt member have yet to be marked so.
    """
    busy = model.under_way(CheckRestorable, ListLogs, ReadCatalogue, DeleteBackup)
    opening_log_folder = model.follower.under_way(OpenLog)
    return (
        bool(busy or opening_log_folder or model.record.suspect_logs)
        or not assess(model, now).serving
    )


def handle_restorable_checked(context: Context) -> Context:
    """Handle the result of checking that the stored backups can be restored.

    The result is ignored if this scheduler has changed the backups during the check.
    """
    event = event_of(context, RestorableChecked)
    # `context.ended` is the command that this event answers.
    check = context.ended
    model = context.model
    known_catalogue = model.backups.catalogue
    if not isinstance(check, CheckRestorable) or known_catalogue is None or model.checks.outdated:
        return context
    # Tell the change log's writer which of its segments the check found.
    context = _update_follower_logs(context, check, event)
    backups_changed = evolve(event.catalogue, read_at=known_catalogue.read_at) != known_catalogue
    if backups_changed:
        context = apply_catalogue(context, event.catalogue)
    context = _update_checks(
        context,
        due_at=context.now + CHECK_INTERVAL_SECONDS,
        older_backup_index=model.checks.older_backup_index + 1,
        failures=0,
    )
    if context.model.checks.lost_backup:
        return context  # the loss of the newest backup is already reported as the fault
    # Even an intact backup is useless if its size or etcd version keeps new members from starting.
    fault = event.fault or _launch_fault(context.model, context.now)
    if fault:
        return _report_fault(context, fault)
    newest = next(backups_with_quorum(context.model), None)
    if newest and newest.settings != settings_to_save(context.model.record):
        context = ask_for_backup(context, FOR_SETTINGS)  # a rebuild gets the settings from there
    return _update_checks(context, fault="", repair_attempts=0)


def _update_follower_logs(
    context: Context, check: CheckRestorable, event: RestorableChecked
) -> Context:
    """Pass the result of a backup check to the change log's writer (the follower).

    It caches which ranges of revisions are stored, and learns if any that it wrote have vanished.
    """
    follower = context.model.follower
    # Both map a backup's name to the ranges of revisions in its log folder.
    cached, found = follower.older, event.logs
    if any(name in cached and cached[name] != ranges for name, ranges in found.items()):
        # One folder has changed since it was cached.  Others may have too, so empty the cache.
        follower = follower.without_older_logs(cached)
    follower = follower.with_older_logs(found)
    open_backup = follower.base  # the log is being written to its folder
    checked_name = check.newest
    expected_range = check.stored  # what had been written for that backup when the check began
    if open_backup and open_backup.name == checked_name and expected_range:
        found_ranges = found.get(checked_name, ())
        if has_lost_segments(found_ranges, open_backup, expected_range):
            follower = follower.with_lost_segments(expected_range, found_ranges)
    return context.update(follower=follower, follower_wakes_at=context.now)


def apply_catalogue(context: Context, catalogue: Catalogue) -> Context:
    """Use a freshly read list of the stored backups, and report if the newest backup is missing."""
    expected_name = _expected_newest_backup(context.model, catalogue)
    context = with_catalogue(context, catalogue)
    if context.model.may_change_record:
        context = take_settings_from_backup(context)
    target_may_be_unmounted = bool(describe_missing_backup(context.model))
    if target_may_be_unmounted:
        context = reread_catalogue_soon(context)
    # Only a backup that was taken while etcd had a quorum is sure to have a lost one's writes.
    newest_listed = next(backups_with_quorum(context.model), None)
    superseded = newest_listed is not None and is_newer(newest_listed.name, expected_name)
    if not expected_name or superseded or expected_name in backup_index(context.model).by_name:
        # Nothing is missing, so clear an earlier report of a lost backup.
        return (
            _update_checks(context, lost_backup="", fault="")
            if context.model.checks.lost_backup
            else context
        )
    is_broken = expected_name in catalogue.broken
    problem = BROKEN_BACKUP_REASON if is_broken else describe_absence(context.model)
    return _report_fault(
        _update_checks(context, lost_backup=expected_name), Fault(f"{expected_name} {problem}")
    )


def _expected_newest_backup(model: Model, catalogue: Catalogue) -> str:
    """Return the name of the backup that the freshly read `catalogue` should have, or ""."""
    # Normally it is the previous listing's newest backup that was taken while etcd had a quorum.
    previous_newest = next(backups_with_quorum(model), None)
    # But that listing may have lacked a backup too, so one that is known to be lost comes first.
    # The saved record reveals such a loss even after a failover.
    newest_in_record = model.record.newest_backup
    if catalogue.is_missing(newest_in_record):
        return newest_in_record
    if model.checks.lost_backup:
        return model.checks.lost_backup  # this backup is already reported as lost
    return previous_newest.name if previous_newest else ""


def reread_catalogue_soon(context: Context) -> Context:
    """List the stored backups again soon: missing ones may reappear once their disk is mounted."""
    view = context.model.backups
    return context.update(
        backups=evolve(view, next_list_at=min(view.next_list_at, context.now + RETRY_SECONDS))
    )


def _launch_fault(model: Model, now: float) -> Fault | None:
    """Return a fault if new members could not start from the newest backup, or else None."""
    newest = next(backups_with_quorum(model), None)
    if newest is None:
        return None
    blocker = backup_blocker(model, newest.name, newest.size, newest.etcd_version)
    if blocker is None:
        return None
    member = member_to_back_up(model, assess(model, now), now)
    if member is None:
        return Fault(str(blocker), backup_helps=False)
    # Would a new backup, which has no name yet, be blocked too?
    new_size = estimated_snapshot_size(model, member)
    new_backup_blocker = backup_blocker(model, "", new_size, member.etcd_version)
    return Fault(str(blocker), backup_helps=not new_backup_blocker)


def _report_fault(context: Context, fault: Fault) -> Context:
    """Report a fault in the stored backups, and request a new backup if that may repair it.

    No more are requested once `MAX_REPAIR_BACKUPS` backups in a row have not helped.
    """
    context = _update_checks(context, fault=fault.text)
    if not fault.backup_helps:
        return _update_checks(context, repair_attempts=0)
    repairs_exhausted = context.model.checks.repair_attempts >= MAX_REPAIR_BACKUPS
    return context if repairs_exhausted else ask_for_backup(context, AFTER_FAILED_CHECK)


def recheck_after_new_backup(context: Context, backup: Manifest) -> Context:
    """If the previous backup had a fault, clear it, and check that backup and the new one now."""
    if backup.settings != settings_to_save(context.model.record):  # they have changed meanwhile
        context = _update_checks(context, due_at=context.now)
    checks = context.model.checks
    if not checks.fault:
        return context
    # Besides the newest backup, a check reads one older backup.  Index 0 is the previous one.  The
    # new backup counts as an attempt at repair, because only a few are made in a row.
    return _update_checks(
        context,
        fault="",
        lost_backup="",
        repair_attempts=checks.repair_attempts + 1,
        due_at=context.now,
        older_backup_index=0,
    )


def handle_check_failure(context: Context, _command: Command) -> Context:
    """Count a failure to check the stored backups, and retry soon.  They may be intact."""
    failures = context.model.checks.failures + 1
    failure = getattr(context.event, "reason", "")
    return _update_checks(
        context, due_at=context.now + RETRY_SECONDS, failures=failures, failure=failure
    )


def backup_check_problem(model: Model) -> Reason | None:
    """Return a reason if the stored backups have a fault or cannot be checked, or else None."""
    checks = model.checks
    if checks.fault:  # a check ran, and found something wrong with the backups
        return Reason(Code.BACKUP_CHECK_FAILED, said=checks.fault)
    checks_cannot_run = checks.failures >= REPORT_AFTER_FAILURES
    last_error = checks.failure
    # Failures to store a backup or the change log at the same target are reported separately.
    log_writer = model.follower
    already_reported = model.backups.failures or log_writer.store_failure
    if checks_cannot_run and not already_reported:
        return Reason(Code.BACKUPS_NOT_CHECKED, said=last_error)
    return None


def _update_checks(context: Context, **changes: Any) -> Context:
    return context.update(checks=evolve(context.model.checks, **changes))
