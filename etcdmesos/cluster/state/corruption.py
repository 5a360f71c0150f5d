"""The in-memory state of the comparisons of the members' data, which detect corruption."""

import math
from collections.abc import Mapping

from attrs import field, frozen

from etcdmesos.etcd.hashes import Comparison, DataHash, Position
from etcdmesos.etcd.members import Alarm


@frozen(kw_only=True)
class Omission:
    """A voter that consecutive comparisons could not judge as either intact or corrupt."""

    since: float
    count: int = 0
    """How often in a row that was not intended."""
    reason: str = ""


@frozen(kw_only=True)
class ComparisonRun:
    """A comparison in progress.  Members are given by name."""

    cluster_id: str
    remaining: tuple[str, ...]
    """The members that have yet to be hashed, in order."""
    hashing: str = ""
    """The member that is being hashed now, if any."""
    drained: bool = False
    """Whether the clients of that member were moved to others."""
    restarts: int = 0
    hashes: Mapping[str, DataHash] = {}
    positions: Mapping[str, Position] = {}
    failures: Mapping[str, str] = {}
    stalls: Mapping[str, float] = {}


@frozen(kw_only=True)
class HashingCost:
    """For how many seconds hashing stalled each member, and how much data they had then."""

    stalls: Mapping[str, float] = {}
    bytes_in_use: int = 0

    @property
    def longest_stall(self) -> float:
        """Return the seconds of the longest stall, or 0 if none was measured."""
        return max(self.stalls.values(), default=0.0)


@frozen(kw_only=True)
class ComparisonView:
    """The schedule and the results of comparing the hashes of the members' data."""

    due_at: float = 0.0
    run: ComparisonRun | None = None
    cost: HashingCost = field(factory=HashingCost)
    """The cost of the last comparison that hashed a member."""
    change_waits_since: float | None = None
    """While a change of members waits for a comparison: the earliest start of one that counts."""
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

    @property
    def hashing(self) -> str:
        """Return the name of the member that is being hashed, or "".  Its probes do not count."""
        return "" if self.run is None else self.run.hashing
