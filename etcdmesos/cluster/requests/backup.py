"""The command `backup now`, and the undo backup that a client requests before it restores keys.

The backup that ends a request must have every write from before the request.  So a request never
joins the backup in progress, whose snapshot may be older: it waits for the next one.
"""

from attrs import evolve

from etcdmesos.backups.purpose import MANUAL
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import reply_accepted, reply_refused, request_blocker
from etcdmesos.cluster.requests.order import (
    LOST_IN_FAILOVER,
    PendingRequest,
    Result,
    failed,
    succeeded,
)
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.statemachine.context import event_of


def backup_request_blocker(model: Model) -> Reason | None:
    """Return why a request for a backup is refused, or None."""
    if model.settings.backups is None:
        return refusal("this scheduler takes no backups: start it with -backup-url")
    return request_blocker(model)


def handle_backup_request(context: Context) -> Context:
    """Have a backup taken as soon as possible, even if none is due."""
    return _request_backup(context, before_restore=False)


def handle_restore_keys(context: Context) -> Context:
    """Request a backup with which the operator can undo a client's restore of some keys.

    The client also sends this request to report its `result`, or that it skips the backup.  Those
    requests only add an entry to the history.
    """
    event = event_of(context, e.RestoreKeysAsked)
    if event.result:
        return reply_accepted(context, "the restore has ended")
    if event.without_backup:
        return reply_accepted(context, "the restore begins without a backup")
    return _request_backup(context, before_restore=True)


def _request_backup(context: Context, *, before_restore: bool) -> Context:
    """Queue the request for the next backup, and tell the operator when that backup will start.

    `before_restore` marks the backup as the one that can undo a restore of some keys.
    """
    if blocker := backup_request_blocker(context.model):
        return reply_refused(context, blocker)
    view = context.model.backups
    view = evolve(
        view,
        requested=True,
        requests=view.requests | {event_of(context, e.OperatorAsked).number},
        reason=MANUAL,
        before_restore=before_restore,
        next_list_at=min(view.next_list_at, context.now),
    )
    if context.model.phase == "recovering":
        when = "once the scheduler knows which members run (see etcd-mesos-ctl explain)"
    elif view.run is not None and not view.run.is_of_former_member:
        when = f"after the backup of {view.run.member} that is in progress"
    else:
        when = "as soon as a member is available"
    return reply_accepted(context.update(backups=view), f"a backup will start {when}")


def backup_result(order: PendingRequest, before: Model, after: Model, _now: float) -> Result | None:
    """Return the result of the operator's request `backup now`, or None until its backup ends."""
    if order.predates_failover(after):
        return LOST_IN_FAILOVER
    view = after.backups
    if order.number in view.requests:
        return None  # the request still waits for its backup
    backup = view.last
    if backup is None or view.completed_count == before.backups.completed_count:
        # The request has ended, but no backup was completed in this step.
        return failed(f"the backup failed: {view.failure}")
    return succeeded(
        f"{backup.name} is complete: {backup.size} bytes at revision {backup.revision}"
    )


def undo_backup_result(
    order: PendingRequest, before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of the backup that precedes `restore-keys`, or None until it finishes."""
    result = backup_result(order, before, after, now)
    if result is None or result.failed:
        return result
    return succeeded(f"its undo backup {result.text}")
