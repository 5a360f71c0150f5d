"""Restores a backup into a scratch etcd, and checks what it holds.  The cluster is not touched."""

import contextlib
import shutil
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO

from attrs import frozen

from etcdmesos.adapters.backups import age
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.rebuild import rebuild
from etcdmesos.adapters.backups.repository import BackupRepository, Damaged
from etcdmesos.adapters.backups.scratch_etcd import private_folder, scratch_etcd
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.etcd.hashing import Hasher
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.backups.drill import Drill, NotRestorable, NotTried
from etcdmesos.backups.log import LogBroken
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END
from etcdmesos.backups.plan import Plan, Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.commands import DrillBackup
from etcdmesos.cluster.state.events import BackupDrilled
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import is_compacted
from etcdmesos.etcd.hashes import DataHash
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

SNAPSHOT = "snapshot.db"


@frozen(kw_only=True)
class TrialResult:
    """The result of a trial restore: the size of the data, and the duration of each step."""

    keys: int
    revision: int
    fetch_seconds: float
    restore_seconds: float
    start_seconds: float
    hash_compared: bool = False
    """Whether it has the hash that a majority of the members reported."""
    log_revision: int = 0
    log_failure: str = ""
    log_matches: bool | None = None
    """The three fields about the change log have the same meaning as in Drill."""

    @property
    def seconds(self) -> float:
        return self.fetch_seconds + self.restore_seconds + self.start_seconds


@frozen(kw_only=True)
class Tools:
    """The programs and the folder for restoring snapshots on this machine."""

    etcd: Path
    restorer: Path | None
    """The path of etcdutl, or of etcdctl before etcd 3.5."""
    version: tuple[int, ...] = ()
    """The version of `etcd`, or () if it is unknown."""
    folder: Path | None = None
    """The folder for scratch data, or None for the system's temporary folder."""

    def is_too_old_for(self, etcd_version: str) -> bool:
        """Return whether this etcd may be unable to read a snapshot taken by `etcd_version`."""
        snapshot_version = tuple(
            int(part) for part in etcd_version.split(".")[:2] if part.isdecimal()
        )
        return bool(self.version) and self.version[:2] < snapshot_version


def trial_restore(
    repository: BackupRepository,
    manifest: Manifest,
    tools: Tools,
    cancelled: threading.Event,
    seconds: float,
) -> TrialResult:
    """Test a backup by restoring it, with its change log, into a scratch etcd.

    The data must have the hashes that the members reported at the backup and late in the log.
    `seconds` limits the download.  Raises NotRestorable if the backup is at fault, and other
    EtcdMesosErrors if it is not.
    """
    if tools.is_too_old_for(manifest.etcd_version):
        raise NotTried(
            f"it was taken with etcd {manifest.etcd_version}: set -etcd-bin to that version"
        )
    _programs_of(tools)  # fail before the download
    with contextlib.ExitStack() as stack:
        path = stack.enter_context(private_folder(tools.folder, manifest.size)) / SNAPSHOT
        began = time.monotonic()
        try:
            log_revision, log_failure = _fetch_with_log(repository, manifest, path, seconds)
        except Damaged as error:
            raise NotRestorable(str(error).removeprefix(f"{manifest.name} ")) from None
        fetch_seconds = time.monotonic() - began
        scratch = stack.enter_context(scratch_etcd(path, *_programs_of(tools), cancelled))
        expected = max(manifest.revision, log_revision)
        if scratch.revision < expected:
            raise NotRestorable(f"has revision {scratch.revision} instead of {expected}")
        hash_compared = _verify_hash(scratch.hasher, manifest.data_hash)
        log_hash = repository.log.newest_hash(manifest.name, log_revision) if log_revision else None
        try:
            # None means that the hashes could not be compared.  A mismatch raises.
            log_matches: bool | None = _verify_hash(scratch.hasher, log_hash) or None
        except NotRestorable as error:
            log_matches, log_failure = False, f"its change log {error}"
        return TrialResult(
            hash_compared=hash_compared,
            keys=scratch.hasher.count_keys(),
            revision=scratch.revision,
            fetch_seconds=fetch_seconds,
            restore_seconds=scratch.restore_seconds,
            start_seconds=scratch.start_seconds,
            log_revision=log_revision,
            log_failure=log_failure,
            log_matches=log_matches,
        )


def _fetch_with_log(
    repository: BackupRepository, manifest: Manifest, path: Path, seconds: float
) -> tuple[int, str]:
    """Write the backup's snapshot to `path`, extended with the intact part of its change log.

    Returns the revision reached (0 if the snapshot is unchanged), and the error in the rest of the
    log ("" if there is none).
    """
    request = Request(source=Source(name=manifest.name, at=END))
    try:
        full_plan = plan_restore(RepositoryView(repository.catalogue(), repository.log), request)
    except LogBroken as error:
        repository.fetch(manifest, path, seconds=seconds)
        return 0, str(error)
    last_revision = full_plan.revision
    log_failure = ""
    while True:
        # Revision 0 means that the snapshot is used as it is.
        revision = last_revision if last_revision > manifest.revision else 0
        plan = Plan(base=manifest, log=full_plan.log, revision=revision, at=0.0)
        try:
            rebuilt = rebuild(repository, plan, path, seconds=seconds)
        except LogBroken as error:
            # Try again, and stop before the damage.
            last_revision = min(error.last_good_revision, last_revision - 1)
            log_failure = str(error)
        else:
            return rebuilt.revision if rebuilt.changed else 0, log_failure


def try_snapshot(
    content: IO[bytes],
    size: int,
    tools: Tools,
    cancelled: threading.Event,
    expected: DataHash | None = None,
) -> None:
    """Check that etcd starts on a snapshot, and that its hash does not differ from `expected`.

    Raises the same errors as `trial_restore`.
    """
    with private_folder(tools.folder, size) as folder:
        content.seek(0)
        with (folder / SNAPSHOT).open("wb") as file:
            shutil.copyfileobj(content, file)
        try_in_place(folder / SNAPSHOT, tools, cancelled, expected)


def try_in_place(
    snapshot: Path, tools: Tools, cancelled: threading.Event, expected: DataHash | None
) -> None:
    """Do as `try_snapshot`, with a file in a private folder.  The file is not changed."""
    with scratch_etcd(snapshot, *_programs_of(tools), cancelled) as scratch:
        _verify_hash(scratch.hasher, expected)


def _programs_of(tools: Tools) -> tuple[Path, Path]:
    """Return the paths of etcd and of the restore tool.  Raises NotTried."""
    if tools.restorer is None:
        raise NotTried("there is no etcdutl (before 3.5: etcdctl) next to etcd or on PATH")
    return tools.etcd.resolve(), tools.restorer.resolve()


def _verify_hash(hasher: Hasher, expected: DataHash | None) -> bool:
    """Compare the restored data's hash with `expected`.  Raises NotRestorable if they differ.

    Returns True if they are equal, and False if they cannot be compared, as after a compaction just
    before the snapshot.
    """
    if expected is None:
        return False
    try:
        if expected.compact_revision:  # the change log has no compactions
            hasher.compact(expected.compact_revision)
        actual = hasher.hash_at_revision_of(expected)
    except GatewayError as error:
        if is_compacted(str(error)):
            return False
        raise
    if actual == expected:
        return True
    # A difference counts only if both hashes cover the same revisions and can be trusted.
    if actual.revision_range != expected.revision_range or hasher.is_unreliable(actual):
        return False
    raise NotRestorable(
        f"differs from the members' data: its hash at revision {expected.revision} is "
        f"{actual.value}, but a majority reported {expected.value}"
    )


class DrillPort(Port):
    """A CommandPort for DrillBackup, on a thread of its own."""

    carries_out = (DrillBackup,)
    harmless = carries_out
    expected = (EtcdMesosError, OSError)
    knows_secrets = True

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        tools: Tools,
        keys: age.PrivateKeys = age.NO_KEYS,
        wall_clock: Callable[[], float] = time.time,  # noqa: TID251
        *,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`opener` opens the backup folder of `cluster`.  `keys` decrypt its backups."""
        super().__init__(post, OrderedWorker("drills"))
        self._repository: Callable[[], BackupRepository] = lambda: BackupRepository(
            opener(), cluster, wall_clock, keys, cache
        )
        self._tools = tools
        self._wall_clock = wall_clock
        self._cancelled = threading.Event()

    def _interrupt_commands(self) -> None:
        self._cancelled.set()

    def _carry_out(self, command: Command) -> Event:
        """Test the command's backup in a scratch etcd, and report whether it passed."""
        assert isinstance(command, DrillBackup)
        manifest = command.manifest
        at = self._wall_clock()
        began = time.monotonic()
        try:
            result = trial_restore(
                self._repository(), manifest, self._tools, self._cancelled, command.seconds
            )
        except NotRestorable as error:
            seconds = round(time.monotonic() - began, 2)
            drill = Drill(backup=manifest.name, at=at, seconds=seconds, failure=str(error))
        else:
            drill = Drill(
                backup=manifest.name,
                at=at,
                seconds=round(result.seconds, 2),
                hash_compared=result.hash_compared,
                log_revision=result.log_revision,
                log_failure=result.log_failure,
                log_matches=result.log_matches,
            )
        return BackupDrilled(drill=drill)
