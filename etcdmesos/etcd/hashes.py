"""Hashes of the members' data (etcd's HashKV), and what a comparison of them shows."""

import math
from collections import Counter
from collections.abc import Mapping, Set
from itertools import combinations

from attrs import frozen


@frozen(kw_only=True, order=True)
class DataHash:
    """The hash of all keys and their history up to `revision`."""

    revision: int
    compact_revision: int
    """The history before this revision is not hashed."""
    value: int

    @property
    def revision_range(self) -> tuple[int, int]:
        """Return the range of revisions that was hashed.  Only equal ranges can be compared."""
        return self.revision, self.compact_revision


@frozen(kw_only=True)
class Position:
    """Bounds on a member's revision and compacted revision at a raft index common to all members.

    etcd cannot report these values for a given index.  But they only grow, so each lies between two
    readings: one at or before the common index, and one at or after it.
    """

    revision: tuple[int, int]
    compacted: tuple[float, float] = (0, math.inf)

    def contradicts(self, other: Position) -> bool:
        """Return whether two members provably differed at the same raft index.

        They did if their ranges for the revision, or for the compacted revision, do not overlap.
        """
        pairs = ((self.revision, other.revision), (self.compacted, other.compacted))
        return any(
            max(bounds) < min(other_bounds) or max(other_bounds) < min(bounds)
            for bounds, other_bounds in pairs
        )


@frozen(kw_only=True)
class Comparison:
    """The result of comparing the members' hashes and positions.  Members are given by name."""

    hashes: Mapping[str, DataHash] = {}
    """The hashes that can be compared with each other."""
    positions: Mapping[str, Position] = {}
    conflicts: frozenset[frozenset[str]] = frozenset()
    """The pairs of members whose data differs."""
    agreeing: frozenset[str] = frozenset()
    """A majority of the voters with the same data; empty if there is none."""
    differing: frozenset[str] = frozenset()
    """The members that differ from a majority."""

    @property
    def majority_hash(self) -> DataHash | None:
        """Return the hash of the agreeing majority, or None if there is no such majority."""
        return self.hashes[min(self.agreeing)] if self.agreeing else None

    @property
    def suspect_members(self) -> frozenset[str]:
        """Return the members that differ from a majority, or else the members in any conflict."""
        if self.differing:
            return self.differing
        in_any_conflict: frozenset[str] = frozenset().union(*self.conflicts)
        return in_any_conflict - self.agreeing

    @property
    def differs_without_majority(self) -> bool:
        """Return whether members differ, and no majority shows which of them are right."""
        # `agreeing` is a majority, and `differing` has the members that a majority contradicts.
        majority_decides = bool(self.agreeing or self.differing)
        return bool(self.conflicts) and not majority_decides

    @property
    def is_conclusive(self) -> bool:
        """Return whether the comparison found either an agreeing majority or a difference."""
        return bool(self.agreeing or self.conflicts)


def compare(
    hashes: Mapping[str, DataHash], majority: int, positions: Mapping[str, Position] = {}
) -> Comparison:
    """Find the members whose data differs, and the majority that agrees.

    Equal hashes are not enough: a member that has lost its last writes has the right hash at its
    own revision.  `positions` reveal it.  A position is the range in which a member's revision lay
    at a raft index common to all members, so the ranges of correct members overlap.
    """
    hashes = _comparable_hashes(hashes)
    position_conflicts = [
        (a, b) for a, b in combinations(positions, 2) if positions[a].contradicts(positions[b])
    ]
    hash_conflicts = [(a, b) for a, b in combinations(hashes, 2) if hashes[a] != hashes[b]]
    conflicts = frozenset(map(frozenset, (*position_conflicts, *hash_conflicts)))

    def is_consistent_majority(names: Set[str]) -> bool:
        """Return whether `names` are a majority in which no two members' data differs."""
        return len(names) >= majority and not any(pair <= names for pair in conflicts)

    def is_outvoted(name: str) -> bool:
        """Return whether this member's position contradicts those of a majority."""
        return sum(name in pair for pair in position_conflicts) >= majority

    outvoted = {name for name in positions if is_outvoted(name)}
    agreeing: frozenset[str] = frozenset()
    for digest in hashes.values():
        group = {name for name in hashes if hashes[name] == digest} - outvoted
        if is_consistent_majority(group):
            agreeing = frozenset(group)
            break
    if agreeing:
        conflicts_with_majority = [pair for pair in conflicts if pair & agreeing]
        differing = {name for pair in conflicts_with_majority for name in pair - agreeing}
    elif is_consistent_majority({*positions, *hashes} - outvoted):
        # No majority has equal hashes, but the positions alone show which members are wrong.
        differing = outvoted
    else:
        differing = set()
    return Comparison(
        hashes=hashes,
        positions=positions,
        conflicts=conflicts,
        agreeing=agreeing,
        differing=frozenset(differing),
    )


def _comparable_hashes(hashes: Mapping[str, DataHash]) -> dict[str, DataHash]:
    """Return the hashes of the most common revision range.  Only equal ranges can be compared."""
    counts = Counter(sorted(digest.revision_range for digest in hashes.values()))
    most_common = max(counts, key=counts.__getitem__, default=None)
    return {name: digest for name, digest in hashes.items() if digest.revision_range == most_common}
