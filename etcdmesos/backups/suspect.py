"""The part of a change log that may be wrong, because it may come from a corrupt member."""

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
        """Return whether a log segment goes beyond the last point that is known to be correct."""
        good_revision, good_time = self.after, self.since
        start_revision, end_revision, end_time = extent.after, extent.last, extent.until
        has_later_writes = end_revision > good_revision
        # Even a segment without writes is suspect, because a corrupt member may have missed one.
        covers_later_time = start_revision == good_revision and end_time > good_time
        return cluster_id == self.cluster_id and (has_later_writes or covers_later_time)
