"""Runs a call that may hang.  Unlike with a thread pool, the process can exit meanwhile."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


def run_in_thread[T](function: Callable[[], T], name: str) -> Future[T]:
    """Call `function` on a new daemon thread, and return a future for its result."""
    outcome = Future[T]()

    def run() -> None:
        try:
            outcome.set_result(function())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return outcome
