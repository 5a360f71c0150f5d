"""Processes and threads that run for the duration of a `with` block."""

import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

from tests.support.waiting import until


@contextmanager
def process(command, log):
    with log.open("wb") as output:
        started = subprocess.Popen(
            command, stdout=output, stderr=output, cwd=log.parent, env={"PATH": os.environ["PATH"]}
        )
    try:
        yield started
    finally:
        started.kill()
        started.wait()


@contextmanager
def repeating(step):
    """Call `step` up to five times a second.  Its exception is raised at the end of the block."""
    stopped = threading.Event()

    def repeat():
        while not stopped.wait(0.2):
            step()

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(repeat)
        try:
            yield
        finally:
            stopped.set()
            future.result()


class Writes:
    """Numbered writes to an application.  `write(number)` raises one of `errors` if it fails."""

    def __init__(self, write, errors):
        self._write = write
        self._errors = errors
        self._numbers = count()
        self.acknowledged = {}
        """The result of each successful write, by its number."""
        self.paused = threading.Lock()
        self._failed = 0
        self._longest_gap = 0.0
        self._last_success = time.monotonic()

    def step(self):
        number = next(self._numbers)
        waiting_since = time.monotonic()
        with self.paused:
            self._last_success += time.monotonic() - waiting_since  # a pause is not a gap
            try:
                self.acknowledged[number] = self._write(number)
            except self._errors:
                self._failed += 1
            else:
                self._longest_gap = max(self._longest_gap, time.monotonic() - self._last_success)
                self._last_success = time.monotonic()

    def wait_for_more(self):
        before = len(self.acknowledged)
        until(lambda: len(self.acknowledged) > before + 2, "more writes are acknowledged")

    def report(self):
        """Describe the writes since the last report, and reset the counters."""
        text = f"{self._failed} failed writes, longest gap {self._longest_gap:.1f} s"
        self._failed, self._longest_gap = 0, 0.0
        return text
