"""A load of 200 writes a second, with transactions, deletions and leases."""

import math
from collections import defaultdict
from typing import Any

from tests.end_to_end.clusters import RealCluster
from tests.end_to_end.writer import Writer


class MixedWorkload:
    """Extra operations that a `Writer` performs besides creating its keys."""

    def __init__(self) -> None:
        self.ttls: dict[int, int] = {}
        """The TTL of every granted lease, by lease ID."""
        self.never_revoked: list[int] = []
        """The leases that are never revoked."""
        self._to_revoke: dict[str, list[int]] = defaultdict(list)

    def operations(self, client: Any, prefix: str, number: int) -> list[Any]:
        """Return the extra operations for write `number`.  Some calls grant or revoke a lease."""
        txn = client.transactions
        leases = self._to_revoke[prefix]
        if number % 40 == 39:
            return [txn.delete(f"{prefix}queue/", range_end=f"{prefix}queue0")]
        if number % 10 == 0:
            ttl = 3600 + number % 997
            lease = client.lease(ttl).id
            self.ttls[lease] = ttl
            (leases if number % 20 else self.never_revoked).append(lease)
            return [txn.put(f"{prefix}leased/{number}", "held", lease=lease)]
        if number % 10 == 5 and len(leases) > 10:
            client.revoke_lease(leases.pop(0))
        if number % 2:
            queued = txn.put(f"{prefix}queue/{number}", "x" * 100)
            return [queued, txn.put(f"{prefix}last", str(number))]
        return []


def mixed_load_writer(cluster: RealCluster, *members: str, name: str = "load") -> Writer:
    """Return a `Writer` that sends the mixed workload to `members`, or by default to any member."""
    pace = {"rate": 200, "threads": 4, "timeout": 5.0, "writes_per_connection": math.inf}
    return cluster.writing(*members, name=name, workload=MixedWorkload(), **pace)
