"""Mistakes that every tester must find, planted in the examples of the docs."""

import pytest
from hypothesis.stateful import run_state_machine_as_test

from etcdmesos.statemachine.checks import Broken
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.step import Command, Exit
from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import bell
from tests.statemachine.testers.bell import Visitor
from tests.support import pages

pytestmark = pytest.mark.filterwarnings("ignore::etcdmesos.simulation.trial.IdleRuns")

RUNS_WITHOUT_A_BUG = 20
"""A search for a bug stops when it finds one.  Without a bug, it uses all of its runs."""

CANARY_BUGS = {
    "a value that is not of its field's type": (
        [("updated: frozenset[str]", "updated: frozenset[int]")],
        "would not load correctly: updated",
    ),
    "a set that is changed in place": (
        [
            ("updated: frozenset[str]", "updated: set[str]"),
            ('Rollout(phase="shifting")', 'Rollout(phase="shifting", updated=set())'),
            ("updated=frozenset()", "updated=set()"),
            (
                "context.update(updated=context.model.updated | {event.command.host})",
                "context.model.updated.add(event.command.host) or context",
            ),
        ],
        "updated was changed in place",
    ),
    "an old weight that is counted as the new one": (
        [("event.command.weight != context.model.weight", "False")],
        "rolled_back with",
    ),
    "a timer that is never set": (
        [
            ("context.wake_by(context.model.watch_until)", "context"),
            ("return AbortAsked()", "pass"),
        ],
        "watching",
    ),
}


@pytest.mark.parametrize(("replacements", "message"), CANARY_BUGS.values(), ids=CANARY_BUGS)
def test_every_test_tool_finds_each_deliberate_bug_in_the_canary_example(
    replacements, message, canary, find_error
):
    """`replacements` plant a bug in the source of examples/canary.

    `find_error` runs one of the three test tools, and returns the error that it reports.
    """
    tests = canary(*replacements)
    assert message in find_error(tests.controller, tests.start, tests.Balancers)


# Otherwise the late fence_done is impossible, and that alone reveals the mistake.
FENCE_IGNORED = [
    ("[fence_done, promote_done]", "promote_done"),
    ("check_done, failover_asked]", "check_done, failover_asked, fence_done]"),
]


@pytest.fixture
def failover(tmp_path, monkeypatch):
    """Return a loader for the docs' failover example with one more transition for Check."""
    monkeypatch.chdir(tmp_path)

    def load(trigger, entry):
        replacements = [
            ("transitions:\n", f"transitions:\n  - {{trigger: {trigger}, {entry}, why: x}}\n")
        ]
        if trigger != "check_done":
            replacements.append(("events:\n  ", f"events:\n  {trigger}: x\n  "))
            replacements.append(("[check_done, ", f"[{trigger}, check_done, "))
        if trigger == "seen":
            seen = "@frozen\nclass Seen(Event):\n    ends = Check\n    server: str\n"
            replacements.append(("class FailoverAsked", f"{seen}class FailoverAsked"))
        chart, code, *_ = pages.blocks("library/statemachine.md", *replacements, *FENCE_IGNORED)
        (tmp_path / "failover.yaml").write_text(chart)
        (tmp_path / "failover.py").write_text(code)
        example = pages.load(tmp_path / "failover.py", monkeypatch)

        class Operator(Environment):
            def carry_out(self, command):
                observed = trigger == "seen" and isinstance(command, example.Check)
                return example.Seen(command.server) if observed else None

            @happens(times=2)
            def asks_for_a_failover(self):
                return example.FailoverAsked()

        return example.controller, example.start, Operator

    return load


@pytest.mark.parametrize(
    "trigger",
    ["check_done", "check_failed", "check_unknown", "command_failed", "command_unknown", "seen"],
)
def test_a_state_change_caused_by_a_stale_commands_outcome_is_reported(
    trigger, failover, find_error
):
    """The docs' failover example gets a wrong transition: the outcome of a Check ends "fencing".

    That Check was sent earlier, while "serving".  `find_error` returns the error of each test tool.
    """
    example = failover(trigger, "source: fencing, dest: promoting")
    # Use as few runs as the next test does, to prove that they produce a late result.
    error = find_error(
        *example, runs=RUNS_WITHOUT_A_BUG if trigger == "check_done" else None, seconds=0
    )
    assert "requested while serving, ends fencing" in error
    assert f"({trigger}, failover.yaml:1" in error  # the start of the transition's line number


def test_a_transition_can_opt_in_to_late_command_results(failover, find_error):
    """The outcome of a Check that was sent while "serving" ends "fencing" in the failover example.

    Each test tool would report that as a bug, but `late: true` allows it.  "" means no error.
    """
    entry = "source: fencing, dest: promoting, late: true"
    assert (
        find_error(*failover("check_done", entry), runs=RUNS_WITHOUT_A_BUG, seconds=0, faults=0)
        == ""
    )


def test_hypothesis_failure_report_includes_the_steps_after_fault_injection_ended(
    canary, default_settings
):
    """The canary example is changed to never set its timer, so it gets stuck while "watching".

    Three rules that complete commands are disabled, so that the work is left until faults stop.
    """
    tests = canary(("context.wake_by(context.model.watch_until)", "context"))

    class Undisturbed(faulty_world(tests.controller, tests.start, settled=lambda _: False)):
        a_command_ends = commands_complete_newest_first = work_goes_on = None

    with pytest.raises(Broken, match="waits forever while watching") as raised:
        run_state_machine_as_test(Undisturbed, settings=default_settings)
    _, after = "\n".join(raised.value.__notes__).split("s  faults stop")
    assert "SetWeight(host='lb-2', weight=10) completes" in after
    assert "shifting -> watching" in after


@pytest.mark.parametrize(
    ("replacements", "message"),
    [
        (("(Environment):\n", "(Environment):\n    seen = []\n"), "set it in __init__"),
        (("assert set(self", "yield set(self"), "check must not use `yield`"),
        (("environment=Balancers", "environment=Balancers()"), "pass its class"),
        (("assert set(self", "return set(self"), "must use `assert`"),
    ],
)
def test_a_wrongly_written_test_environment_fails_with_a_hint_on_how_to_fix_it(
    replacements, message, canary
):
    """Each replacement plants a mistake in Balancers, the environment of examples/canary's tests.

    They are a list shared by all runs, a generator as the check, an instance instead of the class,
    and a check that returns its result.
    """
    with pytest.raises((TypeError, AssertionError), match=message):
        canary(replacements).test_every_order()


def test_every_test_tool_reports_a_controller_that_exits_before_its_work_is_done(find_error):
    """The bell's action `rest` runs after it has rung, and `ring` while it still has to.

    An exit in the first is fine, so `find_error` returns "".  An exit in the second is an error.
    """

    class WaitingVisitor(Visitor):
        def settled(self, model):
            return model.phase != "ringing"

    def exit_process(context):
        return context.emit(Exit(status=0))

    assert (
        find_error(
            bell.controller.variant(rest=exit_process),
            bell.start,
            WaitingVisitor,
            RUNS_WITHOUT_A_BUG,
        )
        == ""
    )
    assert "ringing" in find_error(
        bell.controller.variant(ring=exit_process), bell.start, WaitingVisitor
    )


def test_custom_checks_also_run_in_transient_states(find_error):
    """Ring completes instantly here, so the bell leaves "ringing" at once.

    The check must see it.
    """

    class Strict(Visitor):
        instant = (bell.Ring,)

        def check(self, model):
            assert model.phase != "ringing", "it rings"

    assert "it rings" in find_error(bell.controller, bell.start, Strict, faults=0)


def test_tools_attribute_a_queued_command_to_the_state_that_requested_it(find_error):
    """Knock is requested while "ringing", but waits for Ring's key, so it is sent only in "rung".

    The chart is changed so that Knock's outcome ends "rung".  Each tool must report that as a bug.
    """

    class Knock(Command):
        order_key = "door"

    class Ring(Knock): ...

    class Wait(Command): ...

    chart = bell.CHART.replace("{pressed: x", "{knock_done: x, pressed: x").replace(
        "final: rung", ""
    )
    chart = chart.replace(
        "reconcile:", "  - {trigger: knock_done, source: rung, dest: quiet, why: x}\nreconcile:"
    )
    chart += "ignored: [{trigger: knock_done, source: elsewhere, why: x}]"
    functions = {
        **{kind.__name__: kind for kind in (Knock, Ring, Wait, bell.Pressed)},
        "count": lambda context: context.ask(Ring(), Knock()),
        "ring": bell.rest,
        "rest": lambda context: context.ask(Wait(), every=60),
    }
    controller = Controller(parse(chart, "bell.yaml"), functions=functions)
    assert "requested while ringing, ends rung" in find_error(controller, bell.start, Visitor)
