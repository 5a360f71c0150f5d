"""How tests run side by side: the longest first, and saying how far it is.

Stories in end_to_end/ wait for real processes most of the time, so each is handed to a worker on
its own; the tests of any other file stay together, and so do those that share what a file started
or put a cluster under load.
`run_times.json` knows what takes long: `make test-all PYTEST_FLAGS=--record-times` writes it again.
The number of workers follows from the machine, and about half of them run whole clusters.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import sys
import time
from collections import Counter
from functools import cache
from pathlib import Path

from xdist.scheduler import LoadScopeScheduling

TESTS = Path(__file__).parents[1]
RUN_TIMES = TESTS / "run_times.json"
"""Seconds of a worker by unit of work.  Whatever is not in it takes no time to speak of."""
WORTH_A_LINE = 2.0
SHARED = ('scope="module"', 'scope="session"')
PAUSE = 20.0
"""Seconds between two lines where there is no terminal."""
TOO_EARLY = 0.05
"""Part of the work before whose end nobody can say how long the rest will take."""
CLUSTERS = ("tests/end_to_end/", "tests/chaos/test_driver.py")
"""Tests that start Mesos, schedulers, executors and etcd together."""
UNDER_LOAD = "tests/end_to_end/load.py"
"""The unit of all tests that use this load.  Each needs about two cores, so they take turns."""
MOST_WORKERS = 15
"""With more, the longest unit sets the pace, and `free_ports.py` runs out of blocks."""
BYTES_PER_WORKER = 2**30


def machine(cgroup=Path("/sys/fs/cgroup")):
    """The cores and the bytes of memory that this process may use, also inside a container."""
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
    """More than there are cores, because tests often wait for real processes."""
    return max(1, min(2 * cores + 1, memory // BYTES_PER_WORKER, MOST_WORKERS))


@cache
def stays_together(file: str) -> str:
    """The name of the unit that all of `file` belongs to; "" if there is none."""
    text = (TESTS.parent / file).read_text(encoding="utf-8")
    if "real_swift" in text or "backups.places" in text:
        return "swift"  # takes long to start, and is shared within a worker
    if not file.startswith("tests/end_to_end/"):
        return file
    if "end_to_end.load" in text:
        return UNDER_LOAD
    return file if any(word in text for word in SHARED) else ""


def unit(test: str) -> str:
    """What a worker is given as a whole: some files, one, or a single test."""
    return stays_together(test.partition("::")[0]) or test


@cache
def run_times() -> dict[str, float]:
    return json.loads(RUN_TIMES.read_text(encoding="utf-8"))


class Units(LoadScopeScheduling):
    """Hands out units in the order in which they were collected.  Clusters come first for the
    workers that may run them, so that they are spread over the whole run."""

    def _split_scope(self, nodeid):
        return unit(nodeid)

    def _assign_work_unit(self, node):
        clusters = [one for one in self.workqueue if one.startswith(CLUSTERS)]
        others = [one for one in self.workqueue if not one.startswith(CLUSTERS)]
        busy = sum(self._has_a_cluster(other) for other in self.nodes if other is not node)
        allowed = clusters + others if busy < math.ceil(self.numnodes / 2) else others
        if allowed:
            self.workqueue.move_to_end(allowed[0], last=False)
            super()._assign_work_unit(node)
        else:
            node.shutdown()

    def _has_a_cluster(self, node):
        units = self.assigned_work[node].items()
        return any(one.startswith(CLUSTERS) and not all(done.values()) for one, done in units)

    def _reschedule(self, node):
        # A worker begins a test once it knows the next one.  More would only wait behind it.
        last = node.shutting_down or not self.workqueue
        if last or self._pending_of(self.assigned_work[node]) < 2:
            super()._reschedule(node)


class LongestFirst:
    """In each worker, which all have to collect the same."""

    def pytest_collection_modifyitems(self, items):
        items.sort(key=lambda item: -run_times().get(unit(item.nodeid), 0.0))


class Progress:
    """In the process that hands tests out."""

    def __init__(self, config):
        self.config = config
        self.terminal = config.pluginmanager.getplugin("terminalreporter")
        self.began = self.told = time.monotonic()
        self.seconds = {}
        self.done, self.took, self.failed = set(), Counter(), 0

    def pytest_xdist_make_scheduler(self, config, log):
        config.option.loadscopereorder = False
        return Units(config, log)

    def pytest_xdist_node_collection_finished(self, ids):
        if not self.seconds:
            tests = Counter(map(unit, ids))
            # A little for each, so that many quick ones count, too.
            self.seconds = {
                one: 0.02 + run_times().get(unit(one), 0) / tests[unit(one)] for one in ids
            }

    def pytest_report_teststatus(self, report):
        """No dots for what passed."""
        return ("passed", "", "") if report.passed and report.when == "call" else None

    def pytest_runtest_logreport(self, report):
        self.took[unit(report.nodeid)] += report.duration
        if report.failed:
            self.failed += 1
            self.say(f"failed: {report.nodeid}", stays=True)
        if report.when == "teardown":
            self.done.add(report.nodeid)
            if time.monotonic() > self.told + (1.0 if sys.stdout.isatty() else PAUSE):
                self.say(self.how_far())

    def how_far(self):
        """And how long it will take, at the pace so far."""
        self.told = time.monotonic()
        part = sum(map(self.seconds.__getitem__, self.done)) / sum(self.seconds.values())
        failed = f", {self.failed} failed" if self.failed else ""
        if part < TOO_EARLY:
            return f"{len(self.done):,} of {len(self.seconds):,} tests{failed}"
        left = (self.told - self.began) * (1 - part) / part
        about = f"about {left / 60:.0f} min left" if left > 90 else f"about {left:.0f} s left"
        return f"{len(self.done):,} of {len(self.seconds):,} tests{failed}, {about}"

    def say(self, text, stays=False):
        if sys.stdout.isatty() and not stays:
            self.terminal.rewrite(text, erase=True)
        else:
            self.terminal.ensure_newline()
            self.terminal.write_line(text)

    def pytest_sessionfinish(self):
        if self.config.getoption("record_times"):
            long = {one: round(took) for one, took in self.took.items() if took > WORTH_A_LINE}
            RUN_TIMES.write_text(
                json.dumps(long, indent=0, sort_keys=True) + "\n", encoding="utf-8"
            )


def register(config):
    """Where tests run side by side."""
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(LongestFirst())
    elif config.getoption("numprocesses", None):
        config.pluginmanager.register(Progress(config))
