"""Notices when a probe has failed while the scheduler itself was hardly running.

A timeout runs on while the process is suspended or short of CPU time.  It then expires although the
member has answered, or before the request was sent.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.etcd.errors import SCHEDULER_STARVED, is_auth_or_tls_error

_TICK_SECONDS = 0.025
"""This is shorter than the 100 ms period of a CPU quota, and longer than a wait for the GIL."""


@contextmanager
def reporting_starvation(timeout: float) -> Iterator[None]:
    """Add SCHEDULER_STARVED to the block's GatewayError if the process mostly could not run.

    A thread counts short sleeps meanwhile.  The rest of the time was lost in waiting for a CPU.
    Losing less than half of `timeout` does not explain a failure.
    """
    finished = threading.Event()
    running_seconds = 0.0

    def count_ticks() -> None:
        nonlocal running_seconds
        while not finished.wait(_TICK_SECONDS):
            running_seconds += _TICK_SECONDS

    started_at = time.monotonic()
    threading.Thread(target=count_ticks, name="etcd-probe-ticks", daemon=True).start()
    try:
        yield
    except GatewayError as error:
        lost_seconds = time.monotonic() - started_at - running_seconds
        if lost_seconds <= max(running_seconds, timeout / 2) or is_auth_or_tls_error(str(error)):
            raise
        raise GatewayError(error.outcome, f"{SCHEDULER_STARVED}: {error}", error.code) from error
    finally:
        finished.set()
