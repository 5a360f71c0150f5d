"""Runs simulations in several processes."""

import multiprocessing
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures.process import BrokenProcessPool, ProcessPoolExecutor
from contextlib import contextmanager
from typing import Any

from etcdmesos.errors import Unavailable

Map = Callable[..., Iterator[Any]]


@contextmanager
def parallel_map(jobs: int) -> Iterator[Map]:
    """Yield a `map` that uses `jobs` processes.  Raises Unavailable if one of them dies."""
    if jobs == 1:
        yield map
        return
    # A spawned process could not load the compiled modules from the single-file executable.
    pool = ProcessPoolExecutor(jobs, multiprocessing.get_context("fork"), _exit_with_parent)
    try:
        yield pool.map
    except BrokenProcessPool:
        raise Unavailable(
            "a worker process has died: if the machine ran out of memory, use fewer -jobs"
        ) from None
    finally:
        pool.shutdown(cancel_futures=True)


def _exit_with_parent() -> None:
    """Make this worker exit silently on Ctrl-C, and when its parent is killed."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)

    def wait() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            signal.raise_signal(signal.SIGKILL)

    threading.Thread(target=wait, daemon=True).start()
