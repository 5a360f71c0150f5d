"""GET /metrics: what /stats says, for Prometheus.  Made anew at every scrape; nothing is decided
here, and every name in it is a promise to somebody's alert.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    InfoMetricFamily,
    Metric,
)
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.health.space import spaces
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.restore import CLOSED
from etcdmesos.cluster.status import backups, disks, report
from etcdmesos.cluster.status.change_log import unstored_seconds
from etcdmesos.cluster.status.findings import FindingKind
from etcdmesos.version import VERSION

PREFIX = "etcd_mesos_"
ROLES = ("leader", "standby", "suspended")
_HERE = "since this scheduler started"
_EVER = "in the lifetime of the cluster"


class Metrics(Collector):
    """The metrics of one scheduler."""

    def __init__(
        self, snapshot: Callable[[], tuple[Model, float]], events: EventLog, phases: Sequence[str]
    ) -> None:
        """`phases` are all that there are, so that each has a series from the start."""
        self._snapshot = snapshot
        self._events = events
        self._phases = phases
        self._registry = CollectorRegistry()
        self._registry.register(self)
        # process_open_fds, process_resident_memory_bytes, process_start_time_seconds, …
        ProcessCollector(registry=self._registry)

    def page(self, accept: str) -> tuple[bytes, str]:
        """(body, content type) for a scraper that accepts `accept`."""
        encode, content_type = choose_encoder(accept)
        return encode(self._registry), content_type

    def describe(self) -> Iterator[Metric]:
        """Nothing at registration: the registry would ask for everything once more."""
        return iter(())

    def collect(self) -> Iterator[Metric]:
        """All of them, of one moment."""
        model, now = self._snapshot()
        build = InfoMetricFamily(f"{PREFIX}build", "The scheduler's version", labels=["version"])
        build.add_metric([VERSION], {})
        yield build
        yield from _of_the_cluster(model, now)
        yield from _of_the_last_reseed(model, now)
        yield from _of_the_last_restore(model, now)
        yield from _of_backups(model, now)
        yield from _of_the_change_log(model, now)
        yield from _of_the_last_comparison(model, now)
        yield from _of_the_last_drill(model, now)
        yield from _of_members(model, now)
        yield from _of_space(model, now)
        latencies = disks.latencies(model, now)
        yield _per_member(model, "fsync_seconds", "Mean WAL fsync of the last minute", latencies)
        yield from _of_findings(model, now)
        yield _one_of("role", "Whether this scheduler is active", ROLES, report.role(model))
        states, state = [one.value for one in State], availability(model, now).state
        yield _one_of("verdict", "The verdict of the status", states, state.value)
        yield _one_of("phase", "The cluster's phase", self._phases, model.phase)
        events = CounterMetricFamily(
            f"{PREFIX}events", "Events since this scheduler started", labels=["kind"]
        )
        for kind, count in self._events.counts().items():
            events.add_metric([kind.value], count)
        yield events


def _of_the_cluster(model: Model, now: float) -> Iterator[Metric]:
    stats = report.stats(model, now)
    state = assess(model, now)
    for name, text, value in (
        ("healthy", "1 while the cluster serves, as in /healthz", stats["healthy"]),
        ("writable", "1 while clients can write", availability(model, now).writable is True),
        ("complete", "1 while all members serve and agree on a stable leader", state.healthy),
        ("running_servers", "Members whose task is RUNNING", stats["running_servers"]),
        ("serving_voters", "Voters that agree on the leader", len(state.agreeing)),
        ("voters", "Voters in the current configuration", state.voters),
        ("cluster_size", "The desired number of members", stats["cluster_size"]),
        ("phase_seconds", "Seconds since the phase began", stats["phase_seconds"]),
        ("generation", "The cluster's generation", stats["generation"]),
        ("epoch", "The scheduler's epoch", stats["epoch"]),
        (
            "quorum_lost_seconds",
            "Seconds since writes stopped, once the loss of quorum is confirmed",
            stats["quorum_lost_seconds"],
        ),
        ("highest_revision", "The highest revision seen", stats["highest_revision"]),
    ):
        yield GaugeMetricFamily(f"{PREFIX}{name}", text, value=float(value))
    for name, text, value in (
        ("launched_servers", f"Members launched {_HERE}", stats["launched_servers"]),
        ("failed_servers", f"Members that failed {_HERE}", stats["failed_servers"]),
        ("cluster_livelocks", f"Losses of quorum {_EVER}", stats["cluster_livelocks"]),
        ("cluster_reseeds", f"Reseeds that succeeded {_EVER}", stats["cluster_reseeds"]),
    ):
        yield CounterMetricFamily(f"{PREFIX}{name}", text, value=value)


def _of_the_last(kind: str, *rows: tuple[str, str, float]) -> Iterator[Metric]:
    """Each row is a name, what it means, and the value."""
    for name, text, value in rows:
        family = f"{PREFIX}last_{kind}_{name}"
        yield GaugeMetricFamily(family, f"The last {kind}: {text}", value=float(value))


def _of_the_last_reseed(model: Model, _now: float) -> Iterator[Metric]:
    """Nothing, if there never was one."""
    for last in model.record.reseeds[-1:]:
        yield from _of_the_last(
            "reseed",
            ("timestamp_seconds", "When it was (Unix time)", last.at),
            ("generation", "Its generation", last.generation),
            ("revision", "Acknowledged writes above it may be missing", last.revision),
            ("highest_revision", "The highest revision seen before", last.highest_revision),
            ("recovered_revisions", "Revisions recovered with the change log", last.recovered),
            ("proven", "1 if no second cluster could serve", last.proven),
        )


def _of_the_last_restore(model: Model, _now: float) -> Iterator[Metric]:
    """Nothing, if there never was one."""
    for last in model.record.restores[-1:]:
        yield from _of_the_last(
            "restore",
            ("timestamp_seconds", "When it was (Unix time)", last.at),
            ("backup_timestamp_seconds", "When its backup was taken (Unix time)", last.taken_at),
            ("generation", "Its generation", last.generation),
            ("revision", "Writes above it are missing", last.revision),
            ("lossless", "1 if it has every write of a closed cluster", last.former == CLOSED),
            ("highest_revision", "The highest revision seen before", last.highest_revision),
        )


def _of_the_last_comparison(model: Model, _now: float) -> Iterator[Metric]:
    """Nothing, until the members' data has been compared."""
    if model.comparison.last.conclusive:
        at = model.unix_time(model.comparison.last_asked_at)
        yield from _of_the_last("comparison", ("timestamp_seconds", "When it was (Unix time)", at))


def _of_the_last_drill(model: Model, _now: float) -> Iterator[Metric]:
    """Nothing, if there never was one."""
    if (last := last_drill(model)) is not None:
        yield from _of_the_last(
            "drill",
            ("timestamp_seconds", "When it was (Unix time)", last.at),
            ("passed", "1 if the backup was restored", last.passed),
            ("seconds", "Time to fetch the backup, restore it and start etcd", last.seconds),
        )


def _of_backups(model: Model, now: float) -> Iterator[Metric]:
    """Nothing, if none are taken."""
    told = backups.backup_stats(model, now)
    if told is None:
        return
    newest = told["newest"]
    for name, text, value in (
        ("failures_in_a_row", "Backups that failed since the last complete one", None),
        ("count", "Complete backups, when the target was last read", None),
        (
            "newest_timestamp_seconds",
            "When the newest backup started",
            newest and newest["taken_at"],
        ),
        ("newest_bytes", "Size of the newest backup", newest and newest["size"]),
        ("newest_revision", "Revision of the newest backup", newest and newest["revision"]),
    ):
        figure = told.get(name) if value is None else value
        if figure is not None:
            yield GaugeMetricFamily(f"{PREFIX}backup_{name}", text, value=float(figure))


def _of_the_change_log(model: Model, now: float) -> Iterator[Metric]:
    """Nothing, if there is none; of several windows the newest."""
    if not model.settings.change_log:
        return
    unstored = unstored_seconds(model, now)
    rows = [("unstored_seconds", "Seconds of writes that cannot be restored yet", unstored)]
    for window in restorable(model)[-1:]:
        rows += (
            ("since_timestamp_seconds", "Start of the restorable window (Unix time)", window.since),
            ("until_timestamp_seconds", "End of the restorable window (Unix time)", window.until),
            ("revision", "The newest revision that can be restored", window.last),
        )
    for name, text, value in rows:
        yield GaugeMetricFamily(f"{PREFIX}change_log_{name}", text, value=float(value))


def _of_members(model: Model, now: float) -> Iterator[Metric]:
    labels = ["member", "hostname"]
    serving = GaugeMetricFamily(f"{PREFIX}member_serving", "1 while it serves", labels=labels)
    size = GaugeMetricFamily(f"{PREFIX}member_db_bytes", "etcd's database", labels=labels)
    for member in report.members(model, now):
        values = [member["name"], member["hostname"]]
        serving.add_metric(values, float(member["serving"]))
        if member["dbSize"] is not None:
            size.add_metric(values, member["dbSize"])
    yield serving
    yield size


def _of_space(model: Model, now: float) -> Iterator[Metric]:
    found = spaces(model, now)
    for name, text, values in (
        ("db_quota_bytes", "Size at which it refuses writes", {s.member: s.quota for s in found}),
        ("db_free_bytes", "What defragmenting would free", {s.member: s.free for s in found}),
        (
            "db_full_in_seconds",
            "Time until the quota is reached at the current rate; +Inf without growth",
            {s.member: s.seconds_left for s in found},
        ),
    ):
        yield _per_member(model, name, text, values)


def _per_member(model: Model, name: str, text: str, values: Mapping[str, float | None]) -> Metric:
    """A gauge with a series for each member that has a value."""
    family = GaugeMetricFamily(f"{PREFIX}member_{name}", text, labels=["member", "hostname"])
    for member in model.record.members:
        if (value := values.get(member.name)) is not None:
            family.add_metric([member.name, member.hostname], value)
    return family


def _of_findings(model: Model, now: float) -> Iterator[Metric]:
    count = Counter(finding.kind for finding in report.found(model, now))
    found = GaugeMetricFamily(f"{PREFIX}findings", "What is wrong, by name", labels=["name"])
    for kind in FindingKind:
        found.add_metric([kind.value], count[kind])
    yield found


def _one_of(name: str, text: str, values: Sequence[str], present: str) -> Metric:
    family = GaugeMetricFamily(f"{PREFIX}{name}", text, labels=[name])
    for value in values:
        family.add_metric([value], float(value == present))
    return family
