"""The clients of disruption.py, and the figures that are computed from their writes."""

import math
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import pairwise

import stand
from attrs import frozen

from etcdmesos.adapters.etcd.client import etcd3, grpc

WRITERS = 3
"""The number of clients.  The proxy connects each of them to a different member."""
PAUSE_SECONDS = 0.02
WINDOW_SECONDS = 5.0
"""Latency is averaged over this time, both before and after the event."""
STALL_SECONDS = 1.0
CHANNEL_OPTIONS = [
    # Like etcd's Go client, use all connected endpoints in turn.
    ("grpc.lb_policy_name", "round_robin"),
    # Drop the connection to a machine that has vanished.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
]


@frozen
class Write:
    """One request.  Its times are in seconds since the start of the event."""

    start: float
    end: float
    failed: bool
    found_older_value: bool = False
    """Whether an earlier write had replaced the writer's last acknowledged one."""

    @property
    def latency(self) -> float:
        return self.end - self.start


class Writers:
    """Clients that each count upwards on their own key, and never repeat a failed write."""

    def __init__(self, event_at: float) -> None:
        self.histories: list[list[Write]] = [[] for _ in range(WRITERS)]
        self.stopped_after = math.inf
        self._event_at = event_at
        self._stopped = threading.Event()

    def elapsed(self) -> float:
        """Return the seconds since the disruption began, which are negative before it."""
        return time.monotonic() - self._event_at

    def run(self, history: list[Write], target: Callable[[], str], timeout: float) -> None:
        """Write until `stop`.  When the endpoints change, reconnect between two writes."""
        key = os.urandom(8)
        acknowledged = b""
        while not self._stopped.is_set():
            endpoints = target()
            with grpc.insecure_channel(endpoints, CHANNEL_OPTIONS) as channel:
                put = etcd3.etcdrpc.KVStub(channel).Put
                while not self._stopped.wait(PAUSE_SECONDS) and target() == endpoints:
                    value = b"%0256d" % len(history)
                    request = etcd3.etcdrpc.PutRequest(key=key, value=value, prev_kv=True)
                    start = self.elapsed()
                    failed = found_older = False
                    try:
                        previous = put(request, timeout, wait_for_ready=True).prev_kv.value
                    except grpc.RpcError:
                        failed = not self._stopped.is_set()
                    else:
                        found_older, acknowledged = previous < acknowledged, value
                    # A write that is in progress at the stop counts only up to that moment.
                    end = min(self.elapsed(), self.stopped_after)
                    history.append(Write(start, end, failed, found_older))

    def wait_for_successes(self) -> None:
        """Wait until each writer has begun another write, and one of those has succeeded."""
        now = self.elapsed()

        def has_succeeded(history: list[Write]) -> bool:
            return any(write.start > now and not write.failed for write in reversed(history))

        stand.wait_until(lambda: all(map(has_succeeded, self.histories)), "a writer")

    def stop(self) -> None:
        self.stopped_after = min(self.stopped_after, self.elapsed())
        self._stopped.set()

    def writes_since_event(self) -> list[Write]:
        """Return the writes that ended after the disruption began, which is at time 0."""
        return [write for history in self.histories for write in history if write.end > 0]

    def longest_gap(self) -> float:
        """Return the longest time for which any one writer had no successful write."""
        gaps = []
        for history in self.histories:
            successes = [write.end for write in history if write.end > 0 and not write.failed]
            gaps += [end - start for start, end in pairwise([0, *successes, self.stopped_after])]
        return max(gaps)

    def usual_latency(self) -> float:
        """Return the mean latency of the writes that ended shortly before the disruption."""
        writes = (write for history in self.histories for write in history)
        return statistics.mean(w.latency for w in writes if -WINDOW_SECONDS < w.end <= 0)

    def recovered_after(self) -> float | None:
        """Return when every writer's latency was within twice the usual again, or None.

        The search starts after the last failed or stalled write, because an operation may begin
        with a quiet period.
        """
        limit = 2 * self.usual_latency()
        disrupted = (w for w in self.writes_since_event() if w.failed or w.latency > STALL_SECONDS)
        start = max((write.end for write in disrupted), default=0.0)
        while start + WINDOW_SECONDS <= self.stopped_after:
            if all(_mean_latency(history, start) <= limit for history in self.histories):
                return start
            start += 0.25
        return None


def _mean_latency(history: list[Write], start: float) -> float:
    """Return the mean latency of the writes that overlap the window from `start`."""
    end = start + WINDOW_SECONDS
    return statistics.mean(w.latency for w in history if w.end > start and w.start < end)


@contextmanager
def running_writers(
    target: Callable[[], str], timeout: float, lead_seconds: float = 1 + WINDOW_SECONDS
) -> Iterator[Writers]:
    """Start the writers, and enter the block once they have connected and shown their latency."""
    writers = Writers(event_at=time.monotonic() + lead_seconds)
    with ThreadPoolExecutor(WRITERS) as pool:
        runs = [pool.submit(writers.run, history, target, timeout) for history in writers.histories]
        try:
            time.sleep(lead_seconds)
            yield writers
        finally:
            writers.stop()
        for run in runs:
            run.result()
