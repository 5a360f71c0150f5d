"""What oracles remember of clusters and of lost writes.  None of it comes from the record."""

from __future__ import annotations

from attrs import define, field, frozen

from etcdmesos.simulation import facts as f

__all__ = ["Beginning", "DataBooks"]


@frozen
class Beginning:
    """How a cluster began."""

    fact: f.ClusterBegan
    position: int
    """How many began before it."""
    accepted: int
    """An operator had accepted the loss of writes of the clusters before this position."""


@define
class DataBooks:
    """Of all clusters in one world."""

    clusters: dict[str, Beginning] = field(factory=dict)
    announced: f.ClusterAnnounced | None = None
    """The newest cluster that clients were directed to."""
    accepted: int = 0
    """An operator has accepted the loss of writes of the clusters before this position.  That
    holds until a later cluster is announced."""
    written_to: set[str] = field(factory=set)
    """Clusters that have acknowledged a write."""
    revisions: dict[int, f.WriteAcknowledged] = field(factory=dict)
    """Writes by revision, since the last bootstrap: an empty cluster begins at revision 1."""

    def position(self, cluster: str) -> int:
        """How many clusters began before this one."""
        known = self.clusters.get(cluster)
        return known.position if known is not None else 0

    def began(self, fact: f.ClusterBegan) -> None:
        """Take in a new cluster."""
        self.clusters[fact.cluster] = Beginning(fact, len(self.clusters), self.accepted)
        if not fact.seeded:
            self.revisions.clear()

    def announce(self, fact: f.ClusterAnnounced) -> None:
        """Take in that a cluster has replaced the ones before it."""
        self.announced = fact
        if self.accepted <= self.position(fact.cluster):
            self.accepted = 0

    def is_given_up(self, write: f.WriteAcknowledged) -> bool:
        """Whether the announced cluster began without this write of an earlier one.  The loss was
        judged then, or the earlier cluster took the write while it was cut off."""
        if self.announced is None:
            return False
        beginning = self.clusters[self.announced.cluster]
        earlier = self.position(write.cluster) < beginning.position
        return earlier and write.key not in beginning.fact.keys
