"""This module requests a backup before a rollout step, or before a live member is removed.

Only a rollout depends on that backup, because a rollout can wait.  A removal waits for a short
time, because the member may have the last good disk, and only if a backup is likely to succeed.  A
reseed does not wait: see `survivor.py`.
"""

from attrs import evolve

from etcdmesos.backups import purpose
from etcdmesos.cluster.backups.member_choice import member_to_back_up
from etcdmesos.cluster.queries.copies import current_backups
from etcdmesos.cluster.queries.health import Assessment
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member

RECENT_BACKUP_SECONDS = 600.0
"""A removal or a rollout step needs no new backup if the newest is at most this many seconds
old."""


REMOVAL_WAIT_SECONDS = 60.0
"""A removal waits at most this long for a backup, as it does in etcd-operator."""


def wait_for_backup(
    context: Context, member: Member, state: Assessment, reason: str = purpose.BEFORE_REMOVAL
) -> tuple[Context, bool]:
    """Request a backup before `member` is removed or restarted, and return whether to wait.

    There is no wait if a recent backup exists, if a backup is unlikely to succeed, or after the
    timeout.
    """
    model, view = context.model, context.model.backups
    if not _backup_would_succeed(model, state, context.now) or _has_recent_backup(
        model, context.now
    ):
        return context, False
    waiting_member, waiting_since = view.waiting_removal or (None, 0.0)
    if waiting_member != member.name:
        waiting_since = context.now
        view = evolve(
            view, waiting_removal=(member.name, context.now), requested=True, reason=reason
        )
        context = context.update(backups=view)
    deadline = waiting_since + REMOVAL_WAIT_SECONDS
    if context.now >= deadline:
        return context, False
    return context.wake_by(deadline), True


def is_backed_up(model: Model, now: float) -> bool:
    """Return whether a recent backup exists or backups are off, so that a member may be stopped."""
    view = model.backups
    if view.run is not None and view.run.reason == purpose.FOR_SETTINGS:
        return False  # a rollout often follows new settings at once, and would break this backup
    if model.settings.backups is None or _has_recent_backup(model, now):
        return True
    # A slow backup is already too old when it completes.  Count its age from its completion, or a
    # rollout would wait forever.
    of_this_cluster = view.last is not None and view.last.cluster_id == model.record.cluster_id
    return (
        of_this_cluster
        and view.last_completed_at is not None
        and now - view.last_completed_at <= RECENT_BACKUP_SECONDS
    )


def ask_for_backup(context: Context, reason: str) -> Context:
    """Request a backup, unless one is already requested, in progress, or waiting for a retry."""
    view = context.model.backups
    # The upload of a former member's data is no backup of this cluster.
    in_progress = view.run is not None and not view.run.is_of_former_member
    if view.requested or view.failures or in_progress:
        return context
    return context.update(backups=evolve(view, requested=True, reason=reason))


def removal_backup_blocker(model: Model, now: float) -> Reason | None:
    """Return a reason if a member's removal is waiting for a backup, or else None."""
    if model.backups.waiting_removal is None:
        return None
    member_name, waiting_since = model.backups.waiting_removal
    if now >= waiting_since + REMOVAL_WAIT_SECONDS:
        return None
    return Reason(Code.WAITING_FOR_BACKUP, member=member_name)


def reset_backup_wait(context: Context) -> Context:
    """Forget the removal that waited for a backup, so that the next removal waits again."""
    view = context.model.backups
    if view.waiting_removal is None:
        return context
    return context.update(backups=evolve(view, waiting_removal=None))


def _backup_would_succeed(model: Model, state: Assessment, now: float) -> bool:
    """Return whether a backup would probably succeed now.

    That takes a readable backup target, no failure of the last backup, and a member to back up.
    """
    view = model.backups
    target_readable = model.settings.backups is not None and view.catalogue is not None
    return (
        target_readable and not view.failures and member_to_back_up(model, state, now) is not None
    )


def _has_recent_backup(model: Model, now: float) -> bool:
    """Return whether a backup of this cluster began at most `RECENT_BACKUP_SECONDS` seconds ago."""
    view = model.backups
    cluster_id = model.record.cluster_id
    started_at = view.last_started_at
    if view.last is not None and view.last.cluster_id == cluster_id and started_at is not None:
        return now - started_at <= RECENT_BACKUP_SECONDS
    # This scheduler has not timed a backup of this cluster, so use the newest stored one.
    newest = next(iter(current_backups(model)), None)
    # Its time may come from another host's clock, so do not trust a time far in the future.
    return (
        newest is not None and abs(model.unix_time(now) - newest.taken_at) <= RECENT_BACKUP_SECONDS
    )
