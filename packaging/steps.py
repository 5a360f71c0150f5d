"""Helpers for the scripts in this folder: running commands, locking, and reporting progress.

They run before .venv exists, so nothing here or in them imports more than the standard
library.  This folder must never get an ``__init__.py``: it would hide PyPI's ``packaging``.
"""

import contextlib
import fcntl
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
CACHE = ROOT / ".cache"
INTERRUPTED = 130
"""The exit status that shells use for SIGINT."""


class BuildError(Exception):
    """A build step cannot continue.  The message is one line that says why, and what to do."""


@contextlib.contextmanager
def exclusive_lock(name: str) -> Iterator[None]:
    """Hold the lock `name` against other processes.  It is also released if this process dies."""
    CACHE.mkdir(exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def print_fetched(name: str, fetch: Callable[[], Path]) -> int:
    """Call `fetch` under the lock `name`, print the folder it returns, and return the exit
    status."""
    try:
        with exclusive_lock(name):
            print(fetch())
    except BuildError as refused:
        print_stderr(f"{name}: {refused}")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


def run(command: Sequence[str], env: dict[str, str] | None = None, cwd: Path = ROOT) -> None:
    """Run a command, and show its output on stderr.  Raises BuildError if it fails."""
    # Stdout is reserved for the script's own result, such as a path.
    status = subprocess.run(command, env=env, cwd=cwd, stdout=sys.stderr.fileno()).returncode
    if status != 0:
        raise BuildError(f"`{' '.join(command)}` ended with status {status}")


@contextlib.contextmanager
def progress(status_text: Callable[[], str]) -> Iterator[None]:
    """Print `status_text()` and the elapsed time periodically while the block runs.

    On a terminal, one line is updated in place.  Jobs of a parallel make print whole lines, or they
    would overwrite each other.
    """
    parallel = any(flag.startswith("-j") for flag in os.environ.get("MAKEFLAGS", "").split())
    terminal = sys.stderr.isatty() and not parallel
    finished = threading.Event()
    started_at = time.monotonic()

    def report() -> None:
        while not finished.wait(1.0 if terminal else 10.0):
            text = f"{status_text()}, {time.monotonic() - started_at:.0f} s"
            if terminal:
                print(f"\r\033[K{text}", end="", file=sys.stderr, flush=True)
            else:
                print_stderr(text)
        if terminal:
            print("\r\033[K", end="", file=sys.stderr, flush=True)

    reporter = threading.Thread(target=report, daemon=True)
    reporter.start()
    try:
        yield
    finally:
        finished.set()
        reporter.join()


def download_progress(name: str, folder: Path) -> contextlib.AbstractContextManager[None]:
    """Return a context manager that shows the size of `folder` as the progress of a download."""
    peak_megabytes = 0

    def status_text() -> str:
        nonlocal peak_megabytes
        size = 0
        for path in folder.rglob("*"):
            with contextlib.suppress(OSError):  # gone already
                size += path.lstat().st_size
        peak_megabytes = max(peak_megabytes, size // 1_000_000)
        return f"{name}: {peak_megabytes} MB"

    return progress(status_text)


def print_stderr(text: str) -> None:
    """Print a message for the user, and flush it."""
    print(text, file=sys.stderr, flush=True)


def sudo_prefix() -> list[str]:
    """Return the prefix that makes a command run as root."""
    return [] if os.geteuid() == 0 else ["sudo"]
