"""examples/canary works as docs/library/canary.md says, and each test finds the planted bug."""

import os
import re
import signal
import subprocess
import sys
from textwrap import indent

import pytest

from tests.support import pages
from tests.support.waiting import until

UNORDERED = ("def order_key", "def unused")


# A slow machine must not fail the test.  The search keeps hypothesis' defaults, without shrinking.
CONFTEST = """
from hypothesis import HealthCheck, Phase, settings

settings.register_profile(
    "slow", deadline=None, suppress_health_check=[HealthCheck.too_slow], phases=[Phase.generate]
)
settings.load_profile("slow")
"""


def run_canary_test(folder, name, *replacements):
    """Run a test in a new process, because a seed's examples depend on the imported modules."""
    folder.mkdir()
    pages.write_canary(folder, *replacements)
    (folder / "conftest.py").write_text(CONFTEST)
    options = ["--hypothesis-seed=1", "-p", "no:schemathesis", "--tb=short"]
    command = [sys.executable, "-m", "pytest", *options, f"test_canary.py::{name}"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True)


@pytest.mark.parametrize("name", ["test_every_order", "TestRandomOrders", "test_simulation"])
@pytest.mark.slow
def test_the_canary_examples_tests_pass_only_if_its_commands_are_ordered(name, tmp_path):
    """UNORDERED removes the commands' `order_key`.

    A late weight of 10 can then undo a rollback.
    """
    ordered = run_canary_test(tmp_path / "ordered", name)
    assert ordered.returncode == 0, ordered.stdout
    unordered = run_canary_test(tmp_path / "unordered", name, UNORDERED)
    assert unordered.returncode == 1, unordered.stdout
    assert re.search(r"rolled_back with \{.*: 10", unordered.stdout)


def test_canary_docs_show_the_counterexample_that_exploration_really_finds(canary):
    tests = canary(UNORDERED)  # examples/canary, without the `order_key` of its commands
    result = tests.explore(tests.controller, tests.start, environment=tests.Balancers)
    assert (
        indent(str(result.counterexample), "    ") in (pages.DOCS / "library/canary.md").read_text()
    )


SET_WEIGHT = """#!/bin/sh
touch "started-$1-$2"
while test -e "hold-$2"; do sleep 0.02; done
echo "$2" >> "$1"
"""


@pytest.fixture
def deploy(tmp_path):
    """Yield a function that starts deploy.py.  Each host is a file of its applied weights."""
    pages.write_canary(tmp_path, ("WATCH_SECONDS = 60.0", "WATCH_SECONDS = 0.1"))
    for name, text in (("set-weight", SET_WEIGHT), ("error-rate", "#!/bin/sh\necho 0\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    started = []

    def start():
        command = [sys.executable, "deploy.py"]
        started.append(subprocess.Popen(command, cwd=tmp_path, env=environment))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def last_weights(folder):
    return [(folder / host).read_text().split()[-1] for host in ("lb-1", "lb-2")]


def test_canary_example_shifts_all_traffic_to_a_good_version(deploy, tmp_path):
    """`deploy` runs the example with an error rate of 0.  Both load balancers must end at 100%."""
    assert deploy().wait(120) == 0
    assert last_weights(tmp_path) == ["100", "100"]


def test_canary_rollback_waits_for_traffic_shifts_that_a_killed_process_started(deploy, tmp_path):
    """The fake set-weight creates started-HOST-WEIGHT, and blocks while hold-WEIGHT exists.

    Both shifts to 10% outlive their process.  The rollback to 0% must still be the last change.
    """
    (tmp_path / "hold-10").touch()
    first = deploy()
    until(lambda: len(list(tmp_path.glob("started-*-10"))) == 2)
    first.send_signal(signal.SIGUSR1)  # abort the rollout
    until(lambda: "rolling_back" in (tmp_path / "canary.json").read_text())
    first.kill()
    first.wait()
    assert not list(tmp_path.glob("started-*-0"))
    second = deploy()
    (tmp_path / "hold-10").unlink()
    assert second.wait(120) == 1  # the exit status after a rollback
    assert last_weights(tmp_path) == ["0", "0"]
