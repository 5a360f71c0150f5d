"""Measures the events of disruption.py under the production workload, on one pair of clusters."""

from __future__ import annotations

import logging
import os
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import disruption_costs
import stand
from attrs import define, field
from disruption_clusters import Cluster
from disruption_deployment import DeployedCluster, production_clusters
from disruption_events import Failure, Operation
from disruption_load import in_background, running_load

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
                run.measure(name, event)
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


@define
class Run:
    """Applies one event after another to the same two clusters."""

    plain: Cluster
    managed: DeployedCluster
    keys: int
    timeout: float
    cost_rows: list[list[str]] = field(factory=list)
    failed: list[str] = field(factory=list)

    def measure(self, name: str, event: Operation | Failure) -> None:
        """Print a row for each cluster as soon as it is known."""
        clusters = [self.managed] if name == "reseed" else [self.plain, self.managed]
        with self._reporting_errors(name), ThreadPoolExecutor(1 if event.in_turns else 2) as pool:
            if name != "quiet":
                self.managed.wait_for_first_drill()
            for cluster in clusters:
                cluster.settle()
            rows = pool.map(partial(self._cells, name, event), clusters)
            for title, cluster, cells in zip((event.title, ""), clusters, rows, strict=False):
                stand.print_row(title, cluster.name, *cells)

    def _cells(self, name: str, event: Operation | Failure, cluster: Cluster) -> list[str]:
        """Apply the event under load.  The clients' failures count even if the event fails."""
        term, members = cluster.term(), {member.name for member in cluster.members()}
        heavy_reads = event.heavy_reads if isinstance(event, Failure) else 0
        duration = "failed"
        with (
            _collected_findings(cluster) as findings,
            running_load(cluster, self.keys, self.timeout, heavy_reads) as tally,
        ):
            time.sleep(MARGIN_SECONDS)
            logging.info("%s: %s starts", cluster.name, name)
            with self._reporting_errors(f"{name} on {cluster.name}"):
                with_costs = cluster is self.managed and name in EVENTS_WITH_COSTS
                duration = self._apply_with_costs(event) if with_costs else _apply(event, cluster)
            logging.info("%s: %s ends", cluster.name, name)
            time.sleep(MARGIN_SECONDS)
        elections = cluster.term() - term
        return [
            duration,
            *(f"{tally.failed[kind]:,} of {tally.sent[kind]:,}" for kind in ("write", "read")),
            f"{tally.slowest_write:.1f} s",
            *(str(tally.failed[kind]) for kind in ("watch", "lease", "lock")),
            "" if name == "reseed" else str(elections),  # a new cluster has its own terms
            str(sum(member.name not in members for member in cluster.members())),
            ", ".join(f"`{finding}`" for finding in sorted(findings)),
        ]

    def _apply_with_costs(self, event: Operation | Failure) -> str:
        costs = disruption_costs.Costs(self.managed.scheduler.pid)
        with _every_second(costs.sample):
            duration = _apply(event, self.managed)
        self.cost_rows.append([event.title, f"{self.keys:,}", duration, *costs.cells()])
        logging.info("costs: %s", " | ".join(self.cost_rows[-1]))
        return duration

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


def _apply(event: Operation | Failure, cluster: Cluster) -> str:
    """Apply the event, and return its formatted duration."""
    start = time.monotonic()
    if isinstance(event, Operation):
        event.run(cluster)
    else:
        with event.inject(cluster):
            time.sleep(event.seconds)
    return f"{time.monotonic() - start:.0f} s"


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
