"""How far a stopped member's raft log reaches, and which part of it is known to be committed.

A member learns that an entry is committed only after the client has, and stores that later still.
So the entries above its commit index, the log's tail, may be acknowledged writes.  They may also
be proposals that a later leader has replaced by other writes with the same revisions.
"""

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
        # A log that ends before the other's commit index certainly lacks committed entries.
        commit_index_decides = (
            self.commit_index > other.last_index or other.commit_index > self.last_index
        )
        terms_are_known = self.last_term != 0 and other.last_term != 0
        if commit_index_decides or not terms_are_known:
            return self > other  # compares the commit index, then the last index, then the term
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
    """Return the revision up to which a snapshot at `revision` is known to be committed.

    `tail` is the snapshot's last part, which may be uncommitted, or None if it has no such part.
    """
    return revision if tail is None else tail.after_revision


def shared_revision(revision: int, tail: Tail | None, term: int) -> int:
    """Return up to which revision a snapshot and another copy of the data have the same writes.

    The snapshot ends at `revision`, and its `tail` may be uncommitted.  `term` is the other copy's
    raft term, or 0 if unknown.  A leader of a later term may have replaced the tail by other writes
    with the same revisions.  Unless `term` rules that out, only the committed part counts.
    """
    if tail is None:
        return revision
    no_later_leader = 0 < term <= tail.term
    return revision if no_later_leader else tail.after_revision
