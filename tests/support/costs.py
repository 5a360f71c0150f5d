"""Measures each test's CPU time, and prints the total of each tier and the most expensive tests.

The time includes the test's child processes once they have exited.  A server that several tests
share therefore counts towards the last of them.
"""

import os
from collections import Counter

import pytest

from tests.support.suites import tier_of

LISTED_TESTS = 20
MIN_LISTED_SECONDS = 2.0


def cpu_seconds():
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class Measure:
    """A plugin that adds `tier` and `cpu_seconds` to the last report of each test."""

    def pytest_runtest_logstart(self):
        self.at_start = cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        if call.when == "teardown":
            report.tier, report.cpu_seconds = tier_of(item), cpu_seconds() - self.at_start
        return report


class Summary:
    """A plugin for the process that reports results."""

    def __init__(self):
        self.by_tier, self.by_test = Counter(), Counter()

    def pytest_runtest_logreport(self, report):
        if report.when == "teardown":
            self.by_tier[report.tier] += report.cpu_seconds
            self.by_test[report.nodeid] += report.cpu_seconds

    def pytest_terminal_summary(self, terminalreporter):
        if not self.by_tier:
            return
        totals = ", ".join(f"{tier} {seconds:,.0f} s" for tier, seconds in self.by_tier.items())
        terminalreporter.section(f"CPU time: {totals}")
        for test, seconds in self.by_test.most_common(LISTED_TESTS):
            if seconds >= MIN_LISTED_SECONDS:
                terminalreporter.write_line(f"{seconds:4.0f} s  {test}")


def pytest_configure(config):
    config.pluginmanager.register(Measure())
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary())
