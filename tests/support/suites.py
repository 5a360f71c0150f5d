"""Selects the tests of `make test`.  `make test-rest` runs the others, and `make test-all` both."""

from __future__ import annotations

from fnmatch import fnmatch
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
CORE = (
    "backups/*",
    "statemachine/charts/*",
    "cluster/*",
    "locator/*",
    "change_log/*",
    "mesos/*",
    "protocol/*",
    "statemachine/runtime/*",
    "executor/test_any_*",
    "executor/test_chart_cells.py",
    "executor/test_keeping_data.py",
    "executor/test_*stories.py",
    "simulation/oracles/*",
    "simulation/test_machine.py",
    "simulation/test_schedules.py",
    "end_to_end/test_lifecycle.py",
)
"""The files of the core suite.

They may need only what `make run` downloads.  Only the last one starts servers.
"""
THE_REST = """\
`make test-all` adds real clusters with every feature, the adapters against real etcd, ZooKeeper and
S3, the dashboard, the command line, packaging, earlier releases, and more simulations.
It takes about eight times as long, and installs Chromium and other Debian packages if it can."""


def pytest_addoption(parser):
    parser.addoption(
        "--suite",
        choices=("core", "rest"),
        help="run only this part of the tests, unless a path, -k, -m or --lf selects some",
    )


def selected(config) -> str | None:
    """Return the suite that limits this run, or None."""
    flags = config.invocation_params.args
    by_marker = any(str(flag).startswith("-m") for flag in flags)  # pyproject.toml has a default
    by_name = config.option.file_or_dir or config.option.keyword or config.getoption("lf", False)
    return None if by_marker or by_name else config.option.suite


def pytest_ignore_collect(collection_path, config):
    suite = selected(config)
    if suite and collection_path.match("test_*.py"):
        in_core = any(fnmatch(collection_path.relative_to(TESTS), pattern) for pattern in CORE)
        return in_core != (suite == "core") or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_unconfigure(config):
    if selected(config) == "core" and not hasattr(config, "workerinput"):
        print(THE_REST)
