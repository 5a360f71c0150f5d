"""Downloads snapshots, and the tool that restores them, into an executor's sandbox.

A download is streamed in constant memory, and kept only if its checksum matches.  This runs in the
executor, so it uses only the standard library.
"""

import hashlib
import threading
import time
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from urllib.parse import urlsplit

from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits, RequestFailed, request
from etcdmesos.adapters.http.pinned import parse_pinned_url
from etcdmesos.adapters.processes.reseed_programs import Cancelled
from etcdmesos.adapters.sandbox.files import (
    SandboxError,
    require_free_space,
    sha256_of,
    write_atomically,
)
from etcdmesos.executor.commands import FetchSnapshot
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.orders import SavedSnapshot, Tool
from etcdmesos.statemachine.file_sync import make_folder

log = get_logger(__name__)

LIMITS = Limits(idle=10.0, total=120.0)
"""Timeouts for the tool, shorter than the scheduler's timeout for a seed
(`Settings.seed_limit`)."""


FIRST_RETRY_SECONDS, MAX_RETRY_SECONDS = 0.2, 2.0
"""The delay between download attempts, which doubles up to the maximum."""


_MAX_TOOL_BYTES = 512 * 1024 * 1024


def ensure_tool(tool: Tool, sandbox: Path, cancelled: threading.Event) -> Path:
    """Return the path of the restore tool (etcdutl or etcdctl), downloading it if necessary.

    Failed requests are retried for a while, or a short outage would keep a reseed from using this
    member's data.  Raises SandboxError, and Cancelled soon after `cancelled` is set.
    """
    prefetched = _prefetch_path(tool, sandbox)
    path = sandbox / "reseed" / "tools" / tool.name
    for candidate in (prefetched, path):
        if candidate.exists() and sha256_of(candidate) == tool.sha256:
            return candidate
    deadline = time.monotonic() + LIMITS.total
    pause = FIRST_RETRY_SECONDS
    while True:
        try:
            write_atomically(path, _tool_blocks(tool, cancelled), mode=0o700, durable=False)
            return path
        except RequestFailed as error:
            if time.monotonic() + pause > deadline:
                raise SandboxError(f"{tool.url} cannot be fetched: {error}") from error
            log.info("retrying the download", extra={"seconds": pause, "reason": str(error)})
        if cancelled.wait(pause):
            raise Cancelled("stopped before it finished")
        pause = min(2 * pause, MAX_RETRY_SECONDS)


def prefetch_tool(tool: Tool, sandbox: Path, closing: threading.Event) -> None:
    """Download the restore tool before it is needed.  `ensure_tool` may run at the same time.

    Raises SandboxError, RequestFailed, and Cancelled soon after `closing` is set.
    """
    path = _prefetch_path(tool, sandbox)
    if not path.exists() or sha256_of(path) != tool.sha256:
        write_atomically(path, _tool_blocks(tool, closing), mode=0o700, durable=False)


def _prefetch_path(tool: Tool, sandbox: Path) -> Path:
    """Return where the restore tool is kept if it is downloaded in advance."""
    if not tool.name.isalnum():
        raise SandboxError(f"invalid tool name: {tool.name!r}")
    return sandbox / tool.name


def _tool_blocks(tool: Tool, cancelled: threading.Event) -> Iterator[bytes]:
    """Download the tool block by block, and raise at the end if its SHA-256 is wrong."""
    parts = urlsplit(tool.url)
    if parts.scheme != "http" or not parts.hostname:
        raise SandboxError(f"invalid download URL for {tool.name}: {tool.url}")
    received = 0
    hasher = hashlib.sha256()
    with request("GET", tool.url, limits=LIMITS) as response:
        if response.status != 200:
            raise SandboxError(f"{tool.url} answered {response.status}")
        for block in response.blocks():
            if cancelled.is_set():
                raise Cancelled("stopped before it finished")
            received += len(block)
            if received > _MAX_TOOL_BYTES:
                raise SandboxError(f"{tool.url} is longer than {_MAX_TOOL_BYTES} bytes")
            hasher.update(block)
            yield block
    if (actual := hasher.hexdigest()) != tool.sha256:
        raise SandboxError(f"{tool.url} has the wrong SHA-256: {actual}")


def download_snapshot(
    command: FetchSnapshot, sandbox: Path, raise_if_cancelled: Callable[[], None]
) -> SavedSnapshot:
    """Download and verify the snapshot that `command` names.

    Its URL is a secret, so it appears in no error or log.  Raises SandboxError, and then leaves no
    file.
    """
    path = sandbox / command.path
    hasher = SnapshotHash()
    try:
        make_folder(path.parent)
        require_free_space(path.parent, command.size)
    except OSError as error:
        raise SandboxError(f"{path.name} cannot be written: {error.strerror}") from error
    write_atomically(path, _snapshot_blocks(command, hasher, raise_if_cancelled))
    return SavedSnapshot(
        sha256=hasher.sha256,
        size=hasher.size,
        revision=command.revision,
        applied_index=0,
        path=command.path,
    )


def _snapshot_blocks(
    command: FetchSnapshot, hasher: SnapshotHash, raise_if_cancelled: Callable[[], None]
) -> Iterator[bytes]:
    """Download the snapshot block by block, and raise if its size or a checksum is wrong."""
    for block in stream_from_scheduler(
        "the backup", command.url, command.seconds, command.idle_seconds
    ):
        raise_if_cancelled()
        hasher.update(block)
        if hasher.size > command.size:
            raise SandboxError(f"the backup is longer than the expected {command.size} bytes")
        yield block
    if hasher.size != command.size:
        raise SandboxError(f"the backup ends after {hasher.size} of {command.size} bytes")
    if hasher.sha256 != command.sha256:
        raise SandboxError(f"the backup is damaged: its SHA-256 is {hasher.sha256}")
    if not hasher.is_intact:
        raise SandboxError("the backup is damaged: its integrity hash is missing or wrong")


def stream_from_scheduler(
    description: str, address: str, seconds: float, idle_seconds: float
) -> Generator[bytes]:
    """Yield the blocks that the scheduler serves at a secret URL.  Raises SandboxError."""
    limits = Limits(idle=idle_seconds, total=seconds)
    url, tls_identity = parse_pinned_url(address)
    try:
        with request("GET", url, limits=limits, tls_identity=tls_identity) as response:
            if response.status != 200:
                raise SandboxError(f"the scheduler answered {response.summary()}")
            yield from response.blocks()
    except RequestFailed as error:
        raise SandboxError(f"fetching {description}: {error}") from error
