"""Factories for the backups in the controller's tests, with sensible defaults."""

import time

from etcdmesos.backups.manifest import Catalogue, Manifest, make_backup_name, origin_of
from etcdmesos.protocol.orders import BackupReport, Means, Sending, UploadTarget
from tests.cluster.make import UNIX_START

READ_AT = UNIX_START
"""The Unix time at which the backup target is read."""
ORIGIN = origin_of("fw-1")
UPLOAD_TARGET = UploadTarget(
    means=Means.PUT, parts=("http://store:9864/?planted",), part_bytes=1 << 40
)


def name_at(age: float, origin: str = ORIGIN) -> str:
    """Return the name of a backup that started `age` seconds before READ_AT."""
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(READ_AT - age))
    return make_backup_name(stamp, origin, 1, 1)


def manifest(name: str, age: float = 0.0) -> Manifest:
    return Manifest(
        name=name,
        cluster="c",
        cluster_id="c1",
        generation=1,
        member="etcd-2",
        taken_at=READ_AT - age,
        revision=9,
        term=2,
        etcd_version="3.5.30",
        size=3,
        sha256="ab",
        tool="test",
    )


def catalogue(*names: str, ages: tuple[float, ...] = ()) -> Catalogue:
    """Return a catalogue with one backup for each name, and one for each age in seconds."""
    backups = [manifest(name) for name in names] + [manifest(name_at(a), a) for a in sorted(ages)]
    return Catalogue(backups=tuple(backups), read_at=READ_AT)


def report(
    name: str,
    sending: Sending,
    *,
    task_id: str,
    epoch: int = 1,
    revision: int = 9,
    sent: int = 3,
    reason: str = "",
) -> BackupReport:
    return BackupReport(
        task_id=task_id,
        epoch=epoch,
        name=name,
        sending=sending,
        sent=sent,
        size=3,
        sha256="ab",
        revision=revision,
        term=2,
        reason=reason,
    )
