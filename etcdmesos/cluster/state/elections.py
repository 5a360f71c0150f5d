"""Tracks etcd's raft term, in order to warn when its leader changes too often."""

from __future__ import annotations

from typing import Self

from attrs import evolve, frozen

RISES = 3
"""More new terms than this within WINDOW count as flapping."""


WINDOW = 900.0
"""In seconds.  etcd's alert etcdHighNumberOfLeaderChanges fires at 4 changes in 15 minutes."""


@frozen(kw_only=True)
class Terms:
    """The highest raft term seen, and the times of its recent increases."""

    highest: int = 0
    rises: tuple[float, ...] = ()
    """The times of the last RISES + 1 new terms."""

    def seeing(self, term: int, now: float) -> Self:
        """Return the history after a member reported the raft term `term` at `now`."""
        if term <= self.highest:
            return self
        # The first term seen is not counted: it is not known when it began.
        new_terms = min(term - self.highest, RISES + 1) if self.highest else 0
        return evolve(self, highest=term, rises=(*self.rises, *[now] * new_terms)[-RISES - 1 :])

    def explained(self) -> Self:
        """Return the history without its elections, which a member's start or exit explains."""
        return evolve(self, rises=())

    def flapping(self, now: float) -> bool:
        """Return whether the term rose by more than RISES within the last WINDOW seconds."""
        return len(self.rises) > RISES and now - self.rises[0] <= WINDOW
