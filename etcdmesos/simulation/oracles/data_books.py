"""What oracles remember of clusters and of lost writes.  None of it comes from the record."""

from __future__ import annotations

from attrs import define, field, frozen

from etcdmesos.simulation import facts as f

__all__ = ["Beginning", "Consent", "DataBooks"]


@frozen
class Consent:
    """An operator's request that may lose writes."""

    fact: f.LossAccepted
    before: int
    """It concerns the clusters before this position."""
    announced: int
    """The position of the cluster that clients were directed to."""


@frozen
class Beginning:
    """How a cluster began."""

    fact: f.ClusterBegan
    position: int
    """How many began before it."""
    accepted: tuple[Consent, ...]
    """The operator's requests that were in force then."""


@define
class DataBooks:
    """Of all clusters in one world."""

    clusters: dict[str, Beginning] = field(factory=dict)
    announced: f.ClusterAnnounced | None = None
    """The newest cluster that clients were directed to."""
    accepted: tuple[Consent, ...] = ()
    """Each holds until a later cluster is announced."""
    rolled_back: set[str] = field(factory=set)
    """Keys that the operator has rolled back, if the undo had them or a fault prevented that."""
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
        census = self.clusters[fact.cluster].fact.census
        self.rolled_back -= self.clusters[fact.cluster].fact.keys
        if self.has_accepted("restore -over-living"):
            self.rolled_back |= census.undo | census.uncopyable
        self.announced, position = fact, self.position(fact.cluster)
        self.accepted = tuple(one for one in self.accepted if one.before > position)

    def accept(self, fact: f.LossAccepted) -> None:
        """Take in an operator's request."""
        if fact.request == "restore -cancel":
            self.accepted = tuple(x for x in self.accepted if x.fact.request != "restore")
            return
        announced = self.position(self.announced.cluster) if self.announced else -1
        self.accepted += (Consent(fact, len(self.clusters), announced),)

    def has_accepted(self, request: str) -> bool:
        """Whether such a request is in force."""
        return any(consent.fact.request == request for consent in self.accepted)

    def is_given_up(self, write: f.WriteAcknowledged) -> bool:
        """Whether the announced cluster began without this write of an earlier one.  The loss was
        judged then, or the earlier cluster took the write while it was cut off."""
        if self.announced is None:
            return False
        beginning = self.clusters[self.announced.cluster]
        earlier = self.position(write.cluster) < beginning.position
        return earlier and write.key not in beginning.fact.keys
