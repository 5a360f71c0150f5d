"""Every test here starts real processes.  A failure shows what the daemons said."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.end_to_end import diagnosis
from tests.end_to_end.clusters import Cluster
from tests.support.fetching import fetched


@pytest.fixture(scope="module")
def roots() -> Path:
    """Root file systems for containers.  They are fetched once, and kept."""
    own = subprocess.run(["unshare", "--mount", "true"], capture_output=True, text=True)
    if own.returncode != 0:
        pytest.skip(f"no mounts of our own: {own.stderr.strip()}")
    return fetched("fetch_for_tests.py", "roots", otherwise=pytest.skip)


@pytest.fixture
def seen(tmp_path):
    """Where processes with mounts of their own work can be seen from here."""
    command = ("unshare", "--mount", "sh", "-c", "echo there && read -r _")
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=tmp_path, stdin=pipe, stdout=pipe) as other:
        assert other.stdout.readline() == b"there\n"
        where = os.readlink(f"/proc/{other.pid}/cwd")
        other.stdin.close()
    if where != str(tmp_path):
        pytest.skip("in a chroot nobody sees where tasks work that have another /")


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.real)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Function, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Stands of a test's own tell it when they are left; those of a module are still running."""
    report = yield
    if report.failed and report.when == "call":
        for fixture in item.funcargs.values():
            if isinstance(fixture, Cluster) and fixture.scheduler:
                lines = diagnosis.known([fixture.scheduler.daemon], fixture.folder)
                report.sections.append(("What the daemons say", "\n".join(lines)))
    return report
