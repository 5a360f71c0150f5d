"""Servers and programs that tests download into `.cache/`, and what happens if one is missing."""

import os
import re
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import NoReturn

import pytest

PROJECT = Path(__file__).resolve().parents[2]


def missing_server(reason: str) -> NoReturn:
    """Skip the test.  In CI it fails instead, so that a broken download cannot hide tests."""
    if os.environ.get("CI", "").lower() not in ("", "0", "false"):
        pytest.fail(f"{reason} (outside CI, this test is skipped)", pytrace=False)
    pytest.skip(reason)


@cache
def _run(script: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, PROJECT / script, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def fetched(*arguments: str, script="tests/downloads", otherwise=missing_server) -> Path:
    """Run a download script, once per process, and return the folder it filled.

    If the script fails, call `otherwise` with the reason.
    """
    result = _run(script, *arguments)
    if result.returncode or not result.stdout:
        otherwise((result.stderr.splitlines() or [f"{script} failed"])[-1])
    return Path(result.stdout.strip())


def server_folder(name: str) -> Path:
    """Return the folder of ZooKeeper, Swift or promtool.  ETCD_MESOS_TEST_<NAME> overrides it."""
    override = os.environ.get(f"ETCD_MESOS_TEST_{name.upper()}")
    return Path(override) if override else fetched(name)


def released_executables() -> Path:
    """Return the folder of the last release's scheduler, executor and proxy.

    Its parent is a checkout of that release.  A clone without history always skips the test.
    """

    def skip_or_fail(reason: str) -> NoReturn:
        (pytest.skip if "git fetch --unshallow" in reason else missing_server)(reason)

    return fetched("released", otherwise=skip_or_fail)


def locked_versions(checkout: Path = PROJECT) -> list[str]:
    """Return the lines of a constraints file with which pip installs the locked dependencies."""
    lock = (checkout / "requirements.lock").read_text()
    return re.findall(r"^[a-z0-9-]+==[^\\\n]*", lock, re.MULTILINE)


def pytest_runtest_setup(item: pytest.Item) -> None:
    for mark in item.iter_markers("requires"):
        mark.args[0]()
