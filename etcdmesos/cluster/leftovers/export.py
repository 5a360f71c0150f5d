"""Without a backup target, a leftover's snapshot is copied from its volume into its sandbox.

The operator downloads the snapshot through the agent, which serves no file outside the sandbox.  A
volume is outside the sandbox, unless the agent uses the isolator `filesystem/linux`.
"""

from etcdmesos.cluster.leftovers.known import update_leftover_view
from etcdmesos.cluster.queries.copies import leftover_backup_name
from etcdmesos.cluster.queries.leftovers import is_running, leftover_view_of, snapshot_of
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Leftover
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import (
    COPY_BYTES_PER_SECOND,
    BackupKept,
    Kept,
    Means,
    Sending,
    UploadTarget,
)

EXPORT_FILE_NAME = "leftover.db"
"""The copy has this name in the sandbox."""
MAX_SHARE_OF_DISK = 0.5
"""The copy may use this share of the sandbox's disk limit.  The rest is for programs and logs."""
BASE_TIMEOUT_SECONDS = 60.0
"""The copy may take this long, plus a time that grows with its size."""


def ask_for_export(context: Context, leftover: Leftover) -> Context:
    """Ask a former member's executor to copy the snapshot from its volume into its sandbox.

    Without a backup target, the operator downloads the snapshot through the agent, which serves
    only files in the sandbox.  The command is repeated until the executor reports the result.
    """
    model = context.model
    view = leftover_view_of(context.model, leftover)
    snapshot = snapshot_of(model, leftover)
    settings = model.settings
    if snapshot is None or not leftover.member.volume_size or settings.backups is not None:
        return context
    if leftover.has_no_lost_writes:
        return context
    if view.export is not Sending.UNDER_WAY:
        return context  # The executor has reported the result.
    if not _fits_in_sandbox(model, snapshot.size):
        return context
    if context.now < view.upload_at:
        return context.wake_by(view.upload_at)
    # This command uploads an existing snapshot.  Here the "upload" goes to a file in the sandbox.
    command = BackupKept(
        task_id=leftover.task.id,
        epoch=model.record.epoch,
        name=EXPORT_FILE_NAME,
        way=UploadTarget(means=Means.FILE, parts=(EXPORT_FILE_NAME,), part_bytes=snapshot.size),
        seconds=BASE_TIMEOUT_SECONDS + snapshot.size / COPY_BYTES_PER_SECOND,
        idle_seconds=BASE_TIMEOUT_SECONDS,
        kept=Kept(path=snapshot.path, sha256=snapshot.sha256, revision=snapshot.revision, term=0),
    )
    resend_at = context.now + settings.order_again
    context = update_leftover_view(context, leftover, upload_at=resend_at).wake_by(resend_at)
    return context.emit(executor_message(leftover.member, command))


def _fits_in_sandbox(model: Model, size: int) -> bool:
    return size <= MAX_SHARE_OF_DISK * model.settings.disk * 2**20  # `disk` is in MiB


def is_being_prepared(model: Model, leftover: Leftover) -> bool:
    """Return whether a former member's data is being read, or copied to where operators get it."""
    is_settled = leftover.failure or leftover.removed_as_corrupt or leftover.has_no_lost_writes
    is_active = model.phase in ("healthy", "degraded", "reconfiguring")
    if is_settled or leftover_backup_name(model, leftover) or not is_active:
        return False
    snapshot, view = snapshot_of(model, leftover), leftover_view_of(model, leftover)
    if snapshot is None or not leftover.member.volume_size:
        return snapshot is None and is_running(model, leftover)
    if model.settings.backups is None:
        return view.export is Sending.UNDER_WAY and _fits_in_sandbox(model, snapshot.size)
    return model.backups.catalogue is not None and not view.upload_failure


def snapshot_download_path(model: Model, leftover: Leftover) -> str:
    """Return the path from which to download a former member's snapshot, or "" if it has none.

    The agent serves only files in the sandbox, so a snapshot on a volume is copied there.  Return
    that copy once it is complete (`Sending.SENT`), and otherwise the original.
    """
    snapshot = snapshot_of(model, leftover)
    if snapshot is None:
        return ""
    return (
        EXPORT_FILE_NAME
        if leftover_view_of(model, leftover).export is Sending.SENT
        else snapshot.path
    )
