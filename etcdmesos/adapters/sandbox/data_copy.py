"""Saves snapshot files, from a running etcd or from a stopped member's data.

For a stopped member, a temporary etcd runs on a copy of the data, with `--force-new-cluster` and on
loopback ports.  The original is never changed, and the copy is deleted afterwards.
"""

import hashlib
import os
import shutil
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.bbolt_reader import Reader, read_newest_meta
from etcdmesos.adapters.etcd_files.facts import read_facts
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import ProgramRunner
from etcdmesos.adapters.sandbox.committed_copy import bytes_needed_for_copy, copy_committed
from etcdmesos.adapters.sandbox.files import (
    copy_file,
    disk_usage,
    move,
    require_free_space,
    write_atomically,
)
from etcdmesos.etcd.bbolt import NotReadable
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND
from etcdmesos.statemachine.file_sync import make_folder

log = get_logger(__name__)

STATUS_TIMEOUT = 2.0
SNAPSHOT_IDLE_TIMEOUT = 10.0
"""Seconds for which a snapshot stream may stall."""
SNAPSHOT_TIMEOUT = 3600.0
COPY_SERVES_WITHIN = 120.0
"""Seconds for the temporary etcd to start serving, besides the time to read its data."""
COPY_POLL_SECONDS = 0.02
DATABASE = "member/snap/db"
"""The database's path within a data directory."""


@frozen(kw_only=True)
class WrittenSnapshot:
    """The size, checksum and revision of a snapshot file."""

    size: int
    sha256: str
    revision: int
    """etcd's revision just before the snapshot was taken."""


def save_snapshot(
    client_url: str,
    file: Path,
    status: MemberHealth,
    user_token: str = "",
    tls_identity: IdentityProvider | None = None,
    data: Path | None = None,
) -> WrittenSnapshot:
    """Write a snapshot of the running etcd to `file`.  `status` is its latest Status.

    If its data directory `data` is known, try to copy the database instead of streaming it.  Raises
    SnapshotFailed, SandboxError or OSError, and then leaves no file.
    """
    make_folder(file.parent)
    require_free_space(file.parent, status.db_size)
    open_stream = partial(
        LiveSnapshot,
        client_url,
        idle_seconds=SNAPSHOT_IDLE_TIMEOUT,
        seconds=SNAPSHOT_TIMEOUT + status.db_size / COPY_BYTES_PER_SECOND,
        user_token=user_token,
        tls_identity=tls_identity,
    )
    if data is not None:
        with open_stream():
            pass  # before etcd sends a snapshot, it commits all that it has applied to its file
        if saved := _copy_if_idle(data / DATABASE, file, status.revision):
            return saved
    with open_stream() as snapshot:
        write_atomically(file, snapshot)
    return WrittenSnapshot(size=snapshot.size, sha256=snapshot.sha256, revision=status.revision)


def _copy_if_idle(database: Path, file: Path, revision: int) -> WrittenSnapshot | None:
    """Create a snapshot by copying a running etcd's database, which is cheaper than streaming.

    Return None if the database changes during the copy, is unreadable, or is not at `revision`.
    """
    temporary = file.with_name(file.name + ".new")
    try:
        with open(database, "rb") as source:
            before = Reader(source.fileno())
            if read_facts(before).revision != revision:
                return None
            copy_file(database, temporary, lambda: None)
        # bbolt reuses the pages of a transaction only after it has committed another.
        with open(database, "rb") as source:
            if read_newest_meta(source.fileno()) != before.meta:
                return None
        return _database_to_snapshot(temporary, file, revision)
    except (OSError, NotReadable) as error:
        log.info("the database file cannot be copied", extra={"reason": str(error)})
        return None
    finally:
        temporary.unlink(missing_ok=True)


def snapshot_of_copy(
    programs: ProgramRunner,
    etcd: str,
    data: Path,
    target: Path,
    name: str,
    file: Path,
    ports: Sequence[int] = (),
    tls: Sequence[str] = (),
    tls_identity: IdentityProvider | None = None,
    link: bool = False,
) -> WrittenSnapshot:
    """Write a snapshot of the data directory, with its whole log applied, to `file`.

    A temporary etcd applies the log to a copy at `target`.  The snapshot is built from that copy's
    database file, because the Snapshot API needs a login if authentication is enabled.  See
    `copy_committed` for `link`, and `ProgramRunner.run_etcd_on_copy` for `ports` and `tls`.

    Raises CannotStart, Cancelled, SandboxError, UnreadableLog and OSError.
    """
    make_folder(target.parent)
    require_free_space(target.parent, bytes_needed_for_copy(data, link=link))
    try:
        copy_committed(data, target, programs.raise_if_cancelled, link=link)
        with programs.run_etcd_on_copy(etcd, str(target), name, ports, tls) as running:
            timeout = COPY_SERVES_WITHIN + disk_usage(data) / COPY_BYTES_PER_SECOND
            status = _wait_until_serving(
                running.client_url,
                running.wait_for_exit,
                programs.raise_if_cancelled,
                tls_identity,
                timeout,
            )
            running.stop()
        return _database_to_snapshot(target / DATABASE, file, status.revision)
    finally:
        shutil.rmtree(target, ignore_errors=True)


def _database_to_snapshot(database: Path, file: Path, revision: int) -> WrittenSnapshot:
    """Turn a copy of a database into the snapshot `file`: its pages, followed by their hash."""
    with open(database, "r+b") as content:
        meta = read_newest_meta(content.fileno())
        size = content.truncate(meta.pages * meta.page_size)
        hasher = hashlib.file_digest(content, "sha256")
        size += content.write(hasher.digest())
        content.flush()
        os.fsync(content.fileno())
    # The returned checksum covers the whole file, including the appended hash.
    hasher.update(hasher.digest())
    move(database, file)
    return WrittenSnapshot(size=size, sha256=hasher.hexdigest(), revision=revision)


def _wait_until_serving(
    client_url: str,
    wait_for_exit: Callable[[float], str],
    raise_if_cancelled: Callable[[], None],
    tls_identity: IdentityProvider | None,
    timeout: float,
) -> MemberHealth:
    """Wait until the temporary etcd has elected itself, and return its Status."""
    deadline = time.monotonic() + timeout
    gateway = Gateway(client_url, STATUS_TIMEOUT, tls_identity=tls_identity)
    while time.monotonic() < deadline:
        try:
            if (status := gateway.status()).leader:
                return status
        except GatewayError:
            log.debug("the temporary etcd does not answer yet")
        if exit_reason := wait_for_exit(COPY_POLL_SECONDS):
            raise CannotStart(f"the temporary etcd: {exit_reason}")
        raise_if_cancelled()
    raise CannotStart(f"the temporary etcd did not serve within {timeout:.0f} s")
