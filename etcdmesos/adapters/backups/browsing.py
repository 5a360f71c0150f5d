"""Reads a period of the change log, oldest first, across reseeds and restores.

One segment is in memory at a time.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from attrs import frozen

from etcdmesos.adapters.backups.change_log import path_of
from etcdmesos.adapters.backups.timeline import Timeline
from etcdmesos.backups.changes import BadSegment, Revision
from etcdmesos.backups.manifest import Manifest, origin_in
from etcdmesos.backups.moment import Moment


@frozen(kw_only=True, order=True)
class Mark:
    """The cluster had this revision at this Unix time."""

    revision: int
    at: float


@frozen(kw_only=True)
class Period:
    """Both ends are included; None is open."""

    since: Moment | None = None
    until: Moment | None = None

    def begins_after(self, revision: int, at: float) -> bool:
        since = self.since
        if since is None:
            return False
        return revision < since.revision if since.revision else at < (since.time or math.inf)

    def ends_before(self, revision: int, at: float) -> bool:
        until = self.until
        if until is None:
            return False
        return revision > until.revision if until.revision else at > (until.time or math.inf)

    def has(self, revision: int, at: float) -> bool:
        return not (self.begins_after(revision, at) or self.ends_before(revision, at))


@frozen(kw_only=True)
class Start:
    """A cluster's log begins: the oldest that is kept, or that of a reseed or restore."""

    mark: Mark
    first: bool


@frozen(kw_only=True)
class Gap:
    """The revisions above `after`, up to `last`, cannot be read."""

    after: Mark
    last: Mark
    damage: str
    """Which segment is damaged; "" if there is none for these revisions."""


@frozen(kw_only=True)
class Log:
    """The change log of one cluster, from one reseed or restore to the next."""

    backup: Manifest
    """Its newest."""
    start: Mark
    end: Mark


def logs(timeline: Timeline, origin: str) -> list[Log]:
    """The logs of that framework and of those that it was restored from, oldest first."""
    backups = [one for one in timeline.catalogue.backups if not one.leftover]
    found: list[Log] = []
    seen = set[str]()
    while origin not in seen:
        seen.add(origin)
        ours = [one for one in backups if origin_in(one.name) == origin]
        newest = {one.cluster_id: one for one in reversed(ours)}
        in_order = sorted(newest.values(), key=lambda one: one.generation)
        found[:0] = filter(None, (_log_of(timeline, one) for one in in_order))
        origin = next((origin_in(one.restored_from) for one in ours if one.restored_from), origin)
    return found


def _log_of(timeline: Timeline, backup: Manifest) -> Log | None:
    extents = [extent for extent, _ in timeline.filed(backup)]
    if not extents:
        return None
    snapshots = (one for one in timeline.related(backup) if not one.leftover)
    marks = [
        *(Mark(revision=one.revision, at=one.taken_at) for one in snapshots),
        *(Mark(revision=one.after, at=one.since) for one in extents),
        *(Mark(revision=one.last, at=one.until) for one in extents),
    ]
    return Log(backup=backup, start=min(marks), end=max(marks))


def browse(
    timeline: Timeline, log: Log, period: Period, *, first: bool
) -> Iterator[Revision | Gap | Start]:
    """What `log` has in `period`.  Raises TargetFailed and NoKey."""
    if period.has(log.start.revision, log.start.at):
        yield Start(mark=log.start, first=first)
    done, damage = log.start, ""
    for extent, backup in sorted(timeline.filed(log.backup), key=lambda one: one[0]):
        start = Mark(revision=extent.after, at=extent.since)
        end = Mark(revision=extent.last, at=extent.until)
        outside = period.begins_after(end.revision, end.at) or period.ends_before(
            start.revision + 1, start.at
        )
        revisions: Iterator[Revision] = iter(())
        if end.revision > max(start.revision, done.revision) and not outside:
            try:
                revisions = iter(timeline.read((extent, backup)).revisions)
            except BadSegment as error:
                assert backup is not None
                damage = damage or f"{path_of(backup.name, extent)} {error}"
                continue
        yield from _gap(done, start, damage, period)
        for one in revisions:
            if one.number > done.revision and period.has(one.number, one.at):
                yield one
        if end.revision > done.revision:
            damage = ""
        done = max(done, end)
    yield from _gap(done, log.end, damage, period)


def _gap(after: Mark, last: Mark, damage: str, period: Period) -> Iterator[Gap]:
    outside = period.begins_after(last.revision, last.at) or period.ends_before(
        after.revision + 1, after.at
    )
    if after.revision < last.revision and not outside:
        yield Gap(after=after, last=last, damage=damage)
