"""Oracles on the copies of the data, besides the promise that writes are kept (`promises.py`).

They compare the acknowledged writes with what every disk, volume and backup really holds.
"""

from collections.abc import Iterator, Sequence

from etcdmesos.simulation.facts import ClusterBegan, CopyDestroyed, LeaderElected, WriteAcknowledged
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle

MAX_KEYS_SHOWN = 3
"""How many lost keys a message names."""


@oracle(Invariant.WRITES, LeaderElected)
def leaders_hold_every_write(ledger: Ledger, fact: LeaderElected) -> Iterator[str]:
    """Check that a new leader's log holds every write that its cluster acknowledged."""
    writes = ledger.acknowledged.values()
    acknowledged = (
        write.key for write in writes if (write.token, write.cluster) == (fact.token, fact.cluster)
    )
    if lost := [key for key in acknowledged if key not in fact.keys]:
        yield f"the new leader of {fact.token} lacks {format_keys(lost)}"


@oracle(Invariant.NEWEST_COPY, CopyDestroyed)
def last_copies_are_kept(ledger: Ledger, fact: CopyDestroyed) -> Iterator[str]:
    """Check that etcd-mesos never destroys the last usable copy of an acknowledged write.

    It may if an operator has released that data, has requested an uninstall, or has rolled those
    writes back and got an undo backup for them.  A reseed or a plain restore is no excuse.
    """
    data = ledger.data
    only_here = fact.copy.keys.difference(*(other.keys for other in fact.others))
    lost = [
        key
        for key, write in ledger.acknowledged.items()
        if key in only_here
        and not (key in data.rolled_back_keys and data.was_lost_in_recovery(write))
    ]
    if lost and not data.has_consent("uninstall"):
        writes = describe_writes(ledger, lost)
        yield f"the product destroyed {fact.copy.name}, the last copy of {writes}"


@oracle(Invariant.NEWEST_COPY, ClusterBegan)
def intact_majorities_are_kept(ledger: Ledger, fact: ClusterBegan) -> Iterator[str]:
    """Check that no new cluster replaces an intact majority, unless an operator requests it.

    A majority is intact if a restart, time or disk space would give it a quorum.
    """
    requests = (consent.fact.request for consent in ledger.data.consents)
    if ledger.data.last_announcement is None:
        return  # there is no earlier cluster to replace
    # Any request is an excuse, but one for a restore only if the cluster was made from a backup.
    if any(fact.from_backup or "restore" not in request for request in requests):
        return
    if hosts := ", ".join(fact.census.majority):
        yield f"cluster {fact.cluster} started while a majority's data was intact on {hosts}"


@oracle(Invariant.NEWEST_COPY, WriteAcknowledged)
def revisions_never_go_back(ledger: Ledger, fact: WriteAcknowledged) -> Iterator[str]:
    """Check that no revision is issued twice, and that a new cluster starts above earlier ones."""
    data = ledger.data
    duplicate = data.write_by_revision.get(fact.revision)
    if duplicate is not None:
        yield f"revision {fact.revision} was issued twice: for {duplicate.key} and for {fact.key}"
    # Only a cluster's first write is compared with those of earlier clusters.
    if fact.cluster in data.clusters_with_writes:
        return
    for write in data.write_by_revision.values():
        earlier = data.position(write.cluster) < data.position(fact.cluster)
        if earlier and write.revision > fact.revision:
            prefix = f"{fact.key} has revision {fact.revision}"
            yield f"{prefix}, but {write.key} in the previous cluster had {write.revision}"


@oracle(Invariant.VOLUMES, CopyDestroyed)
def volumes_of_members_stay(ledger: Ledger, fact: CopyDestroyed) -> Iterator[str]:
    """Check that only an uninstall destroys a volume that holds the data of a listed member.

    Data that an operator has released is exempt, because the observer does not report it.
    """
    data = ledger.data
    if data.last_announcement is None:
        return  # no cluster has been announced to clients, so a bootstrap may still start over
    if fact.volume and fact.in_use and not data.has_consent("uninstall"):
        yield f"the volume with {fact.copy.name} is destroyed, but holds a member's data"


def describe_writes(ledger: Ledger, keys: list[str]) -> str:
    """Return the number of these acknowledged writes and the first few keys, for a message."""
    return f"{len(keys)} of {len(ledger.acknowledged)} acknowledged writes ({format_keys(keys)})"


def format_keys(keys: Sequence[str]) -> str:
    """Return the first few keys and the number of the others, for a message."""
    more = f" and {len(keys) - MAX_KEYS_SHOWN} more" if len(keys) > MAX_KEYS_SHOWN else ""
    return ", ".join(keys[:MAX_KEYS_SHOWN]) + more
