"""Whether a member's disk is slow, judged by how long etcd's recent fsyncs of its log took.

etcd's totals count from its start, so only their differences are used.  One stall does not make a
disk slow, and one good moment does not make it fast again.
"""

from typing import Self

from attrs import evolve, frozen

from etcdmesos.etcd.members import Fsyncs

READ_INTERVAL_SECONDS = 5.0
"""The time between two readings of the totals."""
SLOW_FSYNC_SECONDS = 0.1
"""A mean fsync duration from this value up is slow.  It is etcd's default heartbeat interval."""
SLOW_INTERVALS = 4
"""A disk becomes slow after this many slow intervals in a row."""
STALLING_FSYNC_SECONDS = 0.5
"""With fsyncs of this duration, writes begin to time out, because each waits for several."""
FAST_FSYNC_SECONDS = 0.05
FAST_INTERVALS = 3
"""A disk is fast while this many of the latest intervals are all below FAST_FSYNC_SECONDS."""


@frozen(kw_only=True)
class Disk:
    """The recent fsyncs of one member."""

    next_read_at: float = 0.0
    """When to read the totals again."""
    totals: Fsyncs | None = None
    intervals: tuple[Fsyncs, ...] = ()
    """The differences between the last readings, oldest first.  None of them is empty."""
    slow: bool = False
    """Whether the disk became slow, and has not been fast since."""
    cpus: float = 0.0
    """How many CPUs etcd used between the last two readings."""

    def with_reading(self, totals: Fsyncs, now: float) -> Self:
        """Return the disk's state after a new reading of etcd's fsync totals."""
        disk = evolve(self, next_read_at=now + READ_INTERVAL_SECONDS, totals=totals)
        before = self.totals
        if before is None:
            return disk
        elapsed = max(1.0, now - (self.next_read_at - READ_INTERVAL_SECONDS))
        disk = evolve(disk, cpus=max(0.0, totals.cpu_seconds - before.cpu_seconds) / elapsed)
        delta = Fsyncs(count=totals.count - before.count, seconds=totals.seconds - before.seconds)
        if delta.count <= 0 or delta.seconds < 0:
            return disk  # no fsync has finished, or etcd has restarted
        disk = evolve(disk, intervals=(*self.intervals, delta)[-SLOW_INTERVALS:])
        slow_count = sum(interval.mean >= SLOW_FSYNC_SECONDS for interval in disk.intervals)
        # The disk becomes slow when all recent intervals are slow, and stays so until `is_fast`.
        became_slow = slow_count == SLOW_INTERVALS
        return evolve(disk, slow=became_slow or (self.slow and not disk.is_fast))

    @property
    def is_still_slow(self) -> bool:
        """Return whether the disk is slow, and its last two intervals show no recovery."""
        return self.slow and any(last.mean >= SLOW_FSYNC_SECONDS for last in self.intervals[-2:])

    @property
    def is_stalling(self) -> bool:
        """Return whether the fsyncs of the last interval took long enough to make writes fail."""
        return bool(self.intervals) and self.intervals[-1].mean >= STALLING_FSYNC_SECONDS

    @property
    def is_fast(self) -> bool:
        """Return whether the disk is known to be fast.  It can be neither slow nor fast."""
        latest = self.intervals[-FAST_INTERVALS:]
        return sum(interval.mean < FAST_FSYNC_SECONDS for interval in latest) == FAST_INTERVALS

    @property
    def latency(self) -> float | None:
        """Return the mean seconds per fsync over the recent intervals, or None if there are none.

        Each interval has the same weight, although a fast one has many more fsyncs.
        """
        means = [interval.mean for interval in self.intervals]
        return sum(means) / len(means) if means else None
