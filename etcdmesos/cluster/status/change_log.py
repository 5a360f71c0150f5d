"""Describes the state of the change log for the admin API and the history."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.change_log.controller import new_backup_reason
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.queries.copies import log_end
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import iso

MAX_LAG_INTERVALS = 3
"""The log is reported as behind when it lags by more than this many -change-log-intervals."""


def unstored_seconds(model: Model, now: float) -> float:
    """Return how many seconds of recent writes the change log may lack, or 0 if it has all."""
    follower = model.follower
    record = model.record
    if not record.served:
        return 0.0
    revisions = [revision_of(model, member) for member in record.members]
    revisions += [follower.tail.last] if follower.tail is not None else []
    if max(revisions, default=0) <= follower.end or follower.cluster_id != record.cluster_id:
        return 0.0
    return max(0.0, now - follower.complete_at)


def log_lag_warning(model: Model, now: float) -> Reason | None:
    """Return a warning if the change log stores writes too late, or None."""
    interval = model.settings.change_log_interval
    follower = model.follower
    lag = unstored_seconds(model, now) if interval else 0.0
    if lag <= MAX_LAG_INTERVALS * interval:
        return None
    cause = follower.store_failure or follower.read_failure
    if model.record.suspect_logs:
        cause = "waiting to mark suspect segments at the backup target"
    if not cause and (follower.base is None or new_backup_reason(follower)):
        cause = "waiting for a new backup"
    return Reason(Code.LOG_BEHIND, since=iso(model.unix_time(follower.complete_at)), said=cause)


def change_log_stats(model: Model, now: float) -> dict[str, Any] | None:
    """Return the field `backups.change_log` of /stats, or None if the change log is disabled."""
    if not model.settings.change_log_interval:
        return None
    follower = model.follower
    windows = [window.to_json() for window in restorable_windows(model)]
    return {
        "state": follower.phase,
        "windows": windows,
        "seen_revision": log_end(model),
        "unstored_seconds": round(unstored_seconds(model, now), 1),
        "failure": follower.store_failure or follower.read_failure,
    }


def change_log_changes(before: Model, after: Model) -> Iterator[tuple[str, bool]]:
    """Yield a history text for each change in the log's state, and whether it is a warning."""
    old_follower = before.follower
    follower = after.follower
    if follower.requested_at > old_follower.requested_at and follower.requests:
        has_gap = follower.tail is not None and follower.tail.stored > follower.end
        yield f"the change log needs a new backup, because {new_backup_reason(follower)}", has_gap
    if (
        follower.tail
        and follower.tail.clock_step
        and not (old_follower.tail and old_follower.tail.clock_step)
    ):
        clock_jump = f"the scheduler's clock has jumped by {follower.tail.clock_step:+.0f} s"
        yield f"{clock_jump}; restore by revision until the clock has settled", True
    if follower.store_failure and not old_follower.store_failure:
        yield f"the change log cannot be stored: {follower.store_failure}", True
    elif old_follower.store_failure and not follower.store_failure and follower.base is not None:
        yield "the change log is being stored again", False
