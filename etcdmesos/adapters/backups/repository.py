"""One cluster's backups at a target: listed by their manifests, read back before they count."""

from __future__ import annotations

import contextlib
import hashlib
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

from attrs import frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import STAMP, CatalogueCache, CatalogueReader
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.etcd_files.stored_alarms import noticing_alarms
from etcdmesos.backups import drill as drills
from etcdmesos.backups import manifest as names
from etcdmesos.backups import uninstalled
from etcdmesos.backups.drill import DRILL_SUFFIX, Drill
from etcdmesos.backups.manifest import (
    MANIFEST_SUFFIX,
    SNAPSHOT_SUFFIX,
    Catalogue,
    Manifest,
    encode,
)


@frozen(kw_only=True)
class Content:
    """What was read back of a snapshot."""

    size: int
    sha256: str
    """Of all of it, in hex."""


class Damaged(TargetFailed):
    """What lies there is not what was put there; another time it will be no better."""


class _MissingAtTarget(TargetFailed, names.MissingBackup):
    """A backup is missing, which is a failure of the target: it may not be mounted."""


class BackupRepository:
    """May be used from one thread at a time."""

    def __init__(
        self,
        target: Target,
        cluster: str,
        wall_clock: Callable[[], float],
        keys: age.PrivateKeys = age.NO_KEYS,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`target` is the folder of that cluster; `wall_clock` gives Unix time.  Only `check` and
        `fetch` need `keys`, for encrypted backups.  Instances for one folder may share a
        `cache`."""
        self.log = ChangeLog(target, keys)
        self.with_alarms: set[str] = set()
        """The backups that were read, and may have an alarm."""
        self._keys = keys
        self._target = target
        self._wall_clock = wall_clock
        self._reader = CatalogueReader(target, cluster, cache or CatalogueCache())

    def new_name(self, origin: str, generation: int, epoch: int) -> str:
        """A name for a backup begun now; none that is there already, also when the clock was put
        back."""
        seconds = self._wall_clock()
        while True:
            stamp = time.strftime(STAMP, time.gmtime(seconds))
            name = names.make_backup_name(stamp, origin, generation, epoch)
            if self._reader.listed.isdisjoint((name + MANIFEST_SUFFIX, name + SNAPSHOT_SUFFIX)):
                return name
            seconds += 1.0

    def catalogue(self, expected: str = "") -> Catalogue:
        """List the backups.  Raises TargetFailed, also if the backup `expected` is missing."""
        catalogue = self._reader.read(self._wall_clock())
        if catalogue.lacks(expected):
            raise _MissingAtTarget(f"{expected} {names.MISSING}")
        return catalogue

    def save_index(self) -> None:
        """Update the index from the last catalogue, if that is due and the target allows it.  Only
        the scheduler does this."""
        self._reader.save_index()

    def save_drill(self, drill: Drill) -> None:
        """Store the result beside its backup.  Raises TargetFailed."""
        self._target.write(drill.backup + DRILL_SUFFIX, drills.encode(drill))
        self._reader.listed |= {drill.backup + DRILL_SUFFIX}

    def mark_uninstalled(self, origin: str) -> None:
        """End the timelines of that framework, if it has any.  Raises TargetFailed."""
        files = self._target.files()
        if (marker := uninstalled.marker_file_name(files, origin)) and marker not in files:
            self._target.write(marker, uninstalled.CONTENT)

    @contextlib.contextmanager
    def _snapshot(
        self, name: str, encryption: names.Encryption | None, seconds: float
    ) -> Iterator[Iterator[bytes]]:
        """The snapshot's blocks, in plaintext.  Raises TargetFailed and NoKey."""
        with self._target.read(name + names.SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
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
        self._target.write(manifest.name + names.MANIFEST_SUFFIX, encode(manifest))

    def check(self, manifest: Manifest, *, seconds: float) -> None:
        """Raises Damaged unless the snapshot is what `manifest` says; TargetFailed and NoKey."""
        found = self.read_back(manifest.name, seconds=seconds, encryption=manifest.encryption)
        _compare(manifest.name, found, manifest)

    def _stored(self, name: str, seconds: float) -> Content:
        """The file as it is at the target."""
        size, whole = 0, hashlib.sha256()
        with self._target.read(name + names.SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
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
        for suffix in (
            names.MANIFEST_SUFFIX,
            *([DRILL_SUFFIX] if name + DRILL_SUFFIX in self._reader.listed else []),
        ):
            self._target.delete(name + suffix)
        self.log.delete(name)
        self._target.delete(name + names.SNAPSHOT_SUFFIX)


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
