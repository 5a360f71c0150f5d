"""Hashes of the members' data (etcd's HashKV), and what a comparison of them shows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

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
class Comparison:
    """What the members' hashes show.  Members are named."""

    hashes: Mapping[str, DataHash] = {}
    """The hashes that can be compared with each other."""
    agreed: DataHash | None = None
    """The hash that a majority of the voters reported; None if there is no such hash."""

    @property
    def differing(self) -> frozenset[str]:
        """The members that differ from the majority."""
        if self.agreed is None:
            return frozenset()
        return frozenset(name for name, one in self.hashes.items() if one != self.agreed)

    @property
    def split(self) -> bool:
        """Whether members differ and no majority agrees."""
        return self.agreed is None and len(set(self.hashes.values())) > 1

    @property
    def conclusive(self) -> bool:
        """Whether it shows either an agreeing majority or a difference."""
        return self.agreed is not None or self.split


def compare(hashes: Mapping[str, DataHash], majority: int) -> Comparison:
    """Compare the largest set of `hashes` with one scope; `majority` of them have to agree."""
    if not hashes:
        return Comparison()
    [(scope, _)] = Counter(sorted(one.scope for one in hashes.values())).most_common(1)
    comparable = {name: one for name, one in hashes.items() if one.scope == scope}
    [(common, count)] = Counter(comparable.values()).most_common(1)
    return Comparison(hashes=comparable, agreed=common if count >= majority else None)
