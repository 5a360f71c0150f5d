"""Builders of the backup orders that a scheduler sends."""

from etcdmesos.protocol.orders import Backup, BackupKept, CancelBackup, Kept, Means, UploadTarget
from tests.executor.world import TASK, World

NAME = "20261122T204500Z-0a0b0c0d-g1-e4"
UPLOAD_TARGET = UploadTarget(
    means=Means.PUT,
    parts=("http://127.0.0.1:1/planted",),
    part_bytes=100,
    headers={"Authorization": "planted"},
)


def backup(name: str = NAME, *, epoch: int = 4) -> Backup:
    return Backup(
        task_id=TASK, epoch=epoch, name=name, way=UPLOAD_TARGET, seconds=60.0, idle_seconds=5.0
    )


def backup_kept(world: World, path: str = "") -> BackupKept:
    """Return an order to upload the snapshot that the executor reported, or the file `path`."""
    saved = world.report.snapshot
    assert saved is not None
    return BackupKept(
        task_id=TASK,
        epoch=4,
        name=NAME,
        way=UPLOAD_TARGET,
        seconds=60.0,
        idle_seconds=5.0,
        kept=Kept(path=path or saved.path, sha256=saved.sha256, revision=saved.revision, term=2),
    )


def cancel(name: str = NAME) -> CancelBackup:
    return CancelBackup(task_id=TASK, epoch=4, name=name)
