"""A view of a repository (one cluster name's backups): its timelines, and their change logs.

The view does no I/O of its own.  `plan.py` chooses what to restore from it.
"""

import contextlib
import math
from collections.abc import Collection, Iterable, Sequence
from functools import cached_property

from etcdmesos.backups.changes import BadSegment, Extent, Segment
from etcdmesos.backups.history import Window
from etcdmesos.backups.log import Log, SegmentReader
from etcdmesos.backups.manifest import Catalogue, generation_in, origin_in
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.backups.timelines import Timeline, group_into_timelines


class _NoSegments:
    """An empty change log."""

    def folders(self) -> Collection[str]:
        return ()

    def listings(self, folders: Sequence[str]) -> Iterable[Sequence[Extent]]:
        return [()] * len(folders)

    def is_absent(self, _folder: str) -> bool:
        return False

    def read(self, *_: object) -> Segment:
        raise BadSegment("is missing")


NO_SEGMENTS: SegmentReader = _NoSegments()
"""Use this for decisions that need only the catalogue."""


class RepositoryView:
    """The timelines and logs of one catalogue.  It caches listings, and is not thread-safe.

    Every method may raise the errors of `segments`.
    """

    def __init__(
        self,
        catalogue: Catalogue,
        segments: SegmentReader = NO_SEGMENTS,
        recent: Segment | None = None,
        suspect: Sequence[SuspectLog] = (),
    ) -> None:
        """`catalogue` lists the backups, and `segments` reads their stored change logs.

        `recent` is the part of the log in the scheduler's memory.  Stored segments in a `suspect`
        range are skipped, because they may be corrupt.
        """
        self.catalogue = catalogue
        self.timelines = group_into_timelines(catalogue)
        self.failed_drills = {
            name: drill for name, drill in catalogue.drills.items() if not drill.passed
        }
        """The drills that failed, by backup name."""
        self._segments = segments
        self._memory_segment = recent
        self._suspect = suspect
        self._logs: dict[Timeline, Log] = {}

    def timelines_of(self, origin: str) -> list[Timeline]:
        """Return one backup series per etcd cluster that a framework has run, newest first.

        `origin` is the hash of the framework's ID.
        """
        return [timeline for timeline in self.timelines if timeline.origin == origin]

    def lineage(self, origin: str) -> dict[Timeline, float]:
        """Return the timelines of one framework ID and of its ancestors, newest first.

        `origin` is the hash of that ID.  If B was restored from A under the same framework name, A
        and its ancestors are B's ancestors.  A may have kept running after the restore, so each
        timeline maps to the Unix time until which it is part of B's history.
        """
        valid_until: dict[Timeline, float] = {}
        timelines = self.timelines_of(origin)
        until = math.inf
        framework_name = timelines[0].owner if timelines else ""
        while timelines:
            newest = timelines[0]
            oldest = timelines[-1]
            already_visited = newest in valid_until
            if already_visited or not newest.may_belong_to(framework_name):
                break
            valid_until |= dict.fromkeys(timelines, until)
            restore = oldest.branch
            if restore is None:
                break
            timelines = self.timelines_of(origin_in(restore.backup))
            until = min(until, restore.at)
        return valid_until

    def log(self, timeline: Timeline) -> Log:
        """Return the change log of one etcd cluster (`timeline`), and cache it."""
        if timeline not in self._logs:
            # These log folders have no intact backup.
            orphans = self._orphaned_log_folders.get((timeline.origin, timeline.generation), ())
            self._logs[timeline] = Log(
                timeline.cluster_id,
                timeline.backups,
                orphans,
                self._segments,
                self._memory_segment,
                self._suspect,
            )
        return self._logs[timeline]

    def log_of_cluster(self, cluster_id: str) -> Log:
        """Return the change log of an etcd cluster, even if none of its backups is left."""
        matching = [timeline for timeline in self.timelines if timeline.cluster_id == cluster_id]
        if matching:
            return self.log(max(matching, key=lambda timeline: timeline.backups[0].revision))
        orphans = self._log_folders_without_backups(cluster_id)
        return Log(cluster_id, (), orphans, self._segments, self._memory_segment, self._suspect)

    def _log_folders_without_backups(self, cluster_id: str) -> list[str]:
        """Return the change log folders of an etcd cluster that has no backup left, or []."""
        # A folder's name lacks the cluster ID.  It identifies a cluster by a key of two parts: the
        # framework ID's hash (origin), and the generation, which reseeds and restores raise.
        keys_with_backups = {(cluster.origin, cluster.generation) for cluster in self.timelines}
        for key, folders in self._orphaned_log_folders.items():
            if key not in keys_with_backups and self._belong_to_cluster(folders, cluster_id):
                return folders
        return []

    def windows(self, timeline: Timeline) -> tuple[Window, ...]:
        """Return one etcd cluster's restorable periods, oldest first.  This lists its whole log."""
        return self.log(timeline).windows(self.failed_drills)

    @cached_property
    def _orphaned_log_folders(self) -> dict[tuple[str, int], list[str]]:
        """Return the log folders without an intact backup, by framework ID hash and generation."""
        catalogue = self.catalogue
        orphans = dict[tuple[str, int], list[str]]()
        names = {*self._segments.folders(), *catalogue.broken, *dict(catalogue.unfinished)}
        for name in sorted(names - {backup.name for backup in catalogue.backups}):
            orphans.setdefault((origin_in(name), generation_in(name)), []).append(name)
        return orphans

    def _belong_to_cluster(self, folders: Sequence[str], cluster_id: str) -> bool:
        """Return whether these folders, whose backups are gone, have the log of `cluster_id`.

        Without a manifest, only a segment names the cluster, and reading another cluster's segment
        raises BadSegment.  This tries the last two segments of the last folder that has any.
        """
        newest_first = folders[::-1]
        # List the last folder alone, and the others in one batch only if it is empty.  Thousands
        # may then be empty, because a versioned bucket lists deleted folders.
        for batch in (newest_first[:1], newest_first[1:]):
            for folder, extents in zip(batch, self._segments.listings(batch), strict=True):
                for extent in extents[-2:]:
                    with contextlib.suppress(BadSegment):
                        return bool(self._segments.read(folder, cluster_id, extent))
                if extents:
                    return False
        return False
