"""Carries out what the core asks of the backup that is restored: found, read back, lent.

One thing after the other, on a thread of its own; each ends within a limit.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import IO
from urllib.parse import unquote

from attrs import evolve, frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.decrypted_file import in_plaintext
from etcdmesos.adapters.backups.drill import Tools as Tools
from etcdmesos.adapters.backups.drill import rehearse, try_snapshot
from etcdmesos.adapters.backups.library import Damaged, Library, named
from etcdmesos.adapters.backups.target import DirectoryTarget, NotThere, Target
from etcdmesos.adapters.etcd.snapshot import SnapshotHash
from etcdmesos.adapters.http.artifacts import Reading, Relay
from etcdmesos.adapters.http.client import BLOCK_BYTES
from etcdmesos.adapters.http.pinned import pinned
from etcdmesos.adapters.processes.child_process import environment, through_loader
from etcdmesos.adapters.processes.reseed_programs import Programs
from etcdmesos.adapters.sandbox.data_copy import snapshot_of_copy
from etcdmesos.backups.drill import NotRestorable, NotTried
from etcdmesos.backups.manifest import SNAPSHOT, Manifest, is_name
from etcdmesos.backups.source import LATEST, NO_WHOLE, NoSuchBackup, Source, Unsound, choose
from etcdmesos.cluster.restore.record import Point
from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, Trial, UnpublishSnapshot
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged, SnapshotPublished
from etcdmesos.cluster.state.settings import SLOWEST
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = logging.getLogger(__name__)

Tester = Callable[[Manifest, float], bool]
"""Restores a backup, which is fetched within so many seconds; False if that was not tried."""

# Finds the backup that is meant, and reads all of it back before anything is made of it.


def checked(command: CheckBackup, library: Library, tried: Tester | None = None) -> Event:
    """What there is to say of the backup that `command` means.  Raises TargetFailed and NoKey
    when another time may be better."""
    source = command.source
    where = f"{source.folder}/" if source.folder else ""
    try:
        manifest = _sound(command, library, tried)
    except Unsound as error:
        return BackupDamaged(source=source, name=where + error.name, reason=error.reason)
    except NoSuchBackup as error:
        return BackupDamaged(source=source, name="", reason=str(error))
    point = point_of(manifest)
    return BackupChecked(source=source, point=evolve(point, name=where + point.name))


def _sound(command: CheckBackup, library: Library, tried: Tester | None) -> Manifest:
    """The backup that is meant; all of it was read.  Raises Unsound, NoSuchBackup and
    TargetFailed."""
    source = command.source
    wanted = source.there if source.folder else source
    refused = tuple(Source(name=one).there.name for one in command.refused)
    manifest = choose(library.catalogue(), wanted, command.origin, refused)
    seconds = command.seconds + manifest.size / SLOWEST
    try:
        if tried is None or not tried(manifest, seconds):
            library.check(manifest, seconds=seconds)
    except NotThere as error:  # an index may name what somebody has deleted
        raise Unsound(manifest.name, NO_WHOLE) from error
    except (Damaged, NotRestorable) as error:
        raise Unsound(manifest.name, str(error).removeprefix(f"{manifest.name} ")) from error
    return manifest


def point_of(manifest: Manifest) -> Point:
    """What a restore goes by, of a backup."""
    return Point(
        name=manifest.name,
        revision=manifest.revision,
        taken_at=manifest.taken_at,
        size=manifest.size,
        sha256=manifest.sha256,
        etcd_version=manifest.etcd_version,
    )


# A snapshot of what an operator has saved on this host: a snapshot file, or a data directory.
#
# What was saved is only read.  What is made of it is a file without a name, gone when this process
# is.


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

    point: Point
    content: IO[bytes]

    @contextlib.contextmanager
    def read(self) -> Iterator[Iterator[bytes]]:
        yield _blocks(self.content.fileno())


def backup_at(
    path: Path, wall_clock: Callable[[], float], refused: Sequence[str] = ()
) -> Manifest | None:
    """The backup that `path` means in a cluster's folder of them: by its name, or `latest` where no
    file is called so; that is none of the files `refused`.  None: no backup is meant, or no
    manifest tells of it.

    Raises NoSuchBackup and Unsound of the newest alone, and TargetFailed.
    """
    name = path.name.removesuffix(SNAPSHOT)
    newest = name == LATEST and not path.exists()
    if not newest and not is_name(name):
        return None
    catalogue = Library(DirectoryTarget(path.parent), path.parent.name, wall_clock).catalogue()
    if newest:
        return choose(catalogue, Source(), "", tuple(Path(one).stem for one in refused))
    try:
        return choose(catalogue, Source(name=name), "")
    except (NoSuchBackup, Unsound):
        return None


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
        raise NotSaved("is not a complete snapshot: it does not end in its own hash")
    point = Point(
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
    point = Point(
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


CLOSE_SECONDS = 3.0
_wall_clock = time.time  # noqa: TID251


class RestorePort(Port):
    """A CommandPort for CheckBackup, PublishSnapshot and UnpublishSnapshot."""

    carries_out = (CheckBackup, PublishSnapshot, UnpublishSnapshot)
    harmless = carries_out
    expected = (EtcdMesosError, OSError)
    knows_secrets = True
    close_seconds = CLOSE_SECONDS

    def __init__(
        self,
        post: Post[Event],
        *,
        relay: Relay,
        address: str,
        tools: Tools,
        opener: Callable[[], Target] | None,
        cluster: str,
        elsewhere: Callable[[str], Target] | None = None,
        keys: age.PrivateKeys = age.NO_KEYS,
        certificate: bytes = b"",
    ) -> None:
        """`relay` is served at `address` (http://host:port); `opener` opens the folder of that
        cluster at the target, and may raise TargetFailed; None: there is no target.  `elsewhere`
        opens the folder at an address, and may raise BadUsage, too.  `keys` decrypt backups.  With
        a `certificate`, the relay is also served with TLS under that one."""
        super().__init__(post, OrderedWorker("restore"))
        self._relay = relay
        self._address = address
        self._tools = tools
        self._opener = opener
        self._cluster = cluster
        self._elsewhere = elsewhere
        self._keys = keys
        self._certificate = certificate
        self._saved: Snapshot | None = None
        self._cancelled = threading.Event()

    def close(self) -> None:
        """End what is under way, and let go of what was made."""
        super().close()
        self._keep(None)

    def _break_off(self) -> None:
        self._cancelled.set()
        self._relay.end()

    def _carry_out(self, command: Command) -> Event:
        match command:
            case CheckBackup():
                return self._check(command)
            case PublishSnapshot(point=point) if point.path:
                return self._lend_saved(command)
            case PublishSnapshot(point=point):
                source, seconds = Source(name=point.name), command.seconds
                return self._publish(point, lambda: self._read(source, seconds), seconds)
            case _:
                assert isinstance(command, UnpublishSnapshot)
                self._relay.end()
                return CommandDone(command=command)

    def _publish(self, point: Point, read: Reading, seconds: float) -> Event:
        url = self._address + self._relay.lend(read, seconds=seconds)
        return SnapshotPublished(point=point, url=pinned(url, self._certificate))

    @contextlib.contextmanager
    def _read(self, source: Source, seconds: float) -> Iterator[Iterator[bytes]]:
        # Opened for each reading: a target is used from one thread at a time.
        target, name = self._target(source.folder), source.there.name
        with target.read(name + SNAPSHOT, seconds=seconds) as blocks:
            yield age.plaintext(blocks, self._keys, name)

    # Found and read back

    def _check(self, command: CheckBackup) -> Event:
        source = command.source
        if source.path:
            return self._check_saved(command)
        try:
            folder = source.folder
            cluster = unquote(folder).rpartition("/")[2] or self._cluster
            library = Library(self._target(folder), cluster, _wall_clock, self._keys)
            return checked(command, library, partial(self._try_backup, command, library))
        except (NoSuchBackup, BadUsage) as error:
            return BackupDamaged(source=source, name="", reason=str(error))

    def _try_backup(
        self, command: CheckBackup, library: Library, manifest: Manifest, seconds: float
    ) -> bool:
        if not command.source.newest:
            # An operator who names a backup may want it although its data differs.
            manifest = evolve(manifest, data_hash=None)
        trial = partial(rehearse, library, manifest, self._tools, self._cancelled, seconds)
        return self._try(command, manifest.etcd_version, trial)

    def _try(self, command: CheckBackup, etcd_version: str, trial: Callable[[], object]) -> bool:
        """Whether `trial` was run.  The core refuses a backup of a newer etcd, and says why."""
        if command.trial is Trial.NONE or self._tools.too_old_for(etcd_version):
            return False
        try:
            trial()
        except NotTried as error:
            if command.trial is Trial.REQUIRED:
                raise
            log.warning("the backup is restored without a trial", extra={"reason": str(error)})
            return False
        return True

    def _target(self, folder: str) -> Target:
        if folder and self._elsewhere is not None:
            return self._elsewhere(folder)
        if self._opener is None:
            raise NoSuchBackup("this scheduler has no -backup-url")
        return self._opener()

    # What was saved on this host

    def _check_saved(self, command: CheckBackup) -> Event:
        source, file = command.source, named(command.source.path)
        try:
            if str(file) in command.refused:
                raise NoSuchBackup("there is no older one")
            backup = backup_at(file, _wall_clock, command.refused)
            if backup is not None:
                file = file.with_name(backup.name + SNAPSHOT)
            saved = self._open(file, backup)
            point = saved.point
            trial = partial(try_snapshot, saved.content, point.size, self._tools, self._cancelled)
            self._try(command, point.etcd_version, trial)
            return BackupChecked(source=source, point=point)
        except (NotSaved, NotRestorable) as error:
            return BackupDamaged(source=source, name=str(file), reason=str(error))
        except Unsound as error:
            file = file.with_name(error.name + SNAPSHOT)
            return BackupDamaged(source=source, name=str(file), reason=error.reason)
        except NoSuchBackup as error:
            return BackupDamaged(source=source, name="", reason=f"{file}: {error}")

    def _open(self, file: Path, backup: Manifest | None) -> Snapshot:
        if self._tools.restorer is None:
            raise NotSaved("cannot be checked without etcdutl (before etcd 3.5: etcdctl)")
        opened = open_saved(
            file,
            etcd=self._tools.etcd,
            tool=self._tools.restorer,
            cancelled=self._cancelled,
            keys=self._keys,
            recipients=backup.encryption.recipients if backup and backup.encryption else (),
        )
        if backup is not None:
            point = evolve(opened.point, etcd_version=backup.etcd_version)
            opened = evolve(opened, point=point)
        self._keep(opened)
        return opened

    def _lend_saved(self, command: PublishSnapshot) -> Event:
        saved = self._saved
        if saved is None or saved.point.path != command.point.path:
            file = Path(command.point.path)
            saved = self._open(file, backup_at(file, _wall_clock))
        return self._publish(saved.point, saved.read, command.seconds)

    def _keep(self, saved: Snapshot | None) -> None:
        before, self._saved = self._saved, saved
        if before is not None:
            before.content.close()
