"""Fixtures and hooks for tests with real processes.  A failure shows the daemons' output."""

import os
import subprocess
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.end_to_end import diagnosis
from tests.end_to_end.clusters import RealCluster
from tests.support.fetching import fetched

pytest.register_assert_rewrite("tests.end_to_end.change_logs")


@pytest.fixture(scope="module")
def root_file_systems() -> Path:
    """Return the folder of root file systems for containers, which is fetched once and cached."""
    probe = subprocess.run(["unshare", "--mount", "true"], capture_output=True, text=True)
    if probe.returncode != 0:
        pytest.skip(f"cannot create a mount namespace: {probe.stderr.strip()}")
    return fetched("roots", otherwise=pytest.skip)


@pytest.fixture
def require_visible_sandboxes(tmp_path):
    """Skip the test unless /proc shows the working folder of a process in a new mount namespace."""
    command = ("unshare", "--mount", "sh", "-c", "echo there && read -r _")
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe) as process:
        assert process.stdout.readline() == b"there\n"
        working_folder = os.readlink(f"/proc/{process.pid}/cwd")
        process.stdin.close()
    if working_folder != str(tmp_path):
        pytest.skip("in a chroot, /proc hides the working folder of a task that has another root")


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.real)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Function, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add diagnostics to a failed test's report if it uses a `RealCluster` fixture.

    A cluster that the test itself starts prints them when its `with` block exits instead.
    """
    report = yield
    if report.failed and report.when == "call":
        for fixture in item.funcargs.values():
            if isinstance(fixture, RealCluster) and fixture.scheduler:
                lines = diagnosis.diagnostic_lines([fixture.scheduler.daemon], fixture.folder)
                report.sections.append(("The daemons' output", "\n".join(lines)))
    return report
