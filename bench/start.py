"""Measures the time from the scheduler's start until the cluster is healthy.

    python bench/start.py [-size 3] [-runs 5] ETCD [ETCD ...]

The baseline ("floor") is the least that any framework needs, and has two parts.  The first is the
time until as many bare etcd processes serve, each started once the previous one answers its peers.
The second is the time that the same Mesos takes to bring a trivial command task from its offer to
TASK_RUNNING.  Each run measures both parts and the scheduler in turn, on one machine.
"""

import tempfile
import time
from pathlib import Path

import stand


def main() -> None:
    """Measure and print a table.  The exit status is 1 if a measurement does not finish."""
    stand.run_benchmark(
        description="time from scheduler start to healthy",
        title=lambda size: f"start of {size} members",
        # The times to start etcd by hand, a trivial Mesos task, and a managed cluster.  The
        # baseline ("floor") is the sum of the first two.
        columns=("bare etcd", "task", "healthy", "floor"),
        measure_row=_measure,
    )


def _measure(etcd: Path, size: int, first_port: int) -> tuple[float, ...]:
    """Return the seconds to start etcd by hand, a trivial Mesos task, and a managed cluster.

    The last value is the baseline, which is the sum of the first two.
    """
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        by_hand = _time_bare_start(etcd, size, folder, first_port)
        with stand.mesos(folder, size, first_port) as mesos:
            task_launch = stand.time_trivial_task(mesos)
            began = time.monotonic()
            with stand.scheduler(mesos, etcd, size, folder, first_port) as admin_port:
                stand.wait_until(
                    lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy",
                    "the scheduler",
                )
                return by_hand, task_launch, time.monotonic() - began, by_hand + task_launch


def _time_bare_start(etcd: Path, size: int, folder: Path, first_port: int) -> float:
    """Return the seconds until a cluster that is started without Mesos is healthy."""
    began = time.monotonic()
    members = stand.start_bare_cluster(etcd, size, folder, first_port)
    elapsed = time.monotonic() - began
    for member in members:
        member.kill()
    return elapsed


if __name__ == "__main__":
    main()
