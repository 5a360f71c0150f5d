"""Snapshots of a running etcd as files, and of what a copy of a stopped member's data shows.

The copy alone is run, with `--force-new-cluster`, on loopback ports that nobody is told; the data
is not changed, and the copy is gone when it ends.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from attrs import frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway, GatewayError
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.bbolt_reader import Reader, last_transaction
from etcdmesos.adapters.etcd_files.facts import facts_in
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.http.pinned import unpinned
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import Cancelled, Programs
from etcdmesos.adapters.sandbox.committed_copy import bytes_to_run, copy_committed
from etcdmesos.adapters.sandbox.files import (
    NotInSandbox,
    copy_file,
    move,
    need_room,
    sha256_of,
    size_of,
    write_whole,
)
from etcdmesos.etcd.bbolt import NotReadable
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.executor.commands import FetchSnapshot
from etcdmesos.protocol.orders import COPIED, SavedSnapshot, Tool

log = logging.getLogger(__name__)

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
            within = COPY_SERVES_WITHIN + size_of(data) / COPIED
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


# What an executor fetches into its sandbox: the tool that restores a snapshot, and snapshots.
#
# Streamed, in constant memory; kept only if it is what was ordered.  In the executor, so the
# standard library alone.


LIMITS = Limits(idle=10.0, total=120.0)
"""Less than a scheduler gives a seed (`Settings.seed_limit`)."""
AGAIN, AGAIN_MOST = 0.2, 2.0
"""Seconds before the server is asked again, doubling from the first to the most."""
_BYTES_MAX = 512 * 1024 * 1024


def obtain(tool: Tool, sandbox: Path, cancelled: threading.Event) -> Path:
    """The tool in the sandbox, fetched unless it is there.

    A server that does not answer is asked again for a while, or its end would cost the cluster a
    candidate.  Raises NotInSandbox, and Cancelled soon after `cancelled` is set.
    """
    ahead = _ahead(tool, sandbox)
    path = sandbox / "reseed" / "tools" / tool.name
    for known in (ahead, path):
        if known.exists() and sha256_of(known) == tool.sha256:
            return known
    deadline, pause = time.monotonic() + LIMITS.total, AGAIN
    while True:
        try:
            write_whole(path, _tool(tool, cancelled), mode=0o700, durable=False)
            return path
        except RequestFailed as error:
            if time.monotonic() + pause > deadline:
                raise NotInSandbox(f"{tool.url} cannot be fetched: {error}") from error
            log.info("retrying the download", extra={"seconds": pause, "reason": str(error)})
        if cancelled.wait(pause):
            raise Cancelled("stopped before it finished")
        pause = min(2 * pause, AGAIN_MOST)


def fetch_ahead(tool: Tool, sandbox: Path, closing: threading.Event) -> None:
    """Have the tool where `obtain` looks first; both may run at once.

    Raises NotInSandbox, RequestFailed, and Cancelled soon after `closing` is set.
    """
    path = _ahead(tool, sandbox)
    if not path.exists() or sha256_of(path) != tool.sha256:
        write_whole(path, _tool(tool, closing), mode=0o700, durable=False)


def _ahead(tool: Tool, sandbox: Path) -> Path:
    if not tool.name.isalnum():
        raise NotInSandbox(f"invalid tool name: {tool.name!r}")
    return sandbox / tool.name


def _tool(tool: Tool, cancelled: threading.Event) -> Iterator[bytes]:
    """The blocks; raises at the end unless they were the ones."""
    parts = urlsplit(tool.url)
    if parts.scheme != "http" or not parts.hostname:
        raise NotInSandbox(f"invalid download URL for {tool.name}: {tool.url}")
    received, computed = 0, hashlib.sha256()
    with request("GET", tool.url, limits=LIMITS) as answer:
        if answer.status != 200:
            raise NotInSandbox(f"{tool.url} answered {answer.status}")
        for block in answer.blocks():
            if cancelled.is_set():
                raise Cancelled("stopped before it finished")
            received += len(block)
            if received > _BYTES_MAX:
                raise NotInSandbox(f"{tool.url} is longer than {_BYTES_MAX} bytes")
            computed.update(block)
            yield block
    if (found := computed.hexdigest()) != tool.sha256:
        raise NotInSandbox(f"{tool.url} has the wrong SHA-256: {found}")


def download(command: FetchSnapshot, sandbox: Path, go_on: Callable[[], None]) -> SavedSnapshot:
    """What `command` asks for; `go_on` is called now and then, and ends it by raising.

    The address is a key: it is in no error and no log.  Raises NotInSandbox; then there is no such
    file.
    """
    path, computed = sandbox / command.path, SnapshotHash()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        need_room(path.parent, command.size)
    except OSError as error:
        raise NotInSandbox(f"{path.name} cannot be written: {error.strerror}") from error
    write_whole(path, _snapshot(command, computed, go_on))
    return SavedSnapshot(
        sha256=computed.sha256,
        size=computed.size,
        revision=command.revision,
        applied_index=0,
        path=command.path,
    )


def _snapshot(
    command: FetchSnapshot, computed: SnapshotHash, go_on: Callable[[], None]
) -> Iterator[bytes]:
    """The blocks; raises at the end unless they were the ones."""
    for block in relayed("the backup", command.url, command.seconds, command.idle_seconds):
        go_on()
        computed.take(block)
        if computed.size > command.size:
            raise NotInSandbox(f"the backup is longer than the expected {command.size} bytes")
        yield block
    if computed.size != command.size:
        raise NotInSandbox(f"the backup ends after {computed.size} of {command.size} bytes")
    if computed.sha256 != command.sha256:
        raise NotInSandbox(f"the backup is damaged: its SHA-256 is {computed.sha256}")
    if not computed.sound:
        raise NotInSandbox("the backup is damaged: its integrity hash is missing or wrong")


def relayed(what: str, address: str, seconds: float, idle_seconds: float) -> Generator[bytes]:
    """The blocks that the scheduler serves at that secret address.  Raises NotInSandbox."""
    limits = Limits(idle=idle_seconds, total=seconds)
    url, tls_identity = unpinned(address)
    try:
        with request("GET", url, limits=limits, tls_identity=tls_identity) as answer:
            if answer.status != 200:
                raise NotInSandbox(f"the scheduler answered {answer.told()}")
            yield from answer.blocks()
    except RequestFailed as error:
        raise NotInSandbox(f"fetching {what}: {error}") from error
