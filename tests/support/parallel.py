"""Schedules tests on parallel workers, longest first, and reports the progress.

A unit is a group of tests that one worker runs, usually a file.  Tests in end_to_end/ mostly wait
for real processes, so each is its own unit, unless they share a fixture or put load on a cluster.
`run_times.json` has the durations, and `make test-all PYTEST_FLAGS=--record-times` updates it.
The number of workers follows from the machine, and about half of them run whole clusters.
"""

import contextlib
import json
import math
import os
import sys
import time
from collections import Counter, defaultdict
from functools import cache
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

from tests.support import suites

TESTS = Path(__file__).parents[1]
RUN_TIMES = TESTS / "run_times.json"
"""The file with each unit's duration in seconds, by tier.  Units that it omits are quick."""
MIN_RECORDED_SECONDS = 2.0
SHARED_SCOPES = ('scope="module"', 'scope="session"')
PROGRESS_INTERVAL_SECONDS = 20.0
"""The time between two progress lines if the output is not a terminal."""
MIN_FRACTION_FOR_ESTIMATE = 0.05
"""The share of the work that must be done before the remaining time is estimated."""
CLUSTERS = ("tests/end_to_end/", "tests/chaos/test_driver.py")
"""Tests that start Mesos, schedulers, executors and etcd together."""
UNDER_LOAD = "tests/end_to_end/load.py"
"""The unit of all tests that use this load.  Each needs about two cores, so they take turns."""
MAX_WORKERS = 15
"""With more, the longest unit sets the pace, and `free_ports.py` runs out of blocks."""
BYTES_PER_WORKER = 2**30


def machine(cgroup=Path("/sys/fs/cgroup")):
    """Return the cores and bytes of memory that this process may use, also inside a container."""
    cores = len(os.sched_getaffinity(0))
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    # Without a limit, these files are missing or say "max".
    with contextlib.suppress(OSError, ValueError):
        quota, period = map(int, (cgroup / "cpu.max").read_text().split())
        cores = min(cores, math.ceil(quota / period))
    with contextlib.suppress(OSError, ValueError):
        memory = min(memory, int((cgroup / "memory.max").read_text()))
    return cores, memory


def workers_for(cores, memory):
    """Return the number of workers.  It may exceed `cores`, as tests often wait for processes.

    Half of them run clusters.  With more clusters than cores, probes time out and tests drag on.
    """
    return max(1, min(2 * cores, memory // BYTES_PER_WORKER, MAX_WORKERS))


@cache
def unit_of_file(file: str) -> str:
    """Return the unit that all tests of `file` belong to, or "" if each is its own unit."""
    text = (TESTS.parent / file).read_text(encoding="utf-8")
    if "real_swift" in text or "backups.places" in text:
        return "swift"  # takes long to start, and is shared within a worker
    if not file.startswith("tests/end_to_end/"):
        return file
    if "end_to_end.load" in text:
        return UNDER_LOAD
    return file if any(scope in text for scope in SHARED_SCOPES) else ""


def unit(test: str) -> str:
    """Return the name of the test's unit, which is several files, one file, or the test alone."""
    return unit_of_file(test.partition("::")[0]) or test


def run_times(config) -> Counter[str]:
    """Return the recorded duration of each unit, for the tiers of this run."""
    by_tier = json.loads(RUN_TIMES.read_text(encoding="utf-8"))
    return sum((Counter(by_tier[tier]) for tier in suites.selected_tiers(config)), Counter())


class Units(LoadScopeScheduling):
    """Hands out units in the order in which they were collected.  Clusters come first for the
    workers that may run them, so that they are spread over the whole run."""

    def _split_scope(self, nodeid):
        return unit(nodeid)

    def _assign_work_unit(self, node):
        clusters = [name for name in self.workqueue if name.startswith(CLUSTERS)]
        others = [name for name in self.workqueue if not name.startswith(CLUSTERS)]
        busy = sum(self._has_a_cluster(other) for other in self.nodes if other is not node)
        half = math.ceil(self.numnodes / 2)
        # A cluster often waits.  Once no other test is left to use that time, more clusters can.
        limit = half if others else max(half, self.numnodes * 3 // 4)
        allowed = clusters + others if busy < limit else others
        if allowed:
            self.workqueue.move_to_end(allowed[0], last=False)
            super()._assign_work_unit(node)
        else:
            node.shutdown()

    def _has_a_cluster(self, node):
        units = self.assigned_work[node].items()
        return any(name.startswith(CLUSTERS) and not all(done.values()) for name, done in units)

    def _reschedule(self, node):
        # A worker begins a test once it knows the next one.  Any further tests would only wait.
        last = node.shutting_down or not self.workqueue
        if last or self._pending_of(self.assigned_work[node]) < 2:
            super()._reschedule(node)


class LongestFirst:
    """A plugin that sorts tests by their unit's duration, identically in every worker."""

    def pytest_collection_modifyitems(self, config, items):
        seconds = run_times(config)
        items.sort(key=lambda item: -seconds[unit(item.nodeid)])


class Progress:
    """A plugin for the main process, which assigns units, shows progress and records durations."""

    def __init__(self, config):
        self.config = config
        self.terminal = config.pluginmanager.getplugin("terminalreporter")
        self.began = self.reported_at = time.monotonic()
        self.seconds = {}
        self.done, self.failed = set(), 0
        self.took_by_test, self.took_by_tier = Counter(), defaultdict(Counter)

    def pytest_xdist_make_scheduler(self, config, log):
        config.option.loadscopereorder = False
        return Units(config, log)

    def pytest_xdist_node_collection_finished(self, ids):
        if not self.seconds:
            tests, seconds = Counter(map(unit, ids)), run_times(self.config)
            # Every test gets a small base cost, so that many quick tests count too.
            self.seconds = {name: 0.02 + seconds[unit(name)] / tests[unit(name)] for name in ids}

    def pytest_report_teststatus(self, report):
        """Print no dot for a passed test."""
        return ("passed", "", "") if report.passed and report.when == "call" else None

    def pytest_runtest_logreport(self, report):
        self.took_by_test[report.nodeid] += report.duration
        self.failed += report.failed
        if report.when == "teardown":
            took = self.took_by_test.pop(report.nodeid)
            self.took_by_tier[report.tier][unit(report.nodeid)] += took
            self.done.add(report.nodeid)
            interval = 1.0 if sys.stdout.isatty() else PROGRESS_INTERVAL_SECONDS
            if time.monotonic() > self.reported_at + interval:
                self.show(self.progress_line())

    def progress_line(self):
        """Return the test counts and the estimated remaining time, and update `reported_at`."""
        self.reported_at = time.monotonic()
        fraction = sum(map(self.seconds.__getitem__, self.done)) / sum(self.seconds.values())
        failed = f", {self.failed} failed" if self.failed else ""
        if fraction < MIN_FRACTION_FOR_ESTIMATE:
            return f"{len(self.done):,} of {len(self.seconds):,} tests{failed}"
        remaining = (self.reported_at - self.began) * (1 - fraction) / fraction
        estimate = (
            f"about {remaining / 60:.0f} min left"
            if remaining > 90
            else f"about {remaining:.0f} s left"
        )
        return f"{len(self.done):,} of {len(self.seconds):,} tests{failed}, {estimate}"

    def show(self, text):
        """Print a line.  On a terminal the next line overwrites it."""
        if sys.stdout.isatty():
            self.terminal.rewrite(text, erase=True)
        else:
            self.terminal.write_line(text)
        self.terminal.flush()

    def pytest_sessionfinish(self):
        if not self.config.getoption("record_times"):
            return
        by_tier = json.loads(RUN_TIMES.read_text(encoding="utf-8"))
        for tier, units in self.took_by_tier.items():
            by_tier[tier] = {
                name: round(took) for name, took in units.items() if took > MIN_RECORDED_SECONDS
            }
        RUN_TIMES.write_text(json.dumps(by_tier, indent=0, sort_keys=True) + "\n", encoding="utf-8")


def pytest_addoption(parser):
    parser.addoption(
        "--record-times",
        action="store_true",
        help="write how long tests took into tests/run_times.json, for the order of the next run",
    )


def pytest_xdist_auto_num_workers(config):
    cores, memory = machine()
    workers = workers_for(cores, memory)
    # Only one test of the core suite waits for real processes.
    return min(workers, cores + 1) if suites.selected(config) == "core" else workers


@pytest.hookimpl(trylast=True)
def pytest_configure(config):
    """Register the plugin for a worker or for the main process, if tests run in parallel."""
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(LongestFirst())
    elif config.getoption("numprocesses", None):
        config.pluginmanager.register(Progress(config))
