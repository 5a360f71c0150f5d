"""Tests the plugins that select, skip, retry and distribute tests, by running a small project."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import parallel, suites

TESTS = Path(__file__).parents[1]
SETTINGS = """
[pytest]
pythonpath = .
addopts = -p no:schemathesis -p no:anyio -p no:hypothesispytest
markers =
    real
    ci
    slow
tmp_path_retention_policy = failed
"""
HEADER = """
import queue, socket, subprocess, time
from pathlib import Path
import pytest
from tests.support.waiting import TimedOut, until

def first_run(name):
    with open("runs", "a") as runs:
        print(name, file=runs)
    return Path("runs").read_text().split().count(name) == 1
"""
GIB = 2**30


def run_pytest(project, files, *flags, **environment):
    """Run pytest on `files`, which maps paths below tests/ to their text."""
    (project / "tests" / "end_to_end").mkdir(parents=True, exist_ok=True)
    (project / "pytest.ini").write_text(SETTINGS)
    for file in (TESTS / "conftest.py", parallel.RUN_TIMES):
        shutil.copy(file, project / "tests")
    ignore = shutil.ignore_patterns("test_*", "__pycache__")
    shutil.copytree(TESTS / "support", project / "tests/support", ignore=ignore, dirs_exist_ok=True)
    for name, text in files.items():
        (project / "tests" / name).write_text(HEADER + text)
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-ra", *flags],
        cwd=project,
        env={"PATH": os.environ["PATH"], "TMPDIR": str(project), **environment},
        capture_output=True,
        text=True,
        check=False,
    )


def fails_once(name, statement, mark="real"):
    """Return the source of a test that executes `statement` only in its first run."""
    return f"""
@pytest.mark.{mark}
def test_{name}(tmp_path):
    if first_run("{name}"):
        print("printed in the first run")
        (tmp_path / "etcd.log").write_text("logged in the first run")
        {statement}
"""


def started_tests(project):
    """Return the names that the project's tests have passed to `first_run`, in order."""
    return (project / "runs").read_text().split()


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_timed_out_test_is_retried_at_the_end_and_listed_as_flaky_if_it_passes(tmp_path, workers):
    """The run passes, and what the first failure printed and logged is kept."""
    tests = fails_once("slow", "raise TimedOut('no leader')") + fails_once("other", "pass")
    result = run_pytest(tmp_path, {"test_it.py": tests}, "-n", workers)
    assert result.returncode == 0, result.stdout
    assert started_tests(tmp_path) == ["slow", "other", "slow"]
    assert "1 passed, 1 flaky" in result.stdout
    [kept] = (tmp_path / ".cache" / "flaky").iterdir()
    assert f"FLAKY tests/test_it.py::test_slow: see {kept}" in result.stdout
    output = (kept / "call" / "output.txt").read_text()
    assert "TimedOut: no leader" in output
    assert "--- Captured stdout call\nprinted in the first run" in output
    assert (kept / "call" / "logs" / "etcd.log").read_text() == "logged in the first run"


@pytest.mark.parametrize(("count", "status"), [(3, 0), (4, 1)])
def test_more_than_three_flaky_tests_fail_the_run(tmp_path, count, status):
    """Each generated test times out only in its first run, and each in another way."""
    kinds = [
        fails_once("whole", "time.sleep(60)", "real\n@pytest.mark.timeout(5, func_only=True)"),
        fails_once("process", "subprocess.run(['sleep', '60'], timeout=0.01)"),
        fails_once("socket", "raise OSError('no answer') from TimeoutError()"),
        fails_once("queue", "queue.Queue().get(timeout=0.01)"),
    ]
    result = run_pytest(tmp_path, {"test_it.py": "".join(kinds[:count])})
    assert result.returncode == status, result.stdout
    assert result.stdout.count("FLAKY ") == count
    assert ("more than 3 flaky tests fail the run" in result.stdout) == bool(status)


def test_only_tests_marked_real_are_retried_and_only_after_a_timeout(tmp_path):
    """Each generated test fails only in its first run, so a retry would make it pass.

    "pure" times out but lacks the mark `real`.  A failed assertion is not retried even if its
    clean-up times out.
    """
    tests = (
        fails_once("assertion", "assert 1 == 2")
        + fails_once("fail", "pytest.fail('wrong')")
        + fails_once("error", "raise KeyError")
        + fails_once("finally", "try: assert 1 == 2\n        finally: raise TimedOut")
        + fails_once("teardown", "assert 1 == 2", "real\n@pytest.mark.usefixtures('hangs')")
        + fails_once("pure", "raise TimedOut", "usefixtures('tmp_path')")
        + "@pytest.fixture\ndef hangs():\n    yield\n    raise TimedOut\n"
    )
    result = run_pytest(tmp_path, {"test_it.py": tests}, "-n", "1")
    assert result.returncode == 1
    assert started_tests(tmp_path) == ["assertion", "fail", "error", "finally", "teardown", "pure"]
    assert "6 failed, 1 error" in result.stdout


def test_a_test_that_times_out_again_on_retry_fails_the_run(tmp_path):
    """Both failures are shown.  `first_run` is True only in the test's first run."""
    test = "@pytest.mark.real\ndef test_it():\n    raise TimedOut(f'first: {first_run(\"it\")}')\n"
    result = run_pytest(tmp_path, {"test_it.py": test}, "-n", "1")
    assert result.returncode == 1
    assert started_tests(tmp_path) == ["it", "it"]
    assert "TimedOut: first: True" in result.stdout
    assert "TimedOut: first: False" in result.stdout
    assert "FAILED tests/test_it.py::test_it" in result.stdout


def test_a_timed_out_test_is_not_retried_if_pytest_stops_at_the_first_failure(tmp_path):
    tests = fails_once("slow", "raise TimedOut") + fails_once("wrong", "assert 1 == 2")
    result = run_pytest(tmp_path, {"test_it.py": tests}, "-x")
    assert result.returncode == 1
    assert started_tests(tmp_path) == ["slow", "wrong"]
    assert "2 failed" in result.stdout


def test_all_tests_that_generate_load_run_on_the_same_pytest_worker(tmp_path):
    """Six files import the load module, and each test records the ID of its worker."""
    tests = """
import tests.end_to_end.load

def test_it(worker_id):
    first_run(worker_id)
"""
    files = {f"end_to_end/test_{number}.py": tests for number in range(6)}
    result = run_pytest(tmp_path, {**files, "end_to_end/load.py": ""}, "-n4")
    assert result.returncode == 0, result.stdout
    assert started_tests(tmp_path) == started_tests(tmp_path)[:1] * 6


@pytest.mark.parametrize(("workers", "with_clusters"), [(3, 2), (4, 3)])
def test_end_to_end_tests_run_on_only_some_of_the_pytest_workers(tmp_path, workers, with_clusters):
    """Half of the workers, rounded up, run them, and three quarters once no other test is left.

    Each of the eight end-to-end tests records the ID of its worker.
    """
    test = """
@pytest.mark.parametrize("number", range(8))
def test_it(number, worker_id):
    first_run(worker_id)
"""
    files = {"end_to_end/test_clusters.py": test, "test_light.py": "def test_it(): pass"}
    result = run_pytest(tmp_path, files, f"-n{workers}")
    assert "9 passed" in result.stdout
    assert len(set(started_tests(tmp_path))) == with_clusters


@pytest.mark.parametrize(
    ("cores", "memory", "workers"),
    [(1, 8 * GIB, 2), (2, 8 * GIB, 4), (8, 4 * GIB, 4), (64, 256 * GIB, 15), (1, GIB // 2, 1)],
)
def test_the_number_of_pytest_workers_depends_on_cores_and_memory(cores, memory, workers):
    """There are two workers per core, but at most one per GiB and 15 in all, and at least one."""
    assert parallel.workers_for(cores, memory) == workers


def test_cgroup_limits_reduce_the_usable_cores_and_memory(tmp_path):
    """`machine` returns (cores, bytes of memory).  Half a core counts as one."""
    unlimited = parallel.machine(tmp_path)
    (tmp_path / "cpu.max").write_text("max 100000\n")
    (tmp_path / "memory.max").write_text("max\n")
    assert parallel.machine(tmp_path) == unlimited
    (tmp_path / "cpu.max").write_text("50000 100000\n")
    (tmp_path / "memory.max").write_text("1000000\n")
    assert parallel.machine(tmp_path) == (1, 1000000)


@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("--suite=core -n1 -x", ["core"]),
        ("--suite=ci", ["sample", "other"]),
        ("--suite=slow", ["cluster", "marked"]),
        ("--suite=rest", ["cluster", "sample", "marked", "other"]),
        ("", ["cluster", "sample", "core", "marked", "other"]),
        ("--suite=core -k other", ["other"]),
        ("--suite=core -n1 -m real", ["other"]),
        ("--suite=core tests", ["cluster", "sample", "core", "marked", "other"]),
    ],
)
def test_the_suite_flag_applies_unless_tests_are_selected_explicitly(tmp_path, flags, expected):
    """Each generated test records its name when it runs.

    End-to-end tests are in the slow tier, unless they are marked `ci` or are in test_lifecycle.py,
    which is in the core tier.  Only the core suite ends with a note on the tests that it has left
    out.
    """
    files = {
        "end_to_end/test_feature.py": "def test_it(): first_run('cluster')"
        + fails_once("sample", "pass", "ci"),
        "end_to_end/test_lifecycle.py": "def test_it(): first_run('core')"
        + fails_once("marked", "pass", "slow"),
        "test_other.py": "@pytest.mark.real\ndef test_it(): first_run('other')",
    }
    result = run_pytest(tmp_path, files, *flags.split())
    assert (result.returncode, started_tests(tmp_path)) == (0, expected), result.stdout
    assert result.stdout.endswith(f"{suites.THE_REST}\n") == (expected == ["core"])


@pytest.mark.parametrize("flags", ["", "--suite=rest", "-m real", "-k test_it", "tests"])
def test_no_suite_includes_the_tests_in_the_apps_folder(tmp_path, flags):
    (tmp_path / "tests" / "apps").mkdir(parents=True)
    files = {
        "apps/test_events.py": "@pytest.mark.real\ndef test_it(): first_run('apps')",
        "test_other.py": "@pytest.mark.real\ndef test_it(): first_run('other')",
    }
    result = run_pytest(tmp_path, files, *flags.split())
    assert (result.returncode, started_tests(tmp_path)) == (0, ["other"]), result.stdout


@pytest.mark.ci
def test_the_tiers_name_existing_tests():
    """Each pattern is FILES or FILES::TEST.  A renamed test would otherwise leave CI unnoticed."""
    for pattern in suites.CORE + suites.CLUSTERS_IN_CI:
        files, _, name = pattern.partition("::")
        texts = (path.read_text() for path in TESTS.glob(files) if path.suffix == ".py")
        assert any(f"def {name.rstrip('*')}" in text for text in texts), pattern


@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_run_that_is_killed_has_already_named_its_failed_tests(tmp_path, workers):
    """The run kills itself when its main process has received the result of the last test."""
    tests = fails_once("wrong", "assert 1 == 2") + fails_once("late", "raise TimedOut")
    killer = """
import os

def pytest_runtest_logfinish(nodeid):
    if "late" in nodeid and "PYTEST_XDIST_WORKER" not in os.environ:
        os.kill(os.getpid(), 9)
"""
    files = {"test_it.py": tests, "killer.py": killer}
    result = run_pytest(tmp_path, files, "-n", workers, "-p", "tests.killer")
    assert result.returncode == -9
    assert "\nfailed: tests/test_it.py::test_wrong\n" in result.stdout
    assert "\ntimed out: tests/test_it.py::test_late\n" in result.stdout


def test_the_summary_lists_a_test_whose_child_process_used_much_cpu_time(tmp_path):
    """The summary lists the tests that have used at least 2 s of CPU time."""
    tests = """
import sys

def test_busy():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 2.1: pass"])

def test_idle(): pass
"""
    result = run_pytest(tmp_path, {"test_it.py": tests}, "-n1")
    summary = result.stdout.partition("CPU time: ci ")[2]
    assert " s  tests/test_it.py::test_busy" in summary
    assert "test_idle" not in summary


@pytest.mark.parametrize(("ci", "summary"), [("", "1 passed, 2 skipped"), ("true", "2 failed")])
def test_a_server_that_cannot_be_fetched_fails_only_in_ci(tmp_path, ci, summary):
    """The copied project finds no apt-get, and only one of the two etcd versions."""
    shutil.copytree(TESTS.parent / "packaging", tmp_path / "packaging")
    shutil.copytree(TESTS / "downloads", tmp_path / "tests/downloads")
    (tmp_path / ".cache/etcd/3.5.30").mkdir(parents=True)
    (tmp_path / ".cache/etcd/3.5.30/etcd").touch()
    tests = """
from tests.support import real_etcd, real_zookeeper

@pytest.mark.parametrize("version", real_etcd.VERSIONS)
def test_etcd(version):
    real_etcd.binary(version)

def test_zookeeper():
    real_zookeeper.program()
"""
    result = run_pytest(tmp_path, {"test_it.py": tests}, "tests", PATH="/nonexistent", CI=ci)
    assert (result.returncode, summary in result.stdout) == (int(bool(ci)), True), result.stdout
    assert "3.4.23 comes from Debian's packages only, and there is no apt-get" in result.stdout
    assert "zookeeper: there is no apt-get" in result.stdout
