"""Opens a snapshot file or a data directory on this host as the source of a restore.

The original is only read.  A snapshot derived from it is an unlinked file, which disappears when
this process exits.
"""

import contextlib
import os
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from attrs import evolve, frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.compressed import Undecodable
from etcdmesos.adapters.backups.drill import Tools as Tools
from etcdmesos.adapters.backups.rebuild import NotInSnapshot, rewind_snapshot
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.unpacking import in_plaintext
from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.rewrite import read_snapshot_facts
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.etcd_files.stored_alarms import read_alarms
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.adapters.os_errors import exists
from etcdmesos.adapters.processes.reseed_programs import ProgramRunner
from etcdmesos.adapters.sandbox.data_copy import snapshot_of_copy
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX, Manifest, is_backup_name
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.restored import RestoreCaveats, describe_caveats
from etcdmesos.backups.source import (
    LATEST,
    DamagedBackup,
    NoSuchBackup,
    Source,
)
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.bbolt import NotReadable

MEMBER_NAME = "saved"
_WAL_DIR = Path("member") / "wal"


class UnusableSource(EtcdMesosError):
    """A local path cannot be restored, and retrying does not help.

    The message follows the path.
    """


@frozen(kw_only=True)
class Snapshot:
    """An open snapshot file, which can be read any number of times."""

    point: RestorePoint
    content: IO[bytes]

    @contextlib.contextmanager
    def read(self) -> Iterator[Iterator[bytes]]:
        # The snapshot may be closed during a download.
        with open(os.dup(self.content.fileno()), "rb") as duplicate:
            yield _blocks(duplicate.fileno())

    def has_alarms(self) -> bool:
        """Return whether etcd's alarms are in it.  etcd judges a file that we cannot read."""
        with contextlib.suppress(NotReadable):
            return bool(read_alarms(Reader(self.content.fileno())))
        return False


def backup_at(path: Path, wall_clock: Callable[[], float], request: Request) -> Manifest | None:
    """Return the manifest of the backup that `path` names, or None if there is no such manifest.

    Raises TargetFailed.  Only for `latest`, also raises NoSuchBackup and DamagedBackup.
    """
    source = source_at(path)
    if source is None:
        return None
    repository = BackupRepository(DirectoryTarget(path.parent), path.parent.name, wall_clock)
    request = evolve(request, source=source, with_log=False)
    try:
        return plan_restore(RepositoryView(repository.catalogue(), repository.log), request).base
    except NoSuchBackup, DamagedBackup:
        if source.is_latest:
            raise
        return None


def source_at(path: Path) -> Source | None:
    """Return the backup that the last part of `path` names, or None if it names no backup.

    `latest` means the newest backup, unless a file of that name exists.
    """
    name = path.name.removesuffix(SNAPSHOT_SUFFIX)
    if name == LATEST and not exists(path):
        return Source()
    return Source(name=name) if is_backup_name(name) else None


def open_local_snapshot(
    path: Path,
    *,
    etcd: Path,
    cancelled: threading.Event,
    keys: age.PrivateKeys = age.NO_KEYS,
    backup: Manifest | None = None,
    work_dir: str = "",
) -> Snapshot:
    """Open the snapshot file at `path`, or take a snapshot of the data directory there.

    `backup` is the file's manifest, and `work_dir` takes the copies.  Raises UnusableSource, or
    another EtcdMesosError or OSError if a retry may succeed.
    """
    if exists(path) and path.is_dir():
        return _snapshot_from_data_dir(path, etcd, cancelled, work_dir)
    if not path.is_file():
        raise UnusableSource("is neither a snapshot nor a data directory on this scheduler's host")
    try:
        with in_plaintext(path, keys, backup=backup, work_dir=work_dir) as plain:
            return Snapshot(point=_verified_point(path, plain), content=plain.open("rb"))
    except Undecodable as error:
        raise UnusableSource(str(error)) from None
    except NotReadable as error:
        raise UnusableSource(f"is not a snapshot: {error}") from None


def _verified_point(path: Path, plain: Path) -> RestorePoint:
    """Verify and describe the snapshot `path`, whose plain content is in `plain`."""
    snapshot_hash = SnapshotHash()
    with plain.open("rb") as content:
        for block in _blocks(content.fileno()):
            snapshot_hash.update(block)
    if not snapshot_hash.is_intact:
        raise UnusableSource(
            "is truncated, damaged or not a snapshot: its integrity hash is missing or wrong"
        )
    return RestorePoint(
        name=str(path),
        revision=read_snapshot_facts(plain).revision,
        taken_at=path.stat().st_mtime,
        size=snapshot_hash.size,
        sha256=snapshot_hash.sha256,
        path=str(path),
    )


def _snapshot_from_data_dir(
    path: Path, etcd: Path, cancelled: threading.Event, work_dir: str
) -> Snapshot:
    """Take a snapshot of a temporary copy of the data directory `path`."""
    if not (exists(path / _WAL_DIR) and (path / _WAL_DIR).is_dir()):
        raise UnusableSource(f"is not a data directory: it has no {_WAL_DIR}")
    taken_at = max(wal_file.stat().st_mtime for wal_file in (path / _WAL_DIR).iterdir())
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-restore-", dir=work_dir or None) as folder:
        programs = ProgramRunner(Path(folder), cancelled)
        try:
            file = Path(folder) / "snapshot.db"
            copied = Path(folder) / "copy"
            saved = snapshot_of_copy(programs, str(etcd), path, copied, MEMBER_NAME, file)
        finally:
            programs.close()
        content = file.open("rb")  # stays readable after the folder is deleted
    point = RestorePoint(
        name=str(path),
        revision=saved.revision,
        taken_at=taken_at,
        size=saved.size,
        sha256=saved.sha256,
        path=str(path),
    )
    return Snapshot(point=point, content=content)


def _blocks(descriptor: int) -> Iterator[bytes]:
    position = 0
    while block := os.pread(descriptor, BLOCK_BYTES, position):
        position += len(block)
        yield block


def rewind(snapshot: Snapshot, at: Moment, folder: Path) -> Snapshot:
    """Return `snapshot` at an earlier revision, built in `folder`.  Raises UnusableSource."""
    original, result = folder / "whole.db", folder / "result.db"
    with original.open("wb") as file:
        file.writelines(_blocks(snapshot.content.fileno()))
    try:
        written = rewind_snapshot(original, result, at)
    except NotInSnapshot as error:
        raise UnusableSource(str(error)) from None
    point = evolve(
        snapshot.point,
        revision=written.revision,
        size=written.size,
        sha256=written.sha256,
        moment=at,
        caveat=describe_caveats(RestoreCaveats(guessed_ttls=written.guessed_ttls)),
    )
    return Snapshot(point=point, content=result.open("rb"))
