"""Decide which folders of a timeline's change log must be listed to answer a query.

Each backup has a folder with the segments that were stored until the next backup.  Segments lag
behind, so the neighbouring folders are listed too.  An orphan, which is a folder whose backup is
missing or damaged, counts as a part of the previous backup's folder.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.manifest import Manifest, backup_name_order

NEIGHBOUR_FOLDERS = 2
"""A query also lists this many folders on each side of its range."""
MAX_EMPTY_FOLDERS = 8
"""After this many empty folders in a row, the search assumes that the log ends there."""


class SegmentRef(NamedTuple):
    """A reference to a segment: what it covers, and where it is."""

    extent: Extent
    folder: str
    """The name of the backup whose folder has the segment; "" if it is only in memory."""


class LogListing(NamedTuple):
    """A selection of backups, oldest first, and the segments in their folders."""

    backups: Sequence[Manifest]
    segments: list[SegmentRef]


class LogFolders:
    """The folders of one timeline's change log.  Each is listed on demand, and at most once."""

    def __init__(
        self,
        backups: Iterable[Manifest],
        orphans: Iterable[str],
        list_folders: Callable[[Sequence[str]], Iterable[Iterable[Extent]]],
    ) -> None:
        """`orphans` are log folders whose backup is gone.

        `list_folders` lists their segments and those of the `backups`, with one result per folder.
        """
        self._backups = sorted(
            backups, key=lambda backup: (backup.revision, backup_name_order(backup.name))
        )
        self._revisions = [backup.revision for backup in self._backups]
        self._folders = _folders_by_backup(self._backups, orphans)
        self._list_folders = list_folders
        self._listed: dict[str, list[SegmentRef]] = {}

    def list_by_revision(self, after: int, until: float = math.inf) -> LogListing:
        """List at least the segments with revisions above `after`, up to `until`."""
        first = bisect_right(self._revisions, after)
        last = max(first, bisect_left(self._revisions, until))
        # Segments lag behind their backup, so list the neighbouring backups' folders too.
        return self._listing(range(first - NEIGHBOUR_FOLDERS, last + NEIGHBOUR_FOLDERS))

    def list_by_time(self, since: float, until: float) -> LogListing:
        """List at least the segments between the Unix times `since` and `until`.

        The backups' dates are out of order if a clock has jumped, so every folder is checked
        against the dates of the backups around it.
        """
        # A folder's span has the dates of the previous backup, its own, and the next two.
        dates = [-math.inf, *(backup.taken_at for backup in self._backups), math.inf]
        spans = (
            dates[index : index + 2 * NEIGHBOUR_FOLDERS] for index in range(len(self._folders))
        )
        return self._listing(
            index for index, span in enumerate(spans) if min(span) <= until and since <= max(span)
        )

    def list_newest(self, count: int) -> LogListing:
        """List the segments of the newest `count` backups."""
        return self._listing(range(len(self._folders) - count, len(self._folders)))

    def _listing(self, indexes: Iterable[int]) -> LogListing:
        """List the folders of the backups at `indexes`, ignoring indexes that are out of range.

        If a folder at the edge of the selection is empty, the selection grows in that direction
        until it has segments, by at most MAX_EMPTY_FOLDERS.
        """
        existing = range(len(self._folders))
        chosen = {index for index in indexes if index in existing}
        for direction in (-1, 1):
            edges = [index for index in sorted(chosen) if index + direction not in chosen]
            for edge in edges:
                chosen.update(self._widen_until_segments(edge, direction))
        backups = [backup for index, backup in enumerate(self._backups) if index in chosen]
        return LogListing(backups, self._segments(sorted(chosen, reverse=True)))

    def _widen_until_segments(self, edge: int, direction: int) -> list[int]:
        """Return the backup indexes to add beyond `edge` to reach a folder that has segments.

        `direction` is -1 or 1.  The result is empty if the folder at `edge` has segments itself.
        """
        added = []
        index = edge
        for _ in range(MAX_EMPTY_FOLDERS):
            has_neighbour = 0 <= index + direction < len(self._folders)
            if not has_neighbour or self._segments([index]):
                break
            index += direction
            added.append(index)
        return added

    def _segments(self, indexes: Iterable[int]) -> list[SegmentRef]:
        """Return the segments of the backups at `indexes`, and cache each new listing."""
        folders = [folder for index in indexes for folder in self._folders[index]]
        unlisted = [folder for folder in folders if folder not in self._listed]
        for folder, extents in zip(unlisted, self._list_folders(unlisted), strict=True):
            self._listed[folder] = [SegmentRef(extent, folder) for extent in extents]
        return [ref for folder in folders for ref in self._listed[folder]]


def _folders_by_backup(backups: Sequence[Manifest], orphans: Iterable[str]) -> list[list[str]]:
    """Return the log folders of each backup: its own, and the orphans that follow it.

    `backups` and the result are in order of revision.  An orphan is a folder whose backup is
    missing or damaged.  The first backup also gets the last few orphans before it.
    """
    # A backup that was taken without quorum has no folder of its own.
    folders = [[] if backup.survivor else [backup.name] for backup in backups]
    if not folders:
        folders = [[]]  # the orphans need a list even without a backup
    # An orphan's revision is unknown, so find the backup before it by name.
    names = [backup_name_order(backup.name) for backup in backups]
    indexes_by_name = sorted(range(len(backups)), key=lambda index: names[index])
    sorted_names = sorted(names)
    before_first: list[str] = []
    for orphan in sorted(orphans, key=backup_name_order):
        earlier_count = bisect_left(sorted_names, backup_name_order(orphan))
        if earlier_count:
            previous_backup_index = indexes_by_name[earlier_count - 1]
            folders[previous_backup_index].append(orphan)
        else:
            before_first.append(orphan)
    # A store may have archived thousands of older backups, so look back only as far as a search
    # through empty folders would.
    folders[0] += before_first[-MAX_EMPTY_FOLDERS:]
    return folders
