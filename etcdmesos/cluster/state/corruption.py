"""TODO."""

from __future__ import annotations

import math
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.etcd.hashes import Comparison, DataHash
from etcdmesos.etcd.members import Alarm


@frozen(kw_only=True)
class Omission:
    """A voter has had no verdict in consecutive comparisons."""

    since: float
    count: int = 0
    reason: str = ""


@frozen(kw_only=True)
class ComparisonView:
    """What is known about the comparisons of the members' data."""

    due_at: float = 0.0
    asked_at: float = -math.inf
    """When the last comparison began."""
    tried_at: float = -math.inf
    """When the last one began that has ended, with or without a result."""
    failure: str = ""
    """Why that one has no result; "" if it has one."""
    repeats: int = 0
    """How many in a row have decided nothing."""
    last: Comparison = field(factory=Comparison)
    """The last result."""
    last_asked_at: float = -math.inf
    """When the comparison with that result began."""
    cluster_id: str = ""
    """The cluster of that result."""
    confirmed: frozenset[str] = frozenset()
    """The members that differed in that result for the second time."""
    verified: Mapping[str, tuple[int, float]] = {}
    """By member of that cluster, at which revision and when it last agreed with a majority."""
    stored: DataHash | None = None
    """The majority's hash that was last stored in the change log."""
    omitted: Mapping[str, Omission] = {}
    """The voters that have no verdict in that result."""
    split: bool = False
    """Twice in a row, members differed and no majority agreed."""
    watched: tuple[tuple[Alarm, ...], tuple[str, ...]] | None = None
    """While corruption is being repaired: the CORRUPT alarms, and the voters that serve."""
    changed_at: float = 0.0
    """When that last changed."""
