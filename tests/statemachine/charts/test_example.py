"""The example of docs/library/statemachine.md works, and mistakes planted in it are found."""

import os
import subprocess
import sys
from pathlib import Path
from textwrap import indent

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test
from hypothesis.strategies import just

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.checks import Broken
from etcdmesos.statemachine.step import Step
from etcdmesos.statemachine.testing import faulty_world
from tests.support import pages
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[3]
PAGE = ROOT / "docs" / "library/statemachine.md"
REPEATABLE = settings(
    derandomize=True,
    database=None,
    deadline=None,
    max_examples=100,
    phases=[Phase.generate],
    stateful_step_count=20,
    suppress_health_check=list(HealthCheck),
)


def page_blocks(*replacements):
    """Return the page's code blocks in order, starting with the chart."""
    return pages.blocks(PAGE, *replacements)


@pytest.fixture
def run_example(tmp_path, monkeypatch):
    """Return a function that runs the page's code after replacements, and returns its globals."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def run_page(*replacements, only=None):
        chart, *code = page_blocks(*replacements)
        Path("failover.yaml").write_text(chart)
        Path("failover.py").write_text(code[0])
        scope = {"__name__": "failover"}
        for text in code[:only]:
            exec(text, scope)  # noqa: S102 - the code is from our own manual
        return scope

    yield run_page
    sys.modules.pop("failover", None)


def test_the_failover_example_in_the_docs_runs_and_its_assertions_hold(run_example):
    """This runs all code on the page, and checks that its invariant rejects an early Promote."""
    example = run_example()
    before = example["start"](None, 0.0)
    step = Step(model=before, commands=(example["Promote"](server="db-2"),))
    with pytest.raises(example["InvariantBroken"]):
        example["promoted_only_when_fenced"](before, step)


@pytest.mark.ci
def test_the_example_passes_its_exhaustive_test(run_example):
    run_example()["test_every_order"]()


def test_an_action_on_the_wrong_event_is_refused_with_the_documented_error(run_example):
    """`take_over` declares the outcome of Promote, and is attached to that of Fence here."""
    with pytest.raises(BadChart) as refused:
        run_example(("dest: promoting, why", "dest: promoting, before: take_over, why"))
    assert f"    {refused.value}\n" in PAGE.read_text()


def test_mistakes_in_the_structure_the_states_and_the_functions_are_reported_together(run_example):
    with pytest.raises(BadChart) as refused:
        run_example(
            ("dest: promoting, why", "dest: promting, why"),
            (", why: clients can no longer write", ""),
            ("actions: fence,", "actions: fense,"),
        )
    assert f"\n\n{indent(str(refused.value), '    ')}\n\n" in PAGE.read_text()


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (("promote_done", "promot_done"), "unknown event promot_done: did you mean promote_done?"),
        (("  promote_done:", "  promot_done:"), "unknown event promote_done: did you mean promot_"),
        (("trigger: promote_done", "trigger: promoted"), "unknown event promoted"),
        (("failover_asked", "switch"), "unknown event switch: the controller has no class for it"),
        (("  failover_asked: An operator requests a failover.\n", ""), "add it to `events`"),
        (("events:\n", "evnets:\n"), "did you mean events?"),
        (("states:\n", "phases:\n"), "the chart has the unknown key phases"),
        (("dest: promoting,", "to: promoting,"), "entry 2 has the unknown key to"),
    ],
)
def test_one_mistake_causes_no_further_messages(run_example, mistake, message):
    with pytest.raises(BadChart) as refused:
        run_example(mistake)
    (line,) = str(refused.value).splitlines()
    assert message in line


def test_a_controller_with_a_replaced_action_still_checks_its_invariants(run_example):
    """The variant promotes the standby without fencing, which the invariant forbids."""
    example = run_example(only=1)  # only the page's first block of Python
    without_fencing = example["controller"].variant(fence=example["promote"])
    arguments = (example["start"](None, 0.0), example["FailoverAsked"](), 0.0)
    with pytest.raises(example["InvariantBroken"]):
        without_fencing.step(*arguments)
    assert without_fencing.without_invariants().step(*arguments).model.phase == "fencing"


@pytest.mark.ci
def test_the_example_passes_its_random_order_test(run_example):
    case = run_example()["TestFailover"]
    case.settings = settings(REPEATABLE, max_examples=100, stateful_step_count=40)
    case("runTest").runTest()


FAKE_PROGRAM = """#!/bin/sh
echo "$(basename "$0") $*" >> done
test "$(basename "$0")" != pg_isready && test ! -e "fails-$(basename "$0")"
"""


def test_failover_example_does_not_fence_the_primary_again_after_sigkill_and_restart(tmp_path):
    """Run the production code.  The primary is silent, and the process dies after fencing it.

    The fake programs log their calls to `calls`.  ipmitool fences, and ssh promotes.
    """
    chart, code, *_, production, _ = page_blocks(
        ("TIMEOUT, COOLDOWN = 10.0", "TIMEOUT, COOLDOWN = 0.5")
    )
    (tmp_path / "failover.yaml").write_text(chart)
    (tmp_path / "failover.py").write_text(f"{code}\n{production}")
    for name in ("pg_isready", "ipmitool", "ssh"):
        (tmp_path / name).write_text(FAKE_PROGRAM)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "fails-ssh").touch()  # the promotion fails while this file exists
    calls = tmp_path / "done"
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}", "PYTHONPATH": ROOT}

    def start():
        command = [sys.executable, "failover.py"]
        with (tmp_path / "log").open("a") as log:
            return subprocess.Popen(command, cwd=tmp_path, env=environment, stderr=log)

    process = start()
    until(lambda: calls.exists() and "ssh db-2 pg_ctl promote" in calls.read_text())
    process.kill()
    process.wait()
    calls.unlink()
    (tmp_path / "fails-ssh").unlink()
    process = start()
    until(lambda: "serving" in (tmp_path / "log").read_text())
    process.terminate()
    assert process.wait(60) == 0
    assert "ipmitool" not in calls.read_text()


FAILURES = "[command_failed, command_unknown]"
TO_COMMAND_DONE = [
    ("  fence_done:", "  command_failed: x\n  command_unknown: x\n  command_done:"),
    ("{trigger: fence_done", "{trigger: command_done"),
    ("transitions:\n", f"transitions:\n  - {{trigger: {FAILURES}, source: '*', why: x}}\n"),
]
PLANTED_BUGS = {
    "a late response repeats the fencing": (
        [
            ("context.ask(Fence(", "context.emit(Fence("),
            *TO_COMMAND_DONE,
            ("[fence_done, promote_done]", "[command_done, promote_done]"),
        ],
        "is requested again",
    ),
    "the outcome of one command is taken for that of another": (
        [
            ("context.ask(Fence(", "context.ask(CutPower(server=''), Fence("),
            ("class FailoverAsked", "class CutPower(Fence): ...\n\n\nclass FailoverAsked"),
            ("  promote_done: The standby is the primary now.\n", ""),
            ("CommandDone[Promote]", "CommandDone"),
            ("{trigger: promote_done", "{trigger: command_done"),
            *TO_COMMAND_DONE,
            ("[fence_done, promote_done]", "command_done"),
            ("impossible:\n", ""),
        ],
        "requested while fencing, ends promoting: use its own event",
    ),
    "a command contains the current time": (
        [
            ("class Check(Command):", "class Check(Command):\n    at: float = 0.0"),
            ("Check(server=context.model.primary)", "Check(server='db-1', at=context.now)"),
        ],
        "a moment later, so both would be sent: a command must not contain the current time",
    ),
    "a failed command is retried without a delay": (
        [("class Fence(Command):", "class Fence(Command):\n    first_pause = 0.0")],
        "failed and is requested again with no delay",
    ),
}


def test_random_testing_detects_a_command_that_never_completes(run_example):
    """The example gets an event Seen that answers Check, but does not declare `ends = Check`.

    The command would stay in progress forever, and never be requested again.
    """
    replacements = [
        ("  fence_done:", "  seen: x\n  fence_done:"),
        ("{trigger: check_done", "{trigger: [seen, check_done]"),
        ("[check_done, failover_asked]", "[seen, check_done, failover_asked]"),
        ("class FailoverAsked", "class Seen(Event): ...\n\n\nclass FailoverAsked"),
    ]
    example = run_example(*replacements, only=1)
    answers = {example["Check"]: lambda _: example["Seen"]()}
    world = faulty_world(example["controller"], example["start"], answers=answers)
    with pytest.raises(
        Broken, match=r"Seen does not complete Check\(.*`ends = Check` in its class"
    ):
        run_state_machine_as_test(world, settings=REPEATABLE)


@pytest.mark.parametrize(("bug", "message"), PLANTED_BUGS.values(), ids=PLANTED_BUGS)
def test_random_testing_finds_each_deliberate_bug_in_the_documented_example(
    run_example, bug, message
):
    """Each `bug` is a list of text replacements in the failover example of the library's manual."""
    example = run_example(*bug, only=1)
    world = faulty_world(
        example["controller"],
        example["start"],
        events=[just(example["FailoverAsked"]())],
        settled=lambda database: database.phase == "serving",
    )
    with pytest.raises((Broken, ExceptionGroup)) as raised:
        run_state_machine_as_test(world, settings=REPEATABLE)
    errors = getattr(raised.value, "exceptions", [raised.value])
    assert any(message in str(error) for error in errors), errors
