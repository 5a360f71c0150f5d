"""Find the times in the change log that are uncertain, because a scheduler's clock jumped.

Such a jump is called a step; see `ClockStep`.
"""

from collections.abc import Collection, Iterable

from etcdmesos.backups.changes import Extent, Segment

MAX_SKEW_SECONDS = 5.0
"""The times in the segments of two schedulers may contradict each other by this many seconds."""


def extents_without_successor(extents: Collection[Extent]) -> set[Extent]:
    """Return the log segments that no other segment continues, in both revision and time.

    The caller looks for jumps of the system clock in them.  No later segment shows whether the
    clock jumped back, so the time before the jump or the time after it may be the right one.
    """
    # Starts and ends are (revision, time).  A segment that covers no time continues no other.
    starts = {(extent.after, extent.since) for extent in extents if extent.since < extent.until}
    return {extent for extent in extents if (extent.last, extent.until) not in starts}


def is_after_clock_jump(final_segments: Iterable[Segment], *times: float) -> bool:
    """Return whether any of `times` lies between a jump of the system clock and the log's end.

    `final_segments` each end a stretch of the change log.  A segment reports a jump while it is in
    effect, so a jump that these report is not known to have been undone.
    """
    for segment in final_segments:
        jump = segment.clock_step
        if jump is None:
            continue
        # The log's own clock runs on steadily when the system clock jumps.  `times` may be from
        # either clock, so also try them with the jump subtracted.
        log_times = [*times, *(at - jump.seconds for at in times)]
        if any(jump.since - MAX_SKEW_SECONDS <= at <= segment.extent.until for at in log_times):
            return True
    return False


def time_occurs_twice(extents: Collection[Extent], at: float, revision: int) -> bool:
    """Return whether the time `at`, which maps to `revision`, also maps to an older revision.

    That happens if a clock was set back.  An overlap within the tolerated skew does not count.
    """
    older = [extent for extent in extents if extent.last < revision]
    covered = any(extent.since <= at <= extent.until for extent in older)
    return covered and any(extent.until > at + MAX_SKEW_SECONDS for extent in older)
