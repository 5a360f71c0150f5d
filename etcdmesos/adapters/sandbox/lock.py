"""Tells whether an executor still runs in a sandbox.

An executor holds a lock in its sandbox until it exits.  Executors of earlier releases hold none, so
they are found by their working folder.
"""

from __future__ import annotations

import fcntl
import os
from io import BufferedWriter
from pathlib import Path

LOCK_FILE = "executor.lock"


def hold(sandbox: Path) -> BufferedWriter:
    """Lock the sandbox until the file that is returned is closed, or we end.  Raises OSError."""
    file = open(sandbox / LOCK_FILE, "wb")  # noqa: SIM115 (it is the caller's)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        file.close()
        raise
    return file


def locked(path: Path) -> bool:
    """Whether somebody has a lock on the file.  Raises OSError."""
    with open(path, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False


def in_use(sandbox: Path) -> bool:
    """Whether an executor, or what it started, runs there.  Raises OSError."""
    try:
        return locked(sandbox / LOCK_FILE)
    except FileNotFoundError:
        return any(_works_in(entry, sandbox) for entry in Path("/proc").glob("[0-9]*"))


def _works_in(process: Path, folder: Path) -> bool:
    try:
        return os.path.samefile(process / "cwd", folder)
    except OSError:
        return False  # it has ended, or is another account's
