"""A repository as one task sees it: its timelines, and their change logs.

It does no I/O of its own.  `plan.py` chooses what to restore from it.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property

from etcdmesos.backups.changes import BadSegment, Extent, Segment
from etcdmesos.backups.history import Window
from etcdmesos.backups.log import Log, Segments
from etcdmesos.backups.manifest import Catalogue, generation_in, origin_in
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.backups.timelines import Timeline, timelines


class _NoSegments:
    def folders(self) -> Collection[str]:
        return ()

    def listings(self, folders: Sequence[str]) -> Iterable[Sequence[Extent]]:
        return [()] * len(folders)

    def read(self, *_: object) -> Segment:
        raise BadSegment("is missing")


NO_SEGMENTS: Segments = _NoSegments()
"""For decisions that are made from the catalogue alone."""


class RepositoryView:
    """For one thread.  Every call may raise the errors of `segments`."""

    def __init__(
        self,
        catalogue: Catalogue,
        segments: Segments = NO_SEGMENTS,
        recent: Segment | None = None,
        suspect: Sequence[SuspectLog] = (),
    ) -> None:
        """`recent` is the part of the change log in the scheduler's memory.  Stored segments in
        `suspect` are skipped, like those that are marked already."""
        self.catalogue = catalogue
        self.timelines = timelines(catalogue)
        self.failed = {name: drill for name, drill in catalogue.drills.items() if not drill.passed}
        """By backup, the drills that failed."""
        self._segments = segments
        self._recent = recent
        self._suspect = suspect
        self._logs: dict[Timeline, Log] = {}

    def of_origin(self, origin: str) -> list[Timeline]:
        """The timelines of one installation, the last one first."""
        return [timeline for timeline in self.timelines if timeline.origin == origin]

    def lineage(self, origin: str) -> dict[Timeline, float]:
        """The timelines of an installation, and of the owner's earlier ones that it was restored
        from, the last one first.  With each, the Unix time until which it is that one's past."""
        found: dict[Timeline, float] = {}
        ours, until = self.of_origin(origin), math.inf
        owner = ours[0].owner if ours else ""
        while ours and ours[0] not in found and ours[0].may_belong_to(owner):
            found |= dict.fromkeys(ours, until)
            if (branch := ours[-1].branch) is None:
                break
            ours, until = self.of_origin(origin_in(branch.backup)), min(until, branch.at)
        return found

    def log(self, timeline: Timeline) -> Log:
        if timeline not in self._logs:
            orphans = self._orphans.get((timeline.origin, timeline.generation), ())
            self._logs[timeline] = Log(
                timeline.cluster_id,
                timeline.backups,
                orphans,
                self._segments,
                self._recent,
                self._suspect,
            )
        return self._logs[timeline]

    def log_of_cluster(self, cluster_id: str) -> Log:
        """The log of an etcd cluster, even if none of its backups is left."""
        ours = [timeline for timeline in self.timelines if timeline.cluster_id == cluster_id]
        if ours:
            return self.log(max(ours, key=lambda timeline: timeline.backups[0].revision))
        known = {(timeline.origin, timeline.generation) for timeline in self.timelines}
        unknown = (folders for key, folders in self._orphans.items() if key not in known)
        orphans = next((folders for folders in unknown if self._holds(folders, cluster_id)), [])
        return Log(cluster_id, (), orphans, self._segments, self._recent, self._suspect)

    def windows(self, timeline: Timeline) -> tuple[Window, ...]:
        """All that can be restored, oldest first.  This lists the timeline's whole log."""
        return self.log(timeline).windows(self.failed)

    @cached_property
    def _orphans(self) -> dict[tuple[str, int], list[str]]:
        """By origin and generation, the folders whose backups are missing or damaged."""
        catalogue, found = self.catalogue, dict[tuple[str, int], list[str]]()
        names = {*self._segments.folders(), *catalogue.broken, *dict(catalogue.unfinished)}
        for name in sorted(names - {backup.name for backup in catalogue.backups}):
            found.setdefault((origin_in(name), generation_in(name)), []).append(name)
        return found

    def _holds(self, folders: Sequence[str], cluster_id: str) -> bool:
        """Without a manifest, only a segment tells whose folders they are."""
        for folder in reversed(folders):
            [extents] = self._segments.listings([folder])
            for extent in extents[-2:]:
                with contextlib.suppress(BadSegment):
                    return bool(self._segments.read(folder, cluster_id, extent))
            if extents:
                break
        return False
