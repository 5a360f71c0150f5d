"""Checks that a daemon leaves the process in which it ran as it found it."""

import os
import resource
import signal
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.waiting import until


@contextmanager
def leaves_no_trace():
    """Fail if the block changes a process-wide setting, or leaves a thread, child or open file.

    Call `free_port` before the block.  It sometimes reserves more ports, with a socket that stays
    open until the process exits.
    """
    settings, before = _settings(), _resources()
    yield
    assert _settings() == settings, "a process-wide setting has changed"
    try:
        # The test's own servers close their side of each connection a moment later.
        until(lambda: _resources() <= before, "everything is closed")
    finally:
        leaked = _resources() - before
        assert not leaked, f"still open: {leaked}"


def _settings():
    return (
        [signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)],
        [resource.getrlimit(kind) for kind in (resource.RLIMIT_NOFILE, resource.RLIMIT_CORE)],
        dict(os.environ),
        Path.cwd(),
    )


def _resources():
    resources = set(threading.enumerate())
    for thread in list(Path("/proc/self/task").iterdir()):
        with suppress(OSError):
            resources.update(f"child {pid}" for pid in (thread / "children").read_text().split())
    for descriptor in list(Path("/proc/self/fd").iterdir()):
        with suppress(OSError):
            resources.add((descriptor.name, os.readlink(descriptor)))
    return resources
