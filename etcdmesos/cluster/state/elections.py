"""Tracks etcd's raft term, in order to warn when its leader changes too often."""

from typing import Self

from attrs import evolve, frozen

MAX_TERM_RISES = 3
"""More new terms than this within the window count as flapping."""


FLAPPING_WINDOW_SECONDS = 900.0
"""In seconds.  etcd's alert etcdHighNumberOfLeaderChanges fires at 4 changes in 15 minutes."""


@frozen(kw_only=True)
class TermHistory:
    """The highest raft term seen, and the times of its recent increases."""

    highest: int = 0
    rises: tuple[float, ...] = ()
    """The times of the last MAX_TERM_RISES + 1 new terms."""

    def with_term(self, term: int, now: float) -> Self:
        """Return the history after a member reported the raft term `term` at `now`."""
        if term <= self.highest:
            return self
        # The first term seen is not counted: it is not known when it began.
        new_terms = min(term - self.highest, MAX_TERM_RISES + 1) if self.highest else 0
        rises = self.rises + (now,) * new_terms
        return evolve(self, highest=term, rises=rises[-(MAX_TERM_RISES + 1) :])

    def without_rises(self) -> Self:
        """Forget the recent term increases, when a member's start or exit explains them."""
        return evolve(self, rises=())

    def is_flapping(self, now: float) -> bool:
        """Return whether the term rose too often within the last FLAPPING_WINDOW_SECONDS."""
        return len(self.rises) > MAX_TERM_RISES and now - self.rises[0] <= FLAPPING_WINDOW_SECONDS
