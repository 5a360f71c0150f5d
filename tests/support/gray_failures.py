"""Makes a running etcd slow without stopping it.  Each failure lasts until its block ends."""

import os
import shutil
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cache
from pathlib import Path

from tests.support.waiting import until

SLOW_FSYNC_SECONDS = 0.2
_HUNG_FSYNC_SECONDS = 1800.0
_STOPPED_SECONDS = 0.45
"""This is shorter than etcd's election timeout, so a starved leader keeps its leadership."""
_RUNNING_SECONDS = 0.05


@contextmanager
def starved(pid: int) -> Iterator[None]:
    """Let the process run for only a tenth of the time."""
    finished = threading.Event()

    def throttle() -> None:
        with suppress(ProcessLookupError):  # the scheduler may replace the member
            while not finished.wait(_RUNNING_SECONDS):
                os.kill(pid, signal.SIGSTOP)
                finished.wait(_STOPPED_SECONDS)
                os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()


@contextmanager
def slow_disk(pid: int, seconds: float = SLOW_FSYNC_SECONDS) -> Iterator[None]:
    """Delay each fsync of the process.  Raises OSError if strace cannot attach to it."""
    calls = "fsync,fdatasync"
    inject = f"--inject={calls}:delay_enter={seconds * 1000:.0f}ms"
    command = ["strace", "-f", "-o", os.devnull, f"--trace={calls}", inject, "-p", str(pid)]
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stderr=log) as strace:
        try:
            until(lambda: "\n" in Path(log.name).read_text(), "strace has started")
            if "attached" not in (message := Path(log.name).read_text()):
                raise OSError(f"cannot delay the fsyncs of process {pid}: {message.strip()}")
            yield
        finally:
            strace.kill()  # the kernel then resumes the delayed calls


def hung_disk(pid: int) -> AbstractContextManager[None]:
    """Block each fsync of the process.  Raises OSError if strace cannot attach to it."""
    return slow_disk(pid, _HUNG_FSYNC_SECONDS)


@cache
def slow_disk_blocker() -> str | None:
    """Return why this machine cannot delay fsyncs, or None."""
    if shutil.which("strace") is None:
        return "strace is not installed"
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        try:
            with slow_disk(process.pid):
                return None
        except OSError:
            return "this user may not trace processes"
