"""Reads the Mesos master on a thread, so that a hung master does not hold up a proxy's lookups."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.locator.lookup_sources import Frameworks, StillReading

WAIT_SECONDS = 1.5
"""A restart with this wait and a scheduler's timeout is still short enough for a lease of 10 s."""


class BackgroundRead:
    """At most one read, which may span several lookups.  Use it from one thread."""

    def __init__(self) -> None:
        self._future: Future[Frameworks] | None = None

    def poll(self, read: Callable[[], Frameworks]) -> Frameworks:
        """Return the result of the last read.  Without one, start `read` and wait briefly.

        Raises StillReading, and the errors of `read`.
        """
        future = self._future
        if future is None:
            self._future = future = run_in_thread(read, "master")
            wait([future], WAIT_SECONDS)
        if not future.done():
            raise StillReading("the Mesos master has not answered yet")
        self._future = None
        return future.result()

    @contextmanager
    def lookup(self) -> Iterator[None]:
        """Enclose a lookup.  A result that it leaves unused is too old for the next one."""
        finished = self._future if self._future and self._future.done() else None
        try:
            yield
        finally:
            if self._future is finished:
                self._future = None
