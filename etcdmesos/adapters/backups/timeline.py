"""Finds a moment in the backups and their change log, and reads the revisions that lead to it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve, frozen

from etcdmesos.adapters.backups.age import NoKey
from etcdmesos.adapters.backups.change_log import ChangeLog, path_of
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
)
from etcdmesos.backups.history import Window, same_cluster
from etcdmesos.backups.manifest import LOG, Catalogue, Manifest, is_blank, origin_in
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import NoSuchBackup, Source, Unsound, choose
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.units import iso_ms


class LogBroken(Unsound):
    """A segment is damaged or missing; `last` is the newest revision before it."""

    def __init__(self, name: str, fault: str, last: int, at: float) -> None:
        offer = f"the last restorable point before it is revision {last}, as of {iso_ms(at)}"
        super().__init__(name, f"{fault}; {offer}")
        self.fault = fault
        self.last = last


@frozen(kw_only=True)
class Route:
    """How to get to a moment."""

    base: Manifest
    revision: int = 0
    """The revision to move the snapshot to; 0 if it is used as it is."""
    exact: bool = False
    """Whether a newer snapshot is moved back to `revision`."""
    at: float
    """The Unix time at which the cluster had that revision; 0 if that is not known."""
    users: Users | None = None
    """The users at that time; None if they are not known."""
    closed: bool = False
    """Whether the cluster was stopped for good at that revision."""
    stepped: bool = False
    """Whether `at` is uncertain, because the scheduler's clock was stepped."""


Filed = tuple[Extent, Manifest | None]
"""A segment, and the backup in whose folder it is; None for the one in memory."""


def _missing(backup: Manifest, after: int, until: int, later: Iterable[Filed]) -> str:
    """The name of the segments between revision `after` and the `later` ones, or else `until`."""
    extent, folder = min(later, key=lambda one: one[0], default=(None, None))
    last = until if extent is None else extent.after
    return f"{(folder or backup).name}{LOG}/{after}-{last}-*{SEGMENT}"


class Timeline:
    """For one thread and one task: it lists each folder once.  Every call may raise TargetFailed,
    and those that read segments NoKey."""

    def __init__(
        self,
        log: ChangeLog,
        catalogue: Catalogue,
        recent: Segment | None = None,
        suspect: tuple[SuspectLog, ...] = (),
    ) -> None:
        """`recent` is what the scheduler has in memory.  Stored segments in `suspect` are
        skipped, like those that are marked already."""
        self._suspect = suspect
        self._log = log
        self.catalogue = catalogue
        self._recent = recent
        self._listed: dict[str, tuple[Extent, ...]] = {}
        self._last_read: tuple[Filed, Segment] | None = None
        self._headers: dict[Filed, Segment | None] = {}
        """Segments without their revisions; None for those that cannot be read."""

    def note_idle(self, cluster_id: str, revision: int, until: float) -> None:
        """That cluster still had `revision` at `until`, which no stored segment may say yet."""
        backup = next((one for one in self.catalogue.backups if one.cluster_id == cluster_id), None)
        filed = self.filed(backup, revision) if backup else []
        since = max((one.until for one, _ in filed if one.last == revision), default=until)
        if since < until:
            extent = Extent(after=revision, last=revision, since=since, until=until)
            before = next(self._headers_of(one for one in filed if one[0].until == since), None)
            step = None if before is None else before.clock_step
            self._recent = Segment(cluster_id=cluster_id, extent=extent, clock_step=step)

    # What there is

    def related(self, backup: Manifest) -> list[Manifest]:
        """The backups that share a log with this one, newest first."""
        return [one for one in self.catalogue.backups if same_cluster(one, backup)]

    def windows(self, origin: str) -> tuple[Window, ...]:
        """What can be restored of that framework, oldest first."""
        ours = [one for one in self.catalogue.backups if origin_in(one.name) == origin]
        logs = {one.name: [*self._extents(one), *self._in_memory(one)] for one in ours}
        return history.windows(ours, logs)

    def reach(self, backup: Manifest, after: int) -> int:
        """How far the log of that backup's cluster extends a snapshot of revision `after`."""
        return history.reach((extent for extent, _ in self.filed(backup, after)), after)

    def end(self, backup: Manifest) -> int:
        """The newest revision in that backup or any later segment, also beyond a gap."""
        filed = () if backup.leftover else self.filed(backup, backup.revision)
        return max([backup.revision, *(extent.last for extent, _ in filed)])

    def due(self, backup: Manifest) -> int:
        """The revision that the log must extend that backup to: its end, or the start of a gap that
        the follower has left.  Any other gap is a missing segment."""
        if backup.leftover:
            return backup.revision
        reach = self.reach(backup, backup.revision)
        beyond = [one for one in self.filed(backup, backup.revision) if one[0].after > reach]
        if beyond:
            extent, folder = min(beyond, key=lambda one: (one[0].after, not one[1], one[0].since))
            if extent.resumed or folder is None:
                return reach
        return self.end(backup)

    def _extents(self, backup: Manifest) -> tuple[Extent, ...]:
        if backup.survivor or backup.leftover:
            return ()
        if backup.name not in self._listed:
            self._listed[backup.name] = tuple(
                extent
                for extent in self._log.extents(backup.name)
                if not any(part.covers(backup.cluster_id, extent) for part in self._suspect)
            )
        return self._listed[backup.name]

    def _in_memory(self, backup: Manifest) -> list[Extent]:
        recent = self._recent
        return [recent.extent] if recent and recent.cluster_id == backup.cluster_id else []

    def filed(self, backup: Manifest, after: int = 0) -> list[Filed]:
        """The cluster's segments: at least all with revisions above `after`."""
        found: list[Filed] = [(extent, None) for extent in self._in_memory(backup)]
        for one in self.related(backup):
            found += ((extent, one) for extent in self._extents(one))
            if one.revision < after and one != backup and self._extents(one):
                break
        return found

    def read(self, filed: Filed) -> Segment:
        """Raises BadSegment."""
        extent, backup = filed
        if backup is None:
            assert self._recent is not None
            return self._recent
        if self._last_read is None or self._last_read[0] != filed:
            self._last_read = filed, self._log.read(backup, extent)
        return self._last_read[1]

    def _headers_of(self, choices: Iterable[Filed]) -> Iterator[Segment]:
        for filed in choices:
            if filed not in self._headers:
                segment = next(self._sound([filed]), None)
                self._headers[filed] = segment and evolve(segment, revisions=())
            if (header := self._headers[filed]) is not None:
                yield header

    # Reading

    def revisions(self, backup: Manifest, after: int, until: int) -> Iterator[Revision]:
        """The revisions above `after`, up to `until`, of that backup's cluster.  Where segments
        overlap, any sound one will do.  Raises LogBroken."""
        waiting = sorted(self.filed(backup, after), key=lambda one: one[0], reverse=True)
        begun: list[Filed] = []
        at = max((one.until for one, _ in waiting if one.last == after), default=backup.taken_at)
        while after < until:
            while waiting and waiting[-1][0].after <= after:
                begun.append(waiting.pop())
            begun = [one for one in begun if one[0].last > after]
            if not begun:
                raise LogBroken(_missing(backup, after, until, waiting), "is missing", after, at)
            segment = self._any_sound(begun, after, at)
            first = segment.extent.after
            late = by_revision(self._late_ttls(segment, [*begun, *waiting]))
            for revision in segment.revisions[after - first : until - first]:
                ttls = late.get(revision.number)
                yield revision.with_ttls(ttls) if ttls else revision
            after, at = segment.extent.last, segment.extent.until

    def _late_ttls(self, segment: Segment, filed: list[Filed]) -> Iterator[Ttl]:
        """The TTLs that arrived after `segment` was stored, also after the moment to restore."""
        extent = segment.extent
        if not 0 < segment.awaits_ttls <= extent.last:
            return
        later = (one for one in filed if (one[0].last, one[0].until) > (extent.last, extent.until))
        for header in self._headers_of(sorted(later, key=lambda one: (one[0].last, one[0].until))):
            yield from (
                ttl for ttl in header.late_ttls if extent.after < ttl.revision <= extent.last
            )
            if not 0 < header.awaits_ttls <= extent.last:
                return

    def _any_sound(self, choices: list[Filed], after: int, at: float) -> Segment:
        broken = None
        for extent, backup in sorted(choices, key=lambda one: (one[1] is not None, -one[0].last)):
            try:
                return self.read((extent, backup))
            except BadSegment as error:
                assert backup is not None
                broken = broken or LogBroken(path_of(backup.name, extent), str(error), after, at)
        assert broken is not None
        raise broken

    # Routes

    def route(self, source: Source, origin: str = "", refused: tuple[str, ...] = ()) -> Route:
        """The way to what `source` means in this folder; the arguments are those of `choose`.

        If a segment is among `refused`, the end of the log is the last moment before the damage.
        Raises NoSuchBackup and Unsound.
        """
        if source.at in (None, END):
            base = self._newest(source, origin, refused)
            if base.leftover or (source.name and source.at is None):
                return Route(base=base, at=base.taken_at)
            return self._to_the_end(base, any(name.endswith(SEGMENT) for name in refused))
        assert source.at is not None
        return self._to(source.at, *self._usable(source, origin, refused))

    def snapshot(
        self,
        source: Source,
        origin: str = "",
        refused: tuple[str, ...] = (),
        *,
        living: bool = False,
    ) -> Route:
        """Like `route`, but to the backup as it is, even if it is the newest."""
        base = choose(self.catalogue, source, origin, refused, living=living)
        return Route(base=base, at=base.taken_at)

    def _newest(self, source: Source, origin: str, refused: tuple[str, ...]) -> Manifest:
        """A backup without a write of its own ranks by the writes in its log."""
        backups = {one.name: one for one in self.catalogue.backups}
        ranked = dict(backups)
        for one in () if source.name else filter(is_blank, backups.values()):
            reach = history.reach([*self._extents(one), *self._in_memory(one)], one.revision)
            if reach > one.revision and not any(
                m.revision > one.revision for m in self.related(one)
            ):
                ranked[one.name] = evolve(one, revision=reach, unchanged_from=0)
        catalogue = evolve(self.catalogue, backups=tuple(ranked.values()))
        return backups[choose(catalogue, source, origin, refused).name]

    def _to_the_end(self, base: Manifest, lenient: bool) -> Route:
        filed = self.filed(base, base.revision)
        last = self.due(base)
        if lenient:
            try:
                for _ in self.revisions(base, base.revision, last):
                    pass
            except LogBroken as broken:
                last = broken.last
        ends = [one for one in filed if one[0].last == last]
        if not ends:
            return Route(base=base, revision=last if last > base.revision else 0, at=base.taken_at)
        stored = max((one[0] for one in ends if one[1]), key=lambda one: one.until, default=None)
        at = max(extent.until for extent, _ in ends)
        closed = stored is not None and stored.closed
        if last == base.revision and not closed:  # a closed one must have the last users, too
            return Route(base=base, at=max(at, base.taken_at))
        users, stepped = self._users(ends, at), times.during_step(self._final(base, last), at)
        return Route(base=base, revision=last, at=at, users=users, closed=closed, stepped=stepped)

    def _usable(
        self, source: Source, origin: str, refused: tuple[str, ...]
    ) -> tuple[list[Manifest], str]:
        """The backups that may be the base of a moment, newest first, and their framework."""
        if source.name:
            return [choose(self.catalogue, source, origin)], origin_in(source.name)
        failed = tuple(name for name, one in self.catalogue.drills.items() if not one.passed)
        skipped = (*refused, *failed, *self.catalogue.broken)
        origin = origin_in(self._newest(Source(), origin, skipped).name)
        ours = (one for one in self.catalogue.backups if origin_in(one.name) == origin)
        return [one for one in ours if one.name not in skipped and not one.leftover], origin

    def _to(self, moment: Moment, usable: list[Manifest], origin: str) -> Route:
        revision, at = moment.revision, moment.time
        if not revision:
            # Windows of two clusters overlap only if a clock has jumped; then the newer one wins.
            clusters = {one.cluster_id: one for one in usable}
            ours = (one for one in reversed(self.windows(origin)) if one.cluster_id in clusters)
            window = next((one for one in ours if one.since <= at <= one.until), None)
            if window is None:
                raise self._behind_a_gap(moment, usable, origin) or self.outside(moment, origin)
            usable = [one for one in usable if one.cluster_id == window.cluster_id]
            revision, at = self._revision_at(usable[0], window, at)
            self._require_certain(usable[0], moment, revision, at)
        base = self._base_for(revision, usable)
        if base is None:
            raise self.outside(moment, origin)
        around = [one for one in self.filed(base, revision) if one[0].after <= revision]
        around = [one for one in around if revision <= one[0].last]
        at = at or self._time_of(around, revision)
        users = self._users(around, moment.time or at)
        stepped = times.during_step(self._final(base, revision), at)
        return Route(base=base, revision=revision, exact=True, at=at, users=users, stepped=stepped)

    def _final(self, backup: Manifest, revision: int) -> Iterator[Segment]:
        """The headers of the `final_extents` from `revision` on."""
        filed = dict(one for one in self.filed(backup, revision) if one[0].last >= revision)
        final = sorted(times.final_extents(filed))
        return self._headers_of((extent, filed[extent]) for extent in final)

    def _require_certain(self, backup: Manifest, moment: Moment, revision: int, at: float) -> None:
        """The log has `revision` as of `at` for that moment.  Raises NoSuchBackup."""
        extents = [extent for extent, _ in self.filed(backup)]
        twice = times.occurs_twice(extents, moment.time, revision)
        if twice or times.during_step(self._final(backup, 0), moment.time, at):
            raise NoSuchBackup(
                f"{moment} cannot be restored: the scheduler's clock was changed, so that time is "
                "ambiguous; specify a revision from `etcd-mesos-ctl changes`"
            )

    def outside(self, moment: Moment, origin: str) -> NoSuchBackup:
        """The refusal of a moment that cannot be restored."""
        window = history.described(self.windows(origin))
        return NoSuchBackup(f"{moment} cannot be restored: {window}")

    def _behind_a_gap(
        self, moment: Moment, usable: list[Manifest], origin: str
    ) -> LogBroken | None:
        """The missing segment that keeps a time out of every window, if there is one."""
        base = next((one for one in usable if one.taken_at <= moment.time), None)
        if base is None:
            return None
        last, filed = self.reach(base, base.revision), self.filed(base, base.revision)
        later = [one for one in filed if one[0].after > last]
        if not any(extent.until >= moment.time for extent, _ in later):
            return None
        at = max((one.until for one, _ in filed if one.last == last), default=base.taken_at)
        fault = f"is missing, so {self.outside(moment, origin)}"
        return LogBroken(_missing(base, last, last, later), fault, last, at)

    def _base_for(self, revision: int, usable: list[Manifest]) -> Manifest | None:
        """The nearest backup whose log leads to `revision`; else the nearest newer one, whose
        history may have it; else one whose log has a gap before it, so that this is named."""
        older = [one for one in usable if one.revision <= revision]
        for one in older:
            if self.reach(one, one.revision) >= revision:
                return one
        newer = [one for one in usable if one.revision > revision]
        for one in older:
            if any(extent.last >= revision for extent, _ in self.filed(one, one.revision)):
                newer = [other for other in newer if same_cluster(other, one)] or [one]
                break
        return min(newer, key=lambda one: one.revision, default=None)

    def _revision_at(self, backup: Manifest, window: Window, at: float) -> tuple[int, float]:
        """The newest revision that had arrived by `at`, and until when it is known to have been
        the newest."""
        filed = [one for one in self.filed(backup, window.first) if one[0].since <= at]
        found = max([(0, 0.0), *((one.last, one.until) for one, _ in filed if one.until <= at)])
        across = [one for one in filed if one[0].until > at and one[0].last >= found[0]]
        sound = [*self._sound([one for one in across if one[0].after < one[0].last])]
        for segment in sound:
            arrived = sum(revision.at <= at for revision in segment.revisions)
            known = next((since for since, until in segment.unwatched if since < at < until), at)
            found = max(found, (segment.extent.after + arrived, known))
        for extent, _ in across:
            if extent.after == extent.last:
                found = max(found, (extent.last, at))
        if across and not sound and found[1] < at:  # all that cover the moment are damaged
            first = min(extent for extent, _ in across)
            self._any_sound(across, first.after, first.since)
        return found

    def _time_of(self, around: list[Filed], revision: int) -> float:
        """When `revision` arrived; 0 if no sound segment has it."""
        having = (one for one in around if one[0].after < revision)
        segment = next(self._sound(sorted(having, key=lambda one: one[0].since)), None)
        return segment.revisions[revision - segment.extent.after - 1].at if segment else 0.0

    def _users(self, around: list[Filed], at: float) -> Users | None:
        begun = (one for one in around if one[0].since <= at)
        newest_first = self._sound(sorted(begun, key=lambda one: -one[0].since))
        segment = next((one for one in newest_first if one.users), None)
        known = [users for since, users in segment.users if since <= at] if segment else []
        return known[-1] if known else None

    def _sound(self, choices: list[Filed]) -> Iterator[Segment]:
        for one in choices:
            try:
                yield self.read(one)
            except (BadSegment, NoKey):
                continue  # if it is needed, `revisions` names it
