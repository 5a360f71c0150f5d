"""How far a stopped member's raft log reaches, and which part of it is known to be committed.

A member learns that an entry is committed only after the client has, and stores that later still.
So the entries above its commit index, the log's tail, may be acknowledged writes.  They may also
be proposals that a later leader has replaced by other writes with the same revisions.
"""

from __future__ import annotations

from attrs import frozen


@frozen(kw_only=True, order=True)
class LogPosition:
    """The end of a member's log."""

    commit_index: int = 0
    last_index: int = 0
    last_term: int = 0
    """The term of the last entry; 0 if the log is unreadable, or the executor is too old."""

    def ahead_of(self, other: LogPosition) -> bool:
        """Return whether this log may have committed entries that `other` lacks.

        The last entries are compared as in a raft election, unless the commit indexes already
        decide it or a term is unknown.
        """
        overlap = self.commit_index <= other.last_index and other.commit_index <= self.last_index
        if not (overlap and self.last_term and other.last_term):
            return self > other  # by the commit index first
        return (self.last_term, self.last_index) > (other.last_term, other.last_index)


@frozen(kw_only=True)
class Tail:
    """The part of a snapshot that is not known to be committed."""

    after_index: int
    after_revision: int
    """Everything up to `after_index` and this revision is committed."""
    term: int
    """The term of the last entry."""


def committed_revision(revision: int, tail: Tail | None) -> int:
    """Return the revision up to which a snapshot at `revision` is known to be committed."""
    return revision if tail is None else tail.after_revision


def shared_revision(revision: int, tail: Tail | None, term: int) -> int:
    """Return the revision up to which a snapshot at `revision` has the writes of another copy.

    `term` is the other copy's raft term, or 0 if it is unknown.  If it is unknown or later than the
    tail's term, a later leader may have replaced the tail, so only the committed part counts.
    """
    return revision if tail is None or 0 < term <= tail.term else tail.after_revision
