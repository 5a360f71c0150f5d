"""This planner queues a leftover's snapshot for upload.  `cluster/backups/` then uploads it."""

from attrs import evolve

from etcdmesos.cluster.leftovers.known import update_leftover_view
from etcdmesos.cluster.queries.copies import leftover_backup_name
from etcdmesos.cluster.queries.leftovers import leftover_view_of, snapshot_of, stop_confirmation
from etcdmesos.cluster.state.backups import SnapshotToUpload
from etcdmesos.cluster.state.model import Context, with_leftovers
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.protocol.orders import Kept
from etcdmesos.statemachine.asking import exponential_backoff

REUPLOAD_DELAY_SECONDS = 60.0


def ask_for_upload(context: Context, leftover: Leftover) -> Context:
    """Queue a former member's snapshot for upload, once no other backup is in progress."""
    model = context.model
    backups = context.model.backups
    snapshot = snapshot_of(model, leftover)
    report = stop_confirmation(model, leftover)
    if model.settings.backups is None or snapshot is None or report is None:
        return context
    if leftover.has_no_lost_writes:
        return context
    if leftover_backup_name(model, leftover):
        return context  # The backup target already has the snapshot.
    if not leftover.cluster_id:
        return context  # It is not known yet which cluster wrote the data.
    upload_at = leftover_view_of(model, leftover).upload_at
    if context.now < upload_at:
        return context.wake_by(upload_at)
    # `backups.survivor` is the queue.  It holds one snapshot that was taken without a quorum.
    if backups.run is not None or backups.survivor is not None:
        return context
    queued = SnapshotToUpload(
        member=leftover.name,
        task_id=leftover.task.id,
        kept=Kept(
            path=snapshot.path, sha256=snapshot.sha256, revision=snapshot.revision, term=report.term
        ),
        size=snapshot.size,
        cluster_id=leftover.cluster_id,
        generation=leftover.generation,
        leftover=True,
    )
    return context.update(backups=evolve(backups, survivor=queued))


def save_leftover_upload(context: Context, member: str, name: str) -> Context:
    """Save that a former member's snapshot was uploaded and verified as the backup `name`."""
    for leftover in context.model.record.leftovers:
        if leftover.name == member and context.model.may_change_record:
            # If the target loses the snapshot, it is uploaded again, but not at once.
            context = update_leftover_view(
                context, leftover, upload_at=context.now + REUPLOAD_DELAY_SECONDS
            )
            return with_leftovers(context, evolve(leftover, backup=name))
    return context


def retry_leftover_upload_later(context: Context, task_id: str, reason: str) -> Context:
    """Schedule another upload of a former member's snapshot, with exponential backoff.

    The failure does not affect the cluster's own backups.
    """
    leftover = context.model.record.leftover_of_task(task_id)
    backup_settings = context.model.settings.backups
    if leftover is None or backup_settings is None:
        return context
    failures = leftover_view_of(context.model, leftover).failed_uploads + 1
    first_delay = backup_settings.again_first
    retry_at = context.now + exponential_backoff(first_delay, backup_settings.interval, failures)
    context = update_leftover_view(
        context, leftover, failed_uploads=failures, upload_failure=reason, upload_at=retry_at
    )
    return context.wake_by(retry_at)
