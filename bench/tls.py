"""Measures how much TLS adds to the time from an executor's start to the start of its etcd.

    python bench/tls.py [-size 3] [-runs 5] ETCD [ETCD ...]

Runs with and without TLS alternate.  "CPU" is the executor's CPU time until etcd starts, which
changes little on a busy machine.  The other columns are wall-clock time.
"""

import os
import statistics
import tempfile
import time
from pathlib import Path

import stand

from etcdmesos.adapters.certificates.authority import new_authority
from etcdmesos.certificates.contents import DAY

ETCD_WRAPPER = """#!/bin/sh
case "$*" in
*--initial-cluster=*) cat /proc/uptime /proc/$PPID/stat /proc/$PPID/task/*/schedstat >{seen}/$$ ;;
esac
exec {etcd} "$@"
"""
"""A script that saves the uptime and its executor's process statistics, and then runs etcd."""


def main() -> None:
    """Measure and print a table.  The exit status is 1 if a measurement does not finish."""
    stand.run_benchmark(
        "time from the start of an executor to that of its etcd",
        lambda size: f"start of {size} executors, with TLS and without",
        ("with TLS", "without", "CPU", "CPU without"),
        _measure,
    )


def _measure(etcd: Path, size: int, first_port: int) -> tuple[float, ...]:
    """Return the wall-clock seconds with and without TLS, and then the CPU seconds of both."""
    with tempfile.TemporaryDirectory(prefix="etcd-mesos-bench-") as name:
        folder = Path(name)
        files = [folder / "ca.crt", folder / "ca.key"]
        now = time.clock_gettime(time.CLOCK_REALTIME)
        ca = new_authority(now - DAY, now + DAY)
        for path, content in zip(files, (ca.certificate, ca.key), strict=True):
            path.write_bytes(content)
        flags = (f"-ca-cert-file={files[0]}", f"-ca-key-file={files[1]}")
        (tls_wall, tls_cpu), (plain_wall, plain_cpu) = (
            _time_executor_starts(etcd, size, folder / kind, first_port, *extra_flags)
            for kind, extra_flags in (("tls", flags), ("plain", ()))
        )
        return tls_wall, plain_wall, tls_cpu, plain_cpu


def _time_executor_starts(
    etcd: Path, size: int, folder: Path, first_port: int, *flags: str
) -> tuple[float, float]:
    """Start a cluster, and return its executors' median seconds and CPU seconds until etcd ran."""
    samples = folder / "seen"
    wrapper = folder / "etcd"
    samples.mkdir(parents=True)
    samples.chmod(0o777)
    wrapper.write_text(ETCD_WRAPPER.format(seen=samples, etcd=etcd))
    wrapper.chmod(0o755)
    with (
        stand.mesos(folder, size, first_port) as mesos,
        stand.scheduler(mesos, wrapper, size, folder, first_port, *flags) as admin_port,
    ):
        stand.wait_until(
            lambda: stand.get_json(admin_port, "/stats").get("phase") == "healthy", "the scheduler"
        )
    timings = [_parse_sample(path.read_text()) for path in samples.iterdir()]
    return statistics.median(wall for wall, _ in timings), statistics.median(
        cpu for _, cpu in timings
    )


def _parse_sample(sample: str) -> tuple[float, float]:
    """Return the executor's age and CPU time, in seconds, from a file that `ETCD_WRAPPER` wrote."""
    uptime, process, *threads = sample.splitlines()
    # After the command's name, index 19 of /proc/PID/stat is starttime, in ticks since boot.
    began = int(process.rpartition(")")[2].split()[19]) / os.sysconf("SC_CLK_TCK")
    cpu_seconds = sum(int(thread.split()[0]) for thread in threads) / 1e9
    return float(uptime.split()[0]) - began, cpu_seconds


if __name__ == "__main__":
    main()
