"""These functions upload the snapshot of a stopped member as a backup.

A survivor is a member that still has its data after the cluster lost its quorum.  A reseed does not
wait for its upload: the snapshot is a file by then, and is sent while the new cluster starts.
"""

from attrs import evolve

from etcdmesos.cluster.backups.schedule import MIN_BACKUP_GAP_SECONDS, start_snapshot_upload
from etcdmesos.cluster.state.backups import SnapshotToUpload
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.protocol.orders import Kept, SavedSnapshot


def queue_survivor_backup(
    context: Context, member: Member, snapshot: SavedSnapshot, term: int
) -> Context:
    """Queue the snapshot that a reseed starts from as the next backup.

    The reseed does not wait for the upload.  If the upload fails, the executor still has the file,
    and the new cluster is backed up at once anyway.
    """
    model, view = context.model, context.model.backups
    if model.settings.backups is None or _already_uploaded(model, snapshot.sha256):
        return context
    return context.update(
        backups=evolve(view, survivor=_snapshot_to_upload(model, member, snapshot, term))
    )


def start_undo_backup(
    context: Context, member: Member, snapshot: SavedSnapshot, term: int, *, committed: bool
) -> Context:
    """Back up a stopped member before a rollback replaces its data, so that it can be undone.

    `committed` says whether every write in the snapshot is known to be committed.  If not, it is
    stored like a former member's data (`leftover`), which is restored only by name.
    """
    model = context.model
    view = model.backups
    if model.settings.backups is None or view.run is not None:
        return context
    if view.upload_prepared_at is not None:
        earliest_start = view.upload_prepared_at + MIN_BACKUP_GAP_SECONDS
        if context.now < earliest_start:
            return context.wake_by(earliest_start)
    upload = evolve(
        _snapshot_to_upload(model, member, snapshot, term), leftover=not committed, undo=True
    )
    return start_snapshot_upload(context, upload, model.settings.backups)


def _snapshot_to_upload(
    model: Model, member: Member, snapshot: SavedSnapshot, term: int
) -> SnapshotToUpload:
    """Describe a snapshot that the executor of `member` has saved as a file, for its upload."""
    return SnapshotToUpload(
        member=member.name,
        task_id=member.tasks[-1].id,
        kept=Kept(
            path=snapshot.path, sha256=snapshot.sha256, revision=snapshot.revision, term=term
        ),
        size=snapshot.size,
        cluster_id=model.record.cluster_id,
        generation=model.record.generation,
    )


def _already_uploaded(model: Model, sha256: str) -> bool:
    """Return whether the snapshot with this hash is the last backup, or is being uploaded."""
    view = model.backups
    if view.last is not None and view.last.sha256 == sha256:
        return True
    if view.run is None or view.run.survivor is None:
        return False  # no saved snapshot is being uploaded
    saved_snapshot = view.run.survivor.kept
    return saved_snapshot.sha256 == sha256
