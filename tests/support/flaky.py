"""A test marked `real` that fails by a timeout is run once more, alone, after all others.

If it passes then, the summary lists it as flaky, and what its first failure printed and logged is
kept in `.cache/flaky/`.  A failed assertion is never retried, and more than `MAX_FLAKY` flaky tests
fail the run.
"""

import contextlib
import queue
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import TimedOut

MAX_FLAKY = 3
TIMEOUTS = (TimedOut, TimeoutError, subprocess.TimeoutExpired, queue.Empty)
LOG_FILES = ("*.log", "log", "stdout", "stderr")
TIMED_OUT = "timed out"
"""The outcome of a report until the second run has decided between "flaky" and "failed"."""


def is_timeout(error):
    """Return whether a timeout led to `error`, and no assertion failed before or after it."""
    timed_out = False
    while error is not None:
        failed = isinstance(error, pytest.fail.Exception)
        if isinstance(error, TIMEOUTS) or (failed and "from pytest-timeout" in str(error)):
            timed_out = True
        elif failed or isinstance(error, AssertionError):
            return False
        error = error.__cause__ or error.__context__
    return timed_out


def folder_of(config, test):
    """Return the folder in which the first failure of `test` is kept."""
    return config.rootpath / ".cache" / "flaky" / re.sub(r"[^\w.]+", "-", test)[-200:]


class KeepTimeouts:
    """A plugin that marks timeouts and saves their output, in each process that runs tests."""

    # The outermost wrapper, so that the report has what the others add to a failure.
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        real = item.get_closest_marker("real")
        if real and report.failed and call.excinfo and is_timeout(call.excinfo.value):
            report.outcome = TIMED_OUT
            folder = folder_of(item.config, item.nodeid) / report.when
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(parents=True)
            sections = (f"--- {title}\n{text}" for title, text in report.sections)
            text = "\n".join((report.longreprtext, *sections))
            (folder / "output.txt").write_text(text, "utf-8", "replace")
            if tmp_path := (item.funcargs or {}).get("tmp_path"):
                _copy_logs(tmp_path, folder / "logs")
        return report


def _copy_logs(source: Path, target: Path) -> None:
    """Copy the logs before pytest deletes `source`.  Files may vanish meanwhile."""
    with contextlib.suppress(OSError):
        for path in source.rglob("*"):
            if any(map(path.match, LOG_FILES)) and path.is_file():
                copy = target / path.relative_to(source)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(path, copy)


class RunAgain:
    """A plugin that retries the timed-out tests, in the process that reports results."""

    def __init__(self, config):
        self.config = config
        self.terminal = config.pluginmanager.getplugin("terminalreporter")
        self.timed_out, self.failed, self.flaky = {}, set(), []

    def pytest_runtest_logreport(self, report):
        if report.outcome == TIMED_OUT:
            self.timed_out.setdefault(report.nodeid, report)
        elif report.failed:
            self.failed.add(report.nodeid)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self, report):
        return {TIMED_OUT: ("", "", ""), "flaky": ("flaky", "", "")}.get(report.outcome)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self, session):
        """Retry the timed-out tests after all others.  In an interrupted run, they just fail."""
        try:
            result = yield
            # MAX_FLAKY + 1 retries decide the run.  A broken product must not take hours to fail.
            for test in [name for name in self.timed_out if name not in self.failed][
                : MAX_FLAKY + 1
            ]:
                self.run_alone(self.timed_out[test])
        finally:
            for test, report in self.timed_out.items():
                report.outcome = "flaky" if test in self.flaky else "failed"
                self.config.hook.pytest_runtest_logreport(report=report)
        if len(self.flaky) > MAX_FLAKY:
            session.testsfailed += 1
        return result

    def run_alone(self, report):
        self.terminal.ensure_newline()
        self.terminal.write_line(f"timed out, running it again alone: {report.nodeid}")
        self.terminal.flush()
        result = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", "-m", "", "--no-retry", report.nodeid],
            cwd=self.config.rootpath,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            check=False,
        )
        if result.returncode == 0:
            self.flaky.append(report.nodeid)
        else:
            report.sections.append(("It failed again when run alone", result.stdout))

    def pytest_terminal_summary(self):
        if self.flaky:
            self.terminal.section("flaky: timed out, then passed alone", yellow=True)
        for test in self.flaky:
            self.terminal.write_line(f"FLAKY {test}: see {folder_of(self.config, test)}")
        if len(self.flaky) > MAX_FLAKY:
            self.terminal.write_line(f"more than {MAX_FLAKY} flaky tests fail the run", red=True)


def pytest_addoption(parser):
    parser.addoption(
        "--no-retry", action="store_true", help="do not run a test again that failed by a timeout"
    )


def pytest_sessionstart(session):
    config = session.config
    if config.getoption("no_retry"):
        return
    config.pluginmanager.register(KeepTimeouts())
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(RunAgain(config))
