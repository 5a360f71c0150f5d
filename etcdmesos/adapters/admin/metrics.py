"""Serves GET /metrics: reads the values for `metric_definitions.py` at every scrape."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.metric_definitions import GROUPS
from etcdmesos.adapters.http.prometheus import Exporter, Sample
from etcdmesos.cluster.backups.change_log import restorable_windows
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.health.space import database_usages
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.restore import CLOSED
from etcdmesos.cluster.status import backups, performance, report
from etcdmesos.cluster.status.change_log import unstored_seconds
from etcdmesos.cluster.status.findings import FindingKind
from etcdmesos.cluster.status.proxies import SeenProxy
from etcdmesos.version import VERSION

ROLES = ("leader", "standby", "suspended")


class Metrics(Exporter):
    """The metrics of one scheduler."""

    def __init__(
        self,
        snapshot: Callable[[], tuple[Model, float]],
        events: EventLog,
        phases: Sequence[str],
        proxies: Callable[[], Sequence[SeenProxy]] = tuple,
    ) -> None:
        """`snapshot` returns the scheduler's model and the time, and `proxies` the known proxies.

        `phases` lists all phases of a cluster, so that each has a series from the start.
        """
        super().__init__(GROUPS)
        self._snapshot = snapshot
        self._events = events
        self._phases = phases
        self._proxies = proxies

    def _samples(self) -> Iterator[Sample]:
        """Yield every metric as (name, value, *labels)."""
        model, now = self._snapshot()
        yield "build_info", 1, VERSION
        yield from _enum_samples("role", ROLES, report.role(model))
        yield from _enum_samples("phase", self._phases, model.phase)
        for kind, count in self._events.counts().items():
            yield "events_total", count, kind.value
        yield from _stats_samples(model, now)
        yield from _health_samples(model, now, self._proxies())
        yield from _member_samples(model, now)
        yield from _backup_samples(model, now)
        yield from _change_log_samples(model, now)
        yield from _check_samples(model)
        yield from _recovery_samples(model)


def _enum_samples(name: str, values: Sequence[str], current: str) -> Iterator[Sample]:
    """Return one sample per label in `values`: 1 for `current`, and 0 for the others."""
    return ((name, value == current, value) for value in values)


def _stats_samples(model: Model, now: float) -> Iterator[Sample]:
    """Yield the metrics that repeat fields of GET /stats."""
    stats = report.stats(model, now)
    for name in (
        "healthy",
        "running_servers",
        "cluster_size",
        "phase_seconds",
        "generation",
        "epoch",
        "quorum_lost_seconds",
        "highest_revision",
    ):
        yield name, stats[name]
    for name in ("launched_servers", "failed_servers", "cluster_livelocks", "cluster_reseeds"):
        yield f"{name}_total", stats[name]


def _health_samples(model: Model, now: float, proxies: Sequence[SeenProxy]) -> Iterator[Sample]:
    """Yield the metrics on availability, voters, and findings (problems shown in the status)."""
    health = assess(model, now)
    verdict = availability(model, now)
    yield from _enum_samples("verdict", [state.value for state in State], verdict.state.value)
    yield "writable", verdict.writable is True
    yield "complete", health.healthy
    yield "serving_voters", len(health.agreeing)
    yield "voters", health.voters
    counts = Counter(finding.kind for finding in report.current_findings(model, now, proxies))
    for kind in FindingKind:
        yield "findings", counts[kind], kind.value


def _member_samples(model: Model, now: float) -> Iterator[Sample]:
    """Yield each member's metrics as (name, value, *labels)."""
    for row in report.members(model, now):
        yield "member_serving", row["serving"], row["name"], row["hostname"]
        yield "member_db_bytes", row["dbSize"], row["name"], row["hostname"]
    latencies = performance.fsync_latencies(model, now)
    space_by_member = {space.member: space for space in database_usages(model, now)}
    for member in model.record.members:
        labels = member.name, member.hostname
        yield "member_fsync_seconds", latencies.get(member.name), *labels
        if (space := space_by_member.get(member.name)) is not None:
            yield "member_db_quota_bytes", space.quota, *labels
            yield "member_db_free_bytes", space.reclaimable_bytes, *labels
            yield "member_db_full_in_seconds", space.seconds_until_full, *labels


def _backup_samples(model: Model, now: float) -> Iterator[Sample]:
    """Yield the backup metrics as (name, value), if backups are enabled."""
    if (stats := backups.backup_stats(model, now)) is None:
        return
    yield "backup_failures_in_a_row", stats["failures_in_a_row"]
    yield "backup_count", stats["count"]
    if newest := stats["newest"]:
        yield "backup_newest_timestamp_seconds", newest["taken_at"]
        yield "backup_newest_bytes", newest["size"]
        yield "backup_newest_revision", newest["revision"]


def _change_log_samples(model: Model, now: float) -> Iterator[Sample]:
    """Yield the metrics of the change log, the continuous backup of writes, if it is enabled."""
    if not model.settings.change_log_interval:
        return
    yield "change_log_unstored_seconds", unstored_seconds(model, now)
    for window in restorable_windows(model)[-1:]:
        yield "change_log_since_timestamp_seconds", window.since
        yield "change_log_until_timestamp_seconds", window.until
        yield "change_log_revision", window.last


def _check_samples(model: Model) -> Iterator[Sample]:
    """Yield the metrics of the last comparison of members' data, and of the last test restore."""
    if model.comparison.last_result.is_conclusive:
        yield (
            "last_comparison_timestamp_seconds",
            model.unix_time(model.comparison.last_result_started_at),
        )
    if (drill := last_drill(model)) is not None:
        yield "last_drill_timestamp_seconds", drill.at
        yield "last_drill_passed", drill.passed
        yield "last_drill_seconds", drill.seconds


def _recovery_samples(model: Model) -> Iterator[Sample]:
    """Yield the metrics of the last reseed and the last restore, if there were any."""
    for reseed in model.record.reseeds[-1:]:
        yield "last_reseed_timestamp_seconds", reseed.at
        yield "last_reseed_generation", reseed.generation
        yield "last_reseed_revision", reseed.revision
        yield "last_reseed_highest_revision", reseed.highest_revision
        yield "last_reseed_recovered_revisions", reseed.recovered_revisions
        yield "last_reseed_proven", reseed.proven_stopped
    for restore in model.record.restores[-1:]:
        yield "last_restore_timestamp_seconds", restore.at
        yield "last_restore_backup_timestamp_seconds", restore.taken_at
        yield "last_restore_generation", restore.generation
        yield "last_restore_revision", restore.revision
        yield "last_restore_highest_revision", restore.highest_revision
        # CLOSED: the former cluster was made read-only first, so no write is missing.
        yield "last_restore_lossless", restore.former_cluster_state == CLOSED
