"""The in-memory state of the comparisons of the members' data, which detect corruption."""

from __future__ import annotations

import math
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.etcd.hashes import Comparison, DataHash
from etcdmesos.etcd.members import Alarm


@frozen(kw_only=True)
class Omission:
    """A voter that consecutive comparisons could not judge as either intact or corrupt."""

    since: float
    count: int = 0
    reason: str = ""


@frozen(kw_only=True)
class ComparisonView:
    """The schedule and the results of comparing the hashes of the members' data."""

    due_at: float = 0.0
    started_at: float = -math.inf
    """When the last comparison began."""
    last_attempt_at: float = -math.inf
    """When the last finished comparison began, whether or not it had a result."""
    failure: str = ""
    """Why that comparison had no result, or "" if it had one."""
    inconclusive_count: int = 0
    """How many comparisons in a row were inconclusive."""
    last_result: Comparison = field(factory=Comparison)
    """The last result."""
    last_result_started_at: float = -math.inf
    """When the comparison with that result began."""
    cluster_id: str = ""
    """The ID of the cluster that the last result is about."""
    confirmed_corrupt: frozenset[str] = frozenset()
    """The members that differed from the majority in the last result, for the second time."""
    last_agreed: Mapping[str, tuple[int, float]] = {}
    """The revision and the time at which each member last agreed with a majority, by name."""
    stored_hash: DataHash | None = None
    """The majority's hash that was last stored in the change log."""
    omitted: Mapping[str, Omission] = {}
    """The voters that have no verdict in the last result, by name."""
    no_majority: bool = False
    """Whether members differed, and no majority agreed, in two comparisons in a row."""
    repair_state: tuple[tuple[Alarm, ...], tuple[str, ...]] | None = None
    """While corruption is being repaired: the CORRUPT alarms, and the serving voters."""
    repair_state_changed_at: float = 0.0
    """When `repair_state` last changed."""
