"""The cluster's load over the last month, for the dashboard's graphs.

The active scheduler reads each member's /metrics every few seconds and computes a few numbers.  It
stores them next to the record, so that the next active scheduler can continue the graphs.
"""

from __future__ import annotations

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
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, ask
from etcdmesos.adapters.stores.history import HistoryStore
from etcdmesos.cluster.state.record import Step
from etcdmesos.errors import BadUsage, StoreUnavailable
from etcdmesos.loggers import get_logger
from etcdmesos.units import iso

log = get_logger(__name__)

EVERY = 15
"""Seconds between two readings."""
LEVELS = ((EVERY, 480), (300, 576), (3600, 744))
"""Two hours in full detail, two days, and a month: (seconds per interval, number of intervals)."""
KEPT = "measurements"
"""The name of the measurements in the history store.  They take about 50 kB."""
KEEP_EVERY = 300.0
"""Seconds between two saves.  This much may be missing after a scheduler is killed."""
_MEMBER_SECONDS = 2.0
_CLOSE_SECONDS = 2.0

# From the text of /metrics to the numbers in the graphs.  Pure.

_SUMS = {
    "etcd_mvcc_put_total": "writes",
    "etcd_mvcc_delete_total": "writes",
    "etcd_mvcc_db_total_size_in_bytes": "db_bytes",
}
_COMMITS = "etcd_disk_backend_commit_duration_seconds_bucket"
_LINE = re.compile(rf'^({"|".join(_SUMS)}|{_COMMITS}\{{le="([^"]+)"\}}) (\S+)$', re.MULTILINE)
_PART = 0.99
"""The quantile of the commit latency that is shown."""


@frozen(kw_only=True)
class Reading:
    """One member's /metrics.  Its counters reset when etcd restarts."""

    at: float
    """In seconds, on a clock that never goes back."""
    writes: float
    """Keys that were written or deleted."""
    db_bytes: float
    commits: Mapping[float, float]
    """The histogram of disk commits: the count for each upper bound in seconds."""

    @classmethod
    def of(cls, text: str, at: float) -> Self:
        """Raises ValueError if `text` is not etcd's /metrics."""
        found, commits = {"writes": 0.0, "db_bytes": -1.0}, {}
        for name, longest, value in _LINE.findall(text):
            if longest:
                commits[float(longest)] = float(value)
            else:
                found[_SUMS[name]] = max(0.0, found[_SUMS[name]]) + float(value)
        if found["db_bytes"] < 0 or not commits or not all(map(math.isfinite, found.values())):
            raise ValueError("not the metrics of an etcd")
        return cls(at=at, commits=commits, **found)


@frozen(kw_only=True)
class Measurement:
    """The load of a member or of the whole cluster during one interval."""

    writes_per_second: float
    commit_seconds: float | None
    """The 99th percentile of the disk commit latency; None if there was no commit."""
    db_bytes: int


def between(before: Reading, after: Reading) -> Measurement | None:
    """What one member did between two readings; None if it restarted in between."""
    seconds, writes = after.at - before.at, after.writes - before.writes
    commits = {
        longest: n - before.commits.get(longest, 0.0) for longest, n in after.commits.items()
    }
    if seconds <= 0 or writes < 0 or min(commits.values()) < 0:
        return None
    return Measurement(
        writes_per_second=writes / seconds,
        commit_seconds=_quantile(commits),
        db_bytes=int(after.db_bytes),
    )


def _quantile(counts: Mapping[float, float]) -> float | None:
    """Interpolates linearly within a bucket, as Prometheus does."""
    wanted = _PART * max(counts.values())
    if not wanted:
        return None
    shorter, fewer = 0.0, 0.0
    for longest, count in sorted(counts.items()):
        if count >= wanted:
            if math.isinf(longest):
                return shorter
            return shorter + (longest - shorter) * (wanted - fewer) / (count - fewer)
        shorter, fewer = longest, count
    return shorter


def of_cluster(members: Iterable[Measurement]) -> Measurement | None:
    """The slowest disk and the largest database of the members that answered.  Every voter applies
    all writes, so the write rate is the median, which ignores a member that is catching up."""
    known = tuple(members)
    if not known:
        return None
    return Measurement(
        writes_per_second=median_low(one.writes_per_second for one in known),
        commit_seconds=max(
            (one.commit_seconds for one in known if one.commit_seconds is not None), default=None
        ),
        db_bytes=max(one.db_bytes for one in known),
    )


@define
class _Mean:
    """One interval: the mean write rate, and the maximum of the other values."""

    count: int
    writes: float
    commit: float | None
    db_bytes: int

    def add(self, new: Measurement) -> None:
        self.count += 1
        self.writes += (new.writes_per_second - self.writes) / self.count
        known = [one for one in (self.commit, new.commit_seconds) if one is not None]
        self.commit = max(known, default=None)
        self.db_bytes = max(self.db_bytes, new.db_bytes)


@define
class Series:
    """The last `most` intervals of `every` seconds."""

    every: int
    most: int
    _means: dict[int, _Mean] = field(factory=dict)
    """By the number of the interval since 1970."""

    def add(self, at: float, new: Measurement) -> None:
        """Add a measurement taken at the Unix time `at`."""
        number = int(at // self.every)
        if number in self._means:
            self._means[number].add(new)
        else:
            self._put(number, _Mean(1, new.writes_per_second, new.commit_seconds, new.db_bytes))

    def _put(self, number: int, mean: _Mean) -> None:
        self._means[number] = mean
        # Also delete future intervals, which exist if the clock was turned back.
        for old in [one for one in self._means if abs(number - one) >= self.most]:
            del self._means[old]

    def recall(self, since: float, told: Mapping[str, Any]) -> None:
        """Load the output of `to_json`, which starts at the Unix time `since`.  Call this before
        `add`.  Raises KeyError, TypeError and ValueError."""
        lists = (told["writes_per_second"], told["commit_seconds"], told["db_bytes"])
        for number, (writes, commit, db_bytes) in enumerate(zip(*lists, strict=True)):
            if db_bytes is not None:
                mean = _Mean(1, float(writes), commit and float(commit), int(db_bytes))
                self._put(int(since // self.every) + number, mean)

    def to_json(self) -> dict[str, Any]:
        """One list per value, oldest interval first, with null where nothing was measured."""
        first, last = min(self._means, default=0), max(self._means, default=-1)
        means = [self._means.get(number) for number in range(first, last + 1)]
        return {
            "every_seconds": self.every,
            "since": iso(first * self.every),
            "writes_per_second": [one and round(one.writes, 2) for one in means],
            "commit_seconds": [one and one.commit and round(one.commit, 6) for one in means],
            "db_bytes": [one and one.db_bytes for one in means],
        }


# The readings


class Measuring:
    """From `begin` to `close`, a thread calls `recall`, `measure` and `keep`.  Any thread may call
    `to_json`."""

    def __init__(
        self,
        snapshot: Snapshot,
        store: HistoryStore | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """`tls_identity` is the client identity for members that use TLS."""
        self._snapshot = snapshot
        self._store = store
        self._tls_identity = tls_identity
        self._lock = threading.Lock()
        self._levels = tuple(Series(every, most) for every, most in LEVELS)
        self._last: dict[str, Reading] = {}
        """By task id."""
        self._closed = threading.Event()
        self._thread: threading.Thread | None = None

    def begin(self) -> None:
        """Start measuring when this scheduler becomes active.  Returns at once."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="measuring", daemon=True)
            self._thread.start()

    def close(self) -> None:
        """Stop, and save the measurements.  Takes at most 2 s."""
        self._closed.set()
        if self._thread is not None:
            self._thread.join(_CLOSE_SECONDS)

    def to_json(self) -> dict[str, Any]:
        """The body of GET /v1/measurements."""
        with self._lock:
            return {"measurements": [series.to_json() for series in self._levels]}

    def _run(self) -> None:
        try:
            self.recall()
            kept_at = time.monotonic()
            while not self._closed.wait(EVERY):
                self.measure()
                if time.monotonic() - kept_at >= KEEP_EVERY:
                    self.keep()
                    kept_at = time.monotonic()
            self.keep()
        except Exception:
            log.exception("members are no longer measured because of an internal error")

    def measure(self) -> None:
        """Read the metrics of every voter on Mesos, and add the load since the last reading."""
        model, _now = self._snapshot()
        before, self._last = self._last, {}
        found: list[Measurement] = []
        for member in model.record.members:
            if member.step is not Step.VOTER or member.outside is not None:
                continue
            if self._closed.is_set():
                return
            task = member.tasks[-1].id
            try:
                deadline = Deadline.of(_MEMBER_SECONDS)
                answer = ask(
                    member.client_url, "/metrics", deadline, tls_identity=self._tls_identity
                )
                reading = Reading.of(answer.body.decode(errors="replace"), self._snapshot()[1])
            except (GatewayError, BadUsage, ValueError):
                continue  # the probes report why the member does not answer
            self._last[task] = reading
            if task in before and (one := between(before[task], reading)) is not None:
                found.append(one)
        if (measured := of_cluster(found)) is not None:
            model, now = self._snapshot()
            with self._lock:
                for series in self._levels:
                    series.add(model.unix_time(now), measured)

    def recall(self) -> None:
        """Load the previous scheduler's measurements.  Without them, the graphs start now."""
        if self._store is None:
            return
        try:
            told: Mapping[str, Any] = json.loads(self._store.read(KEPT) or b'{"measurements": []}')
            with self._lock:
                for series, one in zip(self._levels, told["measurements"], strict=False):
                    series.recall(datetime.fromisoformat(one["since"]).timestamp(), one)
        except StoreUnavailable as error:
            log.warning("measurements cannot be read", extra={"reason": str(error)})
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            log.warning("the stored measurements are damaged", extra={"reason": repr(error)})

    def keep(self) -> None:
        """Save all measurements for the next scheduler."""
        if self._store is None:
            return
        try:
            self._store.write(KEPT, json.dumps(self.to_json()).encode())
        except StoreUnavailable as error:
            log.warning("measurements cannot be saved", extra={"reason": str(error)})
