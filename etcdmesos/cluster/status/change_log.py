"""The state of the change log, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.change_log.controller import why_backup
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.queries.copies import log_end
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import iso

PATIENCE = 3
"""The log is reported as behind after so many intervals."""


def unstored_seconds(model: Model, now: float) -> float:
    """For how many of the last seconds writes may not be restorable; 0 if all of them are."""
    follower, record = model.follower, model.record
    if not record.served:
        return 0.0
    known = [revision_of(model, member) for member in record.members]
    known += [follower.tail.last] if follower.tail is not None else []
    if max(known, default=0) <= follower.end or follower.cluster_id != record.cluster_id:
        return 0.0
    return max(0.0, now - follower.complete_at)


def log_trouble(model: Model, now: float) -> Reason | None:
    """That writes are not stored in time; None if they are, or there is no change log."""
    interval, follower = model.settings.change_log, model.follower
    seconds = unstored_seconds(model, now) if interval else 0.0
    if seconds <= PATIENCE * interval:
        return None
    why = follower.store_failure or follower.read_failure
    if model.record.suspect_logs:
        why = "waiting to mark suspect segments at the backup target"
    if not why and (follower.base is None or why_backup(follower)):
        why = "waiting for a new backup"
    return Reason(Code.LOG_BEHIND, since=iso(model.unix_time(follower.complete_at)), said=why)


def log_stats(model: Model, now: float) -> dict[str, Any] | None:
    """The `change_log` among the figures of backups; None if there is none."""
    if not model.settings.change_log:
        return None
    follower = model.follower
    windows = [one.described() for one in restorable(model)]
    return {
        "state": follower.phase,
        "windows": windows,
        "seen_revision": log_end(model),
        "unstored_seconds": round(unstored_seconds(model, now), 1),
        "failure": follower.store_failure or follower.read_failure,
    }


def log_news(before: Model, after: Model) -> Iterator[tuple[str, bool]]:
    """What a step changed, and whether somebody should look."""
    was, follower = before.follower, after.follower
    if follower.requested_at > was.requested_at and follower.requests:
        gap = follower.tail is not None and follower.tail.stored > follower.end
        yield f"the change log needs a new backup, because {why_backup(follower)}", gap
    if follower.tail and follower.tail.clock_step and not (was.tail and was.tail.clock_step):
        step = f"the scheduler's clock has jumped by {follower.tail.clock_step:+.0f} s"
        yield f"{step}; restore by revision until the clock has settled", True
    if follower.store_failure and not was.store_failure:
        yield f"the change log cannot be stored: {follower.store_failure}", True
    elif was.store_failure and not follower.store_failure and follower.base is not None:
        yield "the change log is being stored again", False
