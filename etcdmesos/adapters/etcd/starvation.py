"""Notices when a probe has failed while the scheduler itself was hardly running.

A timeout runs on while the process is suspended or short of CPU time.  It then expires although the
member has answered, or before the request was sent.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.errors import CertificateRejected, Starved

_TICK_SECONDS = 0.025
"""This is shorter than the 100 ms period of a CPU quota, and longer than a wait for the GIL."""


@contextmanager
def reporting_starvation(timeout: float) -> Iterator[None]:
    """Raise Starved instead of the block's GatewayError if the process mostly could not run.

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
        is_refusal = error.lacks_access or isinstance(error, CertificateRejected)
        if is_refusal or lost_seconds <= max(running_seconds, timeout / 2):
            raise
        raise Starved(f"the scheduler was short of CPU time: {error}") from error
    finally:
        finished.set()
