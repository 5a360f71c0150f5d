"""The part of the ledger that tracks the proxy."""

from attrs import define, field

from etcdmesos.simulation import facts as f


@define
class ProxyLedger:
    """The IDs of the clusters that the proxy has served, and of those that it should serve."""

    saved_clusters: list[str] = field(factory=list)
    """The clusters that a scheduler has saved as current.  Each has replaced those before it."""
    served_clusters: set[str] = field(factory=set)
    """The clusters that have acknowledged a write through the proxy."""
    last_served: dict[int, str] = field(factory=dict)
    """The last of these for each process of the proxy."""

    @property
    def current(self) -> str:
        """Return the cluster that no other has replaced, or "" if none has served yet."""
        return self.saved_clusters[-1] if self.saved_clusters else ""

    def note_save(self, cluster: str, *, rebuilt: bool) -> None:
        """Make a newly saved cluster ID the current one.

        A former cluster becomes current again only if a lost record was `rebuilt` from it, not if
        the record was rolled back.
        """
        if rebuilt and cluster in self.saved_clusters:
            self.saved_clusters.remove(cluster)
        if cluster and cluster not in self.saved_clusters:
            self.saved_clusters.append(cluster)

    def note_write(self, fact: f.ProxyServed) -> None:
        """Note an acknowledged write."""
        self.served_clusters.add(fact.cluster)
        self.last_served[fact.process] = fact.cluster
