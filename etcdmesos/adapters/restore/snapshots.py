"""Finds and checks the snapshot for a restore, and builds it if no backup can be used as it is."""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from urllib.parse import unquote

from attrs import evolve

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.drill import Tools, try_in_place, try_snapshot
from etcdmesos.adapters.backups.rebuild import Rebuilt, rebuild, strip_snapshot
from etcdmesos.adapters.backups.repository import BackupRepository, file_url_path
from etcdmesos.adapters.backups.scratch_etcd import private_folder
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.backups.unpacking import unpack
from etcdmesos.adapters.http.artifacts import SnapshotOpener
from etcdmesos.adapters.restore.checking import check_restore_source, point_of_rebuilt
from etcdmesos.adapters.restore.saved import (
    Snapshot,
    UnusableSource,
    backup_at,
    open_local_snapshot,
    rewind,
    source_at,
)
from etcdmesos.backups.changes import Segment
from etcdmesos.backups.drill import NotRestorable, NotTried
from etcdmesos.backups.manifest import SNAPSHOT_SUFFIX, Manifest, is_backup_name
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.plan import Plan, Request
from etcdmesos.backups.source import (
    DamagedBackup,
    NoSuchBackup,
    Source,
)
from etcdmesos.certificates.serials import revoked_in
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import MIN_TRANSFER_BYTES_PER_SECOND
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_wall_clock = time.time  # noqa: TID251


class Snapshots:
    """Provides the snapshots for restores, and keeps the last one that it has built or opened.

    Use it from one thread, except for `cancel`.
    """

    def __init__(
        self,
        *,
        tools: Tools,
        opener: Callable[[], Target] | None,
        cluster: str,
        open_url: Callable[[str], Target] | None = None,
        keys: age.PrivateKeys = age.NO_KEYS,
        recent: Callable[[], Segment | None] = lambda: None,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`opener` opens the cluster's folder at the target, and is None if there is no target.

        `open_url` opens the folder at another URL, and may raise BadUsage.  Both may raise
        TargetFailed.  `keys` decrypt backups.  `recent` returns the part of the change log that is
        in memory.
        """
        self._tools = tools
        self._opener = opener
        self._cluster = cluster
        self._open_url = open_url
        self._keys = keys
        self._cache = cache
        self._recent = recent
        self._cached: Snapshot | None = None
        self._cancelled = threading.Event()

    def cancel(self) -> None:
        """Stop a scratch etcd that is running."""
        self._cancelled.set()

    def close(self) -> None:
        self._replace_cached(None)

    def check(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        """Find and verify the command's backup, and remove its alarms and, if asked, its leases.

        Raises EtcdMesosError or OSError if a retry may succeed, as do `reader_for` and
        `temporary_copy`.
        """
        result = self._check_source(command)
        if isinstance(result, BackupDamaged):
            return result
        point = evolve(result.point, without_leased=command.source.without_leased)
        # If the check has built or opened the snapshot, it has left it in `_cached`.
        if self._cached is not None:
            must_remove_alarms = self._cached.has_alarms()
            point = evolve(point, without_alarms=must_remove_alarms)
        if _needs_stripping(point):
            point = self._build_stripped(point, command.seconds, command.room).point
        return evolve(result, point=point)

    def reader_for(
        self, point: RestorePoint, seconds: float, max_bytes: int
    ) -> tuple[RestorePoint, SnapshotOpener]:
        """Return the restore point, and a function that opens its snapshot.

        The snapshot comes from the cache.  If it is not there, as after a failover, an unmodified
        backup is streamed from its target.  Any other is built again, and its size and hash may
        change.  `seconds` limits each download.  A built one is compacted above `max_bytes`.
        """
        snapshot = self._cached
        if snapshot is None or _content_key(snapshot.point) != _content_key(point):
            # The change log may move a backup to another moment, or parts of it may be stripped.
            if not (point.path or point.moment or _needs_stripping(point)):
                return point, partial(self._read, point, seconds)
            snapshot = self._recreate(point, seconds, max_bytes)
        # Keep the caller's `closed` (the cluster had no later writes): it is a fact about the
        # cluster, which the cached snapshot's point may lack.
        return evolve(snapshot.point, closed=point.closed), snapshot.read

    @contextlib.contextmanager
    def temporary_copy(self, point: RestorePoint, seconds: float, max_bytes: int) -> Iterator[Path]:
        """Yield the snapshot of `point` as a file, in a temporary folder with space for another."""
        point, read = self.reader_for(
            point, seconds + point.size / MIN_TRANSFER_BYTES_PER_SECOND, max_bytes
        )
        with private_folder(self._tools.folder, point.size) as folder:
            path = folder / "copy.db"
            with read() as blocks, path.open("wb") as file:
                file.writelines(blocks)
            yield path

    def _build_stripped(self, point: RestorePoint, seconds: float, max_bytes: int) -> Snapshot:
        """Build and cache the snapshot of `point` without alarms, and without leases if asked."""
        original = evolve(point, without_leased=False, without_alarms=False)
        with self.temporary_copy(original, seconds, max_bytes) as original_path:
            path = original_path.with_name("stripped.db")
            rebuilt = strip_snapshot(original_path, path, drop_leases=point.without_leased)
            point = evolve(point, size=rebuilt.size, sha256=rebuilt.sha256)
            if rebuilt.caveat not in point.caveat:  # another scheduler may have added it
                point = evolve(
                    point, caveat="; ".join(filter(None, [point.caveat, rebuilt.caveat]))
                )
            snapshot = Snapshot(point=point, content=path.open("rb"))
        self._replace_cached(snapshot)
        return snapshot

    @contextlib.contextmanager
    def _read(self, point: RestorePoint, seconds: float) -> Iterator[Iterator[bytes]]:
        """Stream the snapshot of the backup `point` from its target, in plaintext."""
        source = Source(name=point.name)
        # Open a new target for each download, because a target serves one thread at a time.
        target = self._open_target(source.folder)
        name = source.without_folder.name
        with target.read(name + SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
            yield unpack(blocks, self._keys, name, point.size)

    # Backups at a target

    def _check_source(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        """Check the command's source: a local path, another folder, or the cluster's own folder."""
        source = command.source
        if source.path:
            return self._check_local_path(command)
        try:
            # This is "" for the cluster's own folder, or else a URL that ends in a cluster's name.
            folder = source.folder
            cluster = unquote(folder).rpartition("/")[2] or self._cluster
            cache = None if folder else self._cache
            repository = BackupRepository(
                self._open_target(folder), cluster, _wall_clock, self._keys, cache
            )
            result = self._check_in_repository(repository, command)
        except (NoSuchBackup, BadUsage) as error:
            return BackupDamaged(source=source, name="", reason=str(error))
        self._update_cached_point(result)
        return result

    def _check_in_repository(
        self, repository: BackupRepository, command: CheckBackup
    ) -> BackupChecked | BackupDamaged:
        """Drop the cached snapshot, then find and verify the command's backup in `repository`."""
        self._replace_cached(None)
        build = partial(self._build, command, repository)
        return check_restore_source(command, repository, build, self._recent())

    def _update_cached_point(self, result: BackupChecked | BackupDamaged) -> None:
        """Label the cached snapshot with the restore point that the controller will ask for."""
        if self._cached is not None and isinstance(result, BackupChecked):
            self._cached = evolve(self._cached, point=result.point)

    def _build(
        self,
        command: CheckBackup,
        repository: BackupRepository,
        plan: Plan,
        seconds: float,
    ) -> Rebuilt | None:
        """Build and cache the snapshot for `plan`, and test it if the command asks for that.

        Return None if there is no space for it, and the backup can be streamed from its target.
        """
        base = plan.base
        # The trial rejects data whose hash is not the one that the members reported.  Skip that
        # test if the operator has named a backup or an `exact` moment, and so wants that very data.
        expected = base.data_hash if command.source.is_latest and not plan.exact else None
        try:
            with private_folder(self._tools.folder, base.size) as folder:
                path = folder / "snapshot.db"
                rebuilt = rebuild(repository, plan, path, seconds=seconds, max_bytes=command.room)
                trial = partial(try_in_place, path, self._tools, self._cancelled, expected)
                self._run_trial(command, base.etcd_version, trial)
                # The open file stays readable after its folder is deleted.
                point = point_of_rebuilt(plan, rebuilt)
                self._replace_cached(Snapshot(point=point, content=path.open("rb")))
                return rebuilt
        except NotTried as error:
            if plan.revision or command.trial is Trial.REQUIRED:
                raise
            log.warning("streaming the backup without testing it", extra={"reason": str(error)})
            return None

    def _run_trial(
        self, command: CheckBackup, etcd_version: str, trial: Callable[[], object]
    ) -> None:
        """Run the trial restore if it is wanted and possible.

        A backup of a newer etcd is skipped here, because the controller rejects it with a reason.
        """
        if command.trial is Trial.NONE or self._tools.is_too_old_for(etcd_version):
            return
        try:
            trial()
        except NotTried as error:
            if command.trial is Trial.REQUIRED:
                raise
            log.warning(
                "restoring the backup without testing it first", extra={"reason": str(error)}
            )

    def _open_target(self, folder: str) -> Target:
        """Open the backup folder at the URL `folder`, or this cluster's own if that is ""."""
        if folder and self._open_url is not None:
            return self._open_url(folder)
        if self._opener is None:
            raise NoSuchBackup("this scheduler has no -backup-url")
        return self._opener()

    # Files and data directories on this host

    def _check_local_path(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        """Check the snapshot file or data directory that the command names on this host."""
        source = command.source
        file = file_url_path(command.source.path)
        try:
            # This file was already rejected, and a single file has no predecessor to fall back on.
            if str(file) in command.refused:
                raise NoSuchBackup("there is no older backup")
            # A backup that needs its change log is checked with it.  Anything else is used alone.
            if (result_with_log := self._check_with_log(command, file)) is not None:
                return result_with_log
            # If the path names a backup or "latest", continue with that backup's snapshot file.
            manifest = backup_at(file, _wall_clock, command.request)
            if manifest is not None:
                file = file.with_name(manifest.name + SNAPSHOT_SUFFIX)
            snapshot = self._open_local(file, manifest, source.at)
            restore_point = snapshot.point
            # Test the snapshot with a trial restore, if that is wanted and possible.
            trial = partial(
                try_snapshot, snapshot.content, restore_point.size, self._tools, self._cancelled
            )
            self._run_trial(command, restore_point.etcd_version, trial)
            revoked = revoked_in([manifest.settings] if manifest else [])
            return BackupChecked(source=source, point=restore_point, revoked=revoked)
        except (UnusableSource, NotRestorable) as error:
            return BackupDamaged(source=source, name=str(file), reason=str(error))
        except DamagedBackup as error:
            damaged = file.with_name(error.name + SNAPSHOT_SUFFIX)
            return BackupDamaged(source=source, name=str(damaged), reason=error.reason)
        except NoSuchBackup as error:
            return BackupDamaged(source=source, name="", reason=f"{file}: {error}")
        except PermissionError as error:
            if not Path(error.filename or "").is_relative_to(file):
                raise
            reason = (
                f"permission denied for {error.filename}: let the scheduler's user (UID "
                f"{os.geteuid()}) read {file} and enter the folders above it"
            )
            return BackupDamaged(source=source, name="", reason=reason)

    def _check_with_log(
        self, command: CheckBackup, file: Path
    ) -> BackupChecked | BackupDamaged | None:
        """Check a local backup together with the change log in its folder.

        Returns None if `file` is not in a cluster's folder, or the change log is not needed.
        """
        source = command.source
        named = source_at(file)  # the backup, or "latest", that the file's name stands for
        if named is None or not command.with_log:
            return None
        if source.at is None and not named.is_latest:
            return None  # a named backup without a point in time is restored as it is
        repository = BackupRepository(
            DirectoryTarget(file.parent), file.parent.name, _wall_clock, self._keys
        )
        backups = [
            backup
            for backup in repository.catalogue().backups
            # The name is "" for `latest`, which may be any of the backups.
            if named.name in ("", backup.name)
        ]
        if not backups:
            return None
        result = self._check_in_repository(repository, command)
        # The result has a name within the folder.  Replace it with the path of the local file.
        if isinstance(result, BackupDamaged):
            name = result.name + SNAPSHOT_SUFFIX if is_backup_name(result.name) else result.name
            return evolve(result, name=str(file.parent / name) if name else "")
        path = str(file.with_name(result.point.name + SNAPSHOT_SUFFIX))
        result = evolve(result, source=source, point=evolve(result.point, name=path, path=path))
        self._update_cached_point(result)
        return result

    def _open_local(
        self, file: Path, backup: Manifest | None, at: Moment | None = None
    ) -> Snapshot:
        """Open and cache a local snapshot or data directory, rewound to `at` if that is set."""
        opened = open_local_snapshot(
            file,
            etcd=self._tools.etcd,
            cancelled=self._cancelled,
            keys=self._keys,
            backup=backup,
            work_dir=str(self._tools.folder or ""),
        )
        if backup is not None:
            point = evolve(opened.point, etcd_version=backup.etcd_version)
            opened = evolve(opened, point=point)
        self._replace_cached(opened)
        if at is not None and at != END:
            with private_folder(self._tools.folder, opened.point.size) as folder:
                opened = rewind(opened, at, folder)
            self._replace_cached(opened)
        return opened

    def _recreate(self, point: RestorePoint, seconds: float, max_bytes: int) -> Snapshot:
        """Build the snapshot of a point that is not cached, as after a scheduler failover.

        The point is never an unmodified backup at a target.  It needs alarms or leases stripped, or
        is a plain local file, or must be brought to a `moment` (a time or revision).
        """
        if _needs_stripping(point):
            return self._build_stripped(point, seconds, max_bytes)
        if point.moment is None:
            file = Path(point.path)
            manifest = backup_at(file, _wall_clock, Request())  # None if it is not a backup
            return self._open_local(file, manifest)
        source = Source(name="" if point.path else point.name, path=point.path, at=point.moment)
        # The backup is already chosen, so accept any framework (`origin`), and skip no backup.
        command = CheckBackup(source=source, origin="", refused=(), seconds=seconds, room=max_bytes)
        # Checking the source also builds the snapshot, and leaves it in `_cached`.
        result = self._check_source(command)
        if isinstance(result, BackupDamaged):
            raise NoSuchBackup(f"{result.name} {result.reason}".strip())
        assert self._cached is not None
        return self._cached

    def _replace_cached(self, snapshot: Snapshot | None) -> None:
        """Make `snapshot` the one that is kept open, and close the previous one's file."""
        previous, self._cached = self._cached, snapshot
        if previous is not None:
            previous.content.close()


def _needs_stripping(point: RestorePoint) -> bool:
    """Return whether leases or alarms must be removed from the snapshot of `point`."""
    return point.without_leased or point.without_alarms


def _content_key(point: RestorePoint) -> tuple[str, Moment | None, bool, bool]:
    """Return the fields of `point` that determine its snapshot's content."""
    return point.name, point.moment, point.without_leased, point.without_alarms
