"""The raft log: a snapshot and the entries after it.

The same class models the log in memory and the log on disk, which is an older state of it.  This
module does not interpret entries.
"""

import enum
from typing import Any, NamedTuple

from etcdmesos.simulation.invariants import ImpossibleWorld
lazy from etcdmesos.simulation.simulated.etcd.state import State


class Kind(enum.IntEnum):
    """The operation that an entry performs once it is committed."""

    NOOP = 0
    """The empty entry that every new leader commits first."""
    PUT = 1
    REVOKE = 2
    """Revocation of a lease that never existed: changes nothing."""
    ALARM = 3
    PUBLISH = 4
    """A member's name and client URLs."""
    ADD = 5
    PROMOTE = 6
    REMOVE = 7
    USERS = 8
    """Authentication is enabled or disabled."""
    PASSWORD = 9
    """A user's password changes."""
    COMPACT = 10
    """The history before the newest revision is dropped."""


CONFIGURATION_KINDS = (Kind.ADD, Kind.PROMOTE, Kind.REMOVE)


class Entry(NamedTuple):
    """A raft log entry.  Its index is its position in the log."""

    term: int
    kind: Kind
    data: Any = None
    request: int = 0
    """The ID of the request that waits for the entry at the proposing member, or 0."""


class RaftLog:
    """The entries after `base_index`, and `base`, the state machine at that index.

    `changed_from` is the lowest index whose entry changed since the last write to disk began.
    """

    __slots__ = ("base", "base_index", "base_term", "changed_from", "entries", "rebased")

    def __init__(self, base: State, base_index: int = 0, base_term: int = 0) -> None:
        """Create an empty log after the snapshot `base`, which has this index and term."""
        self.base = base
        self.base_index = base_index
        self.base_term = base_term
        self.entries: list[Entry] = []
        self.changed_from: int | None = None
        self.rebased = False

    def copy(self) -> RaftLog:
        """Return an independent copy that has no unsaved changes."""
        copy = RaftLog(self.base, self.base_index, self.base_term)
        copy.entries = self.entries.copy()
        return copy

    @property
    def last_index(self) -> int:
        return self.base_index + len(self.entries)

    @property
    def last_term(self) -> int:
        return self.entries[-1].term if self.entries else self.base_term

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is compacted or not there yet."""
        offset = index - self.base_index - 1
        if offset == -1:
            return self.base_term
        return self.entries[offset].term if 0 <= offset < len(self.entries) else None

    def entry(self, index: int) -> Entry:
        return self.entries[index - self.base_index - 1]

    def entries_after(self, index: int, limit: int) -> list[Entry]:
        """Return at most `limit` entries after `index`."""
        offset = index - self.base_index
        return self.entries[offset : offset + limit]

    def append(self, entry: Entry) -> int:
        """Append `entry` and return its index."""
        self.entries.append(entry)
        index = self.base_index + len(self.entries)
        if self.changed_from is None or index < self.changed_from:
            self.changed_from = index
        return index

    def accept(self, previous: int, entries: list[Entry], commit: int) -> bool:
        """Append a leader's entries after index `previous`, and truncate conflicting ones.

        Returns whether any entry was new.  Raises ImpossibleWorld if a committed entry conflicts,
        which means that raft is broken.
        """
        offset = previous - self.base_index
        own_entries = self.entries
        for number, entry in enumerate(entries):
            position = offset + number
            # Skip entries that this log has already compacted, or that it already has.
            if position < 0:
                continue
            if position < len(own_entries):
                if own_entries[position].term == entry.term:
                    continue
                if self.base_index + position + 1 <= commit:
                    raise ImpossibleWorld(f"a committed entry conflicts at {previous + number + 1}")
                del own_entries[position:]
            first_new_index = self.base_index + position + 1
            own_entries.extend(entries[number:])
            if self.changed_from is None or first_new_index < self.changed_from:
                self.changed_from = first_new_index
            return True
        return False

    def drop_after(self, index: int) -> None:
        """Forget every entry after `index`."""
        del self.entries[max(0, index - self.base_index) :]

    def compact(self, index: int, base: State) -> None:
        """Forget the entries up to `index`; `base` is the state machine there."""
        term = self.term_at(index)
        assert term is not None, "an index that is in the log"
        del self.entries[: index - self.base_index]
        self.base, self.base_index, self.base_term = base, index, term
        self.rebased = True

    def install(self, index: int, term: int, base: State) -> None:
        """Replace everything by a leader's snapshot."""
        self.entries.clear()
        self.base, self.base_index, self.base_term = base, index, term
        self.rebased = True
