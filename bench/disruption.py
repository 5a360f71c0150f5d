"""Measures what clients see during operations and failures, with plain etcd and with etcd-mesos.

    python bench/disruption.py [-only EVENT]... [-timeout SECONDS] ETCD

Each event gets two new clusters of three members, with each member in its own network namespace.
The same writers use all endpoints of plain etcd, and the tcp front of etcd-mesos.  The output is a
Markdown table.  docs/reference/benchmarks.md describes the events and the columns.
"""

from __future__ import annotations

import argparse
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from attrs import frozen

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))  # for the tests' hosts and faults

import stand
from disruption_clusters import SIZE, Cluster, both_clusters
from disruption_writers import WINDOW_SECONDS, Writers, running_writers

from tests.chaos import apart
from tests.support.gray_failures import hung_disk, slow_disk, slow_disk_blocker, starved

COLUMNS = (
    "event",
    "cluster",
    "failed writes",
    "longest gap",
    "usual latency",
    "back to usual after",
    "three members work after",
)


@frozen
class Operation:
    """Planned work.  It needs CPU and disk, so the two clusters take turns."""

    title: str
    run: Callable[[Cluster], None]
    database_mebibytes: int = 0


@frozen
class Failure:
    """A fault that hits both clusters at the same time, and lasts for `seconds`."""

    title: str
    inject: Callable[[Cluster], AbstractContextManager[None]]
    seconds: float
    measures_repair: bool = False


EVENTS: dict[str, Operation | Failure] = {
    "rollout": Operation("rollout", lambda c: c.roll_out()),
    "replace": Operation("the leader is replaced", lambda c: c.replace(c.leader())),
    "resize": Operation("resize to five and back", lambda c: c.grow_and_shrink()),
    "defrag": Operation("defragmentation of 200 MiB", lambda c: c.defragment(), 200),
    "leader-killed": Failure("the leader is killed", lambda c: c.killed(c.leader()), 20),
    "leader-vanishes": Failure(
        "the leader's machine vanishes", lambda c: c.vanished(c.leader()), 30
    ),
    "follower-cut-off": Failure("a follower is cut off", lambda c: c.cut_off(c.follower()), 20),
    "leader-starved": Failure("the leader is starved", lambda c: starved(c.pid(c.leader())), 55),
    "leader-disk-slow": Failure(
        "the leader's disk is slow", lambda c: slow_disk(c.pid(c.leader())), 55
    ),
    "follower-disk-hangs": Failure(
        "a follower's disk hangs",
        lambda c: hung_disk(c.pid(c.follower())),
        120,
        measures_repair=True,
    ),
}


def main() -> None:
    """Print the table.  The exit status is 1 if an event could not be measured."""
    parser = argparse.ArgumentParser(description="what clients see, beside plain etcd")
    parser.add_argument("-only", choices=EVENTS, action="append", help="an event; repeatable")
    parser.add_argument("-timeout", type=float, default=10.0, help="of a write, in seconds")
    parser.add_argument("-inside", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("etcd", type=Path)
    options = parser.parse_args()
    etcd = options.etcd.absolute()
    if options.inside:
        # This is the child process that `_run_in_namespaces` has started for one event.
        # `apart.run` exits instead of returning.
        name, folder = options.inside
        apart.run(partial(_measure, EVENTS[name], etcd, Path(folder), options.timeout))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the clusters, too
    if blocker := apart.namespaces_blocker() or slow_disk_blocker():
        sys.exit(f"bench: {blocker}; run `make disruption` as root")
    print(f"{stand.etcd_version(etcd)}, writes time out after {options.timeout:g} s\n")
    _print_row(*COLUMNS)
    print("|---" * len(COLUMNS) + "|", flush=True)
    if failed := [name for name in options.only or EVENTS if not _run_in_namespaces(name)]:
        sys.exit(f"bench: could not measure {', '.join(failed)}")


def _run_in_namespaces(name: str) -> bool:
    """Measure an event in a child process, and return whether that succeeded."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as folder:
        command = [*apart.unshare(), sys.executable, *sys.argv, "-inside", name, folder]
        return subprocess.run(command, check=False).returncode == 0


def _measure(event: Operation | Failure, etcd: Path, folder: Path, timeout: float) -> None:
    """Apply an operation or failure to plain etcd and to etcd-mesos, and print a row for each."""
    with both_clusters(etcd, folder) as clusters, ThreadPoolExecutor() as pool:
        # The clusters share one machine.  They take turns for a planned operation, but a failure
        # hits both at the same time.
        if isinstance(event, Operation):
            plain, managed = map(partial(_measure_operation, event, timeout), clusters)
        else:
            plain, managed = pool.map(partial(_measure_failure, event, timeout), clusters)
        _print_row(event.title, "plain etcd", *plain)
        _print_row("", "etcd-mesos", *managed)


def _measure_operation(operation: Operation, timeout: float, cluster: Cluster) -> list[str]:
    """Run `operation` while clients write, and return the table cells with what they saw."""
    cluster.fill(operation.database_mebibytes)
    with running_writers(cluster.target, timeout) as writers:
        operation.run(cluster)
        # A write that the last step has dropped must have time to fail.
        writers.wait_for_responses()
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
    writes = writers.writes_since_event()
    return [
        f"{sum(write.failed for write in writes):,} of {len(writes):,}",
        f"{writers.longest_gap():.2f} s",
        f"{writers.usual_latency() * 1000:.1f} ms",
        _format_recovery_time(writers.recovered_after(), writers),
    ]


def _format_recovery_time(seconds: float | None, writers: Writers) -> str:
    """Format a recovery time.  None means that there was no recovery before the writers stopped."""
    return f"not in {writers.stopped_after:.0f} s" if seconds is None else f"{seconds:.0f} s"


def _print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |".replace("  ", " "), flush=True)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("bench: interrupted")
