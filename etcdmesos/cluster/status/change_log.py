"""Describes the state of the change log for the admin API and the history."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.change_log.controller import new_backup_reason
from etcdmesos.change_log.model import OpenLog, StoreSegment
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.queries.copies import newest_logged_revision
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso

MAX_LAG_INTERVALS = 3
"""The log is reported as behind when it lags by more than this many -change-log-intervals."""
STALLED_STORE_SECONDS = 10.0
"""The backup target is named as the cause if storing the log takes longer than this."""


def unstored_seconds(model: Model, now: float) -> float:
    """Return how many seconds of recent writes the change log may lack, or 0 if it has all."""
    log = model.follower
    record = model.record
    if not record.served:
        return 0.0  # a cluster that has never served clients has no writes
    seen_revisions = [revision_of(model, member) for member in record.members]
    if log.tail is not None:
        seen_revisions.append(log.tail.last)  # the newest revision in the scheduler's memory
    all_stored = max(seen_revisions, default=0) <= log.restorable_revision
    if all_stored or log.cluster_id != record.cluster_id:
        return 0.0
    return max(0.0, now - log.complete_at)


def _describe_failure(model: Model, now: float) -> str:
    """Return why the change log cannot be stored or read, or ""."""
    log = model.follower
    settings = model.settings.backups
    # A write to a folder whose file server is gone blocks, and so never reports a failure.
    is_overdue = now - log.store_requested_at > STALLED_STORE_SECONDS
    if settings is not None and is_overdue and log.under_way(OpenLog, StoreSegment):
        stalled = f"the backup target {settings.target} hangs or is very slow: check its server"
        return log.store_failure or stalled
    return log.store_failure or log.read_failure


def log_lag_warning(model: Model, now: float) -> Reason | None:
    """Return a warning if the change log stores writes too late, or None."""
    interval = model.settings.change_log_interval
    log = model.follower
    lag = unstored_seconds(model, now) if interval else 0.0  # an interval of 0 disables the log
    if lag <= MAX_LAG_INTERVALS * interval:
        return None
    cause = _describe_failure(model, now)
    if model.record.suspect_logs:
        cause = "waiting to mark suspect segments at the backup target"
    # The log is stored as a continuation of a backup, which is its `base`.
    if not cause and (log.base is None or new_backup_reason(log)):
        cause = "waiting for a new backup"
    return Reason(Code.LOG_BEHIND, since=iso(model.unix_time(log.complete_at)), said=cause)


def change_log_stats(model: Model, now: float) -> dict[str, Any] | None:
    """Return the field `backups.change_log` of /stats, or None if the change log is disabled."""
    if not model.settings.change_log_interval:
        return None
    log = model.follower
    restorable_periods = [window.to_json() for window in restorable_windows(model)]
    return {
        "state": log.phase,
        "windows": restorable_periods,
        "seen_revision": newest_logged_revision(model),
        "unstored_seconds": round(unstored_seconds(model, now), 1),
        "failure": _describe_failure(model, now),
    }


def backup_entry(text: str, problem: str = "") -> HistoryEntry:
    """Return a history entry about backups.  It is a warning if it names a kind of `problem`."""
    return HistoryEntry(kind=HistoryKind.BACKUP, text=text, warning=bool(problem), topic=problem)


def change_log_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield a history entry for each change log event between two models."""
    old_log = before.follower
    log = after.follower
    backup_just_requested = log.requested_at > old_log.requested_at and log.requests
    if backup_just_requested:
        # There is a gap if the next segment would begin after the end of the stored log.
        has_gap = log.tail is not None and log.tail.stored > log.restorable_revision
        text = f"the change log needs a new backup, because {new_backup_reason(log)}"
        yield backup_entry(text, problem="gap" if has_gap else "")
    clock_jump_already_reported = old_log.tail and old_log.tail.clock_step
    if log.tail and log.tail.clock_step and not clock_jump_already_reported:
        clock_jump = f"the scheduler's clock has jumped by {log.tail.clock_step:+.0f} s"
        text = f"{clock_jump}; restore by revision until the clock has settled"
        yield backup_entry(text, problem="clock")
    has_backup_to_continue = log.base is not None
    if log.store_failure and not old_log.store_failure:
        yield backup_entry(f"the change log cannot be stored: {log.store_failure}", problem="log")
    elif old_log.store_failure and not log.store_failure and has_backup_to_continue:
        yield backup_entry("the change log is being stored again")
