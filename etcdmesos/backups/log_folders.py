"""Which folders of a timeline's change log must be listed for a question?

Each backup has a folder with the segments that were stored until the next backup.  Segments lag
behind, so the folders next to it are listed too.  A folder whose backup is missing or damaged
counts as a part of the previous backup's.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.manifest import Manifest, sequence_of

NEIGHBOURS = 2
EMPTY_FOLDERS = 8
"""After so many empty folders, there is no log in that direction."""


class Filed(NamedTuple):
    """A segment, and the name of the backup in whose folder it is; "" if it is in memory."""

    extent: Extent
    folder: str


class Part(NamedTuple):
    """Some backups, oldest first, and the segments in their folders."""

    backups: Sequence[Manifest]
    segments: list[Filed]


class LogFolders:
    """Lists each folder at most once."""

    def __init__(
        self,
        backups: Iterable[Manifest],
        orphans: Iterable[str],
        listings: Callable[[Sequence[str]], Iterable[Iterable[Extent]]],
    ) -> None:
        """`orphans` are the folders without a backup.  `listings` lists folders."""
        self._backups = sorted(backups, key=lambda b: (b.revision, sequence_of(b.name)))
        self._revisions = [backup.revision for backup in self._backups]
        self._folders = _by_backup(self._backups, orphans)
        self._listings = listings
        self._listed: dict[str, list[Filed]] = {}

    def by_revision(self, after: int, until: float = math.inf) -> Part:
        """At least the segments with revisions above `after`, up to `until`."""
        first = bisect_right(self._revisions, after)
        last = max(first, bisect_left(self._revisions, until))
        return self._part(range(first - NEIGHBOURS, last + NEIGHBOURS))

    def by_time(self, since: float, until: float) -> Part:
        """At least the segments of that period.  Dates are out of order if a clock has jumped."""
        dates = [-math.inf, *(backup.taken_at for backup in self._backups), math.inf]
        spans = (dates[index : index + 2 * NEIGHBOURS] for index in range(len(self._folders)))
        return self._part(
            index for index, span in enumerate(spans) if min(span) <= until and since <= max(span)
        )

    def newest(self, count: int) -> Part:
        """The folders of so many backups."""
        return self._part(range(len(self._folders) - count, len(self._folders)))

    def _part(self, indexes: Iterable[int]) -> Part:
        existing = range(len(self._folders))
        chosen = {index for index in indexes if index in existing}
        for step in (-1, 1):
            for edge in [index for index in sorted(chosen) if index + step not in chosen]:
                for index in range(edge, edge + step * EMPTY_FOLDERS, step):
                    if index + step not in existing or self._segments([index]):
                        break
                    chosen.add(index + step)
        backups = [backup for index, backup in enumerate(self._backups) if index in chosen]
        return Part(backups, self._segments(sorted(chosen, reverse=True)))

    def _segments(self, indexes: Iterable[int]) -> list[Filed]:
        folders = [folder for index in indexes for folder in self._folders[index]]
        new = [folder for folder in folders if folder not in self._listed]
        for folder, extents in zip(new, self._listings(new), strict=True):
            self._listed[folder] = [Filed(extent, folder) for extent in extents]
        return [filed for folder in folders for filed in self._listed[folder]]


def _by_backup(backups: Sequence[Manifest], orphans: Iterable[str]) -> list[list[str]]:
    """The folders of each backup.  A store may have archived thousands before the first."""
    folders = [[] if backup.survivor else [backup.name] for backup in backups] or [[]]
    taken = sorted((sequence_of(backup.name), index) for index, backup in enumerate(backups))
    earlier: list[str] = []
    for orphan in sorted(orphans, key=sequence_of):
        position = bisect_left(taken, (sequence_of(orphan), 0))
        (folders[taken[position - 1][1]] if position else earlier).append(orphan)
    folders[0] += earlier[-EMPTY_FOLDERS:]
    return folders
