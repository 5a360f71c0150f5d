"""Snapshots of a running etcd as files, and of what a copy of a stopped member's data shows.

The copy alone is run, with `--force-new-cluster`, on loopback ports that nobody is told; the data
is not changed, and the copy is gone when it ends.
"""

from __future__ import annotations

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
from etcdmesos.adapters.etcd_files.bbolt_reader import Reader, last_transaction
from etcdmesos.adapters.etcd_files.facts import facts_in
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import Programs
from etcdmesos.adapters.sandbox.committed_copy import bytes_to_run, copy_committed
from etcdmesos.adapters.sandbox.files import (
    copy_file,
    move,
    need_room,
    size_of,
    write_whole,
)
from etcdmesos.etcd.bbolt import NotReadable
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND

log = get_logger(__name__)

STATUS_WITHIN = 2.0
IDLE_WITHIN = 10.0
"""How long etcd may send nothing of a snapshot."""
SNAPSHOT_WITHIN = 3600.0
COPY_SERVES_WITHIN = 120.0
"""How long a copy may take until it serves, plus the time for its size: it reads all first."""
COPY_LOOK_EVERY = 0.02
DATABASE = "member/snap/db"
"""In a data directory."""


@frozen(kw_only=True)
class Saved:
    """A snapshot as a file."""

    size: int
    sha256: str
    revision: int
    """Of the etcd that it was taken of, right before."""


def save_snapshot(
    client_url: str,
    file: Path,
    status: MemberHealth,
    user_token: str = "",
    tls_identity: IdentityProvider | None = None,
    data: Path | None = None,
) -> Saved:
    """Write a snapshot of the etcd there, whose Status was `status`.  `data` is its data directory.

    Raises SnapshotFailed, NotInSandbox and OSError: then there is no such file.
    """
    file.parent.mkdir(parents=True, exist_ok=True)
    need_room(file.parent, status.db_size)
    live = partial(
        LiveSnapshot,
        client_url,
        idle_seconds=IDLE_WITHIN,
        seconds=SNAPSHOT_WITHIN,
        user_token=user_token,
        tls_identity=tls_identity,
    )
    if data is not None:
        with live():
            pass  # before etcd sends a snapshot, it commits all that it has applied to its file
        if saved := _copy_if_idle(data / DATABASE, file, status.revision):
            return saved
    with live() as snapshot:
        write_whole(file, snapshot)
    return Saved(size=snapshot.size, sha256=snapshot.sha256, revision=status.revision)


def _copy_if_idle(database: Path, file: Path, revision: int) -> Saved | None:
    """A snapshot from the file of a running etcd, which is much cheaper than streaming it.
    None if the file changes, cannot be read, or has another revision."""
    new = file.with_name(file.name + ".new")
    try:
        with open(database, "rb") as source:
            before = Reader(source.fileno())
            if facts_in(before).revision != revision:
                return None
            copy_file(database, new, lambda: None)
        # bbolt reuses the pages of a transaction only after it has committed another.
        with open(database, "rb") as source:
            if last_transaction(source.fileno()) != before.meta:
                return None
        return _seal(new, file, revision)
    except (OSError, NotReadable) as error:
        log.info("the database file cannot be copied", extra={"reason": str(error)})
        return None
    finally:
        new.unlink(missing_ok=True)


def snapshot_of_copy(
    programs: Programs,
    etcd: str,
    data: Path,
    target: Path,
    name: str,
    file: Path,
    ports: Sequence[int] = (),
    tls: Sequence[str] = (),
    tls_identity: IdentityProvider | None = None,
    link: bool = False,
) -> Saved:
    """Write a snapshot of `data`, with its whole log applied, to `file`.  etcd runs on a copy at
    `target`; `link` is as in `copy_committed`.

    It is the copy's database as etcd left it, and the hash that a snapshot ends in: etcd itself
    would give one to its users alone, if those are on.  `ports` and `tls` are as in
    `Programs.copy_of`, and `tls_identity` asks.

    Raises CannotStart, Cancelled, NotInSandbox, UnreadableLog and OSError.
    """
    target.parent.mkdir(parents=True, exist_ok=True)
    need_room(target.parent, bytes_to_run(data, link=link))
    try:
        copy_committed(data, target, programs.go_on, link=link)
        with programs.copy_of(etcd, str(target), name, ports, tls) as running:
            within = COPY_SERVES_WITHIN + size_of(data) / COPY_BYTES_PER_SECOND
            status = _serving(
                running.client_url, running.ended, programs.go_on, tls_identity, within
            )
            running.stop()
        return _seal(target / DATABASE, file, status.revision)
    finally:
        shutil.rmtree(target, ignore_errors=True)


def _seal(database: Path, file: Path, revision: int) -> Saved:
    """Turn a copy of a database into the snapshot `file`: its pages, followed by their hash."""
    with open(database, "r+b") as content:
        meta = last_transaction(content.fileno())
        size = content.truncate(meta.pages * meta.page_size)
        computed = hashlib.file_digest(content, "sha256")
        size += content.write(computed.digest())
        content.flush()
        os.fsync(content.fileno())
    computed.update(computed.digest())
    move(database, file)
    return Saved(size=size, sha256=computed.hexdigest(), revision=revision)


def _serving(
    client_url: str,
    ended: Callable[[float], str],
    go_on: Callable[[], None],
    tls_identity: IdentityProvider | None,
    within: float,
) -> MemberHealth:
    """The copy's Status once it leads its cluster of one."""
    deadline = time.monotonic() + within
    gateway = Gateway(client_url, STATUS_WITHIN, tls_identity=tls_identity)
    while time.monotonic() < deadline:
        try:
            if (status := gateway.status()).leader:
                return status
        except GatewayError:
            log.debug("the temporary etcd does not answer yet")
        if said := ended(COPY_LOOK_EVERY):
            raise CannotStart(f"the temporary etcd: {said}")
        go_on()
    raise CannotStart(f"the temporary etcd did not serve within {within:.0f} s")
