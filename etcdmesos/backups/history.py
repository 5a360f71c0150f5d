"""What the change log can restore, judged by the names of its segments alone."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from operator import attrgetter
from typing import Any

from attrs import evolve, frozen

from etcdmesos.backups.changes import Extent, extent_order
from etcdmesos.backups.manifest import Manifest
from etcdmesos.units import iso, iso_ms


def merged(extents: Iterable[Extent]) -> tuple[Extent, ...]:
    """The runs without a gap, oldest first.  Segments may overlap."""
    runs: list[list[Extent]] = []
    last = -1
    for extent in sorted(extents, key=extent_order):
        if extent.after > last:
            runs.append([])
        runs[-1].append(extent)
        last = max(last, extent.last)
    return tuple(map(_joined, runs))


def _joined(run: Sequence[Extent]) -> Extent:
    if len(run) == 1:
        return run[0]
    end, since = max(run, key=attrgetter("last", "until")), min(extent.since for extent in run)
    return evolve(end, after=run[0].after, since=since, resumed=run[0].resumed)


def run_from(extents: Iterable[Extent], revision: int) -> Extent | None:
    """The run that continues a snapshot of `revision`; None if there is none."""
    return next((run for run in merged(extents) if run.after <= revision <= run.last), None)


def reach(extents: Iterable[Extent], revision: int) -> int:
    """The newest revision that a snapshot of `revision` can be extended to."""
    run = run_from(extents, revision)
    return revision if run is None else run.last


@frozen(kw_only=True)
class Window:
    """Every moment from `since` to `until` (Unix times) can be restored."""

    since: float
    until: float
    first: int
    last: int
    """Revisions."""
    cluster_id: str
    closed: bool = False

    def __str__(self) -> str:
        times = f"{iso_ms(self.since)} to {iso_ms(self.until)}"
        return f"{times} (revisions {self.first} to {self.last})"

    def described(self) -> dict[str, Any]:
        """As the API has it.  The times are whole seconds inside the window."""
        return {
            "since": iso(min(self.since + 0.999, self.until)),
            "until": iso(self.until),
            "first_revision": self.first,
            "last_revision": self.last,
            "cluster_id": self.cluster_id,
            "closed": self.closed,
        }


class Coverage:
    """One cluster's backups and log.  Its windows take time only for each run of the log."""

    def __init__(self, bases: Iterable[Manifest], extents: Iterable[Extent]) -> None:
        """A window may begin at any of the `bases`."""
        self.runs = merged(extents)
        self._bases = sorted(bases, key=attrgetter("revision"))
        # A backup's date is too late if the clock was ahead then, so later backups limit it.
        dates = (base.taken_at for base in reversed(self._bases))
        self._dates = list(accumulate(dates, min))[::-1]

    def windows(self, more: Iterable[Extent] = ()) -> Iterator[Window]:
        """Oldest first, with `more` segments."""
        for run in merged((*self.runs, *more)):
            first = bisect_left(self._bases, run.after, key=attrgetter("revision"))
            if first < len(self._bases) and (base := self._bases[first]).revision <= run.last:
                yield Window(
                    since=min(max(run.since, self._dates[first]), run.until),
                    until=run.until,
                    first=base.revision,
                    last=run.last,
                    cluster_id=base.cluster_id,
                    closed=run.closed,
                )


def coverage(
    backups: Iterable[Manifest], logs: Mapping[str, Sequence[Extent]], failed: Collection[str] = ()
) -> dict[str, Coverage]:
    """By cluster ID, oldest first.  `backups` are of one framework, and `logs` are by backup.  No
    window begins at a backup that is named in `failed`, but its segments count."""
    clusters: dict[str, list[Manifest]] = {}
    for backup in sorted(backups, key=attrgetter("generation", "revision", "taken_at")):
        if not backup.leftover:
            clusters.setdefault(backup.cluster_id, []).append(backup)
    return {
        cluster_id: Coverage(
            (backup for backup in related if backup.name not in failed),
            (extent for backup in related for extent in logs.get(backup.name, ())),
        )
        for cluster_id, related in clusters.items()
    }


_SHOWN = 3


def described(found: Sequence[Window]) -> str:
    """What can be restored, as a clause for messages."""
    if not found:
        return "there is no change log, so only whole backups can be restored"
    earlier = f", and {len(found) - _SHOWN} earlier windows" if len(found) > _SHOWN else ""
    return f"the change log covers {' and '.join(map(str, found[-_SHOWN:]))}{earlier}"
