"""Oracles on the proxy, judged by what the application in `proxy/application.py` gets."""

from collections.abc import Iterator

from etcdmesos.simulation.facts import ProxyAwaited, ProxyServed, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle

SERVES_WITHIN_SECONDS = 90.0
"""A request to a silent master takes 40 s, and the proxy repeats it up to 30 s later."""


@oracle(Invariant.PROXY, ProxyServed, Stored)
def a_proxy_serves_only_its_cluster(ledger: Ledger, fact: ProxyServed | Stored) -> Iterator[str]:
    """Check that no write through the proxy reaches the wrong cluster: that of a reseed or restore
    that is later abandoned, or one whose successor it has already served."""
    if isinstance(fact, Stored):
        yield from _check_abandoned_clusters(ledger, fact.record.cluster_id)
        return
    # The cluster IDs that the scheduler has saved, oldest first.
    history = ledger.proxy.saved_clusters
    previous = ledger.proxy.last_served.get(fact.process, "")
    if previous in history and fact.cluster in history[: history.index(previous)]:
        yield f"the proxy has gone back from cluster {previous} to the replaced {fact.cluster}"


def _check_abandoned_clusters(ledger: Ledger, saved: str) -> Iterator[str]:
    """Report proxied writes to an abandoned seed, the tentative cluster of a reseed or restore.

    `saved` is the cluster ID that a scheduler has just saved in its record.  That abandons each
    seed that started earlier and never became the record's cluster.
    """
    never_recorded = ledger.proxy.served_clusters.difference(ledger.proxy.saved_clusters)
    for cluster in sorted(never_recorded):
        start = ledger.data.clusters[cluster]
        if start.fact.seeded and start.position < ledger.data.position(saved):
            yield f"the proxy has served the seed {cluster}, which is abandoned for {saved}"


@oracle(Invariant.PROXY, ProxyAwaited)
def a_proxy_serves_when_its_cluster_does(_ledger: Ledger, fact: ProxyAwaited) -> Iterator[str]:
    """Check that writes through the proxy reach the current cluster within 90 s, if that cluster
    serves, and either the scheduler or the master's state identifies it."""
    if fact.seconds > SERVES_WITHIN_SECONDS:
        yield (
            f"cluster {fact.cluster} has served for {fact.seconds:.0f} s, but not through the "
            f"proxy: {fact.why or 'its last lookup succeeded'}"
        )
