"""Decides when a finder may read the Mesos master.  Every proxy reads it, so the intervals grow."""

from __future__ import annotations

import math

from attrs import define

FIRST_MASTER_INTERVAL = 1.0
"""Seconds between the first two reads of the master.  The interval then doubles."""
MAX_MASTER_INTERVAL = 30.0
MAX_MASTER_INTERVAL_WITHOUT_CLUSTER = 10.0


@define
class MasterSchedule:
    """The time of the next read, and the interval before it."""

    due_at: float = -math.inf
    _interval: float = 0.0

    @property
    def is_first_read(self) -> bool:
        """Return whether no read has ended yet."""
        return self.due_at == -math.inf

    def record_read(self, now: float, *, has_cluster: bool) -> None:
        """Schedule the next read, after one has succeeded or failed."""
        longest = MAX_MASTER_INTERVAL if has_cluster else MAX_MASTER_INTERVAL_WITHOUT_CLUSTER
        self._interval = min(2 * self._interval or FIRST_MASTER_INTERVAL, longest)
        self.due_at = now + self._interval

    def reset_interval(self) -> None:
        """Begin again with the shortest interval after the next read."""
        self._interval = 0.0

    def read_soon(self, now: float) -> None:
        """Begin again with the shortest interval now."""
        self.reset_interval()
        self.due_at = min(self.due_at, now + FIRST_MASTER_INTERVAL)
