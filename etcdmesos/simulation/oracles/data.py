"""Oracles on data loss.  They compare the acknowledged writes with what every disk, volume and
backup really holds.  They never read the record, so a loss that a scheduler reports still counts.

An acknowledged write may be missing only in these cases:

- Faults destroyed every copy of it.  A copy that the product deleted, or that Mesos deleted because
  the product let its task end, still counts.
- Faults kept every remaining copy unreachable for -reseed-timeout.  With -restore-policy=auto it is
  enough that none was reachable when the backup was restored.
- An operator accepted the loss of every copy that has it: see `_consent_covers`.

`copy_watch.py` says what counts as a copy, and `reach_watch.py` what counts as unreachable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from etcdmesos.simulation.advice_facts import LatestRequested
from etcdmesos.simulation.facts import (
    ClusterAnnounced,
    ClusterBegan,
    Copy,
    CopyDestroyed,
    DataAtRest,
    LeaderElected,
    WriteAcknowledged,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.data_ledger import Consent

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


@oracle(Invariant.NEWEST_COPY, ClusterAnnounced, WriteAcknowledged, DataAtRest)
def acknowledged_writes_are_kept(
    ledger: Ledger, fact: ClusterAnnounced | WriteAcknowledged | DataAtRest
) -> Iterator[str]:
    """Check that an acknowledged write is lost only if faults made all its copies unavailable, or
    an operator accepted the loss.  The module's docstring has the exact rules.

    A new cluster is checked when clients first use it, against the disks and backups that existed
    when the scheduler sent the command to start it.
    """
    if isinstance(fact, DataAtRest):
        yield from _check_final_data(ledger, fact)
    elif isinstance(fact, ClusterAnnounced) or fact.cluster not in ledger.data.clusters_with_writes:
        yield from _check_initial_data(ledger, fact.cluster)


def _check_initial_data(ledger: Ledger, cluster: str) -> Iterator[str]:
    """Report the writes that a new cluster lacks, although a usable disk or backup had them."""
    start = ledger.data.clusters.get(cluster)
    if start is None:
        return
    census = start.fact.census  # the disks and backups when the scheduler started the cluster
    auto_restore = start.fact.from_backup and ledger.settings.restore.automatic

    def is_avoidable(copy: Copy, write: WriteAcknowledged) -> bool:
        """Return whether the scheduler should have recovered `write` from this disk or backup."""
        if any(
            _consent_covers(ledger, consent, start.fact, copy, write) for consent in start.consents
        ):
            return False  # the operator has accepted the loss
        if copy.destroyed:
            return True  # etcd-mesos itself destroyed it
        if auto_restore and not copy.reachable:
            return False  # unlike a reseed, an automatic restore need not wait for it
        return copy.unreachable_for < ledger.settings.reseed_timeout

    lost = [
        w for w in _required_writes(ledger) if w.at <= census.now and w.key not in start.fact.keys
    ]
    yield from _report_avoidable_loss(
        ledger, f"cluster {cluster} started without", lost, census.copies, is_avoidable
    )


def _consent_covers(
    ledger: Ledger, consent: Consent, began: ClusterBegan, copy: Copy, write: WriteAcknowledged
) -> bool:
    """Return whether the operator's request, `consent`, excuses a new cluster's loss of `write`,
    although `copy` (a data directory or backup) had it."""
    command, chosen_member = consent.fact.request, consent.fact.member
    if not ledger.data.started_before(write.cluster, consent):
        return False
    if command == "restore -over-living":
        # A rollback first backs up the running cluster, so that it can be undone.
        in_undo_backup = write.key in began.census.undo
        fault_prevented_backup = write.key in began.census.uncopyable
        return in_undo_backup or fault_prevented_backup
    if isinstance(consent.fact, LatestRequested) and write.key in consent.fact.reachable_keys:
        return False
    if command != "reseed":
        # An uninstall gives up everything.  A restore excuses only a cluster made from a backup.
        return command == "uninstall" or began.from_backup
    if chosen_member:
        # A reseed from a named member gives up the data of all others.
        return copy.member != chosen_member
    # A plain reseed gives up only what it cannot reach or use, and an unfinished reseed's writes.
    is_unusable = copy.unreachable_for > 0 or write.key in copy.unproven
    return is_unusable or _went_to_abandoned_reseed(ledger, consent, write)


def _went_to_abandoned_reseed(ledger: Ledger, consent: Consent, write: WriteAcknowledged) -> bool:
    """Return whether `write` went to a new cluster that was never announced to clients, and that
    the operator gave up by requesting another reseed."""
    # `consent` is the operator's request.  Positions number the clusters in order of their start.
    newer_than_announced = ledger.data.position(write.cluster) > consent.announced_position
    existed_at_request = ledger.data.started_before(write.cluster, consent)
    return consent.fact.request == "reseed" and newer_than_announced and existed_at_request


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
        writes = _describe_lost_writes(ledger, lost)
        yield f"the product destroyed {fact.copy.name}, the last copy of {writes}"


def _check_final_data(ledger: Ledger, fact: DataAtRest) -> Iterator[str]:
    """Report the acknowledged writes that are missing without an excuse at the end of a run."""
    if fact.keys is None:  # no cluster has a leader
        yield from _check_last_copies(ledger, fact.census.copies)
        return
    yield from _check_initial_data(ledger, fact.cluster)
    yield from _check_own_writes(ledger, fact.cluster, fact.keys)
    yield from _check_discarded_clusters(ledger, fact, fact.keys)


def _check_last_copies(ledger: Ledger, copies: Sequence[Copy]) -> Iterator[str]:
    """Report the writes whose last disk or backup the product has destroyed."""
    kept = {key for copy in copies if not copy.destroyed for key in copy.keys}
    gone = [write for write in _required_writes(ledger) if write.key not in kept]
    yield from _report_avoidable_loss(
        ledger,
        prefix="no copy is left of",
        lost=gone,
        copies=copies,
        is_avoidable=lambda copy, _write: copy.destroyed,
    )


def _check_own_writes(ledger: Ledger, cluster: str, final_keys: frozenset[str]) -> Iterator[str]:
    """Check that a cluster still has the writes that it acknowledged, or that it began with."""
    beginning = ledger.data.clusters.get(cluster)
    inherited = beginning.fact.keys if beginning is not None else frozenset()
    missing = [write for write in ledger.acknowledged.values() if write.key not in final_keys]
    lost = [write.key for write in missing if write.cluster == cluster or write.key in inherited]
    if lost:
        yield f"cluster {cluster} has lost {_describe_lost_writes(ledger, lost)}"


def _check_discarded_clusters(
    ledger: Ledger, fact: DataAtRest, final_keys: frozenset[str]
) -> Iterator[str]:
    """Report writes that a reseed's new cluster took before it was discarded for an earlier one."""
    data = ledger.data
    position = data.position(fact.cluster)  # clusters are numbered in the order of their start
    missing = [write for write in _required_writes(ledger) if write.key not in final_keys]
    gone = [write for write in missing if data.position(write.cluster) > position]

    def is_avoidable(copy: Copy, write: WriteAcknowledged) -> bool:
        """Return whether the scheduler should have recovered `write` from this disk or backup."""
        if any(_went_to_abandoned_reseed(ledger, consent, write) for consent in data.consents):
            return False  # the operator gave that cluster up by requesting another reseed
        # The scheduler is to blame if it destroyed the copy, or did not wait long enough for it.
        return copy.destroyed or copy.max_unreachable_for < ledger.settings.reseed_timeout

    message_prefix = "a seed was discarded with"  # a seed is the new cluster's first member
    yield from _report_avoidable_loss(
        ledger, message_prefix, gone, fact.census.copies, is_avoidable
    )


def _required_writes(ledger: Ledger) -> list[WriteAcknowledged]:
    """Return the writes that must still exist: not lost earlier, and none after an uninstall."""
    data = ledger.data
    writes = () if data.has_consent("uninstall") else ledger.acknowledged.values()
    return [write for write in writes if not data.was_lost_in_recovery(write)]


def _report_avoidable_loss(
    ledger: Ledger,
    prefix: str,
    lost: list[WriteAcknowledged],
    copies: Iterable[Copy],
    is_avoidable: Callable[[Copy, WriteAcknowledged], bool],
) -> Iterator[str]:
    """Report the data directory or backup that could have saved most `lost` writes, if any."""
    keys_per_copy = [
        (
            [write.key for write in lost if write.key in copy.keys and is_avoidable(copy, write)],
            copy,
        )
        for copy in copies
    ]
    keys, copy = max(keys_per_copy, key=lambda pair: len(pair[0]), default=([], None))
    if not keys or copy is None:
        return
    if copy.destroyed:
        state = "which the product destroyed"
    elif copy.reachable:
        state = "which was reachable"
    else:
        state = f"unreachable for only {copy.unreachable_for:.0f} s"
    yield f"{prefix} {_describe_lost_writes(ledger, keys)}; they were in {copy.name}, {state}"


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
    """Check that no revision is issued twice, and that a new cluster starts above earlier ones.

    This applies only if the restore tool can raise revisions.
    """
    restorer = ledger.settings.artifacts.restorer
    data = ledger.data
    if restorer is None or not restorer.bumps:
        return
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


def _describe_lost_writes(ledger: Ledger, keys: list[str]) -> str:
    return f"{len(keys)} of {len(ledger.acknowledged)} acknowledged writes ({format_keys(keys)})"


def format_keys(keys: Sequence[str]) -> str:
    """Return the first few keys and the number of the others, for a message."""
    more = f" and {len(keys) - MAX_KEYS_SHOWN} more" if len(keys) > MAX_KEYS_SHOWN else ""
    return ", ".join(keys[:MAX_KEYS_SHOWN]) + more
