"""TODO."""

from __future__ import annotations

from typing import Self

from attrs import evolve, frozen

RISES = 3


WINDOW = 900.0
"""Seconds.  etcd's own alert (etcdHighNumberOfLeaderChanges) fires at 4 changes in 15 minutes."""


@frozen(kw_only=True)
class Terms:
    """The highest raft term seen, and when it rose lately."""

    highest: int = 0
    rises: tuple[float, ...] = ()
    """The times of the last RISES + 1 new terms."""

    def seeing(self, term: int, now: float) -> Self:
        """These terms after `term` was seen at `now`."""
        if term <= self.highest:
            return self
        # The first term seen is not counted: it is not known when it began.
        by = min(term - self.highest, RISES + 1) if self.highest else 0
        return evolve(self, highest=term, rises=(*self.rises, *[now] * by)[-RISES - 1 :])

    def explained(self) -> Self:
        """These terms after a member started or ended, which explains the elections so far."""
        return evolve(self, rises=())

    def flapping(self, now: float) -> bool:
        """Whether the term rose by more than RISES within the last WINDOW."""
        return len(self.rises) > RISES and now - self.rises[0] <= WINDOW
