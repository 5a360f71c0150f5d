"""The cluster's load over the last month, for the dashboard's graphs.

The active scheduler reads each member's /metrics every few seconds and computes a few numbers.  It
stores them next to the record, so that the next active scheduler can continue the graphs.
"""

import json
import math
import re
import threading
import time
from collections.abc import Iterable, Mapping
from datetime import datetime
from statistics import median_low
from typing import Any, Self

from attrs import define, field, frozen

from etcdmesos.adapters.admin.posts import Snapshot
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, send_request
from etcdmesos.adapters.stores.history import HistoryStore
from etcdmesos.cluster.state.record import Member, Step
from etcdmesos.errors import BadUsage, StoreUnavailable
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting
from etcdmesos.units import iso

log = get_logger(__name__)

READING_INTERVAL_SECONDS = 15
"""Seconds between two readings."""
LEVELS = ((READING_INTERVAL_SECONDS, 480), (300, 576), (3600, 744))
"""Two hours in full detail, two days, and a month: (seconds per interval, number of intervals)."""
STORED_NAME = "measurements"
"""The name of the measurements in the history store.  They take about 50 kB."""
SAVE_INTERVAL_SECONDS = 300.0
"""Seconds between two saves.  This much may be missing after a scheduler is killed."""
_MEMBER_SECONDS = 2.0
_CLOSE_SECONDS = 2.0

# From the text of /metrics to the numbers in the graphs.  Pure.

_FIELD_BY_METRIC = {
    "etcd_mvcc_put_total": "writes",
    "etcd_mvcc_delete_total": "writes",
    "etcd_mvcc_db_total_size_in_bytes": "db_bytes",
}
_COMMITS = "etcd_disk_backend_commit_duration_seconds_bucket"
_LINE = re.compile(
    rf'^({"|".join(_FIELD_BY_METRIC)}|{_COMMITS}\{{le="([^"]+)"\}}) (\S+)$', re.MULTILINE
)
_QUANTILE = 0.99
"""The quantile of the commit latency that is shown."""


@frozen(kw_only=True)
class Reading:
    """One member's /metrics.  Its counters reset when etcd restarts."""

    at: float
    """The time of the reading in seconds, on a monotonic clock."""
    writes: float
    """Keys that were written or deleted."""
    db_bytes: float
    commits: Mapping[float, float]
    """The histogram of disk commits: the count for each upper bound in seconds."""

    @classmethod
    def parse(cls, text: str, at: float) -> Self:
        """Parse etcd's /metrics, which was read at `at`.  Raises ValueError for any other text."""
        # A size of -1 means that this metric has not been seen.
        totals = {"writes": 0.0, "db_bytes": -1.0}
        commits = {}
        for name, upper_bound, value in _LINE.findall(text):
            if upper_bound:
                # A bucket of the histogram of commit durations.
                commits[float(upper_bound)] = float(value)
            else:
                # Puts and deletes add up to the writes.  `max` drops the initial -1.
                totals[_FIELD_BY_METRIC[name]] = max(0.0, totals[_FIELD_BY_METRIC[name]]) + float(
                    value
                )
        if totals["db_bytes"] < 0 or not commits or not all(map(math.isfinite, totals.values())):
            raise ValueError("not the metrics of an etcd")
        return cls(at=at, commits=commits, **totals)


@frozen(kw_only=True)
class Measurement:
    """The load of a member or of the whole cluster during one interval."""

    writes_per_second: float
    commit_seconds: float | None
    """The 99th percentile of the disk commit latency; None if there was no commit."""
    db_bytes: int


def load_between(before: Reading, after: Reading) -> Measurement | None:
    """Return one member's load between two readings, or None if it restarted in between."""
    seconds = after.at - before.at
    writes = after.writes - before.writes
    latency_buckets = {
        upper_bound: n - before.commits.get(upper_bound, 0.0)
        for upper_bound, n in after.commits.items()
    }
    if seconds <= 0 or writes < 0 or min(latency_buckets.values()) < 0:
        return None
    return Measurement(
        writes_per_second=writes / seconds,
        commit_seconds=_quantile(latency_buckets),
        db_bytes=int(after.db_bytes),
    )


def _quantile(buckets: Mapping[float, float]) -> float | None:
    """Return the 99th percentile of a cumulative histogram, or None if it is empty.

    Interpolates linearly within a bucket, as Prometheus does.
    """
    rank = _QUANTILE * max(buckets.values())
    if not rank:
        return None
    lower = 0.0
    count_below = 0.0
    for upper, count in sorted(buckets.items()):
        if count >= rank:
            if math.isinf(upper):
                return lower
            return lower + (upper - lower) * (rank - count_below) / (count - count_below)
        lower, count_below = upper, count
    return lower


def cluster_load(members: Iterable[Measurement]) -> Measurement | None:
    """Combine the members' measurements into the cluster's, or return None if there are none.

    It has the slowest disk and the largest database.  Every voter applies all writes, so the write
    rate is the median, which ignores a member that is catching up.
    """
    loads = tuple(members)
    if not loads:
        return None
    return Measurement(
        writes_per_second=median_low(load.writes_per_second for load in loads),
        commit_seconds=max(
            (load.commit_seconds for load in loads if load.commit_seconds is not None), default=None
        ),
        db_bytes=max(load.db_bytes for load in loads),
    )


@define
class _Interval:
    """One interval: the mean write rate, and the maximum of the other values."""

    count: int
    write_rate: float
    commit_seconds: float | None
    db_bytes: int

    def add(self, new: Measurement) -> None:
        """Update the mean write rate, and the maximum latency and database size, with `new`."""
        self.count += 1
        self.write_rate += (new.writes_per_second - self.write_rate) / self.count
        latencies = [
            seconds for seconds in (self.commit_seconds, new.commit_seconds) if seconds is not None
        ]
        self.commit_seconds = max(latencies, default=None)
        self.db_bytes = max(self.db_bytes, new.db_bytes)


@define
class Series:
    """The load in each of the most recent intervals of a fixed length."""

    interval_seconds: int
    max_intervals: int
    _intervals: dict[int, _Interval] = field(factory=dict)
    """The intervals by their number, counted from 1970."""

    def add(self, at: float, new: Measurement) -> None:
        """Add a measurement taken at the Unix time `at`."""
        number = int(at // self.interval_seconds)
        if number in self._intervals:
            self._intervals[number].add(new)
        else:
            self._put(number, _Interval(1, new.writes_per_second, new.commit_seconds, new.db_bytes))

    def _put(self, number: int, interval: _Interval) -> None:
        """Store `interval` under its sequence `number`, and drop those too far from it in time."""
        self._intervals[number] = interval
        # Also delete future intervals, which exist if the clock was turned back.
        for other in list(self._intervals):
            if abs(number - other) >= self.max_intervals:
                del self._intervals[other]

    def load(self, since: float, stored: Mapping[str, Any]) -> None:
        """Load the output of `to_json`, which starts at the Unix time `since`.  Call this before
        `add`.  Raises KeyError, TypeError and ValueError."""
        columns = (stored["writes_per_second"], stored["commit_seconds"], stored["db_bytes"])
        for number, (writes, commit, db_bytes) in enumerate(zip(*columns, strict=True)):
            if db_bytes is None:
                continue  # nothing was measured in this interval
            interval = _Interval(
                count=1,  # the stored mean counts as one measurement
                write_rate=float(writes),
                commit_seconds=commit and float(commit),  # None stays None
                db_bytes=int(db_bytes),
            )
            self._put(int(since // self.interval_seconds) + number, interval)

    def to_json(self) -> dict[str, Any]:
        """Return one list per value, oldest interval first, with null for missing measurements."""
        first, last = min(self._intervals, default=0), max(self._intervals, default=-1)
        intervals = [self._intervals.get(number) for number in range(first, last + 1)]
        return {
            "every_seconds": self.interval_seconds,
            "since": iso(first * self.interval_seconds),
            "writes_per_second": [
                interval and round(interval.write_rate, 2) for interval in intervals
            ],
            "commit_seconds": [
                interval and interval.commit_seconds and round(interval.commit_seconds, 6)
                for interval in intervals
            ],
            "db_bytes": [interval and interval.db_bytes for interval in intervals],
        }


# The readings


class LoadMonitor:
    """Measures the cluster's load on a thread, from `start` until `close`.

    That thread calls `load`, `measure` and `save`.  Any thread may call `to_json`.
    """

    def __init__(
        self,
        snapshot: Snapshot,
        store: HistoryStore | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`snapshot` returns the scheduler's model and the time.

        `store` keeps the measurements for the next scheduler.  `tls_identity` is for members that
        use TLS.
        """
        self._snapshot = snapshot
        self._store = store
        self._tls_identity = tls_identity
        self._lock = threading.Lock()
        self._levels = tuple(Series(seconds, count) for seconds, count in LEVELS)
        self._last_readings: dict[str, Reading] = {}
        """Each member's last reading, by task ID."""
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start the measuring thread.  Call this once this scheduler is active."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="measuring", daemon=True)
            self._thread.start()

    def close(self) -> None:
        """Stop, and save the measurements.  Takes at most 2 s."""
        self._closed.set()
        if self._thread is not None:
            waiting.join(self._thread, _CLOSE_SECONDS)

    def to_json(self) -> dict[str, Any]:
        """Return the body of GET /v1/measurements."""
        with self._lock:
            return {"measurements": [series.to_json() for series in self._levels]}

    def _run(self) -> None:
        """Read the stored measurements, then measure and save periodically until `close`."""
        try:
            self.load()
            saved_at = time.monotonic()
            while not self._closed.wait(READING_INTERVAL_SECONDS):
                self.measure()
                if time.monotonic() - saved_at >= SAVE_INTERVAL_SECONDS:
                    self.save()
                    saved_at = time.monotonic()
            self.save()
        except Exception:
            log.exception("members are no longer measured because of an internal error")

    def measure(self) -> None:
        """Read the metrics of every voter on Mesos, and add the load since the last reading."""
        model, _now = self._snapshot()
        previous_readings, self._last_readings = self._last_readings, {}
        loads: list[Measurement] = []
        for member in model.record.members:
            if member.step is not Step.VOTER or member.is_external:
                continue
            if self._closed.is_set():
                return
            task_id = member.tasks[-1].id
            reading = self._read_metrics(member)
            if reading is None:
                continue  # the probes report why the member does not answer
            self._last_readings[task_id] = reading
            if task_id in previous_readings:
                load = load_between(previous_readings[task_id], reading)
                if load is not None:
                    loads.append(load)
        measured = cluster_load(loads)
        if measured is not None:
            model, now = self._snapshot()
            with self._lock:
                for series in self._levels:
                    series.add(model.unix_time(now), measured)

    def _read_metrics(self, member: Member) -> Reading | None:
        """Fetch and parse the member's /metrics.  Return None if that fails."""
        try:
            deadline = Deadline.from_now(_MEMBER_SECONDS)
            response = send_request(
                member.client_url, "/metrics", deadline, tls_identity=self._tls_identity
            )
            text = response.body.decode(errors="replace")
            _, read_at = self._snapshot()
            return Reading.parse(text, read_at)
        except GatewayError, BadUsage, ValueError:
            return None

    def load(self) -> None:
        """Load the previous scheduler's measurements.  Without them, the graphs start now."""
        if self._store is None:
            return
        try:
            stored: Mapping[str, Any] = json.loads(
                self._store.read(STORED_NAME) or b'{"measurements": []}'
            )
            with self._lock:
                for series, level in zip(self._levels, stored["measurements"], strict=False):
                    series.load(datetime.fromisoformat(level["since"]).timestamp(), level)
        except StoreUnavailable as error:
            log.warning("measurements cannot be read", extra={"reason": str(error)})
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            log.warning("the stored measurements are damaged", extra={"reason": repr(error)})

    def save(self) -> None:
        """Save all measurements for the next scheduler."""
        if self._store is None:
            return
        try:
            self._store.write(STORED_NAME, json.dumps(self.to_json()).encode())
        except StoreUnavailable as error:
            log.warning("measurements cannot be saved", extra={"reason": str(error)})
