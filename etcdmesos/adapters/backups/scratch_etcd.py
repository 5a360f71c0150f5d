"""A scratch etcd on a restored snapshot, in a private folder on this machine.

It listens on Unix sockets in that folder, so other users of the machine cannot read its data.  If
the snapshot has users, it accepts a token for root that is signed with a random key.
"""

from __future__ import annotations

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

from etcdmesos.adapters.etcd.grpc_call import UNIX, unix_socket
from etcdmesos.adapters.etcd.hashing import Hasher
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.adapters.processes.child_process import CannotStart
from etcdmesos.adapters.processes.reseed_programs import LOG_FILE, Programs, Running
from etcdmesos.backups.drill import NotRestorable, NotTried
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND

NAME = "drill"
LIMIT = 600.0
"""Seconds for the restore, and again for etcd's start, plus the time for the snapshot's size."""
WAL_BYTES = 128 * 1024 * 1024
"""etcd reserves two log files of 64 MB."""
_LOOK_EVERY = 0.05
_ASK_SECONDS = 2.0
_CLIENT, _PEER = "localhost:1", "localhost:2"
"""etcd names a Unix socket like host and port."""
_PREFIX = "etcd-mesos-drill-"
_OF_THE_MACHINE = (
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
_BY_A_SIGNAL = "ended with status -"


@frozen(kw_only=True)
class Scratch:
    """An etcd that serves the restored data."""

    hasher: Hasher
    revision: int
    restore_seconds: float
    start_seconds: float


@contextlib.contextmanager
def private_folder(parent: Path | None, size: int) -> Iterator[Path]:
    """A temporary folder with room for a snapshot of `size` bytes and the data restored from it.
    Folders that killed processes have left are deleted first.  Raises NotTried."""
    parent = parent or Path(tempfile.gettempdir())
    try:
        _delete_abandoned(parent)
        free, needed = shutil.disk_usage(parent).free, 2 * size + WAL_BYTES
        if free < needed:
            raise NotTried(
                f"{parent} has {free >> 20} MiB free, but {needed >> 20} MiB are needed: {_REMEDY}"
            )
        with tempfile.TemporaryDirectory(prefix=_PREFIX, dir=parent) as name, _locked(Path(name)):
            (Path(name) / "locked").touch()
            yield Path(name)
    except OSError as error:
        raise NotTried(f"{parent}: {error.strerror or error}: {_REMEDY}") from None


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    """Raises OSError if another process has the lock."""
    with _opened(folder) as descriptor:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield


@contextlib.contextmanager
def _opened(folder: Path) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _delete_abandoned(parent: Path) -> None:
    for folder in parent.glob(f"{_PREFIX}*"):
        with contextlib.suppress(OSError):
            if folder.lstat().st_uid == os.geteuid() and (folder / "locked").exists():
                with _locked(folder):
                    shutil.rmtree(folder)


@contextlib.contextmanager
def scratch_etcd(
    snapshot: Path, *, etcd: Path, tool: Path, cancelled: threading.Event
) -> Iterator[Scratch]:
    """Restore `snapshot`, which lies in a private folder, and run etcd on it.  `tool` is etcdutl,
    before 3.5 etcdctl.  Raises NotRestorable, NotTried and Cancelled."""
    folder, limit = snapshot.parent, LIMIT + snapshot.stat().st_size / COPY_BYTES_PER_SECOND
    peer, key = f"unix://{_PEER}", secrets.token_hex(32)
    (folder / "key").write_text(key)
    member = (
        *(f"--name={NAME}", "--data-dir=data"),
        *(f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={NAME}={peer}"),
    )
    command = (
        *(str(etcd), *member, f"--listen-peer-urls={peer}"),
        *(f"--{kind}-client-urls=unix://{_CLIENT}" for kind in ("listen", "advertise")),
        *("--auth-token=jwt,priv-key=key,sign-method=HS256", f"--quota-backend-bytes={2**40}"),
        *("--logger=zap", "--log-outputs=stderr"),
    )
    with contextlib.closing(Programs(folder, cancelled)) as programs, _opened(folder) as here:
        began = time.monotonic()
        try:
            programs.run(tool, ("snapshot", "restore", snapshot.name, *member), limit)
        except CannotStart as error:
            raise _judged(str(error), folder) from None
        restored = time.monotonic()
        # The folder's own path may be too long for a socket.
        url = f"{UNIX}/proc/self/fd/{here}/{_CLIENT}"
        with programs.serving(command, url) as running:
            pause = partial(_pause, running, programs, folder, restored + limit)
            while (auth_revision := _auth_revision(url)) is None:
                pause()
            hasher = Hasher(url, limit, lambda call: call(_token_of_root(key, auth_revision)))
            yield Scratch(
                hasher=hasher,
                revision=_revision(hasher, pause),
                restore_seconds=restored - began,
                start_seconds=time.monotonic() - restored,
            )


def _auth_revision(url: str) -> int | None:
    """The revision of etcd's users, which a token must have; None while etcd does not answer."""
    try:
        with unix_socket(url, _ASK_SECONDS) as connection:
            connection.sendall(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")
            with connection.makefile("rb") as answer:
                metrics = answer.read()
    except OSError:
        return None
    found = re.search(rb"^etcd_debugging_auth_revision (\S+)", metrics, re.MULTILINE)
    return int(float(found[1])) if found else 0 if metrics else None


def _revision(hasher: Hasher, pause: Callable[[], None]) -> int:
    """The revision that etcd serves, once it does."""
    while True:
        with contextlib.suppress(GatewayError):
            hasher.disarm_all()  # alarms come with the data, and CORRUPT would refuse reads
            return hasher.revision()
        pause()


def _pause(running: Running, programs: Programs, folder: Path, until: float) -> None:
    programs.go_on()
    if said := running.ended(_LOOK_EVERY):
        raise _judged(f"etcd {said}", folder)
    if time.monotonic() > until:
        raise NotTried("etcd did not serve the restored data in time")


def _judged(said: str, folder: Path) -> NotRestorable | NotTried:
    """Only a program that exits with an error of its own proves anything about the snapshot."""
    log = (folder / LOG_FILE).read_text(errors="replace").lower()
    exited = "ended with status" in said and _BY_A_SIGNAL not in said
    starved = shutil.disk_usage(folder).free < WAL_BYTES
    if exited and not starved and not any(words in log for words in _OF_THE_MACHINE):
        return NotRestorable(f"does not restore: {said}")
    return NotTried(said)


def _token_of_root(key: str, auth_revision: int) -> str:
    """A JSON Web Token, as etcd would issue it."""

    def encoded(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    parts = ({"alg": "HS256", "typ": "JWT"}, {"username": "root", "revision": auth_revision})
    signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
    return f"{signed}.{encoded(hmac.digest(key.encode(), signed.encode(), 'sha256'))}"
