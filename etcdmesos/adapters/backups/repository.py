"""Lists, verifies, fetches and deletes one cluster's backups at a target.

A backup is complete once it has a manifest, which is written only after the snapshot is verified.
"""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO
from urllib.parse import unquote

from attrs import evolve

from etcdmesos.adapters.backups import age, compressed
from etcdmesos.adapters.backups.catalogue import TIMESTAMP_FORMAT, CatalogueCache, CatalogueReader
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import Target, TargetFailed
from etcdmesos.adapters.backups.unpacking import unpack
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.etcd_files.stored_alarms import scan_for_alarms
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


class Damaged(TargetFailed):
    """A stored file differs from the uploaded one.  Retrying does not help."""


class _MissingAtTarget(TargetFailed, names.MissingBackup):
    """A backup is missing, which is a failure of the target: it may not be mounted."""


class BackupRepository:
    """One cluster's backups and change log.  Use an instance from one thread at a time."""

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
        self.log = ChangeLog(target, keys, lambda: self._reader.listed_files or target.files())
        self._keys = keys
        self._target = target
        self._wall_clock = wall_clock
        self._reader = CatalogueReader(target, cluster, cache or CatalogueCache())

    def new_name(self, origin: str, generation: int, epoch: int) -> str:
        """Return an unused name for a backup that starts now, even if the clock was set back.

        It includes the framework ID's hash (`origin`), the cluster's generation, and the
        scheduler's epoch.
        """
        seconds = self._wall_clock()
        while True:
            stamp = time.strftime(TIMESTAMP_FORMAT, time.gmtime(seconds))
            name = names.make_backup_name(stamp, origin, generation, epoch)
            if self._reader.listed_files.isdisjoint(
                (name + MANIFEST_SUFFIX, name + SNAPSHOT_SUFFIX)
            ):
                return name
            seconds += 1.0

    def catalogue(self, expected: str = "") -> Catalogue:
        """List the backups.  Raises TargetFailed, also if the backup `expected` is missing."""
        catalogue = self._reader.read(self._wall_clock())
        if catalogue.is_missing(expected):
            raise _MissingAtTarget(f"{expected} {names.MISSING_AT_TARGET}")
        return catalogue

    def save_index(self) -> None:
        """Update the file that caches the manifests, if it is stale and the target allows that.

        Only the scheduler does this.
        """
        self._reader.save_index()

    def save_drill(self, drill: Drill) -> None:
        """Store the result of a trial restore beside its backup.  Raises TargetFailed."""
        self._target.write(drill.backup + DRILL_SUFFIX, drills.encode(drill))
        self._reader.listed_files |= {drill.backup + DRILL_SUFFIX}

    def mark_uninstalled(self, origin: str) -> None:
        """Write a marker file that says that a framework was uninstalled, if it has any backups.

        `origin` is the hash of the framework's ID.  Raises TargetFailed.
        """
        files = self._target.files()
        if (marker := uninstalled.marker_file_name(files, origin)) and marker not in files:
            self._target.write(marker, uninstalled.CONTENT)

    @contextlib.contextmanager
    def _open_stored(self, name: str, seconds: float) -> Iterator[Iterator[bytes]]:
        """Open a backup's snapshot file.  Raises TargetFailed, also if unpacking it fails."""
        try:
            with self._target.read(name + names.SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
                yield blocks
        except compressed.Undecodable as error:
            raise Damaged(f"{name} {error}") from None

    def _plain(self, manifest: Manifest, stored: Iterator[bytes]) -> Iterator[bytes]:
        return unpack(stored, self._keys, manifest.name, manifest.size, manifest.public_keys)

    def verify_and_commit(self, manifest: Manifest, *, seconds: float) -> Manifest:
        """Verify the uploaded snapshot, and complete the backup by writing its manifest.

        Returns that manifest.  Needs no private key.  Raises TargetFailed.
        """
        if manifest.encryption is None:
            manifest = names.stored_as(manifest, compressed_size=self._read_back(manifest, seconds))
        else:
            # `encryption` has the size and hash of the encrypted file, so nothing is decrypted.
            with self._open_stored(manifest.name, seconds) as stored:
                _check_size_and_hash(manifest.name, _hash_of(stored), manifest.encryption)
        if manifest.is_followed:
            with contextlib.suppress(TargetFailed):  # the follower reports that
                self.log.begin(manifest.name)
                manifest = evolve(manifest, has_log=True)
        self._target.write(manifest.name + names.MANIFEST_SUFFIX, encode(manifest))
        return manifest

    def _read_back(self, manifest: Manifest, seconds: float) -> int:
        """Verify a new, unencrypted snapshot.  Return its size if it is compressed, or else 0."""
        size = 0

        def counted(block: bytes) -> bytes:
            nonlocal size
            size += len(block)
            return block

        with self._open_stored(manifest.name, seconds) as stored:
            # An executor of an earlier version does not compress.
            is_compressed, stored = compressed.starts_with(stored, compressed.MAGIC)
            _verify(manifest, self._plain(manifest, map(counted, stored)))
        return size if is_compressed else 0

    def check(self, manifest: Manifest, *, seconds: float) -> bool:
        """Raise Damaged unless the snapshot matches `manifest`.  Raises TargetFailed and NoKey.

        Returns whether the snapshot may contain an etcd alarm.
        """
        found = threading.Event()
        with self._open_stored(manifest.name, seconds) as stored:
            _verify(manifest, scan_for_alarms(self._plain(manifest, stored), found.set))
        return found.is_set()

    def fetch(self, manifest: Manifest, path: Path, *, seconds: float) -> None:
        """Download a snapshot in plaintext.  It appears at `path` only if it matches `manifest`.

        Only the owner can read the file, because it has all of etcd's data.  Raises TargetFailed,
        NoKey, and OSError if it cannot be written.
        """
        partial = path.with_name(f".{path.name}.partial")
        partial.unlink(missing_ok=True)  # a killed process may have left it
        try:
            with self._open_stored(manifest.name, seconds) as stored:
                with open(partial, "xb", opener=_open_owner_only) as stream:
                    _verify(manifest, _written_to(stream, self._plain(manifest, stored)))
            partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)

    def delete(self, name: str) -> None:
        """Delete a backup and its change log.  Raises TargetFailed.

        The manifest goes first and the snapshot last.  An interrupted deletion thus looks like an
        unfinished backup, which is deleted later.
        """
        has_drill_result = name + DRILL_SUFFIX in self._reader.listed_files
        self._target.delete(name + names.MANIFEST_SUFFIX)
        if has_drill_result:
            self._target.delete(name + DRILL_SUFFIX)
        self.log.delete(name)
        self._target.delete(name + names.SNAPSHOT_SUFFIX)


def _written_to(stream: BinaryIO, blocks: Iterator[bytes]) -> Iterator[bytes]:
    for block in blocks:
        stream.write(block)
        yield block


def _hash_of(blocks: Iterator[bytes]) -> SnapshotHash:
    result = SnapshotHash()
    for block in blocks:
        result.update(block)
    return result


def _verify(manifest: Manifest, plain: Iterator[bytes]) -> None:
    """Raise Damaged unless a snapshot ends with etcd's integrity hash, and matches `manifest`."""
    actual = _hash_of(plain)
    if not actual.is_intact:
        raise Damaged(f"{manifest.name} is damaged: its integrity hash is missing or wrong")
    _check_size_and_hash(manifest.name, actual, manifest)


def _check_size_and_hash(
    name: str, actual: SnapshotHash, expected: Manifest | names.Encryption
) -> None:
    """Raise Damaged unless the size and the hash are as expected."""
    if (actual.size, actual.sha256) != (expected.size, expected.sha256):
        raise Damaged(
            f"{name} is damaged: read {actual.size} bytes with SHA-256 {actual.sha256[:12]}…, "
            f"expected {expected.size} bytes with {expected.sha256[:12]}…"
        )


def _open_owner_only(path: str, flags: int) -> int:
    return os.open(path, flags, mode=0o600)


def file_url_path(path: str) -> Path:
    """Return the local path for the path of a `file://` URL.

    It is percent-decoded only if the literal path is missing and the decoded one's folder exists.
    """
    literal, decoded = Path(path), Path(unquote(path))
    # Unlike Path.exists, these calls raise no error for a folder that may not be entered.
    return decoded if not os.path.exists(literal) and os.path.exists(decoded.parent) else literal
