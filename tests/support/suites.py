"""Assigns every test to one of three tiers, and selects the tiers of `--suite`.

    core    `make test`
    ci      `make test-ci`, which CI runs after `make test`
    slow    `make test-slow`

The patterns match test IDs below tests/.  A test that none matches runs in CI.
"""

import fnmatch
import re
from functools import cache
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
TIERS = ("core", "ci", "slow")
SUITES = {"core": ("core",), "ci": ("ci",), "slow": ("slow",), "rest": ("ci", "slow")}

CORE = (
    "backups/*",
    "statemachine/charts/*",
    "cluster/*",
    "locator/*",
    "change_log/*",
    "mesos/*",
    "protocol/*",
    "statemachine/runtime/*",
    "adapters/test_exceeded_limits.py*",
    "adapters/test_power_cuts.py*",
    "cli/ctl/test_arguments.py*",
    "executor/test_any_*",
    "executor/test_chart_cells.py*",
    "executor/test_keeping_data.py*",
    "executor/test_*stories.py*",
    "simulation/oracles/*",
    "simulation/test_machine.py*",
    "simulation/test_schedules.py*",
    "end_to_end/test_lifecycle.py*",
)
"""Whole files that need only what `make run` downloads.  Only the last one starts a cluster."""

SLOW = (
    "end_to_end/*",
    "chaos/test_driver.py*",
    "adapters/*[[-]3.4.2*",
    "proxy/*[[-]3.4.2*",
    "adapters/admin/test_dashboard*",
    "alerts/*",
    "packaging/test_deb.py*",
    "packaging/test_distributions.py*",
    "packaging/test_rebuild.py*",
    "packaging/test_statemachine.py*",
    "local_mesos/contract/*",
    "simulation/simulated/*",
    "simulation/test_planted_bugs.py*",
    "simulation/test_sweep.py*",
    "support/test_test_runs.py*",
)
"""Whole clusters, the older etcd, the browser, alerts, builds, and tests of the test tools."""

CLUSTERS_IN_CI = (
    "end_to_end/test_backups.py::test_backups_are_taken_*",
    "end_to_end/test_discovery_srv.py::test_etcdctl_finds_*",
    "end_to_end/test_healing.py::test_a_killed_member_restarts_*",
    "end_to_end/test_lost_records.py::test_wiped_or_damaged_*",
    "end_to_end/test_point_in_time.py*",
    "end_to_end/test_power_cut.py::test_a_power_cut_loses_no_member_*",
    "end_to_end/test_proxy.py::test_clients_find_their_keys_*",
    "end_to_end/test_released.py*",
    "end_to_end/test_reseed.py::test_losing_two_of_three_*",
    "end_to_end/test_restore.py::test_a_lost_cluster_is_restored*",
    "end_to_end/test_tls.py*",
    "end_to_end/test_two_schedulers.py::test_a_standby_takes_over_*",
    "end_to_end/test_volumes.py::test_new_members_get_volumes_*",
)
"""The exceptions from SLOW: a real cluster for each main feature."""

THE_REST = """\
`make test-all` adds real clusters with every feature, the adapters against real etcd, ZooKeeper and
S3, the dashboard, the command line, packaging, earlier releases, and more simulations.
It takes over ten times as long, and installs Chromium and other Debian packages if it can."""


@cache
def _compiled(patterns: tuple[str, ...]) -> re.Pattern[str]:
    return re.compile("|".join(map(fnmatch.translate, patterns)))


def tier_of(item: pytest.Item) -> str:
    """Return the tier of a test.  Its marks override the patterns, and `slow` overrides `ci`."""
    for mark in ("slow", "ci"):
        if item.get_closest_marker(mark):
            return mark
    name = item.nodeid.removeprefix("tests/")
    rules = ((CORE, "core"), (CLUSTERS_IN_CI, "ci"), (SLOW, "slow"))
    return next((tier for patterns, tier in rules if _compiled(patterns).match(name)), "ci")


def pytest_addoption(parser):
    parser.addoption(
        "--suite",
        choices=SUITES,
        help="run only this part of the tests, unless a path, -k, -m or --lf selects some",
    )


def selected(config) -> str | None:
    """Return the suite that limits this run, or None."""
    flags = config.invocation_params.args
    by_marker = any(str(flag).startswith("-m") for flag in flags)  # pyproject.toml has a default
    by_name = config.option.file_or_dir or config.option.keyword or config.getoption("lf", False)
    return None if by_marker or by_name else config.option.suite


def selected_tiers(config) -> tuple[str, ...]:
    return SUITES.get(selected(config), TIERS)


def pytest_ignore_collect(collection_path, config):
    """Save `make test` the time to import the other tiers' files."""
    if selected(config) == "core" and collection_path.match("test_*.py"):
        return not _compiled(CORE).match(str(collection_path.relative_to(TESTS))) or None
    return None


def pytest_collection_modifyitems(config, items):
    tiers = selected_tiers(config)
    items[:] = [item for item in items if tier_of(item) in tiers]


@pytest.hookimpl(tryfirst=True)
def pytest_unconfigure(config):
    if selected(config) == "core" and not hasattr(config, "workerinput"):
        print(THE_REST)
