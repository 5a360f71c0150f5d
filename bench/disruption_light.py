"""Measures an event of disruption.py with three writers, on two new and empty clusters."""

import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import stand
from disruption_clusters import HOSTS, SIZE, Cluster
from disruption_events import Failure, Operation
from disruption_managed import MinimalCluster
from disruption_plain import PlainCluster
from disruption_writers import WINDOW_SECONDS, Writers, running_writers

from tests.chaos import network
from tests.chaos.hosts import machines
from tests.end_to_end import schedulers
from tests.support.free_ports import free_port

COLUMNS = (
    "event",
    "cluster",
    "failed writes",
    "longest gap",
    "usual latency",
    "back to usual after",
    "three members work after",
)
REPEAT_COLUMNS = ("event", "cluster", "failed writes", "reordered", "median gap", "longest gap")


def measure(event: Operation | Failure, etcd: Path, folder: Path, timeout: float) -> None:
    """Apply an operation or failure to plain etcd and to etcd-mesos, and print a row for each."""
    with _both_clusters(etcd, folder) as clusters, ThreadPoolExecutor() as pool:
        # The clusters share one machine.  They take turns for a planned operation, but a failure
        # hits both at the same time.
        if isinstance(event, Operation):
            plain, managed = map(partial(_measure_operation, event, timeout), clusters)
        else:
            plain, managed = pool.map(partial(_measure_failure, event, timeout), clusters)
        stand.print_row(event.title, "plain etcd", *plain)
        stand.print_row("", "etcd-mesos", *managed)


def repeat(
    event: Operation | Failure, etcd: Path, folder: Path, timeout: float, times: int
) -> None:
    """Apply an event several times to the same two clusters, and print a row for each cluster."""
    with _both_clusters(etcd, folder) as clusters, ThreadPoolExecutor() as pool:
        plain, managed = pool.map(partial(repeated_cells, event, timeout, times), clusters)
        stand.print_row(f"{event.title}, {times} times", "plain etcd", *plain)
        stand.print_row("", "etcd-mesos", *managed)


def repeated_cells(
    event: Operation | Failure, timeout: float, times: int, cluster: Cluster
) -> list[str]:
    """Apply an event several times, and return the last four of REPEAT_COLUMNS."""
    runs = [_apply_briefly(event, timeout, cluster) for _ in range(times)]
    gaps = [writers.longest_gap() for writers in runs]
    writes = (write for writers in runs for write in writers.writes_since_event())
    return [
        _format_failures(*runs),
        str(sum(write.found_older_value for write in writes)),
        f"{statistics.median(gaps):.2f} s",
        f"{max(gaps):.2f} s",
    ]


def _apply_briefly(event: Operation | Failure, timeout: float, cluster: Cluster) -> Writers:
    """Apply the event, and end it as soon as every writer has succeeded again."""
    cluster.settle()
    # The event must not always come at the same point between two of the proxy's checks.
    lead_seconds = random.uniform(2.0, 3.0)  # noqa: S311 - no secret
    with running_writers(cluster.target, timeout, lead_seconds) as writers, ExitStack() as faults:
        if isinstance(event, Operation):
            event.run(cluster)
        else:
            faults.enter_context(event.inject(cluster))
        writers.wait_for_successes()
        writers.stop()
    return writers


@contextmanager
def _both_clusters(etcd: Path, folder: Path) -> Iterator[tuple[Cluster, Cluster]]:
    """Start plain etcd and etcd-mesos, and enter the block once both serve.

    Each host has its own network namespace (`apart`).  `stand_on_master` is the tests' fixture that
    runs schedulers against a Mesos master, and the module `stand` has the benchmarks' helpers.
    """
    with (
        machines(folder, HOSTS, apart=True, small_disks=False) as hosts,
        schedulers.stand_on_master(folder, hosts.master) as mesos,
    ):
        plain = PlainCluster(etcd, folder, [network.add_host(HOSTS + n) for n in range(HOSTS)])
        proxy_port = free_port()
        managed = MinimalCluster(etcd, mesos, proxy_port)
        with stand.proxy(hosts.master, etcd, folder, proxy_port, "tcp"):
            plain.settle()
            yield plain, managed


def _measure_operation(operation: Operation, timeout: float, cluster: Cluster) -> list[str]:
    """Run `operation` while clients write, and return the table cells with what they saw."""
    cluster.fill(operation.database_mebibytes)
    with running_writers(cluster.target, timeout) as writers:
        operation.run(cluster)
        # A write that the last step has dropped must have time to fail.
        writers.wait_for_successes()
        time.sleep(WINDOW_SECONDS + 1)
    return [*_format_cells(writers), ""]


def _measure_failure(failure: Failure, timeout: float, cluster: Cluster) -> list[str]:
    """Inject `failure` while clients write, and return the table cells with what they saw.

    With `measures_repair`, the last cell is the time until the cluster has all its voters again.
    """
    repaired_after = None
    with running_writers(cluster.target, timeout) as writers, failure.inject(cluster):
        while writers.elapsed() < failure.seconds:
            time.sleep(1.0)
            awaits_repair = failure.measures_repair and repaired_after is None
            if awaits_repair and cluster.working_voters() >= SIZE:
                repaired_after = writers.elapsed()
        writers.stop()  # before the fault ends
    return [
        *_format_cells(writers),
        _format_recovery_time(repaired_after, writers) if failure.measures_repair else "",
    ]


def _format_cells(writers: Writers) -> list[str]:
    """Format the table cells for failed writes, longest gap, usual latency and recovery time."""
    return [
        _format_failures(writers),
        f"{writers.longest_gap():.2f} s",
        f"{writers.usual_latency() * 1000:.1f} ms",
        _format_recovery_time(writers.recovered_after(), writers),
    ]


def _format_failures(*runs: Writers) -> str:
    writes = [write for writers in runs for write in writers.writes_since_event()]
    return f"{sum(write.failed for write in writes):,} of {len(writes):,}"


def _format_recovery_time(seconds: float | None, writers: Writers) -> str:
    """Format a recovery time.  None means that there was no recovery before the writers stopped."""
    return f"not in {writers.stopped_after:.0f} s" if seconds is None else f"{seconds:.0f} s"
