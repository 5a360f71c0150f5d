"""A scratch etcd on a restored snapshot, in a private folder on this machine.

It listens on Unix sockets in that folder, so other users of the machine cannot read its data.  If
the snapshot has users, it accepts a token for root that is signed with a random key.
"""

import base64
import contextlib
import fcntl
import hmac
import json
import os
import re
import secrets
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from attrs import frozen

from etcdmesos.adapters.etcd.grpc_call import UNIX_SCHEME, unix_socket
from etcdmesos.adapters.etcd.hashing import Hasher
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import LOG_FILE, ProgramRunner, TemporaryEtcd
from etcdmesos.backups.drill import NotRestorable, NotTried
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND

MEMBER_NAME = "drill"
TIMEOUT_SECONDS = 600.0
"""The timeout for the restore, and again for etcd's start.  It grows with the snapshot's size."""
WAL_BYTES = 128 * 1024 * 1024
"""etcd reserves two log files of 64 MB."""
_POLL_SECONDS = 0.05
_REQUEST_SECONDS = 2.0
_CLIENT_SOCKET, _PEER_SOCKET = "localhost:1", "localhost:2"
"""etcd names a Unix socket like host and port."""
_FOLDER_PREFIX = "etcd-mesos-drill-"
_MACHINE_ERRORS = (
    "no space left",
    "disk quota exceeded",
    "cannot allocate",
    "out of memory",
    "too many open files",
    "resource temporarily unavailable",
    "input/output error",
    "permission denied",
)
_REMEDY = "use another -scratch-dir (for etcd-mesos-ctl: -work-dir)"


@frozen(kw_only=True)
class ScratchEtcd:
    """An etcd that serves the restored data."""

    hasher: Hasher
    revision: int
    restore_seconds: float
    start_seconds: float


@contextlib.contextmanager
def private_folder(parent: Path | None, size: int) -> Iterator[Path]:
    """Yield a temporary folder with space for a snapshot of `size` bytes and its restored data.

    Folders that killed processes have left are deleted first.  Raises NotTried.
    """
    parent = parent or Path(tempfile.gettempdir())
    try:
        _delete_abandoned(parent)
        free = shutil.disk_usage(parent).free
        needed = 2 * size + WAL_BYTES
        if free < needed:
            raise NotTried(
                f"{parent} has {free >> 20} MiB free, but {needed >> 20} MiB are needed: {_REMEDY}"
            )
        with (
            tempfile.TemporaryDirectory(prefix=_FOLDER_PREFIX, dir=parent) as name,
            _locked(Path(name)),
        ):
            # This marker tells an abandoned folder from a new one that is not locked yet.
            (Path(name) / "locked").touch()
            yield Path(name)
    except OSError as error:
        raise NotTried(f"{parent}: {error.strerror or error}: {_REMEDY}") from None


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Hold an exclusive lock on `folder`.  Raises OSError if another process has the lock."""
    with _folder_descriptor(folder) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield


@contextlib.contextmanager
def _folder_descriptor(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _delete_abandoned(parent: Path) -> None:
    """Delete this user's scratch folders that were locked once, but no longer are."""
    for folder in parent.glob(f"{_FOLDER_PREFIX}*"):
        with contextlib.suppress(OSError):
            if folder.lstat().st_uid == os.geteuid() and (folder / "locked").exists():
                with _locked(folder):
                    shutil.rmtree(folder)


@contextlib.contextmanager
def scratch_etcd(
    snapshot: Path, etcd: Path, tool: Path, cancelled: threading.Event
) -> Iterator[ScratchEtcd]:
    """Restore `snapshot`, which lies in a private folder, and run etcd on it.  `tool` is etcdutl,
    before 3.5 etcdctl.  Raises NotRestorable, NotTried and Cancelled."""
    folder = snapshot.parent
    timeout = TIMEOUT_SECONDS + snapshot.stat().st_size / COPY_BYTES_PER_SECOND
    peer = f"unix://{_PEER_SOCKET}"
    # etcd checks tokens with this key, so we can sign one for root without knowing its password.
    key = secrets.token_hex(32)
    (folder / "key").write_text(key)
    member_flags = (
        *(f"--name={MEMBER_NAME}", "--data-dir=data"),
        *(f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={MEMBER_NAME}={peer}"),
    )
    command = (
        *(str(etcd), *member_flags, f"--listen-peer-urls={peer}"),
        *(f"--{kind}-client-urls=unix://{_CLIENT_SOCKET}" for kind in ("listen", "advertise")),
        *("--auth-token=jwt,priv-key=key,sign-method=HS256", f"--quota-backend-bytes={2**40}"),
        *("--logger=zap", "--log-outputs=stderr"),
    )
    with (
        contextlib.closing(ProgramRunner(folder, cancelled)) as programs,
        _folder_descriptor(folder) as folder_fd,
    ):
        started_at = time.monotonic()
        try:
            programs.run(tool, ("snapshot", "restore", snapshot.name, *member_flags), timeout)
        except CannotStart as error:
            raise _classify_failure(str(error), folder, programs.exited_by_itself) from None
        restored_at = time.monotonic()
        # The folder's own path may be too long for a socket.
        url = f"{UNIX_SCHEME}/proc/self/fd/{folder_fd}/{_CLIENT_SOCKET}"
        with programs.run_etcd(command, url) as running:
            wait_or_raise = partial(_pause, running, programs, folder, restored_at + timeout)
            while (auth_revision := _auth_revision(url)) is None:
                wait_or_raise()
            hasher = Hasher(url, timeout, lambda call: call(_root_token(key, auth_revision)))
            yield ScratchEtcd(
                hasher=hasher,
                revision=_wait_for_revision(hasher, wait_or_raise),
                restore_seconds=restored_at - started_at,
                start_seconds=time.monotonic() - restored_at,
            )


def _auth_revision(url: str) -> int | None:
    """Return etcd's auth revision, which a token must carry, or None if etcd does not respond."""
    try:
        with unix_socket(url, _REQUEST_SECONDS) as connection:
            connection.sendall(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")
            with connection.makefile("rb") as response:
                metrics = response.read()
    except OSError:
        return None
    if not metrics:
        return None
    match = re.search(rb"^etcd_debugging_auth_revision (\S+)", metrics, re.MULTILINE)
    return int(float(match[1])) if match else 0


def _wait_for_revision(hasher: Hasher, pause: Callable[[], None]) -> int:
    """Wait until etcd serves reads, and return its revision."""
    while True:
        with contextlib.suppress(GatewayError):
            hasher.disarm_all()  # alarms come with the data, and CORRUPT would refuse reads
            return hasher.revision()
        pause()


def _pause(running: TemporaryEtcd, programs: ProgramRunner, folder: Path, deadline: float) -> None:
    """Wait briefly for etcd.  Raise if the drill is cancelled, etcd exits or `deadline` passes."""
    programs.raise_if_cancelled()
    if exit_message := running.wait_for_exit(_POLL_SECONDS):
        raise _classify_failure(f"etcd {exit_message}", folder, programs.exited_by_itself)
    if time.monotonic() > deadline:
        raise NotTried("etcd did not serve the restored data in time")


def _classify_failure(message: str, folder: Path, exited: bool) -> NotRestorable | NotTried:
    """Return NotRestorable if the snapshot made a program fail, and NotTried otherwise.

    A signal, a full disk or another problem of this machine proves nothing about the snapshot.
    """
    log = (folder / LOG_FILE).read_text(errors="replace").lower()
    disk_full = shutil.disk_usage(folder).free < WAL_BYTES
    if exited and not disk_full and not any(error in log for error in _MACHINE_ERRORS):
        return NotRestorable(f"does not restore: {message}")
    return NotTried(message)


def _root_token(key: str, auth_revision: int) -> str:
    """Return a JSON Web Token for the user root, as etcd would issue it."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    parts = ({"alg": "HS256", "typ": "JWT"}, {"username": "root", "revision": auth_revision})
    signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
    return f"{signed}.{encoded(hmac.digest(key.encode(), signed.encode(), 'sha256'))}"
