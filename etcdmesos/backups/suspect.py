"""The part of a change log that may be wrong, because it may come from a corrupt member."""

from __future__ import annotations

from attrs import frozen

from etcdmesos.backups.changes import Extent


@frozen(kw_only=True)
class SuspectLog:
    """All segments of a cluster that were stored since its log was last known to be correct."""

    cluster_id: str
    after: int
    """The last revision that is known to be correct."""
    since: float
    """The Unix time at which the cluster had that revision."""
    member: str = ""
    """The member that the log may have been read from; "" if a drill found the difference."""

    def covers(self, cluster_id: str, extent: Extent) -> bool:
        """Return whether a cluster's log segment lies in this range, and so may be corrupt.

        An empty segment counts too, because a corrupt member may have missed a write.
        """
        later_at_same_revision = extent.after == self.after and extent.until > self.since
        has_later_revisions = extent.last > self.after
        return cluster_id == self.cluster_id and (has_later_revisions or later_at_same_revision)
