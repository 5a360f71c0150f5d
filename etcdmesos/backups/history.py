"""What the change log can restore, judged by the names of its segments alone."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from attrs import evolve, frozen

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.manifest import Manifest, origin_in
from etcdmesos.units import iso, iso_ms


def merged(extents: Iterable[Extent]) -> tuple[Extent, ...]:
    """The runs without a gap, oldest first.  Segments may overlap."""
    runs: list[Extent] = []
    for one in sorted(extents):
        if not runs or one.after > runs[-1].last:
            runs.append(one)
            continue
        run = runs[-1]
        end = max(run, one, key=lambda extent: (extent.last, extent.until))
        since = min(run.since, one.since)
        runs[-1] = evolve(end, after=run.after, since=since, resumed=run.resumed)
    return tuple(runs)


def run_from(extents: Iterable[Extent], revision: int) -> Extent | None:
    """The run that continues a snapshot of `revision`; None if there is none."""
    return next((run for run in merged(extents) if run.after <= revision <= run.last), None)


def reach(extents: Iterable[Extent], revision: int) -> int:
    """The newest revision that a snapshot of `revision` can be extended to."""
    run = run_from(extents, revision)
    return revision if run is None else run.last


def same_cluster(one: Manifest, other: Manifest) -> bool:
    """Whether a revision means the same in both, so that they share a change log."""
    return (origin_in(one.name), one.cluster_id) == (origin_in(other.name), other.cluster_id)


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


def windows(
    backups: Sequence[Manifest], logs: Mapping[str, Sequence[Extent]]
) -> tuple[Window, ...]:
    """The windows of one framework's `backups`, oldest first.  `logs` are by backup."""
    found: list[Window] = []
    oldest_first = sorted(backups, key=lambda one: (one.generation, one.revision, one.taken_at))
    for backup in oldest_first:
        ours = (one for one in found if one.cluster_id == backup.cluster_id)
        if backup.leftover or any(one.first <= backup.revision <= one.last for one in ours):
            continue
        related = [one for one in backups if same_cluster(one, backup)]
        extents = (extent for other in related for extent in logs.get(other.name, ()))
        if (run := run_from(extents, backup.revision)) is not None:
            # The first backup's date is too late if the clock was ahead then.
            taken_at = min(other.taken_at for other in related if other.revision >= backup.revision)
            window = Window(
                since=min(max(run.since, taken_at), run.until),
                until=run.until,
                first=backup.revision,
                last=run.last,
                cluster_id=backup.cluster_id,
                closed=run.closed,
            )
            found.append(window)
    return tuple(found)


_SHOWN = 3


def described(found: Sequence[Window]) -> str:
    """What can be restored, as a clause for messages."""
    if not found:
        return "there is no change log, so only whole backups can be restored"
    earlier = f", and {len(found) - _SHOWN} earlier windows" if len(found) > _SHOWN else ""
    return f"the change log covers {' and '.join(map(str, found[-_SHOWN:]))}{earlier}"
