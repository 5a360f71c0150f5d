"""A run apart from the machine: processes, networks and mounts in namespaces of its own.

All of them end with the run, however that ends: the kernel kills what is left in there once its
first process is gone, and then removes networks and mounts, as nobody uses them any more.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

_NEW = ("unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
_TRIAL = "ip link add trial type bridge && mount -t tmpfs trial /run && nft list ruleset"


def unshare() -> tuple[str, ...]:
    """Return the prefix that runs a command in new namespaces, where any user becomes root."""
    return _NEW if os.geteuid() == 0 else (*_NEW, "--map-root-user")


def why_not() -> str:
    """What is missing for it; "" if nothing is."""
    for program in ("unshare", "ip", "nft"):
        if shutil.which(program) is None:
            return f"there is no {program}"
    tried = subprocess.run(
        [*unshare(), "sh", "-c", _TRIAL], capture_output=True, text=True, check=False
    )
    return (tried.stderr.strip().splitlines() or ["no namespaces"])[-1] if tried.returncode else ""


def become(*command: str) -> None:
    """This process goes on as `command` in there; does not return."""
    sys.stdout.flush()
    os.execvp("unshare", [*unshare(), *command])  # noqa: S606 - ours


def run(work: Callable[[], None]) -> None:
    """As the first process in there: `work` in another one, and take care of orphans."""
    if (child := os.fork()) == 0:
        work()
        sys.exit()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    while True:
        pid, status = os.wait()
        if pid == child:
            sys.exit(abs(os.waitstatus_to_exitcode(status)))


@contextmanager
def disk(folder: str | Path, size: str = "50%") -> Iterator[None]:
    """One of its own in memory, which no other run slows down."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "disk", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)
