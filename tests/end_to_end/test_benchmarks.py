"""Every program in bench/ prints figures when it runs with its smallest settings."""

import subprocess
import sys

import pytest

from tests.chaos import apart
from tests.docs.manual_pages import ROOT
from tests.support import real_mesos
from tests.support.gray_failures import slow_disk_blocker
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import LIMIT

pytestmark = real_mesos.needed
BENCH = ROOT / "bench"
SMALLEST_ARGUMENTS = {
    "backup": ["-mebibytes=4", "-random", "ETCD"],
    "backup_cost": ["-minutes=0.2", "ETCD"],
    "change_log": ["-mebibytes=1", "-revisions=1000", "-seconds=1", "-runs=1", "ETCD"],
    "corruption": ["-mebibytes=8", "-seconds=4", "ETCD"],
    "disruption": ["-only=replace", "-only=follower-cut-off", "ETCD"],
    "fleet": ["-proxies=2", "-clients=20", "-seconds=1", "-repeat=1", "-only=clients", "ETCD"],
    "fleet_memory": ["-rounds=1", "ETCD"],
    "fleet_offers": ["-sizes=10", "ETCD"],
    "heal": ["-runs=1", "ETCD"],
    "outage": ["-only=declare-dead", "-ping=1", "ETCD"],
    "proxy": ["-only=throughput", "-runs=1", "ETCD"],
    "repository": ["-only=48", "-idle=1", "ETCD"],
    "reseed": ["-mebibytes=0,1", "-runs=1", "ETCD"],
    "restart": ["-runs=1", "ETCD"],
    "simulated_etcd": ["-seconds=0.1"],
    "simulation": ["-seeds=1"],
    "sizing": ["-keys=1000", "ETCD"],
    "start": ["-size=1", "-runs=1", "ETCD"],
    "state": ["-tasks=1000", "-runs=1"],
    "tls": ["-size=1", "-runs=1", "ETCD"],
}
HELPER_MODULES = {"memory_s3", "stand", "state_reading"}
HELPER_MODULES |= {f"proxy_{part}" for part in ("kubernetes", "throughput")}
HELPER_MODULES |= {path.stem for path in BENCH.glob("disruption_*.py")}
HELPER_MODULES |= {f"fleet_{part}" for part in ("clients", "cluster", "meter")}
LONG = {
    "backup",
    "backup_cost",
    "change_log",
    "corruption",
    "disruption",
    "fleet",
    "fleet_memory",
    "heal",
    "outage",
    "proxy",
    "repository",
    "reseed",
    "restart",
    "simulation",
    "sizing",
    "tls",
}
"""The benchmarks that are marked `long`.  Of the others, `start` runs a real cluster."""


@pytest.mark.parametrize(
    "name",
    [pytest.param(n, marks=pytest.mark.long if n in LONG else ()) for n in SMALLEST_ARGUMENTS],
)
def test_a_benchmark_prints_its_figures(name):
    """bench/`name`.py runs with its smallest settings, exits with 0, and prints a number."""
    assert_prints_figures(name)


@pytest.mark.long
def test_the_backup_benchmark_runs_its_other_operations():
    """bench/backup.py runs with its smallest settings, exits with 0, and prints a number."""
    assert_prints_figures("backup", "-large", "-members=2")


@pytest.mark.long
def test_the_disruption_benchmark_runs_with_the_production_workload():
    """bench/disruption.py runs one short scenario, exits with 0, and prints a number."""
    flags = "-production", "-keys=1000", "-seconds=2", "-only=distant-member"
    assert_prints_figures("disruption", *flags)


def assert_prints_figures(name, *flags):
    needs_hosts = name in ("disruption", "fleet")
    if needs_hosts and (blocker := apart.namespaces_blocker() or slow_disk_blocker()):
        pytest.skip(blocker)
    etcd = str(binary(VERSIONS[-1]))
    arguments = [etcd if argument == "ETCD" else argument for argument in SMALLEST_ARGUMENTS[name]]
    command = [sys.executable, str(BENCH / f"{name}.py"), *flags, *arguments]
    result = subprocess.run(command, capture_output=True, text=True, timeout=2 * LIMIT)
    assert result.returncode == 0, result.stderr
    assert any(
        token[0].isdigit() for line in result.stdout.splitlines()[1:] for token in line.split()
    )


def test_every_benchmark_script_is_covered_by_a_test():
    """The tests above run each script in SMALLEST_ARGUMENTS.  HELPER_MODULES are only imported."""
    assert {path.stem for path in BENCH.glob("*.py")} == SMALLEST_ARGUMENTS.keys() | HELPER_MODULES
