"""Oracles on the change log, judged by ground truth: what clients were told, what the clusters
committed, and what the target holds.  `log_watch.py` supplies the facts."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.simulation.facts import (
    BackupCounts,
    LogAtRest,
    MomentBuilt,
    SegmentArrived,
    SegmentsRemoved,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.data import named
from etcdmesos.simulation.oracles.restore_books import is_regular

WELL_BEFORE = 4.0
"""Seconds that a write may take from its acknowledgement to the scheduler."""
ROUNDED = 0.002
"""Segments keep times to the millisecond."""
STORED_WITHIN = 3.0
"""Intervals of the change log."""
IDLE_SEGMENTS, IDLE_SECONDS = 3, 300.0
"""So many empty segments within so many seconds are too many."""
BACKUPS_IN_A_ROW = 4
"""So many backups within one interval are too many."""


@oracle(Invariant.CHANGE_LOG, SegmentArrived)
def segments_hold_the_history(_books: Books, fact: SegmentArrived) -> Iterator[str]:
    """A stored segment holds exactly what its cluster committed at those revisions, and is beside a
    backup of that cluster."""
    if fact.backup_cluster not in ("", fact.cluster):
        yield (
            f"a segment of cluster {fact.cluster} follows {fact.backup}, a backup of"
            " another cluster"
        )
    for revision, key in fact.written.items():
        if (true := fact.committed.get(revision, "nothing")) != key:
            yield f"a segment has {key} at revision {revision}, where the cluster committed {true}"


@oracle(Invariant.CHANGE_LOG, MomentBuilt)
def moments_are_exact(books: Books, fact: MomentBuilt) -> Iterator[str]:
    """A restored moment has exactly the writes up to its revision.  It has none that was begun
    after the requested time, and all that were acknowledged well before the time that the restore
    states.  That may be earlier than requested only for writes that no watch had delivered.  The
    stated time cannot account for a watched member that lags."""
    if wrong := sorted(fact.keys ^ fact.committed) if fact.committed else []:
        yield f"the snapshot of revision {fact.revision} differs from the cluster in {named(wrong)}"
    if fact.asked_revision not in (0, fact.revision):
        yield f"revision {fact.asked_revision} was requested, but {fact.revision} is restored"
    asked, stated = fact.asked_time, fact.stated_time
    if asked is None:
        return
    if later := sorted(key for key, at in fact.begun_at.items() if at > asked + ROUNDED):
        yield f"the restore to {asked:.3f} has {named(later)}, written after that time"
    writes = books.acknowledged.values()
    for write in (one for one in writes if one.cluster == fact.cluster):
        if write.key in fact.keys:
            continue
        lacks = f"lacks {write.key}, acknowledged at {write.at:.3f}"
        if stated is not None and write.at < stated - WELL_BEFORE and write.key not in fact.late:
            yield f"the snapshot's stated time is {stated:.3f}, but it {lacks}"
        if fact.delivered_at.get(write.key, asked) < asked - ROUNDED:
            yield f"the restore to {asked:.3f} {lacks}, which the scheduler had by then"


@oracle(Invariant.CHANGE_LOG, MomentBuilt)
def restores_reach_the_end_of_the_log(_books: Books, fact: MomentBuilt) -> Iterator[str]:
    """A restore of the newest backup has every write in the undamaged segments that continue it."""
    if lost := [key for key in fact.logged.values() if key not in fact.keys]:
        yield f"{fact.backup} is restored up to {fact.revision}, but its log has {named(lost)}"


@oracle(Invariant.CHANGE_LOG, MomentBuilt)
def closed_logs_are_complete(books: Books, fact: MomentBuilt) -> Iterator[str]:
    """A restore that says that the cluster was closed has every write that the cluster has
    acknowledged, unless the operator has reopened it by force."""
    if not fact.closed or books.log.forced_open:
        return
    ours = (one.key for one in books.acknowledged.values() if one.cluster == fact.cluster)
    if lost := [key for key in ours if key not in fact.keys]:
        yield f"the cluster is marked as closed at {fact.revision}, but acknowledged {named(lost)}"


@oracle(Invariant.CHANGE_LOG, SegmentsRemoved)
def needed_segments_stay(_books: Books, fact: SegmentsRemoved) -> Iterator[str]:
    """No segment is deleted that the newest backup needs to reach the end of the log."""
    if fact.lost:
        yield f"{fact.folder} is deleted, but the newest backup needs it for {named(fact.lost)}"


@oracle(Invariant.CHANGE_LOG, LogAtRest)
def the_log_has_no_silent_hole(books: Books, fact: LogAtRest) -> Iterator[str]:
    """Once faults stop, the newest backup and its log come to restore every acknowledged write that
    the cluster has, and its users."""
    if problem := unstored(books, fact):
        yield problem


def unstored(books: Books, fact: LogAtRest) -> str:
    """What cannot be restored although it is old enough; "" if all can."""
    due = max(fact.healed_at, fact.now - STORED_WITHIN * books.settings.change_log_interval)
    owed = (one.key for one in books.acknowledged.values() if one.at < due)
    if lost := [key for key in owed if key in fact.served and key not in fact.restorable]:
        return f"the target cannot restore {named(lost)}"
    return "" if fact.has_users else "the newest backup lacks the cluster's users"


@oracle(Invariant.CHANGE_LOG, SegmentArrived)
def idle_clusters_store_little(books: Books, fact: SegmentArrived) -> Iterator[str]:
    """Unless something disturbs the follower, it seldom stores a segment without a write."""
    since = max(fact.calm_since, fact.now - IDLE_SECONDS)
    earlier = [at for at in books.log.empty_at.get(fact.backup, ()) if at > since]
    if not fact.written and len(earlier) + 1 >= IDLE_SEGMENTS:
        yield f"{len(earlier) + 1} empty segments are stored within {fact.now - earlier[0]:.0f} s"


@oracle(Invariant.CHANGE_LOG, BackupCounts)
def backups_are_not_endless(books: Books, fact: BackupCounts) -> Iterator[str]:
    """Unless something disturbs the follower, it does not request one backup after the other."""
    settings = books.settings.backups
    if settings is None or not settings.change_log_interval or not is_regular(fact.manifest):
        return
    since = max(fact.calm_since, fact.now - settings.interval)
    earlier = [at for at in books.log.backed_up_at if at > since]
    if len(earlier) + 1 >= BACKUPS_IN_A_ROW:
        yield f"{len(earlier) + 1} backups are taken within {fact.now - earlier[0]:.0f} s"
