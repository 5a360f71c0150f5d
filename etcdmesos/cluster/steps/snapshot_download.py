"""Manages the temporary URL from which a member downloads the snapshot to restore.

The URL gives access to all of etcd's data.  It is therefore created only when it is needed, and
revoked right afterwards.
"""

from attrs import evolve

from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, UnpublishSnapshot
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.restore import RestorePoint


def max_snapshot_bytes(model: Model) -> int:
    """Return how large a snapshot may grow, in bytes, while the change log is replayed into it.

    A larger snapshot loses its history.  The limit is 80% of the smallest quota, so that the
    members still have room for writes.
    """
    quotas = (quota_of(member, model.settings) for member in model.record.members)
    return int(0.8 * min([model.settings.quota_bytes, *quotas]))


def backup_command_in_progress(model: Model) -> bool:
    """Return whether a backup is being verified, or being prepared for a member to download."""
    return model.under_way(CheckBackup, PublishSnapshot) is not None


def publish_snapshot(context: Context, point: RestorePoint, deadline: float) -> Context:
    """Request a URL, valid until `deadline`, from which a member downloads the backup `point`.

    Nothing is done if there is one.  A URL stops working when its scheduler exits, so a new
    scheduler requests its own.
    """
    view = context.model.restore_view
    if backup_command_in_progress(context.model) or view.url:
        return context
    if context.now < view.retry_at:
        return context.wake_by(view.retry_at)
    command = PublishSnapshot(
        point=point, seconds=deadline - context.now, room=max_snapshot_bytes(context.model)
    )
    return context.ask(command)


def revoke_download_url(context: Context) -> Context:
    """Revoke the temporary URL from which a member downloads the data to restore, if any."""
    if not context.model.restore_view.url:
        return context
    view = evolve(context.model.restore_view, url="")
    return context.update(restore_view=view).emit(UnpublishSnapshot())
