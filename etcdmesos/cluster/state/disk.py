"""Whether a member's disk is slow, judged by how long etcd's recent fsyncs of its log took.

etcd's totals count from its start, so only their differences are used.  One stall does not make a
disk slow, and one good moment does not make it fast again.
"""

from __future__ import annotations

from typing import Self

from attrs import evolve, frozen

from etcdmesos.etcd.members import Fsyncs

READ_EVERY = 10.0
"""Seconds between two readings of the totals."""
SLOW = 0.1
"""Seconds per fsync, on average: etcd's default heartbeat interval."""
SLOW_FOR = 6
"""A disk is slow once so many intervals in a row reach SLOW."""
FAST = 0.05
FAST_FOR = 3
"""A disk is fast while the last FAST_FOR intervals are below FAST."""


@frozen(kw_only=True)
class Disk:
    """The recent fsyncs of one member."""

    read_at: float = 0.0
    """When to read the totals again."""
    totals: Fsyncs | None = None
    intervals: tuple[Fsyncs, ...] = ()
    """The differences between the last readings, oldest first.  None of them is empty."""
    slow: bool = False
    """It became slow, and has not been fast since."""

    def seeing(self, totals: Fsyncs, now: float) -> Self:
        """This disk after `totals` were read at `now`."""
        read, before = evolve(self, read_at=now + READ_EVERY, totals=totals), self.totals
        if before is None:
            return read
        new = Fsyncs(count=totals.count - before.count, seconds=totals.seconds - before.seconds)
        if new.count <= 0 or new.seconds < 0:
            return read  # no fsync has finished, or etcd has restarted
        read = evolve(read, intervals=(*self.intervals, new)[-SLOW_FOR:])
        lasting = sum(one.mean >= SLOW for one in read.intervals) == SLOW_FOR
        return evolve(read, slow=lasting or (self.slow and not read.fast))

    @property
    def still_slow(self) -> bool:
        """Whether it is slow, and its last interval shows no recovery."""
        return self.slow and self.intervals[-1].mean >= SLOW

    @property
    def fast(self) -> bool:
        """Whether it is known to be fast.  A disk can be neither slow nor fast."""
        return sum(one.mean < FAST for one in self.intervals[-FAST_FOR:]) == FAST_FOR

    @property
    def latency(self) -> float | None:
        """The mean of the recent intervals, in seconds per fsync; None if there is none yet.

        Each interval has the same weight, although a fast one has many more fsyncs.
        """
        means = [one.mean for one in self.intervals]
        return sum(means) / len(means) if means else None
