"""The change log of one timeline: how far it goes, and what it says about a moment."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple, Protocol

from attrs import evolve

from etcdmesos.backups import history, times
from etcdmesos.backups.changes import (
    SEGMENT,
    BadSegment,
    Extent,
    Revision,
    Segment,
    Ttl,
    Users,
    by_revision,
    extent_order,
)
from etcdmesos.backups.history import Window
from etcdmesos.backups.log_folders import Filed, LogFolders, Part
from etcdmesos.backups.manifest import LOG, Manifest, NoKey
from etcdmesos.backups.source import Unsound
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.units import iso_ms


class Segments(Protocol):
    """Where segments are stored.  A folder has the name of its backup."""

    def folders(self) -> Collection[str]:
        """All folders, as far as the target can tell."""
        ...

    def listings(self, folders: Sequence[str]) -> Iterable[Sequence[Extent]]:
        """The segments in each of these folders."""
        ...

    def read(self, folder: str, cluster_id: str, extent: Extent, /) -> Segment:
        """Raises BadSegment and NoKey."""
        ...


class LogBroken(Unsound):
    """A segment is damaged or missing; `last` is the newest revision before it."""

    def __init__(self, name: str, fault: str, last: int, at: float) -> None:
        offer = f"the last restorable point before it is revision {last}, as of {iso_ms(at)}"
        super().__init__(name, f"{fault}; {offer}")
        self.fault = fault
        self.last = last


class Mark(NamedTuple):
    """The cluster had this revision at this Unix time."""

    revision: int
    at: float


def path_of(folder: str, extent: Extent) -> str:
    """Where that segment is, in the repository."""
    return f"{folder}{LOG}/{extent.file}"


class Log:
    """Reads only what a question needs.  Every call may raise the errors of `segments`."""

    def __init__(
        self,
        cluster_id: str,
        backups: Sequence[Manifest],
        orphans: Iterable[str],
        segments: Segments,
        recent: Segment | None = None,
        suspect: Sequence[SuspectLog] = (),
    ) -> None:
        """`backups` are newest first, and `orphans` are folders without a backup.  `recent` is what
        the scheduler has in memory.  Stored segments in `suspect` are skipped."""
        self.cluster_id = cluster_id
        self.backups = backups
        self._folders = LogFolders(backups, orphans, self._trusted)
        self._segments = segments
        self._recent = recent if recent is not None and recent.cluster_id == cluster_id else None
        self._suspect = suspect
        self._last_read: tuple[Filed, Segment] | None = None
        self._headers: dict[Filed, Segment | None] = {}
        """Segments without their revisions; None for those that cannot be read."""

    def note_idle(self, revision: int, until: float) -> None:
        """The cluster still had `revision` at `until`, which no stored segment may say yet."""
        ends = self.ending_at(revision)
        since = max((extent.until for extent, _ in ends), default=until)
        if since < until:
            extent = Extent(after=revision, last=revision, since=since, until=until)
            before = next(self._headers_of(end for end in ends if end.extent.until == since), None)
            step = None if before is None else before.clock_step
            self._recent = Segment(cluster_id=self.cluster_id, extent=extent, clock_step=step)

    # What is listed

    def by_revision(self, after: int, until: float = math.inf) -> Part:
        """At least the segments with revisions above `after`, up to `until`."""
        return self._with_memory(self._folders.by_revision(after, until))

    def by_time(self, since: float, until: float) -> Part:
        """At least the segments of that period."""
        return self._with_memory(self._folders.by_time(since, until))

    def _with_memory(self, part: Part) -> Part:
        recent = [] if self._recent is None else [Filed(self._recent.extent, "")]
        return Part(part.backups, recent + part.segments)

    def _trusted(self, folders: Sequence[str]) -> Iterator[Sequence[Extent]]:
        for extents in self._segments.listings(folders):
            trusted = extents
            for part in self._suspect:
                trusted = [extent for extent in trusted if not part.covers(self.cluster_id, extent)]
            yield trusted

    def windows(self, unusable: Collection[str] = (), newest: int = 0) -> tuple[Window, ...]:
        """What can be restored, oldest first: from so many of the `newest` backups, or from all."""
        backups, segments = self._with_memory(self._folders.newest(newest or len(self.backups)))
        return _windows([backup for backup in backups if backup.name not in unusable], segments)

    def reach(self, after: int, until: float = math.inf) -> int:
        """How far the log extends a snapshot of revision `after`, looking as far as `until`."""
        segments = self.by_revision(after, until).segments
        return history.reach((extent for extent, _ in segments), after)

    def end(self) -> Mark:
        """The newest that is known of the cluster, also beyond a gap."""
        marks = [Mark(backup.revision, backup.taken_at) for backup in self.backups[:1]]
        newest = max(marks, default=Mark(0, 0.0))
        segments = self.by_revision(newest.revision).segments
        return max([newest, *(Mark(extent.last, extent.until) for extent, _ in segments)])

    def due(self, after: int) -> int:
        """The revision that the log must extend a snapshot of `after` to: its end, or the start of
        a gap that the follower has left.  Any other gap is a missing segment."""
        reach = self.reach(after)
        beyond = [filed for filed in self.by_revision(after).segments if filed.extent.after > reach]
        if not beyond:
            return reach
        first = min(beyond, key=lambda f: (f.extent.after, not f.folder, f.extent.since))
        intended = first.extent.resumed or not first.folder
        return reach if intended else max(extent.last for extent, _ in beyond)

    def ending_at(self, revision: int) -> list[Filed]:
        """The last segments that end at `revision`."""
        segments = self.by_revision(revision, revision).segments
        return [filed for filed in segments if filed.extent.last == revision]

    def closed_at(self, revision: int) -> bool:
        """Whether the cluster was stopped for good at `revision`."""
        stored = [extent for extent, folder in self.ending_at(revision) if folder]
        return bool(stored) and max(stored, key=lambda extent: extent.until).closed

    def gap_after(self, after: int, until: int, fault: str = "is missing") -> LogBroken:
        """The error for the segments that should follow revision `after`, up to `until`."""
        later = (f for f in self.by_revision(after, until).segments if f.extent.after > after)
        first = min(later, key=lambda filed: filed.extent, default=None)
        before = self._backup_before(after)
        folder = (first and first.folder) or (before.name if before else "*")
        name = f"{folder}{LOG}/{after}-{first.extent.after if first else until}-*{SEGMENT}"
        return LogBroken(name, fault, after, self._last_seen(after))

    def _backup_before(self, revision: int) -> Manifest | None:
        return next((backup for backup in self.backups if backup.revision <= revision), None)

    def _last_seen(self, revision: int) -> float:
        before = self._backup_before(revision)
        ends = (extent.until for extent, _ in self.ending_at(revision))
        return max(ends, default=before.taken_at if before else 0.0)

    # Revisions

    def read(self, filed: Filed) -> Segment:
        """Raises BadSegment."""
        extent, folder = filed
        if not folder:
            assert self._recent is not None
            return self._recent
        if self._last_read is None or self._last_read[0] != filed:
            self._last_read = filed, self._segments.read(folder, self.cluster_id, extent)
        return self._last_read[1]

    def revisions(self, after: int, until: int) -> Iterator[Revision]:
        """The revisions above `after`, up to `until`.  Where segments overlap, any sound one will
        do.  Raises LogBroken."""
        segments = self.by_revision(after, until).segments
        waiting = sorted(segments, key=lambda filed: extent_order(filed.extent), reverse=True)
        begun: list[Filed] = []
        while after < until:
            while waiting and waiting[-1].extent.after <= after:
                begun.append(waiting.pop())
            begun = [filed for filed in begun if filed.extent.last > after]
            if not begun:
                raise self.gap_after(after, until)
            segment = self._any_sound(begun, after)
            first = segment.extent.after
            late = by_revision(self._late_ttls(segment, [*begun, *waiting]))
            for revision in segment.revisions[after - first : until - first]:
                ttls = late.get(revision.number)
                yield revision.with_ttls(ttls) if ttls else revision
            after = segment.extent.last

    def _late_ttls(self, segment: Segment, segments: list[Filed]) -> Iterator[Ttl]:
        """The TTLs that arrived after `segment` was stored, also after the moment to restore."""
        extent = segment.extent
        if not 0 < segment.awaits_ttls <= extent.last:
            return
        later = (filed for filed in segments if _end(filed) > (extent.last, extent.until))
        for header in self._headers_of(sorted(later, key=_end)):
            yield from (
                ttl for ttl in header.late_ttls if extent.after < ttl.revision <= extent.last
            )
            if not 0 < header.awaits_ttls <= extent.last:
                return

    def _any_sound(self, choices: list[Filed], after: int) -> Segment:
        faults = []
        for filed in sorted(choices, key=lambda filed: (bool(filed.folder), -filed.extent.last)):
            try:
                return self.read(filed)
            except BadSegment as error:
                faults.append((path_of(filed.folder, filed.extent), str(error)))
        raise LogBroken(*faults[0], after, self._last_seen(after))

    def _sound(self, choices: Iterable[Filed]) -> Iterator[Segment]:
        for filed in choices:
            try:
                yield self.read(filed)
            except (BadSegment, NoKey):
                continue  # if it is needed, `revisions` names it

    def _headers_of(self, choices: Iterable[Filed]) -> Iterator[Segment]:
        for filed in choices:
            if filed not in self._headers:
                segment = next(self._sound([filed]), None)
                self._headers[filed] = segment and evolve(segment, revisions=())
            if (header := self._headers[filed]) is not None:
                yield header

    # Times

    def revision_at(self, at: float) -> Mark | None:
        """The newest revision that had arrived by `at`, and until when it is known to have been the
        newest; None if no window has that time.  Raises LogBroken."""
        backups, segments = self.by_time(at, at)
        if not any(window.since <= at <= window.until for window in _windows(backups, segments)):
            return None
        begun = [filed for filed in segments if filed.extent.since <= at]
        found = max([Mark(0, 0.0), *(_end(filed) for filed in begun if filed.extent.until <= at)])
        across = [f for f in begun if f.extent.until > at and f.extent.last >= found.revision]
        sound = [*self._sound(filed for filed in across if filed.extent.after < filed.extent.last)]
        for segment in sound:
            arrived = sum(revision.at <= at for revision in segment.revisions)
            known = next((since for since, until in segment.unwatched if since < at < until), at)
            found = max(found, Mark(segment.extent.after + arrived, known))
        for extent, _ in across:
            if extent.after == extent.last:
                found = max(found, Mark(extent.last, at))
        if across and not sound and found.at < at:  # all that cover the moment are damaged
            self._any_sound(across, min(across).extent.after)
        return found

    def is_ambiguous(self, at: float, found: Mark) -> bool:
        """Whether a clock was changed, so that `at` may mean another revision than `found`."""
        segments = self.by_time(at, at).segments
        twice = times.occurs_twice([extent for extent, _ in segments], at, found.revision)
        return twice or times.during_step(self._final(segments), at, found.at)

    def is_stepped(self, mark: Mark) -> bool:
        """Whether its time is uncertain, because the scheduler's clock was stepped."""
        later = (filed for filed in self._near(mark) if filed.extent.last >= mark.revision)
        return times.during_step(self._final(later), mark.at)

    def time_of(self, revision: int) -> float:
        """When `revision` arrived; 0 if no sound segment has it."""
        segments = self.by_revision(revision - 1, revision).segments
        having = (filed for filed in segments if filed.extent.after < revision <= filed.extent.last)
        segment = next(self._sound(sorted(having, key=lambda filed: filed.extent.since)), None)
        return segment.revisions[revision - segment.extent.after - 1].at if segment else 0.0

    def users_at(self, mark: Mark) -> Users | None:
        """None if they are not known."""
        around = (f for f in self._near(mark) if f.extent.after <= mark.revision <= f.extent.last)
        begun = (filed for filed in around if filed.extent.since <= mark.at)
        newest_first = self._headers_of(sorted(begun, key=lambda filed: -filed.extent.since))
        header = next((header for header in newest_first if header.users), None)
        known = [users for since, users in header.users if since <= mark.at] if header else []
        return known[-1] if known else None

    def _near(self, mark: Mark) -> list[Filed]:
        """An idle cluster has one revision in many folders, so the time is needed too."""
        by_time = self.by_time(mark.at, mark.at).segments if mark.at else []
        return by_time + self.by_revision(mark.revision, mark.revision).segments

    def _final(self, segments: Iterable[Filed]) -> Iterator[Segment]:
        """The headers of the `final_extents`."""
        folders = dict(segments)
        final = sorted(times.final_extents(folders))
        return self._headers_of(Filed(extent, folders[extent]) for extent in final)


def _end(filed: Filed) -> Mark:
    return Mark(filed.extent.last, filed.extent.until)


def _windows(backups: Sequence[Manifest], segments: Iterable[Filed]) -> tuple[Window, ...]:
    return tuple(history.Coverage(backups, (extent for extent, _ in segments)).windows())
