"""Reads a period of the change log, oldest first, across reseeds and restores.

One segment is in memory at a time.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from attrs import frozen

from etcdmesos.backups.changes import BadSegment, Revision, extent_order
from etcdmesos.backups.log import Log, Mark, path_of
from etcdmesos.backups.log_folders import Filed, Part
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.repository import RepositoryView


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
class Excerpt:
    """The part of one timeline's log that a period needs."""

    log: Log
    segments: Sequence[Filed]
    start: Mark
    """Where the log begins, or any point before the period."""
    end: Mark
    """Where the log ends."""


def excerpts(repository: RepositoryView, origin: str, period: Period) -> list[Excerpt]:
    """Of that installation and of those that it was restored from, oldest first."""
    found: list[Excerpt] = []
    for timeline in repository.lineage(origin):
        log = repository.log(timeline)
        backups, segments = _part(log, period)
        if not segments:
            continue
        start = min(
            *(Mark(backup.revision, backup.taken_at) for backup in backups),
            *(Mark(extent.after, extent.since) for extent, _ in segments),
        )
        found.insert(0, Excerpt(log=log, segments=segments, start=start, end=log.end()))
        if period.since is not None and start.at < period.since.time:
            break
    return found


def _part(log: Log, period: Period) -> Part:
    since, until = period.since, period.until or END
    if (since or until).revision:
        return log.by_revision(since.revision - 1 if since else 0, until.revision or math.inf)
    first = -math.inf if since is None else since.time or math.inf
    return log.by_time(first, max(first, until.time or math.inf))


def browse(excerpt: Excerpt, period: Period, *, first: bool) -> Iterator[Revision | Gap | Start]:
    """What `excerpt` has in `period`.  Raises TargetFailed and NoKey."""
    if period.has(excerpt.start.revision, excerpt.start.at):
        yield Start(mark=excerpt.start, first=first)
    done, damage = excerpt.start, ""
    for filed in sorted(excerpt.segments, key=lambda filed: extent_order(filed.extent)):
        extent = filed.extent
        start = Mark(revision=extent.after, at=extent.since)
        end = Mark(revision=extent.last, at=extent.until)
        outside = period.begins_after(end.revision, end.at) or period.ends_before(
            start.revision + 1, start.at
        )
        revisions: Iterator[Revision] = iter(())
        if end.revision > max(start.revision, done.revision) and not outside:
            try:
                revisions = iter(excerpt.log.read(filed).revisions)
            except BadSegment as error:
                damage = damage or f"{path_of(filed.folder, extent)} {error}"
                continue
        yield from _gap(done, start, damage, period)
        for one in revisions:
            if one.number > done.revision and period.has(one.number, one.at):
                yield one
        if end.revision > done.revision:
            damage = ""
        done = max(done, end)
    yield from _gap(done, excerpt.end, damage, period)


def _gap(after: Mark, last: Mark, damage: str, period: Period) -> Iterator[Gap]:
    outside = period.begins_after(last.revision, last.at) or period.ends_before(
        after.revision + 1, after.at
    )
    if after.revision < last.revision and not outside:
        yield Gap(after=after, last=last, damage=damage)
