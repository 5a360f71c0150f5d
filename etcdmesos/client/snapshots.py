"""Provides the snapshot that keys are read from, as a verified plaintext file on this machine."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from etcdmesos.adapters.backups.compressed import Undecodable
from etcdmesos.adapters.backups.rebuild import NotInSnapshot, rewind_snapshot
from etcdmesos.adapters.backups.repository import file_url_path
from etcdmesos.adapters.backups.unpacking import in_plaintext
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.moments import ParsedMoment
from etcdmesos.backups.manifest import MANIFEST_SUFFIX, is_backup_name
from etcdmesos.backups.moment import END
from etcdmesos.backups.source import LATEST, SNAPSHOT_ONLY_NOTICE
from etcdmesos.client.connection import Connection
from etcdmesos.client.errors import NoBackup
from etcdmesos.client.location import RepositoryConfig, locate_source
from etcdmesos.client.repository import backup_errors, report_moment, scratch_file, select
from etcdmesos.config.target import private_keys
from etcdmesos.errors import BadUsage

BLOCK_BYTES = 1024 * 1024


@contextmanager
def source_snapshot(
    connection: Connection, config: RepositoryConfig, source: str, at: ParsedMoment | None = None
) -> Iterator[Path]:
    """Yield the snapshot of the file or backup `source`, at the moment `at` if there is one."""
    with ExitStack() as cleanup:
        if (file := local_path(source, at_moment=at is not None)) is None:
            yield _fetch(connection, config, source, at, cleanup)
            return
        plain = cleanup.enter_context(local_snapshot(file, config))
        moment = report_moment(connection.reporter, at)
        if moment is None or moment == END:
            yield plain
            return
        try:
            with scratch_file(config, cleanup) as path:
                snapshot = rewind_snapshot(plain, path, moment)
        except NotInSnapshot as error:
            raise NoBackup(f"{source} {error}") from None
        connection.reporter.info(f"revision {snapshot.revision}, from {source}")
        yield path


def _fetch(
    connection: Connection,
    config: RepositoryConfig,
    source: str,
    at: ParsedMoment | None,
    cleanup: ExitStack,
) -> Path:
    """Download the backup `source`, as of `at` if set, to a file that `cleanup` deletes."""
    location, name = locate_source(connection, config, source)
    # `snapshot_alone` skips the change log, but only if `at` is None.  With `into_running`,
    # `latest` avoids a backup from just before a key restore, which has the mistake to repair.
    selection = select(connection, location, name, at, snapshot_alone=True, into_running=True)
    plan = selection.plan
    with backup_errors(), scratch_file(config, cleanup) as path:
        if name == LATEST and at is None and plan.log.end().revision > plan.base.revision:
            # Tell the user that the later writes in the change log are left out.
            connection.reporter.info(SNAPSHOT_ONLY_NOTICE)
        selection.write(path)
    return path


def local_path(source: str, *, at_moment: bool) -> Path | None:
    """Return the file that `source` names, or None if it means a backup in a cluster's folder."""
    if not source.startswith("file://"):
        return None
    path, file_name = file_url_path(source.removeprefix("file://")), source.rpartition("/")[2]
    # To reach a moment, a backup with a manifest is used with the change log in its folder.
    if at_moment and is_backup_name(path.stem) and path.with_suffix(MANIFEST_SUFFIX).exists():
        return None
    # If there is no such file, `latest` or a backup's name selects a backup in that folder.
    if not path.exists() and (file_name == LATEST or is_backup_name(file_name)):
        return None
    return path


@contextmanager
def local_snapshot(path: Path, config: RepositoryConfig) -> Iterator[Path]:
    """Yield the snapshot at `path`, unpacked and verified.  Raises BadUsage and NoKey."""
    keys = private_keys(config)
    with ExitStack() as stack:
        try:
            plain = stack.enter_context(in_plaintext(path, keys, work_dir=config.work_dir))
        except Undecodable as error:
            raise BadUsage(f"file://{path}: {error}") from None
        except OSError as error:
            raise BadUsage(f"file://{error.filename or path}: {error.strerror}") from None
        check_snapshot(plain)
        yield plain


def check_snapshot(path: Path) -> None:
    """Raise BadUsage unless the file is a complete snapshot."""
    digest = SnapshotHash()
    try:
        with path.open("rb") as file:
            while block := file.read(BLOCK_BYTES):
                digest.update(block)
    except OSError as error:
        raise BadUsage(f"file://{path}: {error.strerror}") from None
    if not digest.is_intact:
        raise BadUsage(f"file://{path}: the snapshot is incomplete or damaged: its hash is wrong")
