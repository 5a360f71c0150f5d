"""Measures the events of disruption.py under the production workload, on one pair of clusters."""

import logging
import os
import shutil
import statistics
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import disruption_costs
import stand
from attrs import define, field, frozen
from disruption_clusters import Cluster
from disruption_deployment import DeployedCluster, production_clusters
from disruption_events import Failure, Operation
from disruption_load import Tally, in_background, running_load

COLUMNS = (
    "event",
    "cluster",
    "duration",
    "failed writes",
    "failed reads",
    "slowest write",
    "broken watches",
    "expired leases",
    "expired locks",
    "leader changes",
    "new members",
    "findings",
)
EVENTS_WITH_COSTS = ("backup", "replace", "reseed")
MARGIN_SECONDS = 3.0
"""The load runs for this long before and after each event."""


def measure(
    events: dict[str, Operation | Failure],
    etcd: Path,
    folder: Path,
    timeout: float,
    keys: int,
    times: int,
    logs: Path | None,
) -> None:
    """Print the clients' table and the costs.  Exit with status 1 if a row is missing."""
    _prioritize_clients()
    logs = logs or folder / "logs"
    logs.mkdir(parents=True, exist_ok=True)
    logging.basicConfig(
        filename=logs / "clients.log", level=logging.INFO, format="%(asctime)s %(message)s"
    )
    logging.info("starting both clusters")
    try:
        with production_clusters(etcd, folder, keys, logs) as (plain, managed):
            print(f"{keys:,} keys, {plain.leader().gateway.status().db_size >> 20} MiB\n")
            stand.print_header(*COLUMNS)
            run = Run(plain, managed, keys, timeout)
            for name, event in events.items():
                run.measure(name, event, times)
                _copy_member_logs(folder, logs)
    finally:
        _copy_member_logs(folder, logs)
    if run.cost_rows:
        print()
        stand.print_header("event", "keys", "duration", *disruption_costs.COLUMNS)
        for row in run.cost_rows:
            stand.print_row(*row)
    if run.failed:
        sys.exit(f"bench: could not measure {', '.join(run.failed)}")


@frozen
class Result:
    """What one event did to one cluster."""

    seconds: float | None
    """The event's duration, or None if it failed."""
    tally: Tally
    elections: int | None
    """This is None after a reseed, because a new cluster has its own terms."""
    new_members: int
    findings: set[str]


def _cells(results: list[Result]) -> list[str]:
    """Return the columns from `duration` on.  Counts are added up over the repetitions."""
    tallies = [result.tally for result in results]
    failed = sum((tally.failed for tally in tallies), Counter())
    sent = sum((tally.sent for tally in tallies), Counter())
    durations = [result.seconds for result in results]
    elections = [result.elections for result in results]
    return [
        "failed" if None in durations else _format_seconds(durations, ".0f"),
        *(f"{failed[kind]:,} of {sent[kind]:,}" for kind in ("write", "read")),
        _format_seconds([tally.slowest_write for tally in tallies], ".1f"),
        *(str(failed[kind]) for kind in ("watch", "lease", "lock")),
        "" if None in elections else str(sum(elections)),
        str(sum(result.new_members for result in results)),
        ", ".join(sorted({f"`{name}`" for result in results for name in result.findings})),
    ]


def _format_seconds(seconds: list[float], digits: str) -> str:
    """Format the median, and the range if the values differ."""
    low, median, high = (format(f(seconds), digits) for f in (min, statistics.median, max))
    return f"{median} s" if low == high else f"{median} s ({low} to {high})"


@define
class Run:
    """Applies one event after another to the same two clusters."""

    plain: Cluster
    managed: DeployedCluster
    keys: int
    timeout: float
    cost_rows: list[list[str]] = field(factory=list)
    failed: list[str] = field(factory=list)

    def measure(self, name: str, event: Operation | Failure, times: int) -> None:
        """Apply the event so many times, and print a row for each cluster."""
        clusters = [self.managed] if name == "reseed" else [self.plain, self.managed]
        rounds = []
        with self._reporting_errors(name), ThreadPoolExecutor(1 if event.in_turns else 2) as pool:
            if name != "quiet":
                self.managed.wait_for_first_drill()
            for _ in range(times):
                for cluster in clusters:
                    cluster.settle()
                rounds.append(list(pool.map(partial(self._result, name, event), clusters)))
        title = event.title if times == 1 else f"{event.title}, {len(rounds)} times"
        for heading, cluster, *results in zip((title, ""), clusters, *rounds, strict=False):
            if results:
                stand.print_row(heading, cluster.name, *_cells(results))

    def _result(self, name: str, event: Operation | Failure, cluster: Cluster) -> Result:
        """Apply the event under load.  The clients' failures count even if the event fails."""
        term, members = cluster.term(), {member.name for member in cluster.members()}
        heavy_reads = event.heavy_reads if isinstance(event, Failure) else 0
        seconds = None
        with (
            _collected_findings(cluster) as findings,
            running_load(cluster, self.keys, self.timeout, heavy_reads) as tally,
        ):
            time.sleep(MARGIN_SECONDS)
            logging.info("%s: %s starts", cluster.name, name)
            with self._reporting_errors(f"{name} on {cluster.name}"):
                with_costs = cluster is self.managed and name in EVENTS_WITH_COSTS
                seconds = self._apply_with_costs(event) if with_costs else _apply(event, cluster)
            logging.info("%s: %s ends", cluster.name, name)
            time.sleep(MARGIN_SECONDS)
        elections = None if name == "reseed" else cluster.term() - term
        new_members = sum(member.name not in members for member in cluster.members())
        result = Result(seconds, tally, elections, new_members, findings)
        logging.info("%s: %s", cluster.name, " | ".join(_cells([result])))
        return result

    def _apply_with_costs(self, event: Operation | Failure) -> float:
        costs = disruption_costs.Costs(self.managed.scheduler.pid)
        with _every_second(costs.sample):
            seconds = _apply(event, self.managed)
        self.cost_rows.append([event.title, f"{self.keys:,}", f"{seconds:.0f} s", *costs.cells()])
        logging.info("costs: %s", " | ".join(self.cost_rows[-1]))
        return seconds

    @contextmanager
    def _reporting_errors(self, what: str) -> Iterator[None]:
        """Report an error of the block, and let the run continue."""
        try:
            yield
        except (Exception, SystemExit) as error:  # `stand.wait_until` raises SystemExit
            logging.exception("could not measure %s", what)
            print(f"bench: {what}: {error!r}", file=sys.stderr)
            self.failed.append(what)


def _prioritize_clients() -> None:
    """Let the clients keep their rate when etcd uses all cores.  Linux schedules by session."""
    os.setsid()
    with suppress(OSError):
        Path("/proc/self/autogroup").write_text("-7")


def _apply(event: Operation | Failure, cluster: Cluster) -> float:
    """Apply the event, and return how many seconds it took."""
    start = time.monotonic()
    if isinstance(event, Operation):
        event.run(cluster)
    else:
        with event.inject(cluster):
            time.sleep(event.seconds)
    return time.monotonic() - start


@contextmanager
def _collected_findings(cluster: Cluster) -> Iterator[set[str]]:
    names: set[str] = set()

    def collect() -> None:
        if findings := cluster.findings():
            logging.info("%s: findings: %s", cluster.name, ", ".join(findings))
            names.update(findings)

    with _every_second(collect):
        yield names


@contextmanager
def _every_second(sample: Callable[[], None]) -> Iterator[None]:
    """Call `sample` during the block, and once more at its end."""
    stopped = threading.Event()

    def repeat() -> None:
        while not stopped.wait(1.0):
            sample()
        sample()

    with in_background(stopped, repeat):
        yield


def _copy_member_logs(folder: Path, logs: Path) -> None:
    for log in folder.glob("plain-*.log"):
        shutil.copy(log, logs)
    for sandbox in folder.glob("run/**/executors/*/runs/latest"):
        for log in (*sandbox.glob("stderr"), *sandbox.glob("*.log")):
            shutil.copy(log, logs / f"{sandbox.parent.parent.name}-{log.name}")
