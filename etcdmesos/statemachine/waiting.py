"""Waits between threads whose timeouts ignore the wall clock.

A Python that was built without `sem_clockwait`, such as conda-forge's, ends the timed wait for a
lock by the wall clock.  If that clock is set back by ten minutes, every such wait lasts ten minutes
longer.  If it is set forward, they all time out at once.

`use_monotonic_waits` corrects all that is built on a Condition: Event, Semaphore, Queue and Future.
It cannot correct the timeouts of Lock.acquire, SimpleQueue.get and Thread.join, so use a Semaphore,
a Queue and `join` instead.
"""

import ctypes
import errno
import threading
import time
from contextlib import suppress

_JOIN_POLL_SECONDS = 0.002

_libc = ctypes.CDLL(None, use_errno=True)
# For calls that cannot block.  A busy process takes milliseconds to get the GIL back.
_libc_with_gil = ctypes.PyDLL(None)
_Semaphore = ctypes.c_long * 4
_Timespec = ctypes.c_long * 2


class _MonotonicLock:
    """A threading.Lock on a POSIX semaphore, with the methods that waiting needs."""

    def __init__(self) -> None:
        self._semaphore = _Semaphore()
        _libc_with_gil.sem_init(self._semaphore, 0, 1)

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        if _libc_with_gil.sem_trywait(self._semaphore) == 0:
            return True
        if not blocking:
            return False
        seconds = threading.TIMEOUT_MAX if timeout < 0 else min(timeout, threading.TIMEOUT_MAX)
        deadline = _Timespec(*divmod(time.monotonic_ns() + int(seconds * 1e9), 10**9))
        while _libc.sem_clockwait(self._semaphore, time.CLOCK_MONOTONIC, deadline):
            if ctypes.get_errno() != errno.EINTR:
                return False
        return True

    def release(self) -> None:
        _libc_with_gil.sem_post(self._semaphore)


# The function came with glibc 2.30.
_Lock = _MonotonicLock if hasattr(_libc, "sem_clockwait") else threading.Lock


def use_monotonic_waits() -> None:
    """Make every Condition of this process wait by the monotonic clock, also those of libraries."""
    threading._allocate_lock = _Lock  # type: ignore[attr-defined]


class Doorbell:
    """Wakes one waiting thread.  A signal handler may ring it, where an Event could deadlock."""

    def __init__(self) -> None:
        self._silent = _Lock()
        self._silent.acquire()

    def ring(self) -> None:
        """End the current wait, or else the next one."""
        self._silent.acquire(blocking=False)  # so that rings do not add up
        with suppress(RuntimeError):  # another thread has just rung
            self._silent.release()

    def wait(self, seconds: float) -> bool:
        """Return whether it has rung since the last wait, or does so within `seconds`."""
        return self._silent.acquire(timeout=seconds)


def join(thread: threading.Thread, seconds: float) -> None:
    """Wait at most `seconds` for `thread` to exit."""
    deadline = time.monotonic() + seconds
    while thread.is_alive() and time.monotonic() < deadline:
        time.sleep(_JOIN_POLL_SECONDS)
