"""Read the change log of one timeline: how far it goes, and what the cluster had at a moment.

Segments may overlap, be damaged or be missing.  A restore must never skip a revision silently, so a
revision that cannot be read raises LogBroken.
"""

import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol

from attrs import evolve

from etcdmesos.backups import history, times
from etcdmesos.backups.changes import (
    SEGMENT_SUFFIX,
    BadSegment,
    Extent,
    Revision,
    Segment,
    Ttl,
    Users,
    extent_order,
    ttls_by_revision,
)
from etcdmesos.backups.history import Window
from etcdmesos.backups.log_folders import LogFolders, LogListing, SegmentRef
from etcdmesos.backups.manifest import LOG_SUFFIX, Manifest, NoKey
from etcdmesos.backups.source import DamagedBackup
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.units import iso_ms

_FOLDER_MISSING = (
    "is missing, so later writes may be lost: the change log is in CLUSTER/ or CLUSTER.logs/, so "
    "copy both and allow reading them"
)


class SegmentReader(Protocol):
    """Read access to the stored segments.  A folder has the name of its backup."""

    def folders(self) -> Collection[str]:
        """Return all folders, as far as the backup target can list them."""
        ...

    def listings(self, folders: Sequence[str]) -> Iterable[Sequence[Extent]]:
        """Return the extents of the segments in each of these folders."""
        ...

    def is_absent(self, folder: str, /) -> bool:
        """Return whether the folder has no file at all."""
        ...

    def read(self, folder: str, cluster_id: str, extent: Extent, /) -> Segment:
        """Read one segment.  Raises BadSegment and NoKey."""
        ...


class LogBroken(DamagedBackup):
    """A segment is damaged or missing; `last_good_revision` is the newest revision before it."""

    def __init__(self, name: str, fault: str, last: int, at: float) -> None:
        """`name` is the segment's path, and `at` is the Unix time of the last good revision."""
        advice = f"the last restorable point before it is revision {last}, as of {iso_ms(at)}"
        super().__init__(name, f"{fault}; {advice}")
        self.fault = fault
        self.last_good_revision = last


class LogPoint(NamedTuple):
    """A point in a cluster's history: it had `revision` at the Unix time `at`."""

    revision: int
    at: float


def segment_path(folder: str, extent: Extent) -> str:
    """Return the path of a segment, relative to the repository."""
    return f"{folder}{LOG_SUFFIX}/{extent.file_name}"


class Log:
    """The change log of one timeline.  It lists and reads only what a query needs.

    Every method may raise the errors of `segments`.
    """

    def __init__(
        self,
        cluster_id: str,
        backups: Sequence[Manifest],
        orphans: Iterable[str],
        segments: SegmentReader,
        recent: Segment | None = None,
        suspect: Sequence[SuspectLog] = (),
    ) -> None:
        """`backups` are newest first, and `orphans` are the log folders whose backup is gone.

        `segments` reads the stored log, and `recent` is the part in the scheduler's memory.  Stored
        segments in a `suspect` range are skipped, because they may come from a corrupt member.
        """
        self.cluster_id = cluster_id
        self.backups = backups
        self._folders = LogFolders(backups, orphans, self._list_trusted)
        self._segments = segments
        self._memory_segment = (
            recent if recent is not None and recent.cluster_id == cluster_id else None
        )
        self._suspect = suspect
        self._last_read: tuple[SegmentRef, Segment] | None = None
        self._headers: dict[SegmentRef, Segment | None] = {}
        """Cached segments without their revisions; None for a segment that cannot be read."""

    def extend_idle_period(self, revision: int, until: float) -> None:
        """Extend the log in memory to say that the cluster still had `revision` at `until`.

        An idle cluster stores segments rarely, so the stored log may end earlier.
        """
        last_segments = self.segments_ending_at(revision)
        since = max((extent.until for extent, _ in last_segments), default=until)
        if since < until:
            extent = Extent(after=revision, last=revision, since=since, until=until)
            previous = next(
                self._headers_of(ref for ref in last_segments if ref.extent.until == since), None
            )
            # A jump of the system clock that the last segment reports still applies.
            step = None if previous is None else previous.clock_step
            self._memory_segment = Segment(
                cluster_id=self.cluster_id, extent=extent, clock_step=step
            )

    # Queries that only list segments

    def list_by_revision(self, after: int, until: float = math.inf) -> LogListing:
        """List at least the segments with revisions above `after`, up to `until`."""
        return self._with_memory_segment(self._folders.list_by_revision(after, until))

    def list_by_time(self, since: float, until: float) -> LogListing:
        """List at least the segments between the Unix times `since` and `until`."""
        return self._with_memory_segment(self._folders.list_by_time(since, until))

    def _with_memory_segment(self, listing: LogListing) -> LogListing:
        """Add the segment that is in memory, if there is one, to `listing`."""
        recent = (
            []
            if self._memory_segment is None
            else [SegmentRef(self._memory_segment.extent, folder="")]
        )
        return LogListing(listing.backups, recent + listing.segments)

    def _list_trusted(self, folders: Sequence[str]) -> Iterator[Sequence[Extent]]:
        """Yield the segments in each folder, except those that may come from a corrupt member."""
        for extents in self._segments.listings(folders):
            trusted = extents
            for suspect in self._suspect:
                trusted = [
                    extent for extent in trusted if not suspect.covers(self.cluster_id, extent)
                ]
            yield trusted

    def windows(self, unusable: Collection[str] = (), max_backups: int = 0) -> tuple[Window, ...]:
        """Return the restorable periods, oldest first.

        A restore cannot start from a backup that is named in `unusable`.  `max_backups` limits the
        search to the newest backups; 0 means all.
        """
        backups, segments = self._with_memory_segment(
            self._folders.list_newest(max_backups or len(self.backups))
        )
        return _windows([backup for backup in backups if backup.name not in unusable], segments)

    def last_reachable_revision(self, after: int, until: float = math.inf) -> int:
        """Return the newest revision that replaying the log from `after` reaches without a gap.

        Segments beyond the revision `until` may be ignored.
        """
        segments = self.list_by_revision(after, until).segments
        return history.last_reachable_revision((extent for extent, _ in segments), after)

    def end(self) -> LogPoint:
        """Return the newest revision in any backup or log segment.

        It cannot be restored if an earlier segment is missing.
        """
        if self.backups:
            newest_backup = LogPoint(self.backups[0].revision, self.backups[0].taken_at)
        else:
            newest_backup = LogPoint(revision=0, at=0.0)
        segments = self.list_by_revision(after=newest_backup.revision).segments
        return max([newest_backup, *map(_end_point, segments)])

    def last_revision_to_replay(self, after: int) -> int:
        """Return how far a restore must replay the log onto a snapshot of revision `after`.

        Normally that is the end of the log.  If some revisions were never stored, the replay stops
        before them.  If a stored segment was lost, the result lies beyond the gap, so that the
        restore fails instead of silently losing writes.
        """
        reachable = self.last_reachable_revision(after)
        beyond_gap = [
            ref for ref in self.list_by_revision(after).segments if ref.extent.after > reachable
        ]
        if not beyond_gap:
            return reachable
        # Of the segments that begin at the same revision, prefer a stored one to the one in memory.
        first_after_gap = min(
            beyond_gap, key=lambda ref: (ref.extent.after, not ref.folder, ref.extent.since)
        )
        only_in_memory = not first_after_gap.folder
        # `resumed` marks a segment whose preceding revisions were never stored.
        never_stored = first_after_gap.extent.resumed or only_in_memory
        return reachable if never_stored else max(extent.last for extent, _ in beyond_gap)

    def segments_ending_at(self, revision: int) -> list[SegmentRef]:
        """Return the latest segments whose last revision is `revision`."""
        segments = self.list_by_revision(revision, revision).segments
        return [ref for ref in segments if ref.extent.last == revision]

    def is_closed_at(self, revision: int) -> bool:
        """Return whether the stored log says that the cluster was closed to writes at `revision`.

        A cluster is closed before it moves to another data centre.  It can be reopened at the same
        revision, so the newest segment decides.
        """
        # A segment without a folder is only in memory.
        stored = [ref.extent for ref in self.segments_ending_at(revision) if ref.folder]
        newest = max(stored, key=lambda extent: extent.until, default=None)
        return newest is not None and newest.closed

    def require_folder_of(self, backup: Manifest) -> None:
        """Raise LogBroken if `backup` is known to have a log folder, and that is not found.

        An earlier version created the folder just after the manifest.  Its absence then counts only
        if the cluster's other backups have none either.
        """
        if not (backup.has_log or backup.is_followed):
            return
        reached = self.last_reachable_revision(backup.revision)
        # A segment without a folder is in the scheduler's memory, which ends with the last write.
        if any(
            folder == backup.name or (not folder and extent.after <= reached)
            for extent, folder in self.list_by_revision(backup.revision).segments
        ):
            return
        is_expected = backup.has_log or not self._folders.list_newest(1).segments
        if is_expected and self._segments.is_absent(backup.name):
            name = f"{backup.name}{LOG_SUFFIX}/*{SEGMENT_SUFFIX}"
            raise LogBroken(name, _FOLDER_MISSING, reached, self._last_seen_at(reached))

    def gap_error(self, after: int, until: int, fault: str = "is missing") -> LogBroken:
        """Return the error for the missing segments between the revisions `after` and `until`.

        The error names them with a file pattern, because their exact names are unknown.
        """
        later = (
            ref for ref in self.list_by_revision(after, until).segments if ref.extent.after > after
        )
        next_segment = min(later, key=lambda ref: ref.extent, default=None)
        backup = self._backup_before(after)
        if next_segment is not None and next_segment.folder:
            folder = next_segment.folder
        elif backup is not None:
            folder = backup.name
        else:
            folder = "*"
        gap_end = next_segment.extent.after if next_segment else until
        name = f"{folder}{LOG_SUFFIX}/{after}-{gap_end}-*{SEGMENT_SUFFIX}"
        return LogBroken(name, fault, after, self._last_seen_at(after))

    def _backup_before(self, revision: int) -> Manifest | None:
        """Return the newest backup at or before `revision`, or None."""
        return next((backup for backup in self.backups if backup.revision <= revision), None)

    def _last_seen_at(self, revision: int) -> float:
        """Return the last Unix time at which the cluster is known to have had `revision`.

        If no segment ends at that revision, return the date of the preceding backup, or else 0.
        """
        backup = self._backup_before(revision)
        end_times = (extent.until for extent, _ in self.segments_ending_at(revision))
        return max(end_times, default=backup.taken_at if backup else 0.0)

    # Reading revisions

    def read(self, ref: SegmentRef) -> Segment:
        """Read a segment from memory or the target, and cache the last one.  Raises BadSegment."""
        extent, folder = ref
        if not folder:  # the segment is only in memory
            assert self._memory_segment is not None
            return self._memory_segment
        if self._last_read is None or self._last_read[0] != ref:
            self._last_read = ref, self._segments.read(folder, self.cluster_id, extent)
        _, segment = self._last_read
        return segment

    def revisions(self, after: int, until: int) -> Iterator[Revision]:
        """Yield the revisions above `after`, up to `until`, with lease TTLs that were stored later.

        Where segments overlap, any intact one is used.  Raises LogBroken at a revision that no
        intact segment has.
        """
        segments = self.list_by_revision(after, until).segments
        upcoming = sorted(segments, key=lambda ref: extent_order(ref.extent), reverse=True)
        candidates: list[SegmentRef] = []
        while after < until:
            # The candidates are the segments that have the next revision, `after + 1`.
            while upcoming and upcoming[-1].extent.after <= after:
                candidates.append(upcoming.pop())
            candidates = [ref for ref in candidates if ref.extent.last > after]
            if not candidates:
                raise self.gap_error(after, until)
            segment = self._read_first_intact(candidates, after)
            segment_start = segment.extent.after
            late_ttls = ttls_by_revision(self._late_ttls(segment, [*candidates, *upcoming]))
            for revision in segment.revisions[after - segment_start : until - segment_start]:
                ttls = late_ttls.get(revision.number)
                yield revision.with_ttls(ttls) if ttls else revision
            after = segment.extent.last

    def _late_ttls(self, segment: Segment, segments: list[SegmentRef]) -> Iterator[Ttl]:
        """Yield the lease TTLs that `segment` lacks, from the later ones among `segments`.

        A revision may be stored before etcd has reported the TTLs of its leases.  They then go into
        the header of a later segment.  A header is a Segment without its revisions.
        """
        own_revisions = range(segment.extent.after + 1, segment.extent.last + 1)
        end = LogPoint(revision=segment.extent.last, at=segment.extent.until)

        def ttls_outstanding_after(stored: Segment) -> bool:
            oldest_revision_without_ttl = stored.awaits_ttls  # 0 if there is none
            return 0 < oldest_revision_without_ttl <= end.revision

        if not ttls_outstanding_after(segment):
            return
        later = (ref for ref in segments if _end_point(ref) > end)
        for header in self._headers_of(sorted(later, key=_end_point)):
            yield from (ttl for ttl in header.late_ttls if ttl.revision in own_revisions)
            if not ttls_outstanding_after(header):
                return

    def _read_first_intact(self, choices: list[SegmentRef], after: int) -> Segment:
        """Read one intact segment of `choices`: the one in memory, or else the furthest-reaching.

        If all are damaged, raise LogBroken with `after` as the last restorable revision.
        """
        faults = []
        # The segment in memory has no folder, so it sorts first.
        for ref in sorted(choices, key=lambda ref: (bool(ref.folder), -ref.extent.last)):
            try:
                return self.read(ref)
            except BadSegment as error:
                faults.append((segment_path(ref.folder, ref.extent), str(error)))
        path, fault = faults[0]
        raise LogBroken(path, fault, last=after, at=self._last_seen_at(after))

    def _read_intact(self, choices: Iterable[SegmentRef]) -> Iterator[Segment]:
        """Yield the segments of `choices` that can be read, and skip the others."""
        for ref in choices:
            try:
                yield self.read(ref)
            except BadSegment, NoKey:
                continue  # `revisions` reports the error if a restore needs this segment.

    def _headers_of(self, choices: Iterable[SegmentRef]) -> Iterator[Segment]:
        """Yield the readable segments of `choices` without their revisions, from a cache."""
        for ref in choices:
            if ref not in self._headers:
                segment = next(self._read_intact([ref]), None)
                self._headers[ref] = None if segment is None else evolve(segment, revisions=())
            if (header := self._headers[ref]) is not None:
                yield header

    # Converting between times and revisions

    def revision_at(self, at: float) -> LogPoint | None:
        """Return the newest revision that had reached the scheduler by the Unix time `at`.

        The result's time says until when that revision is known to have been the newest.  It is
        before `at` if no member answered then.  Return None if `at` is in no restorable period.
        Raises LogBroken if the segments that cover `at` are damaged.
        """
        backups, segments = self.list_by_time(at, at)
        if not any(window.since <= at <= window.until for window in _windows(backups, segments)):
            return None
        # A segment covers the times from `since` to `until`, and ends at the revision `last`.
        started = [ref for ref in segments if ref.extent.since <= at]
        # Begin with the segments that had ended by `at`, and then look into those that span it.
        ends = (_end_point(ref) for ref in started if ref.extent.until <= at)
        point = max([LogPoint(revision=0, at=0.0), *ends])
        spanning = [
            ref for ref in started if ref.extent.until > at and ref.extent.last >= point.revision
        ]
        return self._advance_to_time(point, spanning, at)

    def _advance_to_time(self, point: LogPoint, spanning: list[SegmentRef], at: float) -> LogPoint:
        """Advance `point` to the revision at the Unix time `at`, using the segments that span `at`.

        Raises LogBroken if all of them are damaged.
        """
        # A segment has the revisions above `after`, up to `last`.  An empty one need not be read.
        with_writes = (ref for ref in spanning if ref.extent.after < ref.extent.last)
        empty = (ref for ref in spanning if ref.extent.after == ref.extent.last)
        intact = list(self._read_intact(with_writes))
        for segment in intact:
            reached = _point_in_segment(segment, at)
            # After a gap in time, as in a failover, the first revisions to arrive may be old.
            may_be_behind = reached.revision == point.revision and point.at < segment.extent.since
            if not may_be_behind:
                point = max(point, reached)
        for ref in empty:
            point = max(point, LogPoint(ref.extent.last, at))
        if spanning and not intact and point.at < at:
            # `_read_intact` hid the errors, so read again to raise one that names the damaged file.
            last_good_revision = min(ref.extent.after for ref in spanning)
            self._read_first_intact(spanning, last_good_revision)
        return point

    def is_ambiguous(self, at: float, point: LogPoint) -> bool:
        """Return whether the Unix time `at` could also refer to a revision other than `point`'s.

        That happens if the system clock jumped: two segments may then cover the same time.
        """
        segments = self.list_by_time(at, at).segments
        covered_twice = times.time_occurs_twice(
            [extent for extent, _ in segments], at, point.revision
        )
        return covered_twice or times.is_after_clock_jump(
            self._final_headers(segments), at, point.at
        )

    def is_time_uncertain(self, point: LogPoint) -> bool:
        """Return whether the time of `point` is uncertain, because the scheduler's clock jumped."""
        later = (ref for ref in self._segments_near(point) if ref.extent.last >= point.revision)
        return times.is_after_clock_jump(self._final_headers(later), point.at)

    def time_of(self, revision: int) -> float:
        """Return the Unix time at which `revision` arrived, or 0 if no intact segment has it."""
        segments = self.list_by_revision(revision - 1, revision).segments
        containing = (ref for ref in segments if ref.extent.after < revision <= ref.extent.last)
        earliest_first = sorted(containing, key=lambda ref: ref.extent.since)
        segment = next(self._read_intact(earliest_first), None)
        if segment is None:
            return 0.0
        first_revision = segment.extent.after + 1
        return segment.revisions[revision - first_revision].at

    def users_at(self, point: LogPoint) -> Users | None:
        """Return the state of etcd's users at `point`, or None if the log does not have it."""
        started = (
            ref
            for ref in self._segments_near(point)
            if ref.extent.after <= point.revision <= ref.extent.last
            and ref.extent.since <= point.at
        )
        newest_first = sorted(started, key=lambda ref: -ref.extent.since)
        for header in self._headers_of(newest_first):
            if header.users:
                # A header lists the states of the users, each with the time at which it began.
                states = [users for since, users in header.users if since <= point.at]
                return states[-1] if states else None
        return None

    def _segments_near(self, point: LogPoint) -> list[SegmentRef]:
        """Return the segments around both the time and the revision of `point`.

        Each backup has a folder of segments, and a lookup by revision lists only a few folders.  An
        idle cluster has many backups at one revision, so only the time finds the right folder.
        """
        by_time = self.list_by_time(point.at, point.at).segments if point.at else []
        return by_time + self.list_by_revision(point.revision, point.revision).segments

    def _final_headers(self, segments: Iterable[SegmentRef]) -> Iterator[Segment]:
        """Return the headers of the log `segments` that no other segment continues.

        A header reports any jump of the system clock that is still in effect.  So these last
        headers have the jumps that are not known to have been undone.
        """
        by_range = {ref.extent: ref for ref in segments}  # by range of revisions and times
        final_ranges = sorted(times.extents_without_successor(by_range))
        return self._headers_of(by_range[final_range] for final_range in final_ranges)


def _point_in_segment(segment: Segment, at: float) -> LogPoint:
    """Return the newest revision at the Unix time `at`, and until when it is known to be so."""
    arrived_count = sum(revision.at <= at for revision in segment.revisions)
    newest = segment.extent.after + arrived_count
    for outage_start, outage_end in segment.unwatched:
        if outage_start < at < outage_end:
            # No member answered, so writes since the outage began may have arrived late.
            return LogPoint(newest, outage_start)
    return LogPoint(newest, at)


def _end_point(ref: SegmentRef) -> LogPoint:
    """Return the last revision and time that a segment covers."""
    return LogPoint(ref.extent.last, ref.extent.until)


def _windows(backups: Sequence[Manifest], segments: Iterable[SegmentRef]) -> tuple[Window, ...]:
    """Return the periods that these backups and segments can restore, oldest first."""
    return tuple(history.Coverage(backups, (extent for extent, _ in segments)).windows())
