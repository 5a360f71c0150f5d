"""Which times in the change log are uncertain, because a scheduler's clock was stepped?  Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from etcdmesos.backups.changes import Extent, Segment

SKEW = 5.0
"""Seconds by which the segments of two schedulers may contradict each other."""


def final_extents(extents: Collection[Extent]) -> set[Extent]:
    """The segments that no other continues by the same clock.  A step that one of these reports was
    never undone, so it is not known which clock was right."""
    starts = {(extent.after, extent.since) for extent in extents if extent.since < extent.until}
    return {extent for extent in extents if (extent.last, extent.until) not in starts}


def during_step(final: Iterable[Segment], *times: float) -> bool:
    """Whether one of `times` is in a step that was never undone, by either clock."""
    return any(
        step.since - SKEW <= at - shift <= segment.extent.until
        for segment in final
        if (step := segment.clock_step) is not None
        for shift in (0.0, step.seconds)
        for at in times
    )


def occurs_twice(extents: Collection[Extent], at: float, revision: int) -> bool:
    """Whether the log, which has `revision` at `at`, also covers that time at an older revision."""
    older = [extent for extent in extents if extent.last < revision]
    covered = any(extent.since <= at <= extent.until for extent in older)
    return covered and any(extent.until > at + SKEW for extent in older)
