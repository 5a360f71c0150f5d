"""The part of the ledger that tracks clusters and lost writes.  It never reads the record."""

from collections.abc import Iterable, Mapping

from attrs import define, evolve, field, frozen

from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import AdviceFollowed, LatestRequested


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
    several_disasters: bool = False
    """Whether the run is judged by the weaker rules that hold after more than one disaster."""
    announced: list[ClusterStart] = field(factory=list)
    """The clusters that clients were directed to, oldest first."""
    last_announcement: f.ClusterAnnounced | None = None
    """The newest cluster that clients were directed to."""
    consents: tuple[Consent, ...] = ()
    """The requests that apply now.  Each expires when a later cluster is announced."""
    declared_dead: bool = False
    """Whether the operator has ever assured the scheduler that a member does not run."""
    status_warns: bool = False
    """Whether the status warns of lost writes.  It must until the warning is cleared."""
    shown_keys: set[str] = field(factory=set)
    """Lost writes of which the status warned until the operator or a fault removed the warning."""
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
        self.announced.append(self.clusters[fact.cluster])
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
        """Note the usable copy with the most `writes` that no earlier recovery has lost.

        A step that only lets the restore of a chosen backup finish is not what loses newer writes.
        """
        restores = (consent.fact for consent in self.consents if consent.fact.request == "restore")
        chose_backup = any(not isinstance(restore, LatestRequested) for restore in restores)
        if chose_backup and not fact.step.startswith("restore"):
            return
        wanted = {key for key, write in writes.items() if not self.was_lost_in_recovery(write)}
        if copies := [evolve(copy, keys=copy.keys & wanted) for copy in fact.usable]:
            newest = max(copies, key=lambda copy: len(copy.keys))
            self.newest_copy_by_step.setdefault(fact.step, newest)

    def note_status(self, fact: f.StatusRead, writes: Iterable[f.WriteAcknowledged]) -> None:
        """Note the status's warnings.  Those that were `cleared` have been shown for good."""
        if fact.cleared and self.status_warns:
            self.shown_keys.update(w.key for w in writes if self.was_lost_in_recovery(w))
        self.status_warns = fact.warns_of_loss

    def successor_of(self, cluster: str) -> ClusterStart | None:
        """Return the first cluster that clients were directed to after `cluster`, if any."""
        return next((s for s in self.announced if s.position > self.position(cluster)), None)

    def first_without(self, write: f.WriteAcknowledged, latest: ClusterStart) -> ClusterStart:
        """Return the cluster since whose start clients have lacked `write`, as `latest` does."""
        for start in reversed([s for s in self.announced if s.position < latest.position]):
            if write.key in start.fact.keys or start.position <= self.position(write.cluster):
                break
            latest = start
        return latest

    def was_lost_on_request(self, write: f.WriteAcknowledged, cluster: str) -> bool:
        """Return whether `cluster` lacks `write` since a requested restore or empty start."""
        start = self.first_without(write, self.clusters[cluster])
        request = "restore" if start.fact.from_backup else "-start-empty"
        return any(consent.fact.request.startswith(request) for consent in start.consents)

    def went_to_abandoned_reseed(self, consent: Consent, write: f.WriteAcknowledged) -> bool:
        """Return whether `write` went to a cluster that was never announced to clients, and that
        the operator gave up with `consent`, a request for another reseed."""
        never_announced = self.position(write.cluster) > consent.announced_position
        existed = self.started_before(write.cluster, consent)
        return consent.fact.request == "reseed" and never_announced and existed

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
