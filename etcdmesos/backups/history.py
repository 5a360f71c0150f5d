"""Work out what the change log can restore, from the file names of its segments alone.

A run is a series of segments without a gap, described by one Extent.  A window is the part of a run
that can be restored, because a backup lies within the run.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from operator import attrgetter
from typing import Any

from attrs import evolve, frozen

from etcdmesos.backups.changes import Extent, extent_order
from etcdmesos.backups.manifest import Manifest
from etcdmesos.units import iso, iso_ms


def merge_extents(extents: Iterable[Extent]) -> tuple[Extent, ...]:
    """Merge segments, which may overlap, into runs without a gap.  Return the oldest first."""
    runs: list[list[Extent]] = []
    last_revision = -1  # below every revision, so that the first segment begins a run
    for extent in sorted(extents, key=extent_order):
        if extent.after > last_revision:
            runs.append([])
        runs[-1].append(extent)
        last_revision = max(last_revision, extent.last)
    return tuple(map(_spanning_extent, runs))


def _spanning_extent(run: Sequence[Extent]) -> Extent:
    """Return one extent that covers `run`, a sorted series of segments without a gap."""
    if len(run) == 1:
        return run[0]
    last_segment = max(run, key=attrgetter("last", "until"))
    since = min(extent.since for extent in run)
    return evolve(last_segment, after=run[0].after, since=since, resumed=run[0].resumed)


def gapless_extent_at(extents: Iterable[Extent], revision: int) -> Extent | None:
    """Return the gapless stretch of the change log that includes `revision`, or None."""
    return next((run for run in merge_extents(extents) if run.after <= revision <= run.last), None)


def last_reachable_revision(extents: Iterable[Extent], revision: int) -> int:
    """Return how far the log segments `extents` continue after `revision` without a gap."""
    run = gapless_extent_at(extents, revision)
    return revision if run is None else run.last


@frozen(kw_only=True)
class Window:
    """Every moment from `since` to `until` (Unix times) can be restored."""

    since: float
    until: float
    first: int
    last: int
    """`first` and `last` are the oldest and the newest revision that can be restored."""
    cluster_id: str
    closed: bool = False

    def __str__(self) -> str:
        times = f"{iso_ms(self.since)} to {iso_ms(self.until)}"
        return f"{times} (revisions {self.first} to {self.last})"

    def to_json(self) -> dict[str, Any]:
        """Return this restorable period for the HTTP API, with times rounded inwards to seconds."""
        return {
            "since": iso(min(self.since + 0.999, self.until)),
            "until": iso(self.until),
            "first_revision": self.first,
            "last_revision": self.last,
            "cluster_id": self.cluster_id,
            "closed": self.closed,
        }


class Coverage:
    """One cluster's backups and log, prepared so that its windows are cheap to compute.

    The cost of `windows` depends on the number of runs, and not on the number of segments.
    """

    def __init__(self, bases: Iterable[Manifest], extents: Iterable[Extent]) -> None:
        """`bases` are the backups that a restore may start from; `extents` describe the log."""
        self.runs = merge_extents(extents)
        self._bases = sorted(bases, key=attrgetter("revision"))
        # A backup's date is too late if the clock was ahead then.  It cannot have been taken after
        # a backup with a higher revision, so use the earliest date from that backup onwards.
        dates = (base.taken_at for base in reversed(self._bases))
        self._dates = list(accumulate(dates, min))[::-1]

    def windows(self, extra_extents: Iterable[Extent] = ()) -> Iterator[Window]:
        """Yield the restorable periods, oldest first, counting `extra_extents` as stored too.

        A run is a series of log segments without a gap.  It can be restored from the oldest backup
        within it to its end.
        """
        for run in merge_extents((*self.runs, *extra_extents)):
            # `_bases` has the backups, sorted by revision, and `_dates` has their times.
            index = bisect_left(self._bases, run.after, key=attrgetter("revision"))
            if index == len(self._bases):
                continue  # every backup is older than this run
            base = self._bases[index]
            if base.revision <= run.last:
                yield Window(
                    since=min(max(run.since, self._dates[index]), run.until),
                    until=run.until,
                    first=base.revision,
                    last=run.last,
                    cluster_id=base.cluster_id,
                    closed=run.closed,
                )


def coverage_by_cluster(
    backups: Iterable[Manifest],
    logs: Mapping[str, Sequence[Extent]],
    failed_drills: Collection[str] = (),
) -> dict[str, Coverage]:
    """Group the backups and log segments by etcd cluster ID, oldest cluster first.

    `backups` belong to one framework, and `logs` has their segments by backup name.  A restore
    cannot start from a backup that is named in `failed_drills`, but can still use its segments.
    """
    clusters: dict[str, list[Manifest]] = {}
    for backup in sorted(backups, key=attrgetter("generation", "revision", "taken_at")):
        if not backup.leftover:  # no log continues a former member's backup
            clusters.setdefault(backup.cluster_id, []).append(backup)
    return {
        cluster_id: Coverage(
            (backup for backup in cluster_backups if backup.name not in failed_drills),
            (extent for backup in cluster_backups for extent in logs.get(backup.name, ())),
        )
        for cluster_id, cluster_backups in clusters.items()
    }


_MAX_WINDOWS_SHOWN = 3


def describe_windows(windows: Sequence[Window]) -> str:
    """Describe the newest restorable periods, to follow "<moment> cannot be restored: "."""
    if not windows:
        return "there is no change log, so only whole backups can be restored"
    shown = " and ".join(map(str, windows[-_MAX_WINDOWS_SHOWN:]))
    omitted_count = len(windows) - _MAX_WINDOWS_SHOWN
    omitted = f", and {omitted_count} earlier windows" if omitted_count > 0 else ""
    return f"the change log covers {shown}{omitted}"
