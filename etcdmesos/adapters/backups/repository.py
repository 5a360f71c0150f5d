"""Lists, verifies, fetches and deletes one cluster's backups at a target.

A backup is complete once it has a manifest, which is written only after the snapshot is verified.
"""

import contextlib
import hashlib
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import unquote

from attrs import frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import TIMESTAMP_FORMAT, CatalogueCache, CatalogueReader
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.target import Target, TargetFailed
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


@frozen(kw_only=True)
class SizeAndHash:
    """The size and hash of a snapshot that was read from the target."""

    size: int
    sha256: str
    """The hash of the whole snapshot, in hex."""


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
        self.log = ChangeLog(target, keys)
        self.backups_with_alarms: set[str] = set()
        """The names of the backups whose snapshots were read and may contain an etcd alarm."""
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
    def _open_snapshot(
        self, name: str, encryption: names.Encryption | None, seconds: float
    ) -> Iterator[Iterator[bytes]]:
        """Open a backup's snapshot as blocks of plaintext.  Raises TargetFailed and NoKey."""
        with self._target.read(name + names.SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
            try:
                plain = blocks
                if encryption is not None:
                    plain = age.decrypt(blocks, self._keys, name, encryption.recipients)
                yield scan_for_alarms(plain, lambda: self.backups_with_alarms.add(name))
            except age.DecryptionFailed as error:
                raise Damaged(f"{name} {error}") from None

    def read_back(
        self, name: str, *, seconds: float, encryption: names.Encryption | None = None
    ) -> SizeAndHash:
        """Read a backup's whole snapshot, and return its size and hash.

        Raises Damaged unless it ends with etcd's integrity hash, and TargetFailed.
        """
        snapshot_hash = SnapshotHash()
        with self._open_snapshot(name, encryption, seconds) as blocks:
            for block in blocks:
                snapshot_hash.update(block)
        if not snapshot_hash.is_intact:
            raise Damaged(f"{name} is damaged: its integrity hash is missing or wrong")
        return SizeAndHash(size=snapshot_hash.size, sha256=snapshot_hash.sha256)

    def verify_and_commit(self, manifest: Manifest, *, seconds: float) -> None:
        """Verify the uploaded snapshot, then write `manifest`, which completes the backup.

        Needs no private key.  Raises TargetFailed.
        """
        if manifest.encryption is None:
            self.check(manifest, seconds=seconds)
        else:
            # `encryption` has the size and hash of the encrypted file, so nothing is decrypted.
            _check_size_and_hash(
                manifest.name, self._hash_stored_file(manifest.name, seconds), manifest.encryption
            )
        self._target.write(manifest.name + names.MANIFEST_SUFFIX, encode(manifest))

    def check(self, manifest: Manifest, *, seconds: float) -> None:
        """Raise Damaged unless the snapshot matches `manifest`.  Raises TargetFailed and NoKey."""
        actual = self.read_back(manifest.name, seconds=seconds, encryption=manifest.encryption)
        _check_size_and_hash(manifest.name, actual, manifest)

    def _hash_stored_file(self, name: str, seconds: float) -> SizeAndHash:
        """Return the size and hash of a backup's snapshot file, without decrypting it."""
        size = 0
        digest = hashlib.sha256()
        with self._target.read(name + names.SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
            for block in blocks:
                size += len(block)
                digest.update(block)
        return SizeAndHash(size=size, sha256=digest.hexdigest())

    def fetch(self, manifest: Manifest, path: Path, *, seconds: float) -> None:
        """Download a snapshot in plaintext.  It appears at `path` only if it matches `manifest`.

        Only the owner can read the file, because it has all of etcd's data.  Raises TargetFailed,
        NoKey, and OSError if it cannot be written.
        """
        digest = hashlib.sha256()
        partial = path.with_name(f".{path.name}.partial")
        partial.unlink(missing_ok=True)  # a killed process may have left it
        try:
            with self._open_snapshot(manifest.name, manifest.encryption, seconds) as blocks:
                with open(partial, "xb", opener=_open_owner_only) as stream:
                    for block in blocks:
                        digest.update(block)
                        stream.write(block)
            if digest.hexdigest() != manifest.sha256:
                raise Damaged(f"{manifest.name} is damaged: its SHA-256 is wrong")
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


def _check_size_and_hash(
    name: str, actual: SizeAndHash, expected: Manifest | names.Encryption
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
