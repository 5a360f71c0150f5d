"""Asks the kernel which threads wait for a deadline on the wall clock."""

import platform
from contextlib import suppress
from pathlib import Path

import pytest

FUTEX = {"x86_64": "202", "aarch64": "98"}.get(platform.machine())
FUTEX_CLOCK_REALTIME = 0x100

needed = pytest.mark.skipif(
    FUTEX is None or not Path("/proc/self/syscall").exists(),
    reason="the kernel does not show what threads wait for",
)


def waits_by_wall_clock(thread: Path) -> bool:
    """`thread` is its folder in /proc.  Returns False for a thread that runs or has exited."""
    with suppress(FileNotFoundError, ProcessLookupError):
        match (thread / "syscall").read_text().split():
            case [number, _, operation, _, deadline, *_] if number == FUTEX:
                return bool(int(operation, 16) & FUTEX_CLOCK_REALTIME and int(deadline, 16))
    return False


def wall_clock_waiters(pid: int) -> set[str]:
    """Return the names of the process's threads that a step of the wall clock would affect now."""
    names = set()
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            if waits_by_wall_clock(thread):
                names.add((thread / "comm").read_text().strip())
    return names
