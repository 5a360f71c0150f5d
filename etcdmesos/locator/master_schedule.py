"""Decides when a finder may read the Mesos master.

All proxies lose their scheduler at the same moment, and the master answers one request at a time.
So every wait has a random length, and the intervals grow.
"""

import math
from collections.abc import Callable

from attrs import define

from etcdmesos.statemachine.asking import with_jitter

FIRST_MASTER_INTERVAL = 1.0
"""Seconds between the first two reads of the master.  The interval then doubles."""
MAX_MASTER_INTERVAL = 30.0
MAX_MASTER_INTERVAL_WITHOUT_CLUSTER = 10.0
SPREAD_SECONDS = 6.0
"""The proxies' first reads after the loss of the scheduler are spread over this time."""
AGENTS_PER_SECOND = 20
"""A search by name lists all agents, so searches are one second apart for this many of them."""

Random = Callable[[], float]
"""Returns a number between 0 and 1."""


@define
class MasterSchedule:
    """The times of the next read and the next search by name."""

    _random: Random
    due_at: float = -math.inf
    _interval: float = 0.0
    _search_due_at: float | None = None
    """This is None while no search is needed."""

    @property
    def is_first_read(self) -> bool:
        """Return whether no read has ended yet."""
        return self.due_at == -math.inf

    def record_read(self, now: float, *, has_cluster: bool) -> None:
        """Schedule the next read, after one has succeeded or failed."""
        longest = MAX_MASTER_INTERVAL if has_cluster else MAX_MASTER_INTERVAL_WITHOUT_CLUSTER
        self._interval = min(2 * self._interval or FIRST_MASTER_INTERVAL, longest)
        self.due_at = now + with_jitter(self._interval, self._random())

    def postpone(self, now: float) -> None:
        """Put off the next read, because the scheduler has answered."""
        self.due_at = now + FIRST_MASTER_INTERVAL + SPREAD_SECONDS * self._random()
        self._interval = 2 * FIRST_MASTER_INTERVAL
        self._search_due_at = None

    def read_soon(self, now: float) -> None:
        """Begin again with the shortest interval now."""
        self._interval = 0.0
        self.due_at = min(self.due_at, now + with_jitter(FIRST_MASTER_INTERVAL, self._random()))

    def claim_search(self, now: float, agent_count: int) -> bool:
        """Return whether a search by name may begin now, and if so schedule the next one."""
        interval = agent_count // AGENTS_PER_SECOND
        if self._search_due_at is None:
            self._search_due_at = now + interval * self._random()
        if now < self._search_due_at:
            return False
        self._search_due_at = now + with_jitter(interval, self._random())
        return True
