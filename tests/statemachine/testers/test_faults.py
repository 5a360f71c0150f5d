"""Every tester injects the same faults, and reports what it has not reached."""

import unittest

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test
from hypothesis.strategies import just

from etcdmesos.simulation.accidents import DiskFull, Fault, MessagesLost
from etcdmesos.simulation.judging import Fact
from etcdmesos.simulation.trial import Trial, oracle, simulate
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import bell
from tests.statemachine.testers.bell import Visitor

pytestmark = pytest.mark.filterwarnings("ignore::etcdmesos.simulation.trial.IdleRuns")


class House(Trial):
    controller, start, make_environment = bell.controller, staticmethod(bell.start), Visitor
    machines = ("door",)


def test_tools_inject_a_save_that_is_written_but_reported_as_failed(find_error):
    """Disk raises when one step's save is both stored and reported as failed.

    `find_error` returns each test tool's error, so that message proves that the fault was injected.
    """

    class Disk(Visitor):
        written = False

        def record_saved(self, _record):
            self.written = True

        def save_failed(self):
            assert not self.written, "written but not confirmed"

        def check(self, _model=None):
            self.written = False

        process_started = check

    assert "written but not confirmed" in find_error(bell.controller, bell.start, Disk)


def test_tools_inject_a_five_minute_delay_before_a_controller_restarts(find_error):
    """The saved field `presses` holds the time of the press here.  A restart 300 s later raises.

    `find_error` returns each test tool's error, so that message proves that the delay was injected.
    """

    def start(record, now):
        if record and record.state == "ringing":
            assert round(now - record.fields["presses"]) not in (300, 301), "five minutes later"
        return bell.start(record, now)

    timed = bell.controller.variant(count=lambda context: context.update(presses=int(context.now)))
    assert "five minutes later" in find_error(timed, start, Visitor)


def test_each_test_tool_reports_untested_transitions_and_command_outcomes(default_settings, caplog):
    """The visitor presses only once, and the outcome of a `local` command is never unknown."""

    class LocalBell(Visitor):
        local = (bell.Ring,)

    class HouseWithLocalBell(House):
        make_environment = LocalBell

    world = faulty_world(bell.controller, bell.start, environment=LocalBell)
    world.TestCase.settings = settings(default_settings, max_examples=5)
    assert world.TestCase().run(unittest.TestResult()).wasSuccessful()
    explored = explore(bell.controller, bell.start, environment=LocalBell)
    simulated = simulate(HouseWithLocalBell, range(30))
    for result in (world, explored, simulated):
        assert result.coverage.transitions == ["pressed in ringing, rung (bell.yaml:10)"]
        assert result.coverage.outcomes == ["ring_unknown"]
    assert caplog.messages == [
        f"{tester} has not tested all of bell:\n"
        "Transition never taken: pressed in ringing, rung (bell.yaml:10)\n"
        "Outcomes never seen: ring_unknown"
        for tester in ("faulty_world", "explore", "simulate")
    ]


def test_exploration_with_full_coverage_logs_no_warning(caplog):
    """A second press takes the only transition that a single press leaves untested."""
    assert explore(bell.controller, bell.start, [bell.Pressed()] * 2)
    assert caplog.messages == []


def test_simulate_reports_unused_oracles_and_skipped_faults(caplog):
    """Nothing produces a Flooded fact, so `stays_dry` never runs.  Flood is never available."""

    class Flooded(Fact): ...

    class Flood(Fault):
        def available(self, _world):
            return False

    class Dry(House):
        faults = (Flood, DiskFull)

        @oracle("The cellar is dry.", Flooded)
        def stays_dry(self, _fact):
            yield "wet"

        @oracle("The house stands.", Fact)
        def stands(self, _fact):
            return True

    coverage = simulate(Dry, range(20)).coverage
    assert (coverage.oracles, coverage.faults) == (["stays_dry"], ["Flood"])
    assert "never ran: stays_dry\nFaults that were always skipped: Flood" in caplog.text


def start_without_restart(record, now):
    assert record is None, "restarted"
    return bell.start(record, now)


@pytest.mark.parametrize(
    ("accidents", "missing"),
    [((), ["ring_failed", "ring_unknown"]), ((DiskFull,), ["ring_unknown"]), ((MessagesLost,), [])],
)
def test_a_simulation_injects_only_the_faults_that_its_class_lists(accidents, missing):
    """`missing` lists the outcomes of Ring that these faults cannot cause.

    A restart would raise.
    """

    class WithListedFaults(House):
        faults, start = accidents, staticmethod(start_without_restart)

    assert simulate(WithListedFaults, range(50)).coverage.outcomes == missing


def test_the_controller_is_never_restarted_if_the_hypothesis_crash_rules_are_disabled(
    default_settings,
):
    """`start_without_restart` raises if the controller starts from a saved record."""

    class NeverKilled(faulty_world(bell.controller, start_without_restart, [just(bell.Pressed())])):
        the_process_is_killed = the_process_dies_after_a_save = None

    run_state_machine_as_test(NeverKilled, settings=settings(default_settings, max_examples=10))


def test_custom_test_attributes_are_reset_between_random_runs():
    """`short_runs` runs the bell several times from its start, and then resets the world."""
    counts = []

    class Counting(faulty_world(bell.controller, bell.start)):
        rings = 0

        def answer(self, command):
            self.rings += 1
            counts.append(self.rings)
            return super().answer(command)

    world = Counting()
    world.short_runs(seed=0, events=[bell.Pressed()])
    assert counts.count(1) > 1  # `rings` has started from 0 more than once
    assert (world.rings, world.state, world.record) == (0, "quiet", None)
