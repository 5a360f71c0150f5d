"""Hashes of the members' data (etcd's HashKV), and what a comparison of them shows."""

from __future__ import annotations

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
    def scope(self) -> tuple[int, int]:
        """Two hashes can be compared only if this is equal."""
        return self.revision, self.compact_revision


@frozen(kw_only=True)
class Position:
    """A member's revision and compacted revision at one raft index, the same for all members.

    etcd cannot be asked for those.  But they only grow, so each lies between a reading from before
    the member applied more than that index, and a reading from after it applied that index.
    """

    revision: tuple[int, int]
    compacted: tuple[float, float] = (0, math.inf)

    def contradicts(self, other: Position) -> bool:
        """Whether the two members cannot have had the same revisions at that index."""
        pairs = ((self.revision, other.revision), (self.compacted, other.compacted))
        return any(max(ours) < min(theirs) or max(theirs) < min(ours) for ours, theirs in pairs)


@frozen(kw_only=True)
class Comparison:
    """What the members' hashes and positions show.  Members are named."""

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
    def agreed(self) -> DataHash | None:
        """The majority's hash."""
        return self.hashes[min(self.agreeing)] if self.agreeing else None

    @property
    def disputed(self) -> frozenset[str]:
        """The members that differ from a majority or, if there is none, from any member."""
        return self.differing or frozenset().union(*self.conflicts) - self.agreeing

    @property
    def split(self) -> bool:
        """Whether members differ and no majority agrees."""
        return bool(self.conflicts) and not (self.agreeing or self.differing)

    @property
    def conclusive(self) -> bool:
        """Whether it shows either an agreeing majority or a difference."""
        return bool(self.agreeing or self.conflicts)


def compare(
    hashes: Mapping[str, DataHash], majority: int, positions: Mapping[str, Position] = {}
) -> Comparison:
    """Compare the positions, and the largest set of `hashes` with one scope.

    Equal hashes are not enough: a member that has lost its last writes has the right hash at its
    own revision.
    """
    scopes = Counter(sorted(found.scope for found in hashes.values()))
    scope = max(scopes, key=scopes.__getitem__, default=None)
    hashes = {name: found for name, found in hashes.items() if found.scope == scope}
    apart = [
        (a, b) for a, b in combinations(positions, 2) if positions[a].contradicts(positions[b])
    ]
    unequal = [(a, b) for a, b in combinations(hashes, 2) if hashes[a] != hashes[b]]
    conflicts = frozenset(map(frozenset, (*apart, *unequal)))

    def is_majority(names: Set[str]) -> bool:
        return len(names) >= majority and not any(pair <= names for pair in conflicts)

    outvoted = {name for name in positions if sum(name in pair for pair in apart) >= majority}
    alike = ({n for n in hashes if hashes[n] == found} - outvoted for found in hashes.values())
    agreeing = frozenset(next(filter(is_majority, alike), ()))
    if agreeing:
        differing = {name for pair in conflicts if pair & agreeing for name in pair - agreeing}
    else:
        differing = outvoted if is_majority({*positions, *hashes} - outvoted) else set()
    return Comparison(
        hashes=hashes,
        positions=positions,
        conflicts=conflicts,
        agreeing=agreeing,
        differing=frozenset(differing),
    )
