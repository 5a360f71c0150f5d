"""Tells whether an executor still runs in a sandbox, and stops it.

An executor holds a lock in its sandbox until it exits.  Executors of earlier releases hold none, so
they are found by their working folder.
"""

import fcntl
import glob
import os
import signal
from contextlib import suppress
from io import BufferedWriter
from pathlib import Path

LOCK_FILE = "executor.lock"


def lock_sandbox(sandbox: Path) -> BufferedWriter:
    """Lock the sandbox until the returned file is closed or this process exits.  Raises OSError."""
    file = open(sandbox / LOCK_FILE, "wb")  # noqa: SIM115 (the caller closes it)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        file.close()
        raise
    return file


def is_locked(path: Path) -> bool:
    """Return whether a process holds a lock on the file.  Raises OSError."""
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def in_use(sandbox: Path) -> bool:
    """Return whether an executor or one of its children runs in `sandbox`.  Raises OSError."""
    try:
        return is_locked(sandbox / LOCK_FILE)
    except FileNotFoundError:
        # Executors of earlier releases have no lock file.
        return any(_has_working_directory(entry, sandbox) for entry in Path("/proc").glob("[0-9]*"))


def stop_executor(sandbox: Path) -> None:
    """Send SIGTERM to the executor that holds the lock of `sandbox`.  It stops etcd, and exits."""
    for info in map(Path, glob.iglob("/proc/[0-9]*/fdinfo/*")):
        process = info.parents[1]
        with suppress(OSError):  # the process has exited, or belongs to another user
            holds_lock = b"\nlock:" in info.read_bytes()
            if holds_lock and (process / "fd" / info.name).samefile(sandbox / LOCK_FILE):
                os.kill(int(process.name), signal.SIGTERM)


def _has_working_directory(process: Path, folder: Path) -> bool:
    try:
        return os.path.samefile(process / "cwd", folder)
    except OSError:
        return False  # the process has exited, or belongs to another user
