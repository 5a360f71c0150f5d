"""The part of a change log that may not be the cluster's history."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.backups.changes import Extent


@frozen(kw_only=True)
class SuspectLog:
    """What was stored of a cluster since its log was last known to be right."""

    cluster_id: str
    after: int
    since: float
    """That revision, and the Unix time at which the cluster had it."""
    member: str = ""
    """The member that it may have been read from; "" if a drill has found the difference."""

    def covers(self, cluster_id: str, extent: Extent) -> bool:
        """An empty segment is suspect, too: the member may have missed a write."""
        idle = extent.after == self.after and extent.until > self.since
        return cluster_id == self.cluster_id and (extent.last > self.after or idle)
