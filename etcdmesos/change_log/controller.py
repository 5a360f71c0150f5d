"""The conditions and actions of `statecharts/follower.yaml`."""

from __future__ import annotations

import math
from functools import cache
from typing import Any

from etcdmesos.backups.history import merged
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
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import StepContext, changed, event_of
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import read

Context = StepContext[Follower]

READ_EVERY = 1.0
STORE_AFTER = 0.6
"""The part of the interval that a revision waits; the rest is for noticing it and the upload."""
STORE_AGAIN = 2.0
IDLE_EVERY = 600.0
"""Seconds between the empty segments that say that nothing was written."""
BACKLOG = 10_000
"""The most revisions that a watch catches up on: etcd's work grows with their square."""
MOST_SEGMENTS = 2000
"""Per backup, which bounds a listing and the time to restore."""
REQUEST_FIRST, REQUEST_MOST = 5.0, 300.0
"""Seconds between requests for a backup; the wait doubles while there is always a new reason."""


def why_backup(follower: Follower, *, closing: bool = False) -> str:
    """Why the log needs a new backup, or "" if it does not."""
    tail = follower.tail
    if tail is None or follower.base is None:
        return ""
    if follower.needs_new_base:
        return "a part of it is suspect"
    if tail.stored > follower.end:
        return f"the revisions after {follower.end} could not be stored"
    saved, users = follower.base_users, tail.users
    if saved is not None and users is not None and users.differs_from(saved):
        return "users or roles have changed"
    closing = closing or bool(follower.situation.closed_at)
    now_known = saved is not None and users is not None and users.known and not saved.known
    if now_known or (closing and follower.base.users is None):
        return "the users in the last backup are not known"
    return "the log is too long" if follower.segments >= MOST_SEGMENTS and not closing else ""


def marked(follower: Follower, revision: int) -> bool:
    """Whether the newest backup and its log restore the cluster that was closed at `revision`, with
    its users, and say so."""
    run, tail = follower.run, follower.tail
    if run is None or tail is None or follower.base != follower.situation.base:
        return False
    stored = follower.marked is True and run.closed and run.last == revision
    return stored and follower.read_closed_at == revision and _closes(follower, tail)


def expire_reads(follower: Follower) -> Follower:
    """Only a read that begins from now on shows the closed cluster's users."""
    return changed(follower, {"reading_closed_at": 0, "read_closed_at": 0})


def unmarked(follower: Follower) -> bool:
    """Whether the newest segment at the target has no closed mark, and none is on its way."""
    base, situation = follower.base, follower.situation
    if base is None or base != situation.base or situation.closed_at:
        return False
    runs = follower.runs
    return follower.marked is False and bool(runs) and not runs[-1].closed


def _closes(model: Follower, tail: TailState) -> bool:
    """Whether the next segment is marked as closed.  The mark of an earlier scheduler stays, even
    if no member answers this one."""
    closed_at, run = model.situation.closed_at, model.run
    if not closed_at or tail.last != closed_at or why_backup(model):
        return False
    complete = model.read_closed_at == closed_at and not tail.awaits_ttls
    return complete or (run is not None and run.closed)


# Conditions


def cluster_known(context: Context) -> bool:
    """The scheduler has a cluster."""
    return bool(context.model.situation.cluster_id)


def other_cluster(context: Context) -> bool:
    """A reseed or restore has replaced the cluster."""
    return context.model.situation.cluster_id != context.model.cluster_id


def finished(context: Context) -> bool:
    """The old cluster's revisions are stored, or cannot be."""
    model = context.model
    hopeless = model.base is None or bool(model.store_failure)
    return not model.under_way(StoreSegment) and (hopeless or not _unstored(model))


def suspect(context: Context) -> bool:
    """The revisions in memory may be from a corrupt member."""
    return not set(context.model.situation.suspect) <= set(context.model.discarded)


def emptied(context: Context) -> bool:
    """The revisions in memory are gone, and none is on its way to the target."""
    return context.model.emptied and not context.model.under_way(OpenLog, StoreSegment)


def newer_backup(context: Context) -> bool:
    """There is another backup than the one whose folder is open."""
    model = context.model
    return model.situation.base not in (None, model.base)


def backup_gone(context: Context) -> bool:
    """The target has lost the backup whose folder was open."""
    return context.model.base is None


def opened(context: Context) -> bool:
    """The newest backup's folder is open."""
    return context.model.base is not None and not newer_backup(context)


def needs_backup(context: Context) -> bool:
    """The log has a gap or a suspect part, the users have changed, or the log is long.  False while
    a store is in progress: a read may report that segment first, which looks like a gap."""
    return bool(why_backup(context.model)) and not context.model.under_way(StoreSegment)


def needs_no_backup(context: Context) -> bool:
    """The log can go on from its backup."""
    return not why_backup(context.model)


def stale(context: Context) -> bool:
    """The event is about a former cluster."""
    about = getattr(context.event, "command", context.event)
    return getattr(about, "cluster_id", "") != context.model.cluster_id


def _unstored(model: Follower) -> bool:
    return model.tail is not None and model.tail.unstored


# What is heard


def begin(context: Context) -> Context:
    """Follow the scheduler's cluster, with nothing but the old logs from the one before."""
    old = context.model
    fresh = Follower(
        phase=old.phase,
        commands_asked=old.commands_asked,
        situation=old.situation,
        cluster_id=old.situation.cluster_id,
        older={} if old.situation.suspect else old.logs,
        discarded=old.situation.suspect,
        needs_new_base=bool(old.situation.suspect),
        complete_at=context.now,
    )
    return context.update(**vars(fresh))


def take_tail(context: Context) -> Context:
    """Note how far the watch is."""
    context = _with_tail(context, event_of(context, ChangesRead).tail)
    closed_at = context.model.reading_closed_at
    return context.update(
        read_at=context.now, missed=False, read_failure="", read_closed_at=closed_at
    )


def take_discarded(context: Context) -> Context:
    """Note that nothing is in memory."""
    return context.update(emptied=True, tail=None)


def take_miss(context: Context) -> Context:
    """Note that the watch must skip revisions."""
    context = _with_tail(context, event_of(context, ChangesMissed).tail)
    return context.update(read_at=context.now, missed=True)


def take_read_failure(context: Context) -> Context:
    """Note why no changes are read."""
    event = context.event
    if isinstance(event, ReadingFailed):
        context = _with_tail(context, event.tail)
    return context.update(read_at=context.now, read_failure=getattr(event, "reason", ""))


def _with_tail(context: Context, tail: TailState) -> Context:
    model = context.model
    since = context.now if model.unstored_since is None else model.unstored_since
    context = context.update(
        tail=tail,
        unstored_since=since if tail.unstored else None,
        base_users=model.base_users or tail.users,
    )
    if model.base is not None and tail.last <= model.end and tail.until > model.complete_until:
        return context.update(complete_at=context.now, complete_until=tail.until)
    return context


def take_folder(context: Context) -> Context:
    """Store segments beside this backup from now on."""
    event, model = event_of(context, LogOpened), context.model
    assert isinstance(context.ended, OpenLog)
    base, older = context.ended.base, {**model.logs, **event.logs}
    runs = older.pop(base.name, ())
    return context.update(
        base=base,
        runs=runs,
        older=older,
        segments=event.segments,
        base_users=base.users or (model.tail.users if model.tail is not None else None),
        refilled=False,
        needs_new_base=model.needs_new_base and model.base is None,
        store_failure="",
    )


def take_segment(context: Context) -> Context:
    """Note that a segment is stored."""
    event, model = event_of(context, SegmentStored), context.model
    context = context.update(
        runs=merged((*model.runs, event.extent)),
        segments=model.segments + 1,
        store_failure="",
        unstored_since=model.store_asked_at,
        stored_users=event.tail.users,
        stored_until=event.extent.until,
        marked=event.extent.closed,
    )
    if event.extent.last <= context.model.end and event.tail.unstored_bytes < SEGMENT_BYTES:
        context = context.update(
            complete_at=model.store_asked_at, complete_until=event.extent.until
        )
    return _with_tail(context, event.tail)


def take_store_failure(context: Context) -> Context:
    """Note why nothing is stored."""
    return context.update(store_failure=getattr(context.event, "reason", ""))


# What is asked for


def read_changes(context: Context) -> Context:
    """Keep a watch on the member that the scheduler has chosen."""
    model, member = context.model, context.model.situation.member
    if member is None or model.under_way(ReadChanges):
        return context
    if context.now < model.read_at + READ_EVERY:
        return context.wake_by(model.read_at + READ_EVERY)
    restart_at, refill = _restart_at(model, member.revision), _refill(model, member.revision)
    if refill and model.under_way(StoreSegment):
        return context
    reading = ReadChanges(
        cluster_id=model.cluster_id,
        client_url=member.client_url,
        outside=member.outside,
        restart_at=model.end if refill else restart_at,
    )
    context = context.update(
        reading_closed_at=model.situation.closed_at,
        began_at=member.revision if model.tail is None else model.began_at,
        sources={
            **model.sources,
            member.name: max(member.revision, model.tail.last if model.tail else 0),
        },
    )
    return context.update(refilled=model.refilled or refill).ask(reading)


def _restart_at(model: Follower, revision: int) -> int:
    """Where the watch begins if it cannot go on; else 0."""
    if model.tail is None:
        return revision
    behind = revision - model.tail.last
    return revision if behind > BACKLOG or (model.missed and behind > 0) else 0


def _refill(model: Follower, revision: int) -> bool:
    """Whether to go back for the revisions that are missing, as after a failover.  Without a quorum
    a reseed may need those in memory."""
    tail = model.tail
    if model.base is None or tail is None or tail.stored <= model.end:
        return False
    harmless = model.situation.serving or tail.after == tail.last
    possible = not (model.store_failure or model.missed or model.refilled)
    return harmless and possible and revision - model.end <= BACKLOG


def _restarting(model: Follower) -> bool:
    """Whether the revisions in memory are about to be replaced."""
    member, reading = model.situation.member, model.under_way(ReadChanges)
    begun = reading is not None and bool(reading.restart_at)
    return begun or (member is not None and _refill(model, member.revision))


def discard_changes(context: Context) -> Context:
    """Drop the revisions in memory, without waiting for the target."""
    model = context.model
    if model.emptied or model.under_way(ReadChanges):
        return context
    return context.ask(DiscardChanges(cluster_id=model.cluster_id))


def open_log(context: Context) -> Context:
    """Open the folder of the newest backup."""
    model, situation = context.model, context.model.situation
    if situation.base is None or model.under_way(OpenLog, StoreSegment):
        return context
    due_at = model.store_asked_at + STORE_AGAIN
    if model.store_failure and context.now < due_at:
        return context.wake_by(due_at)
    opening = OpenLog(
        cluster_id=model.cluster_id,
        base=situation.base,
        previous=situation.previous,
        # The log of an encrypted backup is never stored in plaintext.
        public_keys=situation.public_keys or situation.base.public_keys,
    )
    return context.update(store_asked_at=context.now).ask(opening)


def store_segment(context: Context) -> Context:
    """Store the next segment when it is due."""
    model, tail = context.model, context.model.tail
    if tail is None or model.base is None or model.under_way(OpenLog, StoreSegment):
        return context
    if model.phase != "finishing" and _restarting(model):
        return context
    closed = _closes(model, tail)
    due_at = _store_at(model, tail, closed, context.now)
    if due_at is None:
        return context
    if model.store_failure:
        due_at = max(due_at, model.store_asked_at + STORE_AGAIN)
    if context.now < due_at:
        return context.wake_by(due_at)
    storing = StoreSegment(cluster_id=model.cluster_id, backup=model.base.name, closed=closed)
    certain = closed if model.marked is closed else None  # a store that fails may still arrive
    return context.update(store_asked_at=context.now, marked=certain).ask(storing)


def _store_at(model: Follower, tail: TailState, closed: bool, now: float) -> float | None:
    """None while there is nothing to store."""
    situation, runs = model.situation, model.runs
    catching_up = tail.last < model.began_at < math.inf and not tail.unstored
    if catching_up and not (runs and runs[-1].closed):
        # An empty segment would say that the cluster is still at this revision.
        return None
    if not runs or tail.users != model.stored_users or tail.unstored_step:
        return now
    if tail.last >= runs[-1].last and {runs[-1].closed, model.marked} != {closed}:
        return now
    cut_off = situation.member is None or bool(model.read_failure) or model.phase == "finishing"
    if model.unstored_since is not None:
        urgent = cut_off or tail.unstored_bytes >= SEGMENT_BYTES
        return now if urgent else model.unstored_since + STORE_AFTER * situation.interval
    if closed:
        return None
    idle = tail.until - (model.stored_until or runs[-1].until)
    return now if idle >= (situation.interval if cut_off else IDLE_EVERY) else None


def request_backup(context: Context) -> Context:
    """Ask for a backup, unless one is under way, the gap may still be filled, or the log could not
    go on from it anyway.  Until the cluster is seen to serve, the gap is not even tried."""
    model = context.model
    if model.situation.member is None or not model.situation.serving or model.situation.backing_up:
        return context
    if model.store_failure or _restarting(model):
        return context
    lately = context.now < model.requested_at + 2 * REQUEST_MOST
    requests = model.requests if lately else 0
    most = REQUEST_FIRST if model.situation.closed_at else REQUEST_MOST  # clients are waiting
    due_at = model.requested_at + doubling(REQUEST_FIRST, most, requests)
    if context.now < due_at:
        return context.wake_by(due_at)
    return context.update(requests=requests + 1, requested_at=context.now).ask(RequestBackup())


@cache
def controller() -> Controller[Context, Follower, Any]:
    """The follower's chart with these functions."""
    events = FollowerEvent.__subclasses__()
    return Controller(read("follower"), functions=globals(), events=events)
