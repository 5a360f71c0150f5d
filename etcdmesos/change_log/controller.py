"""The conditions and actions of the follower's chart, `statecharts/follower.yaml`.

The newest backup and its log must restore every write, and a gap must never go unnoticed.  So the
follower stores each revision within the configured interval, and requests a new backup whenever the
log cannot continue.  The base is the backup whose folder receives the segments.  The tail is the
part of the log in the scheduler's memory.
"""

from functools import cache
from typing import Any

from etcdmesos.backups.history import merge_extents
from etcdmesos.change_log.model import (
    SEGMENT_BYTES,
    ChangesMissed,
    ChangesRead,
    DiscardChanges,
    Follower,
    FollowerEvent,
    LogOpened,
    OpenLog,
    ReadChanges,
    ReadingFailed,
    RequestBackup,
    SegmentStored,
    StoreSegment,
    TailState,
)
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import StepContext, event_of, with_fields
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import read

Context = StepContext[Follower]

READ_INTERVAL_SECONDS = 1.0
"""The follower asks this often how far the watch has got."""
STORE_DELAY_SHARE = 0.6
"""A revision waits for this share of the interval.  The rest is for noticing and uploading it."""
STORE_RETRY_SECONDS = 2.0
"""A failed request to the backup target is repeated this long after it was sent."""
IDLE_SEGMENT_SECONDS = 600.0
"""Seconds between the empty segments that say that nothing was written."""
MAX_BACKLOG_REVISIONS = 10_000
"""A watch catches up on at most this many revisions, as etcd's work grows with their square."""
MAX_SEGMENTS_PER_BACKUP = 2000
"""The most segments per backup.  This limits the size of a listing and the time to restore."""
MIN_REQUEST_DELAY_SECONDS, MAX_REQUEST_DELAY_SECONDS = 5.0, 300.0
"""The delay between requests for a backup doubles within these bounds while requests recur."""


def new_backup_reason(follower: Follower, *, closing: bool = False) -> str:
    """Return why the change log needs a new backup to continue from, or "" if it does not.

    `follower` is the state of the log's writer.  With `closing`, answer as if writes had been
    stopped for a move to another data centre.  Then the backup's etcd users must be known, and the
    length of the log does not matter.
    """
    tail = follower.tail  # the part of the log in memory
    backup = follower.base  # the backup that the log continues
    if tail is None or backup is None:
        return ""
    if follower.needs_new_base:
        return "a part of it is suspect"
    if tail.stored > follower.restorable_revision:  # the next segment would begin after a gap
        return f"the revisions after {follower.restorable_revision} could not be stored"
    # The log has only keys, so a change of etcd's users can be restored only from a new backup.
    base_users = follower.base_users  # from the manifest, or else the first that were read
    users = tail.users
    if base_users is not None and users is not None and users.differs_from(base_users):
        return "users or roles have changed"
    closing = closing or bool(follower.cluster.closed_revision)
    # Users are None until they are first read, and not `is_known` if etcd did not reveal them.
    users_became_known = (
        base_users is not None and users is not None and users.is_known and not base_users.is_known
    )
    manifest_lacks_users = backup.users is None
    if users_became_known or (closing and manifest_lacks_users):
        return "the users in the last backup are not known"
    if follower.segments >= MAX_SEGMENTS_PER_BACKUP and not closing:
        return "the log is too long"
    return ""


def is_marked_closed(follower: Follower, revision: int) -> bool:
    """Return whether the stored log is complete, and says that writes stopped at `revision`.

    `follower` is the state of the log's writer.  A cluster is closed to writes before it moves to
    another data centre.  The newest backup and its log then restore it exactly, with its users.
    """
    stored_segments = follower.gapless_extent
    tail = follower.tail
    follows_newest_backup = follower.base == follower.cluster.newest_backup
    if stored_segments is None or tail is None or not follows_newest_backup:
        return False
    # `closed_mark_stored` is None while it is unknown whether the target has the mark.
    mark_stored = (
        follower.closed_mark_stored is True
        and stored_segments.closed
        and stored_segments.last == revision
    )
    # Each read of the watch also reads etcd's users, and notes the revision at which writes ended.
    users_read_after_closing = follower.read_closed_at == revision
    # A stored mark may no longer be valid: the cluster may have reopened, or its users changed.
    return mark_stored and users_read_after_closing and _should_mark_closed(follower, tail)


def require_fresh_users_read(follower: Follower) -> Follower:
    """Forget the reads of etcd's users since writes were stopped for a move, to force a new one.

    Users can still change while writes are stopped, so an earlier read may be out of date.
    """
    # These fields are for the read in progress and the last successful read.  0 says that the read
    # began before writes were stopped, so the users that it found are not final.
    return with_fields(follower, {"reading_closed_at": 0, "read_closed_at": 0})


def closed_mark_removed(follower: Follower) -> bool:
    """Return whether the stored log no longer says that the cluster is closed to writes.

    That mark is set for a move to another data centre.  The result is False while an upload with
    the mark may still arrive at the target.
    """
    cluster = follower.cluster
    follows_newest_backup = follower.base is not None and follower.base == cluster.newest_backup
    still_closed = bool(cluster.closed_revision)
    if not follows_newest_backup or still_closed:
        return False
    # `closed_mark_stored` is None while it is unknown whether the target has the mark.
    stored_ranges = follower.runs
    return (
        follower.closed_mark_stored is False
        and bool(stored_ranges)
        and not stored_ranges[-1].closed
    )


def _should_mark_closed(model: Follower, tail: TailState) -> bool:
    """Return whether the next segment must say that the cluster is closed to writes for a move.

    The revisions in memory (`tail`) must end at the cluster's last revision, and its users and
    lease TTLs must have been read.  A mark that an earlier scheduler stored is kept, even if no
    member answers this scheduler.
    """
    final_revision = model.cluster.closed_revision  # 0 if the cluster is open
    if not final_revision or tail.last != final_revision:
        return False
    if new_backup_reason(model):
        return False  # the mark promises an exact restore, which needs that new backup first
    final_revision_at_last_read = model.read_closed_at
    read_after_closing = final_revision_at_last_read == final_revision
    stored_segments = model.gapless_extent  # those that continue the backup without a gap
    already_marked = stored_segments is not None and stored_segments.closed
    return (read_after_closing and not tail.awaits_ttls) or already_marked


# Conditions


def cluster_known(context: Context) -> bool:
    """Return whether the scheduler has a cluster to follow."""
    return bool(context.model.cluster.cluster_id)


def turned_off(context: Context) -> bool:
    """Return whether the operator has turned the change log off."""
    return not context.model.cluster.interval


def cluster_replaced(context: Context) -> bool:
    """Return whether a reseed or restore has replaced the cluster that is being followed."""
    return context.model.cluster.cluster_id != context.model.cluster_id


def former_log_finished(context: Context) -> bool:
    """Return whether the former cluster's remaining revisions are stored, or cannot be stored."""
    model = context.model
    if model.under_way(StoreSegment):
        return False
    has_no_backup = model.base is None
    return has_no_backup or bool(model.store_failure) or not _has_unstored_changes(model)


def tail_is_suspect(context: Context) -> bool:
    """Return whether the revisions in memory may be from a corrupt member.

    The scheduler lists the suspect ranges of the log.  Memory must be emptied once for each range.
    """
    new_suspect_ranges = set(context.model.cluster.suspect) - set(context.model.discarded)
    return bool(new_suspect_ranges)


def tail_discarded(context: Context) -> bool:
    """Return whether the revisions in memory are dropped, and none is being sent to the target."""
    return context.model.tail_dropped and not context.model.under_way(OpenLog, StoreSegment)


def has_newer_backup(context: Context) -> bool:
    """Return whether new segments still go to the folder of a backup that is not the newest."""
    newest_backup = context.model.cluster.newest_backup
    return newest_backup is not None and newest_backup != context.model.base


def backup_gone(context: Context) -> bool:
    """Return whether the target has lost the backup whose folder received the segments."""
    return context.model.base is None


def newest_folder_is_open(context: Context) -> bool:
    """Return whether the newest backup's folder is open for segments."""
    return context.model.base is not None and not has_newer_backup(context)


def needs_backup(context: Context) -> bool:
    """Return whether the log needs a new backup, for any of the reasons in `new_backup_reason`.

    The result is False while a segment is being stored.  The watch may report its revisions as
    stored before the segment is added to the model, which would look like a gap in the log.
    """
    return bool(new_backup_reason(context.model)) and not context.model.under_way(StoreSegment)


def needs_no_backup(context: Context) -> bool:
    """Return whether the log can continue from its current backup."""
    return not new_backup_reason(context.model)


def is_about_former_cluster(context: Context) -> bool:
    """Return whether the event, or the command that it answers, is about a former cluster."""
    subject = getattr(context.event, "command", context.event)
    return getattr(subject, "cluster_id", "") != context.model.cluster_id


def _has_unstored_changes(model: Follower) -> bool:
    """Return whether revisions or TTLs in memory are waiting to be stored."""
    return model.tail is not None and model.tail.has_unstored_changes


# Actions that apply an event to the model


def start_following(context: Context) -> Context:
    """Reset the change log's writer (the follower), to log the scheduler's current cluster.

    The lists of stored segments are kept, unless a part of the log is suspect, which means that it
    may come from a corrupt member.  In that case the log also needs a new backup.
    """
    old = context.model
    suspect_ranges = old.cluster.suspect
    fresh = Follower(
        phase=old.phase,
        commands_asked=old.commands_asked,
        cluster=old.cluster,
        cluster_id=old.cluster.cluster_id,
        older={} if suspect_ranges else old.logs,  # the stored segments, by backup name
        discarded=suspect_ranges,  # none of their revisions is in memory any more
        needs_new_base=bool(suspect_ranges),
        complete_at=context.now,  # the log's lag is measured from this time
    )
    return context.update(**vars(fresh))


def handle_changes_read(context: Context) -> Context:
    """Record how far the watch has got, and clear any earlier read failure."""
    context = _with_tail(context, event_of(context, ChangesRead).tail)
    # Once the cluster is closed to writes, only a read that began afterwards has its final users.
    # So each read carries the revision at which the cluster was closed, or 0.  Pass that on from
    # the read in progress (`reading_closed_at`) to the last successful one (`read_closed_at`).
    closed_revision_at_start = context.model.reading_closed_at
    return context.update(
        read_at=context.now,
        history_compacted=False,
        read_failure="",
        read_closed_at=closed_revision_at_start,
    )


def handle_changes_discarded(context: Context) -> Context:
    """Record that no revisions are left in memory."""
    return context.update(tail_dropped=True, tail=None)


def handle_changes_missed(context: Context) -> Context:
    """Record that the member has compacted the next revision, so the watch must skip ahead."""
    context = _with_tail(context, event_of(context, ChangesMissed).tail)
    return context.update(read_at=context.now, history_compacted=True)


def handle_read_failure(context: Context) -> Context:
    """Record why the changes could not be read."""
    event = context.event
    if isinstance(event, ReadingFailed):
        context = _with_tail(context, event.tail)
    return context.update(read_at=context.now, read_failure=getattr(event, "reason", ""))


def _with_tail(context: Context, tail: TailState) -> Context:
    """Record which revisions are in memory (`tail`), and since when some have awaited upload.

    If the backup target has all of them, also record that the log is complete as of now.
    """
    model = context.model
    unstored_since = context.now if model.unstored_since is None else model.unstored_since
    context = context.update(
        tail=tail,
        unstored_since=unstored_since if tail.has_unstored_changes else None,
        # If the backup's manifest lacks etcd's users, assume the first ones that the watch reports.
        base_users=model.base_users or tail.users,
    )
    everything_stored = model.base is not None and tail.last <= model.restorable_revision
    if everything_stored and tail.until > model.complete_until:
        return context.update(complete_at=context.now, complete_until=tail.until)
    return context


def handle_log_opened(context: Context) -> Context:
    """Switch to the log folder that was just opened, and note which revisions it already has.

    Each backup has its own folder of log segments.  New segments go to that of `model.base`.
    """
    event = event_of(context, LogOpened)
    model = context.model
    assert isinstance(context.ended, OpenLog)
    backup = context.ended.base
    ranges_by_backup = {**model.logs, **event.logs}
    stored_ranges = ranges_by_backup.pop(backup.name, ())
    watched_users = model.tail.users if model.tail is not None else None
    # After a part of the log is discarded as corrupt, a new backup is needed.  The first folder
    # that is opened then may be an old backup's, so only the second one clears that need.
    is_first_folder = model.base is None
    still_needs_backup = model.needs_new_base and is_first_folder
    return context.update(
        base=backup,
        runs=stored_ranges,
        older=ranges_by_backup,  # the stored ranges of all other backups
        segments=event.segments,
        base_users=backup.users or watched_users,
        refill_tried=False,  # allow another attempt to read missing revisions from etcd
        needs_new_base=still_needs_backup,
        store_failure="",
    )


def handle_segment_stored(context: Context) -> Context:
    """Add the stored segment to the known ones, and record how far the log is complete."""
    event = event_of(context, SegmentStored)
    model = context.model
    stored_ranges = merge_extents((*model.runs, event.extent))
    in_memory = event.tail  # the revisions that the watch has read
    context = context.update(
        runs=stored_ranges,
        segments=model.segments + 1,
        store_failure="",
        # Any remaining changes count from this upload's start.  If none, `_with_tail` clears it.
        unstored_since=model.store_requested_at,
        stored_users=in_memory.users,
        stored_until=event.extent.until,
        closed_mark_stored=event.extent.closed,
    )
    # A restore stops at the first gap, so check whether it now reaches the new segment's end.
    no_gap_before_segment = event.extent.last <= context.model.restorable_revision
    has_backlog = in_memory.unstored_bytes >= SEGMENT_BYTES
    if no_gap_before_segment and not has_backlog:
        context = context.update(
            complete_at=model.store_requested_at,  # when the log was last known to be complete
            complete_until=event.extent.until,  # the Unix time up to which it can be restored
        )
    return _with_tail(context, in_memory)


def handle_store_failure(context: Context) -> Context:
    """Record why the backup target failed to open the log or to store a segment."""
    return context.update(store_failure=getattr(context.event, "reason", ""))


# Actions that send commands


def read_changes(context: Context) -> Context:
    """Keep a watch on the member that the scheduler has chosen, and poll how far it has got.

    The watch restarts at the end of the stored log to fill a gap, or at the member's newest
    revision if it cannot continue.
    """
    model = context.model
    member = model.cluster.member
    if member is None or model.under_way(ReadChanges):
        return context
    if context.now < model.read_at + READ_INTERVAL_SECONDS:
        return context.wake_by(model.read_at + READ_INTERVAL_SECONDS)
    restart_at = _restart_revision(model, member.revision)
    refill = _should_refill_gap(model, member.revision)
    if refill and model.under_way(StoreSegment):
        return context  # that segment may move the end of the stored log
    command = ReadChanges(
        cluster_id=model.cluster_id,
        client_url=member.client_url,
        outside=member.outside,
        restart_at=model.restorable_revision if refill else restart_at,
    )
    context = _note_watched_member(context, member.name, member.revision)
    return context.update(
        reading_closed_at=model.cluster.closed_revision, refill_tried=model.refill_tried or refill
    ).ask(command)


def _note_watched_member(context: Context, name: str, member_revision: int) -> Context:
    """Remember which revisions may come from the member `name`, in case it proves to be corrupt."""
    model = context.model
    in_memory = model.tail  # the revisions that the watch has read; None before its first read
    if in_memory is None:
        context = context.update(first_watched_revision=member_revision)
    # The watch may be ahead of the revision that the member last reported.
    last_watched_revision = max(member_revision, in_memory.last if in_memory else 0)
    return context.update(sources={**model.sources, name: last_watched_revision})


def _restart_revision(model: Follower, member_revision: int) -> int:
    """Return the revision at which the watch must restart, or 0 if it can continue.

    It restarts at the member's newest revision if there is no watch yet, if it is too far behind,
    or if the next revision has been compacted.
    """
    if model.tail is None:
        return member_revision
    backlog = member_revision - model.tail.last
    next_revision_compacted = model.history_compacted and backlog > 0
    too_far_behind = backlog > MAX_BACKLOG_REVISIONS
    return member_revision if too_far_behind or next_revision_compacted else 0


def _should_refill_gap(model: Follower, member_revision: int) -> bool:
    """Return whether to restart the watch at the end of the stored log, to fill a gap.

    Such a gap is normal after a failover.  A restart drops the revisions in memory, which a reseed
    may need.  So it requires that the cluster serves, or that no revisions are in memory.
    """
    tail = model.tail
    if model.base is None or tail is None:
        return False
    # Memory has the revisions above `tail.after`, up to `tail.last`.  The next segment begins after
    # `tail.stored`, but the stored log may end earlier.
    has_gap = tail.stored > model.restorable_revision
    if not has_gap:
        return False
    memory_is_empty = tail.after == tail.last
    safe_to_restart = model.cluster.serving or memory_is_empty
    history_compacted = model.history_compacted
    worth_trying = not (model.store_failure or history_compacted or model.refill_tried)
    can_catch_up = member_revision - model.restorable_revision <= MAX_BACKLOG_REVISIONS
    return safe_to_restart and worth_trying and can_catch_up


def _watch_is_restarting(model: Follower) -> bool:
    """Return whether the watch is about to restart, which replaces the revisions in memory."""
    member = model.cluster.member
    pending_read = model.under_way(ReadChanges)
    restart_sent = pending_read is not None and bool(pending_read.restart_at)
    # To fill a gap in the log, the next read restarts the watch at an earlier revision.
    return restart_sent or (member is not None and _should_refill_gap(model, member.revision))


def discard_changes(context: Context) -> Context:
    """Drop the revisions in memory, without waiting for the target."""
    model = context.model
    already_dropped = model.tail_dropped
    if already_dropped or model.under_way(ReadChanges):
        return context
    return context.ask(DiscardChanges(cluster_id=model.cluster_id))


def open_log(context: Context) -> Context:
    """Open the folder of the newest backup for segments.  After a failure, wait before retrying."""
    model = context.model
    cluster = model.cluster
    if cluster.newest_backup is None or model.under_way(OpenLog, StoreSegment):
        return context
    due_at = model.store_requested_at + STORE_RETRY_SECONDS
    if model.store_failure and context.now < due_at:
        return context.wake_by(due_at)
    command = OpenLog(
        cluster_id=model.cluster_id,
        base=cluster.newest_backup,
        previous=cluster.previous_backup,
        # The log of an encrypted backup is never stored in plaintext.
        public_keys=cluster.public_keys or cluster.newest_backup.public_keys,
    )
    return context.update(store_requested_at=context.now).ask(command)


def store_segment(context: Context) -> Context:
    """Store the next segment if it is due, or else set a timer for when it will be."""
    model = context.model
    tail = model.tail  # the part of the log in memory
    backup = model.base  # the backup whose folder receives the segments
    if tail is None or backup is None or model.under_way(OpenLog, StoreSegment):
        return context
    # A restart of the watch replaces the revisions in memory, so wait for it.  In the phase
    # "finishing", a reseed or restore has replaced the cluster, and its watch never restarts.
    if model.phase != "finishing" and _watch_is_restarting(model):
        return context
    # Before a cluster moves to another data centre, a segment marks it as closed to writes.
    closed = _should_mark_closed(model, tail)
    due_at = _segment_due_at(model, tail, closed, context.now)
    if due_at is None:
        return context
    if model.store_failure:
        due_at = max(due_at, model.store_requested_at + STORE_RETRY_SECONDS)
    if context.now < due_at:
        return context.wake_by(due_at)
    command = StoreSegment(cluster_id=model.cluster_id, backup=backup.name, closed=closed)
    # A failed upload may still arrive, so a changed mark is unknown (None) until one succeeds.
    mark_may_change = model.closed_mark_stored != closed
    mark_during_upload = None if mark_may_change else closed
    return context.update(
        store_requested_at=context.now, closed_mark_stored=mark_during_upload
    ).ask(command)


def _segment_due_at(model: Follower, tail: TailState, closed: bool, now: float) -> float | None:
    """Return when the next log segment is due, or None if there is nothing to store.

    `tail` describes the revisions in memory.  `closed` says whether the segment would mark the
    cluster as closed to writes, for a move to another data centre.
    """
    stored_ranges = model.runs
    catching_up = tail.last < max(model.sources.values(), default=0)
    stored_as_closed = bool(stored_ranges) and stored_ranges[-1].closed
    if catching_up and not tail.has_unstored_changes and not stored_as_closed:
        # An empty segment would wrongly say that the cluster is still at this old revision.
        return None
    if _has_unstored_metadata(model, tail, closed):
        return now
    if model.unstored_since is not None:
        urgent = _watch_is_down(model) or tail.unstored_bytes >= SEGMENT_BYTES
        return now if urgent else model.unstored_since + STORE_DELAY_SHARE * model.cluster.interval
    if closed:
        return None
    return now if _idle_segment_is_due(model, tail) else None


def _has_unstored_metadata(model: Follower, tail: TailState, closed: bool) -> bool:
    """Return whether the stored log lacks a change of etcd's users, the clock or the closed mark.

    `tail` is the part of the log in memory.  `closed` says whether the log should mark the cluster
    as closed to writes.  An empty log lacks all of these.
    """
    stored_ranges = model.runs
    clock_jumped = tail.unstored_step
    if not stored_ranges or tail.users != model.stored_users or clock_jumped:
        return True
    newest_stored = stored_ranges[-1]
    watch_caught_up = tail.last >= newest_stored.last
    last_uploaded_mark = model.closed_mark_stored  # None if unknown, as after a failed upload
    mark_is_correct = newest_stored.closed == closed and last_uploaded_mark == closed
    return watch_caught_up and not mark_is_correct


def _watch_is_down(model: Follower) -> bool:
    """Return whether the watch has no member, has failed, or its cluster has been replaced."""
    return model.cluster.member is None or bool(model.read_failure) or model.phase == "finishing"


def _idle_segment_is_due(model: Follower, tail: TailState) -> bool:
    """Return whether to store an empty segment, to extend an idle cluster's restorable period."""
    stored_ranges = model.runs
    # `model.stored_until` is 0 until this scheduler has stored a segment itself.
    stored_until = model.stored_until or stored_ranges[-1].until
    known_idle_until = tail.until  # when the watch last confirmed the cluster's revision
    # Without a watch that time stops advancing, so the usual, long limit might never be reached.
    max_idle_seconds = model.cluster.interval if _watch_is_down(model) else IDLE_SEGMENT_SECONDS
    return known_idle_until - stored_until >= max_idle_seconds


def request_backup(context: Context) -> Context:
    """Request a backup from which the log can continue, with a growing delay between requests.

    Nothing is requested while a backup is in progress, while the backup target is failing, or while
    a restarted watch may still deliver the revisions that the log lacks.  The cluster must also
    serve, because until then no watch has tried to read them.
    """
    model = context.model
    cluster_serves = model.cluster.member is not None and model.cluster.serving
    if not cluster_serves or model.cluster.backing_up:
        return context
    if model.store_failure or _watch_is_restarting(model):
        return context
    # Start again with the shortest delay once no backup has been requested for a long time.
    requested_recently = context.now < model.requested_at + 2 * MAX_REQUEST_DELAY_SECONDS
    requests = model.requests if requested_recently else 0
    due_at = model.requested_at + _backup_request_delay(model, requests)
    if context.now < due_at:
        return context.wake_by(due_at)
    return context.update(requests=requests + 1, requested_at=context.now).ask(RequestBackup())


def _backup_request_delay(model: Follower, requests: int) -> float:
    """Return the seconds to wait before requesting another backup, after `requests` recent ones.

    The delay does not grow while writes are stopped for a move, because clients are waiting.
    """
    writes_stopped = bool(model.cluster.closed_revision)
    max_delay = MIN_REQUEST_DELAY_SECONDS if writes_stopped else MAX_REQUEST_DELAY_SECONDS
    return exponential_backoff(MIN_REQUEST_DELAY_SECONDS, max_delay, requests)


@cache
def controller() -> Controller[Context, Follower, Any]:
    """Return the change log's statechart, bound to the conditions and actions in this module."""
    events = FollowerEvent.__subclasses__()
    return Controller(read("follower"), functions=globals(), events=events)
