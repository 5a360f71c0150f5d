"""Find the times in the change log that are uncertain, because a scheduler's clock jumped.

Such a jump is called a step; see `ClockStep`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from etcdmesos.backups.changes import Extent, Segment

MAX_SKEW_SECONDS = 5.0
"""The times in the segments of two schedulers may contradict each other by this many seconds."""


def final_extents(extents: Collection[Extent]) -> set[Extent]:
    """Return the segments that no other segment continues by the same clock.

    If such a segment reports a clock step, that step was never undone, so it is unknown which clock
    was right.
    """
    starts = {(extent.after, extent.since) for extent in extents if extent.since < extent.until}
    return {extent for extent in extents if (extent.last, extent.until) not in starts}


def during_step(final_segments: Iterable[Segment], *times: float) -> bool:
    """Return whether any of `times` falls into a clock step that was never undone.

    Each time is tried both as the log's time and as the system clock's time.
    """
    return any(
        step.since - MAX_SKEW_SECONDS <= at - shift <= segment.extent.until
        for segment in final_segments
        if (step := segment.clock_step) is not None
        for shift in (0.0, step.seconds)
        for at in times
    )


def occurs_twice(extents: Collection[Extent], at: float, revision: int) -> bool:
    """Return whether the time `at`, which maps to `revision`, also maps to an older revision.

    That happens if a clock was set back.  An overlap within the tolerated skew does not count.
    """
    older = [extent for extent in extents if extent.last < revision]
    covered = any(extent.since <= at <= extent.until for extent in older)
    return covered and any(extent.until > at + MAX_SKEW_SECONDS for extent in older)
