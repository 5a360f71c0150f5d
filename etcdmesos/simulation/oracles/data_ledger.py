"""The part of the ledger that tracks clusters and lost writes.  It never reads the record."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import define, evolve, field, frozen

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import AdviceFollowed


@frozen
class Consent:
    """An operator's request that may lose writes."""

    fact: f.LossAccepted
    cluster_count: int
    """The number of clusters that had started.  The request covers only their writes."""
    announced_position: int
    """The position of the cluster that clients were directed to."""


@frozen
class ClusterStart:
    """How a cluster began."""

    fact: f.ClusterBegan
    position: int
    """The number of clusters that started before this one."""
    consents: tuple[Consent, ...]
    """The operator's requests that applied at that time."""


@define
class DataLedger:
    """The succession of clusters in one world, and the losses that the operator has accepted."""

    clusters: dict[str, ClusterStart] = field(factory=dict)
    last_announcement: f.ClusterAnnounced | None = None
    """The newest cluster that clients were directed to."""
    consents: tuple[Consent, ...] = ()
    """The requests that apply now.  Each expires when a later cluster is announced."""
    rolled_back_keys: set[str] = field(factory=set)
    """Keys that the operator has rolled back, if the undo had them or a fault prevented that."""
    clusters_with_writes: set[str] = field(factory=set)
    """Clusters that have acknowledged a write."""
    write_by_revision: dict[int, f.WriteAcknowledged] = field(factory=dict)
    """Writes by revision, since the last bootstrap: an empty cluster begins at revision 1."""
    newest_copy_by_step: dict[str, f.Copy] = field(factory=dict)
    """The newest usable copy when the operator first took each advised step after the faults."""

    def position(self, cluster: str) -> int:
        """Return how many clusters started before this one, or 0 if it is unknown."""
        start = self.clusters.get(cluster)
        return start.position if start is not None else 0

    def started_before(self, cluster: str, consent: Consent) -> bool:
        """Return whether `cluster` was among those that had started when the operator consented."""
        return self.position(cluster) < consent.cluster_count

    def note_cluster(self, fact: f.ClusterBegan) -> None:
        """Note a new cluster.  Revisions start over unless it comes from a reseed or restore."""
        self.clusters[fact.cluster] = ClusterStart(fact, len(self.clusters), self.consents)
        if not fact.seeded:
            self.write_by_revision.clear()

    def note_announcement(self, fact: f.ClusterAnnounced) -> None:
        """Note that clients are now directed to a new cluster.

        The operator's permissions to lose writes expire if they were given before it started.
        """
        start: f.ClusterBegan = self.clusters[fact.cluster].fact
        # Keys that the new cluster has are no longer rolled back.
        self.rolled_back_keys -= start.keys
        if self.has_consent("restore -over-living"):
            # A rollback first backs up the running cluster.  It may drop the keys in that backup
            # (`undo`), and those that a fault kept out of it (`uncopyable`).
            self.rolled_back_keys |= start.census.undo | start.census.uncopyable
        self.last_announcement = fact
        self.consents = tuple(
            consent for consent in self.consents if self.started_before(fact.cluster, consent)
        )

    def note_consent(self, fact: f.LossAccepted) -> None:
        """Note an operator's request that may lose writes, or its cancellation."""
        if fact.request == "restore -cancel":
            self.consents = tuple(
                consent for consent in self.consents if consent.fact.request != "restore"
            )
            return
        # Clusters are numbered from 0 in order of their start.  -1 means that clients have none.
        announced = self.position(self.last_announcement.cluster) if self.last_announcement else -1
        self.consents += (
            Consent(fact, cluster_count=len(self.clusters), announced_position=announced),
        )

    def note_advice(self, fact: AdviceFollowed, writes: Mapping[str, f.WriteAcknowledged]) -> None:
        """Note the usable copy with the most `writes` that no earlier recovery has lost."""
        wanted = {key for key, write in writes.items() if not self.was_lost_in_recovery(write)}
        if copies := [evolve(copy, keys=copy.keys & wanted) for copy in fact.usable]:
            newest = max(copies, key=lambda copy: len(copy.keys))
            self.newest_copy_by_step.setdefault(fact.step, newest)

    def has_consent(self, request: str) -> bool:
        """Return whether the operator's consent to data loss by `request` still applies."""
        return any(consent.fact.request == request for consent in self.consents)

    def was_lost_in_recovery(self, write: f.WriteAcknowledged) -> bool:
        """Return whether the cluster that clients now use started without this earlier write.

        Either the loss was checked at that start, or the replaced cluster accepted the write while
        it was cut off.
        """
        if self.last_announcement is None:
            return False
        current_start = self.clusters[self.last_announcement.cluster]
        written_to_earlier_cluster = self.position(write.cluster) < current_start.position
        return written_to_earlier_cluster and write.key not in current_start.fact.keys
