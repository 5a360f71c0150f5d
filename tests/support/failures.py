"""Prints the name of a failed test at once, so that a run which is cut off still shows it."""

import pytest

from tests.support.flaky import TIMED_OUT


class NameFailures:
    def __init__(self, terminal):
        self.terminal = terminal

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report):
        if report.outcome in ("failed", TIMED_OUT):
            self.terminal.write(f"\n{report.outcome}: {report.nodeid}\n", flush=True)


def pytest_sessionstart(session):
    plugins = session.config.pluginmanager
    if not hasattr(session.config, "workerinput"):
        plugins.register(NameFailures(plugins.getplugin("terminalreporter")))
