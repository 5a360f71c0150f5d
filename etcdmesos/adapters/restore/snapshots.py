"""Finds and checks the snapshot that a restore uses, and builds it if no backup is the same."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from urllib.parse import unquote

from attrs import evolve

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.drill import Tools, rehearse, try_snapshot
from etcdmesos.adapters.backups.rebuild import Rebuilt, rebuild, strip
from etcdmesos.adapters.backups.repository import BackupRepository, named
from etcdmesos.adapters.backups.scratch_etcd import private_folder
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.http.artifacts import Reading
from etcdmesos.adapters.restore.checking import checked, moved
from etcdmesos.adapters.restore.saved import (
    NotSaved,
    Snapshot,
    backup_at,
    open_saved,
    set_back,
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
from etcdmesos.cluster.state.commands import CheckBackup, Trial
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import MIN_TRANSFER_BYTES_PER_SECOND
from etcdmesos.errors import BadUsage
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

_wall_clock = time.time  # noqa: TID251


class Snapshots:
    """Keeps the last snapshot that it has built.  Used by one thread, except for `cancel`."""

    def __init__(
        self,
        *,
        tools: Tools,
        opener: Callable[[], Target] | None,
        cluster: str,
        elsewhere: Callable[[str], Target] | None = None,
        keys: age.PrivateKeys = age.NO_KEYS,
        recent: Callable[[], Segment | None] = lambda: None,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`opener` opens the folder of that cluster at the target, and may raise TargetFailed;
        None: there is no target.  `elsewhere` opens the folder at an address, and may raise
        BadUsage, too.  `keys` decrypt backups.  `recent` gives the part of the change log that is
        in memory."""
        self._tools = tools
        self._opener = opener
        self._cluster = cluster
        self._elsewhere = elsewhere
        self._keys = keys
        self._cache = cache
        self._recent = recent
        self._saved: Snapshot | None = None
        self._cancelled = threading.Event()

    def cancel(self) -> None:
        """Stop a scratch etcd that is running."""
        self._cancelled.set()

    def close(self) -> None:
        self._keep(None)

    def check(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        """Raises EtcdMesosError and OSError if a retry may succeed, as do `reading` and `copy`."""
        answer = self._check(command)
        if isinstance(answer, BackupDamaged):
            return answer
        point = evolve(answer.point, without_leased=command.source.without_leased)
        if self._saved is not None:
            point = evolve(point, without_alarms=self._saved.has_alarms())
        if _is_stripped(point):
            point = self._stripped(point, command.seconds, command.room).point
        return evolve(answer, point=point)

    def reading(
        self, point: RestorePoint, seconds: float, room: int
    ) -> tuple[RestorePoint, Reading]:
        """How to read the snapshot of `point`.  If another scheduler has checked it, it is built
        again, and the returned point may have another size and hash."""
        if not (point.path or point.moment is not None or _is_stripped(point)):
            return point, partial(self._read, Source(name=point.name), seconds)
        saved = self._saved
        if saved is None or _recipe(saved.point) != _recipe(point):
            saved = self._made_again(point, seconds, room)
        return evolve(saved.point, closed=point.closed), saved.read

    @contextlib.contextmanager
    def copy(self, point: RestorePoint, seconds: float, room: int) -> Iterator[Path]:
        """The snapshot of `point` as a file, in a temporary folder with space for another."""
        point, read = self.reading(
            point, seconds + point.size / MIN_TRANSFER_BYTES_PER_SECOND, room
        )
        with private_folder(self._tools.folder, point.size) as folder:
            path = folder / "copy.db"
            with read() as blocks, path.open("wb") as file:
                file.writelines(blocks)
            yield path

    def _stripped(self, point: RestorePoint, seconds: float, room: int) -> Snapshot:
        original = evolve(point, without_leased=False, without_alarms=False)
        with self.copy(original, seconds, room) as whole:
            path = whole.with_name("stripped.db")
            made = strip(whole, path, leases=point.without_leased)
            point = evolve(point, size=made.size, sha256=made.sha256)
            if made.caveat not in point.caveat:  # another scheduler may have added it
                point = evolve(point, caveat="; ".join(filter(None, [point.caveat, made.caveat])))
            saved = Snapshot(point=point, content=path.open("rb"))
        self._keep(saved)
        return saved

    @contextlib.contextmanager
    def _read(self, source: Source, seconds: float) -> Iterator[Iterator[bytes]]:
        # Opened for each reading: a target is used from one thread at a time.
        target, name = self._target(source.folder), source.within_folder.name
        with target.read(name + SNAPSHOT_SUFFIX, seconds=seconds) as blocks:
            yield age.plaintext(blocks, self._keys, name)

    # Found and read back

    def _check(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        source = command.source
        if source.path:
            return self._check_saved(command)
        try:
            folder = source.folder
            cluster = unquote(folder).rpartition("/")[2] or self._cluster
            cache = None if folder else self._cache
            repository = BackupRepository(
                self._target(folder), cluster, _wall_clock, self._keys, cache
            )
            answer = self._check_in(repository, command)
        except (NoSuchBackup, BadUsage) as error:
            return BackupDamaged(source=source, name="", reason=str(error))
        self._call_it(answer)
        return answer

    def _check_in(
        self, repository: BackupRepository, command: CheckBackup
    ) -> BackupChecked | BackupDamaged:
        self._keep(None)
        tried = partial(self._try_backup, command, repository)
        built = partial(self._build, command, repository)
        return checked(command, repository, tried, built, self._recent())

    def _call_it(self, answer: BackupChecked | BackupDamaged) -> None:
        """Know the snapshot that was made by the point that the controller will ask for."""
        if self._saved is not None and isinstance(answer, BackupChecked):
            self._saved = evolve(self._saved, point=answer.point)

    def _build(
        self,
        command: CheckBackup,
        repository: BackupRepository,
        plan: Plan,
        seconds: float,
    ) -> Rebuilt:
        base = plan.base
        with private_folder(self._tools.folder, base.size) as folder:
            path = folder / "snapshot.db"
            made = rebuild(repository, plan, path, seconds=seconds, room=command.room)
            saved = Snapshot(point=moved(plan, made), content=path.open("rb"))
        self._keep(saved)
        expected = base.data_hash if command.source.newest and not plan.exact else None
        trial = partial(
            try_snapshot, saved.content, made.size, self._tools, self._cancelled, expected
        )
        self._try(command, base.etcd_version, trial)
        return made

    def _try_backup(
        self, command: CheckBackup, repository: BackupRepository, manifest: Manifest, seconds: float
    ) -> bool:
        if not command.source.newest:
            # An operator who names a backup may want it although its data differs.
            manifest = evolve(manifest, data_hash=None)
        trial = partial(
            rehearse, repository, manifest, self._tools, self._cancelled, seconds, with_log=False
        )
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
            log.warning(
                "restoring the backup without testing it first", extra={"reason": str(error)}
            )
            return False
        return True

    def _target(self, folder: str) -> Target:
        if folder and self._elsewhere is not None:
            return self._elsewhere(folder)
        if self._opener is None:
            raise NoSuchBackup("this scheduler has no -backup-url")
        return self._opener()

    # What was saved on this host

    def _check_saved(self, command: CheckBackup) -> BackupChecked | BackupDamaged:
        source, file = command.source, named(command.source.path)
        try:
            if str(file) in command.refused:
                raise NoSuchBackup("there is no older backup")
            if (logged := self._check_with_log(command, file)) is not None:
                return logged
            backup = backup_at(file, _wall_clock, command.request)
            if backup is not None:
                file = file.with_name(backup.name + SNAPSHOT_SUFFIX)
            saved = self._open(file, backup, source.at)
            point = saved.point
            trial = partial(try_snapshot, saved.content, point.size, self._tools, self._cancelled)
            self._try(command, point.etcd_version, trial)
            return BackupChecked(source=source, point=point)
        except (NotSaved, NotRestorable) as error:
            return BackupDamaged(source=source, name=str(file), reason=str(error))
        except DamagedBackup as error:
            file = file.with_name(error.name + SNAPSHOT_SUFFIX)
            return BackupDamaged(source=source, name=str(file), reason=error.reason)
        except NoSuchBackup as error:
            return BackupDamaged(source=source, name="", reason=f"{file}: {error}")

    def _check_with_log(
        self, command: CheckBackup, file: Path
    ) -> BackupChecked | BackupDamaged | None:
        """The answer if `file` is in a cluster's folder, and its change log matters; else None."""
        source, there = command.source, source_at(file)
        if there is None or not command.with_log or (source.at is None and not there.newest):
            return None
        repository = BackupRepository(
            DirectoryTarget(file.parent), file.parent.name, _wall_clock, self._keys
        )
        backups = [one for one in repository.catalogue().backups if there.name in ("", one.name)]
        if not (backups and (source.at or repository.log.folders())):
            return None
        answer = self._check_in(repository, command)
        if isinstance(answer, BackupDamaged):
            name = answer.name + SNAPSHOT_SUFFIX if is_backup_name(answer.name) else answer.name
            return evolve(answer, name=name and str(file.parent / name))
        path = str(file.with_name(answer.point.name + SNAPSHOT_SUFFIX))
        answer = BackupChecked(source=source, point=evolve(answer.point, name=path, path=path))
        self._call_it(answer)
        return answer

    def _open(self, file: Path, backup: Manifest | None, at: Moment | None = None) -> Snapshot:
        if self._tools.restorer is None:
            raise NotSaved("cannot be checked without etcdutl (before etcd 3.5: etcdctl)")
        opened = open_saved(
            file,
            etcd=self._tools.etcd,
            tool=self._tools.restorer,
            cancelled=self._cancelled,
            keys=self._keys,
            recipients=backup.public_keys if backup else (),
        )
        if backup is not None:
            point = evolve(opened.point, etcd_version=backup.etcd_version)
            opened = evolve(opened, point=point)
        self._keep(opened)
        if at is not None and at != END:
            with private_folder(self._tools.folder, opened.point.size) as folder:
                opened = set_back(opened, at, folder)
            self._keep(opened)
        return opened

    def _made_again(self, point: RestorePoint, seconds: float, room: int) -> Snapshot:
        if _is_stripped(point):
            return self._stripped(point, seconds, room)
        if point.moment is None:
            return self._open(Path(point.path), backup_at(Path(point.path), _wall_clock, Request()))
        source = Source(name="" if point.path else point.name, path=point.path, at=point.moment)
        again = CheckBackup(source=source, origin="", refused=(), seconds=seconds, room=room)
        answer = self._check(again)
        if isinstance(answer, BackupDamaged):
            raise NoSuchBackup(f"{answer.name} {answer.reason}".strip())
        assert self._saved is not None
        return self._saved

    def _keep(self, saved: Snapshot | None) -> None:
        before, self._saved = self._saved, saved
        if before is not None:
            before.content.close()


def _is_stripped(point: RestorePoint) -> bool:
    return point.without_leased or point.without_alarms


def _recipe(point: RestorePoint) -> tuple[str, Moment | None, bool, bool]:
    """What decides the content of a snapshot."""
    return point.name, point.moment, point.without_leased, point.without_alarms
