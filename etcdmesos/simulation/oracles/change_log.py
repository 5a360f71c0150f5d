"""Oracles on the change log.

They compare the acknowledged writes, the clusters' commits and the target's contents, which
`log_watch.py` supplies.
"""

from collections.abc import Iterator

from etcdmesos.simulation.facts import (
    BackupCompleted,
    LogAtRest,
    SegmentArrived,
    SegmentsRemoved,
    SnapshotBuilt,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.data import format_keys
from etcdmesos.simulation.oracles.restore_ledger import is_regular_backup

MAX_DELIVERY_SECONDS = 4.0
"""Seconds that a write may take from its acknowledgement to the scheduler."""
ROUNDING_SECONDS = 0.002
"""Segments keep times to the millisecond."""
STORED_WITHIN_INTERVALS = 3.0
"""A write must be at the target after this many intervals of the change log."""
IDLE_SEGMENTS, IDLE_SECONDS = 3, 300.0
"""This many empty segments within this many seconds are a violation."""
BACKUPS_IN_A_ROW = 4
"""This many backups within one backup interval are a violation."""


@oracle(Invariant.CHANGE_LOG, SegmentArrived)
def segments_hold_the_history(_ledger: Ledger, fact: SegmentArrived) -> Iterator[str]:
    """Check that a stored change log segment holds exactly what its cluster committed at those
    revisions, and continues a backup of the same cluster."""
    if fact.backup_cluster not in ("", fact.cluster):
        yield (
            f"a segment of cluster {fact.cluster} follows {fact.backup}, a backup of"
            " another cluster"
        )
    for revision, key in fact.written.items():
        if (committed := fact.committed.get(revision, "nothing")) != key:
            yield (
                f"a segment has {key} at revision {revision}, "
                f"where the cluster committed {committed}"
            )


@oracle(Invariant.CHANGE_LOG, SnapshotBuilt)
def moments_are_exact(ledger: Ledger, fact: SnapshotBuilt) -> Iterator[str]:
    """Check that a point-in-time restore has exactly the writes up to its revision.

    It must also reach the revision or time that was requested.  The keys are not compared for a
    cluster from before the simulation, whose commits are unknown.
    """
    if fact.committed_keys and fact.keys != fact.committed_keys:
        keys = format_keys(sorted(fact.keys ^ fact.committed_keys))
        yield f"the snapshot of revision {fact.revision} differs from the cluster in {keys}"
    if fact.asked_revision not in (0, fact.revision):
        yield f"revision {fact.asked_revision} was requested, but {fact.revision} is restored"
    if fact.asked_time is not None:
        yield from _check_restore_time(ledger, fact, fact.asked_time)


def _check_restore_time(ledger: Ledger, fact: SnapshotBuilt, requested: float) -> Iterator[str]:
    """Report a snapshot's writes from after the `requested` time, and earlier ones it lacks.

    It needs each write that the scheduler's etcd watch had delivered by then.  It also needs each
    that was acknowledged well before the `stated` time, which the restore claims to have reached.
    """
    stated = fact.stated_time
    later = sorted(key for key, at in fact.sent_at.items() if at > requested + ROUNDING_SECONDS)
    if later:
        yield f"the restore to {requested:.3f} has {format_keys(later)}, written after that time"
    for write in ledger.acknowledged.values():
        if write.cluster != fact.cluster or write.key in fact.keys:
            continue
        lacks = f"lacks {write.key}, acknowledged at {write.at:.3f}"
        well_before_stated = stated is not None and write.at < stated - MAX_DELIVERY_SECONDS
        # A write is excused if it was late in reaching the member that the scheduler watches.
        if well_before_stated and write.key not in fact.late_keys:
            yield f"the snapshot's stated time is {stated:.3f}, but it {lacks}"
        if fact.delivered_at.get(write.key, requested) < requested - ROUNDING_SECONDS:
            yield f"the restore to {requested:.3f} {lacks}, which the scheduler had by then"


@oracle(Invariant.CHANGE_LOG, SnapshotBuilt)
def restores_reach_the_end_of_the_log(_ledger: Ledger, fact: SnapshotBuilt) -> Iterator[str]:
    """Check that a restore of the newest backup also has every write in the undamaged change log
    segments that follow that backup."""
    if lost := [key for key in fact.logged.values() if key not in fact.keys]:
        keys = format_keys(lost)
        yield f"{fact.backup} is restored up to {fact.revision}, but its log has {keys}"


@oracle(Invariant.CHANGE_LOG, SnapshotBuilt)
def closed_logs_are_complete(ledger: Ledger, fact: SnapshotBuilt) -> Iterator[str]:
    """Check that no acknowledged write is lost in restoring a cluster that was made read-only for a
    move ("closed"), unless the operator has forced writes back on."""
    if not fact.closed or ledger.log.forced_open:
        return
    acknowledged = (
        write.key for write in ledger.acknowledged.values() if write.cluster == fact.cluster
    )
    if lost := [key for key in acknowledged if key not in fact.keys]:
        keys = format_keys(lost)
        yield f"the cluster is marked as closed at {fact.revision}, but acknowledged {keys}"


@oracle(Invariant.CHANGE_LOG, SegmentsRemoved)
def needed_segments_stay(_ledger: Ledger, fact: SegmentsRemoved) -> Iterator[str]:
    """Check that no change log segment is deleted that a restore of the newest backup needs."""
    if fact.lost:
        keys = format_keys(fact.lost)
        yield f"{fact.folder} is deleted, but the newest backup needs it for {keys}"


@oracle(Invariant.CHANGE_LOG, LogAtRest)
def the_log_has_no_silent_hole(ledger: Ledger, fact: LogAtRest) -> Iterator[str]:
    """Check that, at the end of a run, the newest backup plus the change log can restore the
    cluster's etcd users and all acknowledged writes that it still has."""
    if problem := unrestorable_problem(ledger, fact):
        yield problem


def unrestorable_problem(ledger: Ledger, fact: LogAtRest) -> str:
    """Describe the writes or users that should be restorable by now but are not, or return ""."""
    cutoff = max(
        fact.healed_at, fact.now - STORED_WITHIN_INTERVALS * ledger.settings.change_log_interval
    )
    expected = (write.key for write in ledger.acknowledged.values() if write.at < cutoff)
    if lost := [key for key in expected if key in fact.served and key not in fact.restorable]:
        return f"the target cannot restore {format_keys(lost)}"
    return "" if fact.has_users else "the newest backup lacks the cluster's users"


@oracle(Invariant.CHANGE_LOG, SegmentArrived)
def idle_clusters_store_little(ledger: Ledger, fact: SegmentArrived) -> Iterator[str]:
    """Check that the scheduler seldom stores an empty change log segment in a fault-free period."""
    # `calm_since` is the last disturbance, which would excuse extra segments.
    since = max(fact.calm_since, fact.now - IDLE_SECONDS)
    earlier = [at for at in ledger.log.empty_segment_times.get(fact.backup, ()) if at > since]
    if not fact.written and len(earlier) + 1 >= IDLE_SEGMENTS:
        yield f"{len(earlier) + 1} empty segments are stored within {fact.now - earlier[0]:.0f} s"


@oracle(Invariant.CHANGE_LOG, BackupCompleted)
def backups_are_not_endless(ledger: Ledger, fact: BackupCompleted) -> Iterator[str]:
    """Check that the change log does not trigger backup after backup in a fault-free period."""
    settings = ledger.settings.backups
    if settings is None or not settings.change_log_interval or not is_regular_backup(fact.manifest):
        return
    since = max(fact.calm_since, fact.now - settings.interval)
    earlier = [at for at in ledger.log.backup_times if at > since]
    if len(earlier) + 1 >= BACKUPS_IN_A_ROW:
        yield f"{len(earlier) + 1} backups are taken within {fact.now - earlier[0]:.0f} s"
