"""Isolates a run from the machine, in its own process, network and mount namespaces.

Nothing outlives the run, however it ends.  When its first process exits, the kernel kills the
remaining processes, and then removes the unused networks and mounts.
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

_UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
_PROBE_SCRIPT = "ip link add trial type bridge && mount -t tmpfs trial /run && nft list ruleset"


def unshare() -> tuple[str, ...]:
    """Return the prefix that runs a command in new namespaces, where any user becomes root."""
    return _UNSHARE if os.geteuid() == 0 else (*_UNSHARE, "--map-root-user")


def namespaces_blocker() -> str:
    """Return why this machine cannot provide the namespaces, or "" if it can."""
    for program in ("unshare", "ip", "nft"):
        if shutil.which(program) is None:
            return f"there is no {program}"
    probe = subprocess.run(
        [*unshare(), "sh", "-c", _PROBE_SCRIPT], capture_output=True, text=True, check=False
    )
    return (probe.stderr.strip().splitlines() or ["no namespaces"])[-1] if probe.returncode else ""


def exec_in_namespaces(*command: str) -> None:
    """Replace this process with `command`, which runs in new namespaces."""
    sys.stdout.flush()
    os.execvp("unshare", [*unshare(), *command])  # noqa: S606 - a trusted command


def run(work: Callable[[], None]) -> None:
    """Act as the namespace's init: run `work` in a child, reap orphans, and exit with the child."""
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
    """Mount a tmpfs on `folder`, so that the disk load of other runs has no effect there."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "disk", folder], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)
