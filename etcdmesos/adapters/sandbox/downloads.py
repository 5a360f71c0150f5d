"""Downloads snapshots, and the tool that restores them, into an executor's sandbox.

A download is streamed in constant memory, and kept only if it is the file that was ordered.  This
runs in the executor, so it uses only the standard library.
"""

from __future__ import annotations

import hashlib
import threading
import time
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from urllib.parse import urlsplit

from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.http.pinned import unpinned
from etcdmesos.adapters.processes.reseed_programs import Cancelled
from etcdmesos.adapters.sandbox.files import NotInSandbox, need_room, sha256_of, write_whole
from etcdmesos.executor.commands import FetchSnapshot
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import SavedSnapshot, Tool

log = get_logger(__name__)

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
