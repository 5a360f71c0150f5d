"""A snapshot of what an operator has saved on this host: a snapshot file, or a data directory.

What was saved is only read.  What is made of it is a file without a name, gone when this process
is.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO

from attrs import evolve, frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.decrypted_file import in_plaintext
from etcdmesos.adapters.backups.drill import Tools as Tools
from etcdmesos.adapters.backups.rebuild import NotInSnapshot, move_back
from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.etcd_files.bbolt_reader import Reader
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.etcd_files.stored_alarms import alarms_in
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.adapters.processes.child_process import environment, through_loader
from etcdmesos.adapters.processes.reseed_programs import Programs
from etcdmesos.adapters.sandbox.data_copy import snapshot_of_copy
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX, Manifest, is_backup_name
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.restored import Doubts, caveat
from etcdmesos.backups.source import (
    LATEST,
    DamagedBackup,
    NoSuchBackup,
    Source,
)
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.errors import EtcdMesosError

STATUS_SECONDS = 120.0
"""How long the tool may take to look at a snapshot."""
NAME = "saved"
_LOG = Path("member") / "wal"


class NotSaved(EtcdMesosError):
    """What lies there cannot be restored from, now or ever; the rest of a sentence that begins with
    the path."""


@frozen(kw_only=True)
class Snapshot:
    """One that can be read, as often as is wanted."""

    point: RestorePoint
    content: IO[bytes]

    @contextlib.contextmanager
    def read(self) -> Iterator[Iterator[bytes]]:
        yield _blocks(self.content.fileno())

    def has_alarms(self) -> bool:
        return bool(alarms_in(Reader(self.content.fileno())))


def backup_at(path: Path, wall_clock: Callable[[], float], request: Request) -> Manifest | None:
    """The backup that `path` means in a repository.  None: no backup is meant, or it has no
    manifest.

    Raises NoSuchBackup and DamagedBackup for `latest` alone, and TargetFailed.
    """
    source = source_at(path)
    if source is None:
        return None
    repository = BackupRepository(DirectoryTarget(path.parent), path.parent.name, wall_clock)
    request = evolve(request, source=source, with_log=False)
    try:
        return plan_restore(RepositoryView(repository.catalogue(), repository.log), request).base
    except (NoSuchBackup, DamagedBackup):
        if source.newest:
            raise
        return None


def source_at(path: Path) -> Source | None:
    """What `path` is called in a cluster's folder: a backup's name, or `latest` where no file is
    called so.  None for any other file."""
    name = path.name.removesuffix(SNAPSHOT_SUFFIX)
    if name == LATEST and not path.exists():
        return Source()
    return Source(name=name) if is_backup_name(name) else None


def open_saved(
    path: Path,
    *,
    etcd: Path,
    tool: Path,
    cancelled: threading.Event,
    keys: age.PrivateKeys = age.NO_KEYS,
    recipients: Sequence[str] = (),
) -> Snapshot:
    """The snapshot that lies at `path`, or is made of the data directory there.

    `tool` is etcdutl, before 3.5 etcdctl.  `recipients` are those in the manifest of an encrypted
    backup.  Raises NotSaved; other EtcdMesosErrors and OSError when another time may be better.
    """
    if path.is_dir():
        return _of_directory(path, etcd, cancelled)
    if not path.is_file():
        raise NotSaved("is neither a snapshot nor a data directory on this scheduler's host")
    try:
        with in_plaintext(path, keys, recipients=recipients) as plain:
            revision, content = _revision(tool, plain), plain.open("rb")
    except age.NotDecrypted as error:
        raise NotSaved(str(error)) from None
    try:
        return _of_file(path, content, revision)
    except BaseException:
        content.close()
        raise


def _of_file(path: Path, content: IO[bytes], revision: int) -> Snapshot:
    found = SnapshotHash()
    for block in _blocks(content.fileno()):
        found.take(block)
    if not found.sound:
        raise NotSaved("is not a complete snapshot: its integrity hash is missing or wrong")
    point = RestorePoint(
        name=str(path),
        revision=revision,
        taken_at=path.stat().st_mtime,
        size=found.size,
        sha256=found.sha256,
        path=str(path),
    )
    return Snapshot(point=point, content=content)


def _of_directory(path: Path, etcd: Path, cancelled: threading.Event) -> Snapshot:
    if not (path / _LOG).is_dir():
        raise NotSaved(f"is not a data directory: it has no {_LOG}")
    taken_at = max(one.stat().st_mtime for one in (path / _LOG).iterdir())
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-restore-") as folder:
        programs = Programs(Path(folder), cancelled)
        try:
            file = Path(folder) / "snapshot.db"
            copied = Path(folder) / "copy"
            saved = snapshot_of_copy(programs, str(etcd), path, copied, NAME, file)
        finally:
            programs.close()
        content = file.open("rb")  # it is nameless when the folder is gone
    point = RestorePoint(
        name=str(path),
        revision=saved.revision,
        taken_at=taken_at,
        size=saved.size,
        sha256=saved.sha256,
        path=str(path),
    )
    return Snapshot(point=point, content=content)


def _revision(tool: Path, path: Path) -> int:
    """The newest revision in a snapshot, as the tool says."""
    try:
        said = subprocess.run(
            through_loader([str(tool), "snapshot", "status", str(path), "--write-out=json"]),
            env={**environment(os.environ), "ETCDCTL_API": "3"},
            capture_output=True,
            text=True,
            timeout=STATUS_SECONDS,
            check=False,
        )
        return int(json.loads(said.stdout)["revision"])
    except (ValueError, KeyError, TypeError):
        last = said.stderr.strip().splitlines()[-1:] or ["it printed nothing"]
        raise NotSaved(f"is not a snapshot, according to {tool.name}: {last[0][-200:]}") from None
    except subprocess.TimeoutExpired:
        raise NotSaved(f"could not be checked within {STATUS_SECONDS:g} s") from None


def _blocks(descriptor: int) -> Iterator[bytes]:
    position = 0
    while block := os.pread(descriptor, BLOCK_BYTES, position):
        position += len(block)
        yield block


def set_back(saved: Snapshot, at: Moment, folder: Path) -> Snapshot:
    """`saved` at an earlier revision of its history; `folder` is for working.  Raises NotSaved."""
    whole, result = folder / "whole.db", folder / "result.db"
    with whole.open("wb") as file:
        file.writelines(_blocks(saved.content.fileno()))
    try:
        made = move_back(whole, result, at)
    except NotInSnapshot as error:
        raise NotSaved(str(error)) from None
    point = evolve(
        saved.point,
        revision=made.revision,
        size=made.size,
        sha256=made.sha256,
        moment=at,
        caveat=caveat(Doubts(guessed_ttls=made.guessed_ttls)),
    )
    return Snapshot(point=point, content=result.open("rb"))
