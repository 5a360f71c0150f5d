"""One cluster's backups at a target: listed by their manifests, read back before they count."""

from __future__ import annotations

import calendar
import contextlib
import hashlib
import logging
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

from attrs import frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.change_log import ChangeLog
from etcdmesos.adapters.backups.target import SHORT, NotThere, Target, TargetFailed, Withheld
from etcdmesos.adapters.etcd.snapshot import SnapshotHash
from etcdmesos.adapters.etcd.stored_alarms import noticing_alarms
from etcdmesos.backups import drill as drills
from etcdmesos.backups import manifest as names
from etcdmesos.backups import uninstalled
from etcdmesos.backups.drill import DRILL, Drill
from etcdmesos.backups.manifest import (
    MANIFEST,
    SNAPSHOT,
    BadManifest,
    Catalogue,
    Manifest,
    decode,
    encode,
    newest_first,
)
from etcdmesos.cluster.state.commands import (
    AbandonBackup,
    DeleteBackup,
    MarkSuspectLog,
    MarkUninstalled,
    PrepareUpload,
    ReadCatalogue,
    SaveDrill,
    SaveHash,
    VerifyBackup,
)
from etcdmesos.cluster.state.events import BackupVerified, CatalogueRead, UploadPrepared
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

log = logging.getLogger(__name__)


_STAMP = "%Y%m%dT%H%M%SZ"
_MANIFEST_BYTES = 64 * 1024


@frozen(kw_only=True)
class Content:
    """What was read back of a snapshot."""

    size: int
    sha256: str
    """Of all of it, in hex."""


class Damaged(TargetFailed):
    """What lies there is not what was put there; another time it will be no better."""


class Library:
    """May be used from one thread at a time."""

    def __init__(
        self,
        target: Target,
        cluster: str,
        wall_clock: Callable[[], float],
        keys: age.PrivateKeys = age.NO_KEYS,
    ) -> None:
        """`target` is the folder of that cluster; `wall_clock` gives Unix time.  Only `check` and
        `fetch` need `keys`, for encrypted backups."""
        self.log = ChangeLog(target, keys)
        self.with_alarms: set[str] = set()
        """The backups that were read, and may have an alarm."""
        self._keys = keys
        self._target = target
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._manifests: dict[str, Manifest] = {}
        self._drills: dict[str, Drill | None] = {}
        self._names: frozenset[str] = frozenset()
        """Those that were there when it was last looked."""

    def new_name(self, origin: str, generation: int, epoch: int) -> str:
        """A name for a backup begun now; none that is there already, also when the clock was put
        back."""
        seconds = self._wall_clock()
        while True:
            stamp = time.strftime(_STAMP, time.gmtime(seconds))
            name = names.name_of(stamp, origin, generation, epoch)
            if name not in self._names:
                return name
            seconds += 1.0

    def catalogue(self) -> Catalogue:
        """What lies there.  Raises TargetFailed; a single manifest that is unreadable is logged,
        and its backup is neither listed nor called unfinished.  Where none can be read, it is not
        the manifests that are wrong."""
        files = set(self._target.files())
        manifests = {n for f in files if (n := names.stem(f, names.MANIFEST))}
        snapshots = {n for f in files if (n := names.stem(f, names.SNAPSHOT))}
        self._names = frozenset(manifests | snapshots)
        self._manifests = {n: m for n, m in self._manifests.items() if n in manifests}
        ignored: list[BadManifest | Withheld] = []
        for name in sorted(manifests - self._manifests.keys()):
            try:
                self._manifests[name] = self._manifest(name)
            except NotThere:  # somebody was interrupted between the file and the index
                manifests.discard(name)
            except (BadManifest, Withheld) as error:
                ignored.append(error)
        withheld = [one for one in ignored if isinstance(one, Withheld)]
        if withheld and not self._manifests:
            raise withheld[-1]
        if ignored:  # in one line, as a store may have archived all that are older than a month
            log.warning(
                "backups are ignored", extra={"count": len(ignored), "reason": str(ignored[-1])}
            )
        counted = [m for name, m in self._manifests.items() if name in snapshots]
        drilled = sorted(m.name for m in counted if m.name + DRILL in files)
        self._drills = {n: self._drills.get(n) or self._drill(n) for n in drilled}
        return Catalogue(
            drills={name: one for name, one in self._drills.items() if one is not None},
            backups=newest_first(counted),
            unfinished=tuple((n, taken_at(n)) for n in sorted(snapshots - manifests)),
            broken=tuple(sorted(manifests - {m.name for m in counted})),
            uninstalled=uninstalled.marked(files),
            read_at=self._wall_clock(),
        )

    def _manifest(self, name: str) -> Manifest:
        """Raises BadManifest and TargetFailed."""
        content = self._small_file(name + names.MANIFEST)
        if len(content) > _MANIFEST_BYTES:
            raise BadManifest(f"the manifest of {name} is too long")
        return decode(content, self._cluster, name)

    def _drill(self, name: str) -> Drill | None:
        """None if the result cannot be read.  Raises TargetFailed."""
        with contextlib.suppress(NotThere, Withheld):
            return drills.decode(self._small_file(name + DRILL), name)
        return None

    def _small_file(self, file: str) -> bytes:
        """Its content, or its beginning if it is longer than any manifest."""
        content = b""
        with self._target.read(file, seconds=SHORT.total) as blocks:
            for block in blocks:
                content += block
                if len(content) > _MANIFEST_BYTES:
                    break
        return content

    def save_drill(self, drill: Drill) -> None:
        """Store the result beside its backup.  Raises TargetFailed."""
        self._target.write(drill.backup + DRILL, drills.encode(drill))
        self._drills[drill.backup] = drill

    def mark_uninstalled(self, origin: str) -> None:
        """End the timelines of that framework, if it has any.  Raises TargetFailed."""
        files = self._target.files()
        if (marker := uninstalled.marker(files, origin)) and marker not in files:
            self._target.write(marker, uninstalled.CONTENT)

    @contextlib.contextmanager
    def _snapshot(
        self, name: str, encryption: names.Encryption | None, seconds: float
    ) -> Iterator[Iterator[bytes]]:
        """The snapshot's blocks, in plaintext.  Raises TargetFailed and NoKey."""
        with self._target.read(name + names.SNAPSHOT, seconds=seconds) as blocks:
            try:
                plain = blocks
                if encryption is not None:
                    plain = age.decrypt(blocks, self._keys, name, encryption.recipients)
                yield noticing_alarms(plain, lambda: self.with_alarms.add(name))
            except age.NotDecrypted as error:
                raise Damaged(f"{name} {error}") from None

    def read_back(
        self, name: str, *, seconds: float, encryption: names.Encryption | None = None
    ) -> Content:
        """Read the snapshot to its end.  Raises TargetFailed; Damaged when it does not end in the
        hash of what precedes it, as etcd's snapshots do."""
        found = SnapshotHash()
        with self._snapshot(name, encryption, seconds) as blocks:
            for block in blocks:
                found.take(block)
        if not found.sound:
            raise Damaged(f"{name} is damaged: its integrity hash is missing or wrong")
        return Content(size=found.size, sha256=found.sha256)

    def count(self, manifest: Manifest, *, seconds: float) -> None:
        """Read the snapshot back and, if it is what `manifest` says, let it count from now on.

        Needs no private key.  Raises TargetFailed.
        """
        if manifest.encryption is None:
            self.check(manifest, seconds=seconds)
        else:
            _compare(manifest.name, self._stored(manifest.name, seconds), manifest.encryption)
        self._target.write(manifest.name + names.MANIFEST, encode(manifest))
        self._manifests[manifest.name] = manifest

    def check(self, manifest: Manifest, *, seconds: float) -> None:
        """Raises Damaged unless the snapshot is what `manifest` says; TargetFailed and NoKey."""
        found = self.read_back(manifest.name, seconds=seconds, encryption=manifest.encryption)
        _compare(manifest.name, found, manifest)

    def _stored(self, name: str, seconds: float) -> Content:
        """The file as it is at the target."""
        size, whole = 0, hashlib.sha256()
        with self._target.read(name + names.SNAPSHOT, seconds=seconds) as blocks:
            for block in blocks:
                size += len(block)
                whole.update(block)
        return Content(size=size, sha256=whole.hexdigest())

    def fetch(self, manifest: Manifest, path: Path, *, seconds: float) -> None:
        """Write the snapshot to `path`, which has its name only once it is what `manifest` says.
        It is for its user alone: all that is in etcd is in it.

        It is written in plaintext.  Raises TargetFailed, NoKey, and OSError when it cannot be
        written.
        """
        whole = hashlib.sha256()
        partial = path.with_name(f".{path.name}.partial")
        partial.unlink(missing_ok=True)  # of one that was killed
        try:
            with self._snapshot(manifest.name, manifest.encryption, seconds) as blocks:
                with open(partial, "xb", opener=_private) as stream:
                    for block in blocks:
                        whole.update(block)
                        stream.write(block)
            if whole.hexdigest() != manifest.sha256:
                raise Damaged(f"{manifest.name} is damaged: its SHA-256 is wrong")
            partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)

    def delete(self, name: str) -> None:
        """Remove a backup and its change log.  It stops counting first, and its snapshot goes last,
        so a deletion that was cut short is finished later.  Raises TargetFailed."""
        for suffix in (names.MANIFEST, *([DRILL] if name in self._drills else [])):
            self._target.delete(name + suffix)
        self.log.delete(name)
        self._target.delete(name + names.SNAPSHOT)
        self._manifests.pop(name, None)


def _compare(name: str, found: Content, expected: Manifest | names.Encryption) -> None:
    """Raises Damaged unless size and hash are as expected."""
    if (found.size, found.sha256) != (expected.size, expected.sha256):
        raise Damaged(
            f"{name} is damaged: read {found.size} bytes with SHA-256 {found.sha256[:12]}…, "
            f"expected {expected.size} bytes with {expected.sha256[:12]}…"
        )


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, mode=0o600)


def named(path: str) -> Path:
    """What the path of a `file://` address names on this host: as it stands or, if that is not
    there, as addresses are written, with %20 for a space."""
    plain, read = Path(path), Path(unquote(path))
    return read if not plain.exists() and read.parent.exists() else plain


def taken_at(name: str) -> float:
    """Unix time that a backup's name says; 0 when it says none."""
    with contextlib.suppress(ValueError):
        return float(calendar.timegm(time.strptime(name.partition("-")[0], _STAMP)))
    return 0.0


# Carries out what the core asks of the target: looks, ways in, counting, deleting.
#
# One thing after the other, on a thread of its own; each ends within a limit.  The target is
# opened when it is first needed, and again after a failure to open it.


CLOSE_SECONDS = 2.0


class BackupPort(Port):
    """A CommandPort for everything that is asked of the target."""

    carries_out = (
        ReadCatalogue,
        PrepareUpload,
        VerifyBackup,
        AbandonBackup,
        DeleteBackup,
        SaveDrill,
        SaveHash,
        MarkSuspectLog,
        MarkUninstalled,
    )
    harmless = (ReadCatalogue,)
    expected = (TargetFailed,)
    knows_secrets = True
    close_seconds = CLOSE_SECONDS

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
    ) -> None:
        """`opener` opens the folder of that cluster, and may raise TargetFailed."""
        super().__init__(post, OrderedWorker("backups"))
        self._opener = opener
        self._cluster = cluster
        self._wall_clock = wall_clock
        self._opened: tuple[Target, Library] | None = None

    def _carry_out(self, command: Command) -> Event:
        return carry_out(command, *self._target())

    def _target(self) -> tuple[Target, Library]:
        if self._opened is None:
            target = self._opener()
            self._opened = target, Library(target, self._cluster, self._wall_clock)
        return self._opened


def carry_out(command: Command, target: Target, library: Library) -> Event:
    """Do what `command` asks of the target, and say what came of it.  Raises TargetFailed."""
    match command:
        case ReadCatalogue():
            return CatalogueRead(catalogue=library.catalogue())
        case PrepareUpload():
            name = library.new_name(command.origin, command.generation, command.epoch)
            way = target.way_in(name + SNAPSHOT, size=command.size, seconds=command.seconds)
            return UploadPrepared(name=name, taken_at=taken_at(name), way=way)
        case VerifyBackup(manifest=manifest):
            target.finish(manifest.name + SNAPSHOT, command.way, command.tags)
            library.count(manifest, seconds=command.seconds)
            return BackupVerified(manifest=manifest)
        case SaveDrill(drill=drill):
            library.save_drill(drill)
            return CommandDone(command=command)
        case MarkUninstalled(origin=origin):
            library.mark_uninstalled(origin)
            return CommandDone(command=command)
        case SaveHash():
            library.log.write_hash(command.backup, command.agreed)
            return CommandDone(command=command)
        case MarkSuspectLog():
            for backup in command.backups:
                library.log.mark(backup, command.suspect)
            return CommandDone(command=command)
        case AbandonBackup(name=name):
            # Its being counted may have been given up by then, and done all the same.
            if name + MANIFEST not in target.files():
                target.abandon(name + SNAPSHOT, command.way)
            return CommandDone(command=command)
        case _:
            assert isinstance(command, DeleteBackup)
            library.delete(command.name)
            return CommandDone(command=command)
