"""Read a period of the change log, oldest first, across reseeds and restores.

Only one segment is in memory at a time.
"""

import math
from collections.abc import Iterator, Sequence

from attrs import frozen

from etcdmesos.backups.changes import BadSegment, Revision, extent_order
from etcdmesos.backups.log import Log, LogPoint, segment_path
from etcdmesos.backups.log_folders import LogListing, SegmentRef
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.repository import RepositoryView


@frozen(kw_only=True)
class Period:
    """A range of times or revisions.  Both ends are included, and None leaves an end open."""

    since: Moment | None = None
    until: Moment | None = None

    def begins_after(self, revision: int, at: float) -> bool:
        """Return whether the period begins after `revision`, written at the Unix time `at`."""
        since = self.since
        if since is None:
            return False
        if since.revision:
            return revision < since.revision
        return at < (since.time or math.inf)  # no time means the end of the log

    def ends_before(self, revision: int, at: float) -> bool:
        """Return whether the period ends before `revision`, written at the Unix time `at`."""
        until = self.until
        if until is None:
            return False
        if until.revision:
            return revision > until.revision
        return at > (until.time or math.inf)  # no time means the end of the log

    def contains(self, revision: int, at: float) -> bool:
        """Return whether `revision`, written at the Unix time `at`, is within the period."""
        return not (self.begins_after(revision, at) or self.ends_before(revision, at))


@frozen(kw_only=True)
class LogStart:
    """The point at which a cluster's log begins."""

    mark: LogPoint
    is_oldest: bool
    """True for the oldest log that is kept, and False for one that a reseed or restore began."""


@frozen(kw_only=True)
class Gap:
    """The revisions above `after`, up to `last`, cannot be read."""

    after: LogPoint
    last: LogPoint
    damage: str
    """The path and fault of the damaged segment; "" if no segment has these revisions."""


@frozen(kw_only=True)
class Excerpt:
    """The part of one timeline's log that a period needs."""

    log: Log
    segments: Sequence[SegmentRef]
    start: LogPoint
    """Where the log begins, or any point before the period."""
    end: LogPoint
    """Where the log ends."""


def excerpts_for_period(repository: RepositoryView, origin: str, period: Period) -> list[Excerpt]:
    """Return the parts of the log that cover `period`, oldest first.

    `origin` is the hash of a framework ID.  If its cluster was restored from an earlier ID, the
    earlier log is included.
    """
    oldest_first: list[Excerpt] = []
    for timeline in repository.lineage(origin):
        log = repository.log(timeline)
        backups, segments = _listing_for(log, period)
        if not segments:
            continue
        start = min(
            *(LogPoint(backup.revision, backup.taken_at) for backup in backups),
            *(LogPoint(extent.after, extent.since) for extent, _ in segments),
        )
        oldest_first.insert(0, Excerpt(log=log, segments=segments, start=start, end=log.end()))
        if period.since is not None and start.at < period.since.time:
            break  # the remaining timelines are older than the period
    return oldest_first


def _listing_for(log: Log, period: Period) -> LogListing:
    """List the backups and segments that `period` needs, by revision or else by time."""
    since = period.since  # None means the start of the log
    until = period.until or END
    # A bound has a revision or a time, and 0 for the other.  With neither, it means the log's end.
    end_of_log = math.inf
    first_bound = until if since is None else since
    if first_bound.revision:
        after_revision = 0 if since is None else since.revision - 1
        return log.list_by_revision(after_revision, until.revision or end_of_log)
    start_time = -math.inf if since is None else (since.time or end_of_log)
    end_time = until.time or end_of_log
    return log.list_by_time(start_time, max(start_time, end_time))


def read_excerpt(
    excerpt: Excerpt, period: Period, *, is_oldest: bool
) -> Iterator[Revision | Gap | LogStart]:
    """Yield the revisions in `period`, with markers for the change log's start and its gaps.

    `excerpt` lists the log files (segments) of one etcd cluster, and `is_oldest` says that no
    excerpt precedes it.  A damaged segment is reported as a gap, unless an overlapping segment has
    its revisions.  Raises TargetFailed and NoKey.
    """
    if period.contains(excerpt.start.revision, excerpt.start.at):
        yield LogStart(mark=excerpt.start, is_oldest=is_oldest)
    read_up_to = excerpt.start
    damage = ""  # the first read error since the last progress, which explains the next gap
    for ref in sorted(excerpt.segments, key=lambda ref: extent_order(ref.extent)):
        start, end = _segment_bounds(ref)
        has_writes = end.revision > start.revision
        makes_progress = end.revision > read_up_to.revision  # segments may overlap
        revisions: Iterator[Revision] = iter(())
        if has_writes and makes_progress and _overlaps(period, start, end):
            try:
                revisions = iter(excerpt.log.read(ref).revisions)
            except BadSegment as error:
                damage = damage or f"{segment_path(ref.folder, ref.extent)} {error}"
                continue
        yield from _gap_between(read_up_to, start, damage, period)
        for revision in revisions:
            unread = revision.number > read_up_to.revision
            if unread and period.contains(revision.number, revision.at):
                yield revision
        if makes_progress:
            damage = ""
        read_up_to = max(read_up_to, end)
    yield from _gap_between(read_up_to, excerpt.end, damage, period)


def _segment_bounds(ref: SegmentRef) -> tuple[LogPoint, LogPoint]:
    """Return the points at which a log segment starts (exclusive) and ends (inclusive)."""
    start = LogPoint(revision=ref.extent.after, at=ref.extent.since)
    end = LogPoint(revision=ref.extent.last, at=ref.extent.until)
    return start, end


def _gap_between(after: LogPoint, last: LogPoint, damage: str, period: Period) -> Iterator[Gap]:
    """Yield a Gap if there are revisions between `after` and `last`, and `period` touches them."""
    if after.revision < last.revision and _overlaps(period, after, last):
        yield Gap(after=after, last=last, damage=damage)


def _overlaps(period: Period, after: LogPoint, last: LogPoint) -> bool:
    """Return whether `period` overlaps the change log between `after` (exclusive) and `last`."""
    too_early = period.begins_after(last.revision, last.at)
    too_late = period.ends_before(after.revision + 1, after.at)
    return not (too_early or too_late)
