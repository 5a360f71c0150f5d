"""Every program in bench/ prints figures when it runs with its smallest settings."""

import subprocess
import sys

import pytest

from tests.chaos import apart
from tests.docs.test_links import ROOT
from tests.support import real_mesos
from tests.support.gray_failures import slow_disk_blocker
from tests.support.real_etcd import VERSIONS, binary
from tests.support.waiting import LIMIT

pytestmark = real_mesos.needed
BENCH = ROOT / "bench"
SHORTEST = {
    "backup": ["-mebibytes=8", "-runs=1", "ETCD"],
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
SHARED = {"memory_s3", "stand", "state_reading"}
SHARED |= {f"proxy_{part}" for part in ("kubernetes", "throughput")}
SHARED |= {path.stem for path in BENCH.glob("disruption_*.py")}
SHARED |= {f"fleet_{part}" for part in ("clients", "cluster", "meter")}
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
    "name", [pytest.param(n, marks=pytest.mark.long if n in LONG else ()) for n in SHORTEST]
)
def test_a_benchmark_prints_its_figures(name):
    assert_prints_figures(name)


@pytest.mark.long
def test_the_backup_benchmark_runs_with_webhdfs(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    assert_prints_figures("backup", "-webhdfs")


@pytest.mark.long
def test_the_disruption_benchmark_runs_with_the_production_workload():
    flags = "-production", "-keys=1000", "-seconds=2", "-only=distant-member"
    assert_prints_figures("disruption", *flags)


def assert_prints_figures(name, *flags):
    needs_hosts = name in ("disruption", "fleet")
    if needs_hosts and (blocker := apart.namespaces_blocker() or slow_disk_blocker()):
        pytest.skip(blocker)
    etcd = str(binary(VERSIONS[-1]))
    given = [etcd if argument == "ETCD" else argument for argument in SHORTEST[name]]
    command = [sys.executable, str(BENCH / f"{name}.py"), *flags, *given]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * LIMIT)
    assert done.returncode == 0, done.stderr
    assert any(word[0].isdigit() for line in done.stdout.splitlines()[1:] for word in line.split())


def test_every_benchmark_script_is_covered_by_a_test():
    assert {path.stem for path in BENCH.glob("*.py")} == SHORTEST.keys() | SHARED
