"""The simulation of a variant continues after a broken invariant, so that it tests the oracles."""

import pytest

from etcdmesos.errors import InvariantBroken
from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.trial import CarriedOut, Trial, oracle, simulate
from etcdmesos.statemachine.controller import Controller
from tests.statemachine.testers import bell


def counted_first(_before, step):
    if step.commands and not step.model.presses:
        raise InvariantBroken("the press was not counted")


def checked_controller(**functions):
    """Return the bell's controller with the invariant `counted_first`, and these `functions`."""
    chart = bell.controller.chart.definition
    return Controller(chart, functions=vars(bell) | functions, invariants=[counted_first])


class Careless(Trial):
    """A bell that does not count presses.  Only seed 2 also fails the oracle."""

    controller, start = checked_controller().variant(count=bell.rest), staticmethod(bell.start)
    machines, faults = ("door",), ()

    def begin(self):
        self.send(bell.Pressed())

    def carry_out(self, _command):
        pass

    def settled(self):
        return self.model.phase == "rung"

    @oracle("Every press is counted.", CarriedOut)
    def counts_presses(self, _fact):
        if self.seed == 2 and not self.model.presses:
            yield "it rang at zero"


def expect_violation(run, *arguments):
    """Assert that `run` fails and reports the broken invariant, and return the Violation."""
    with pytest.raises(Violation, match=r"it_raises: .*the press was not counted") as raised:
        run(*arguments)
    return raised.value


def test_the_failure_report_names_both_the_oracle_and_the_invariant_that_a_bug_breaks():
    """Careless has a planted bug that breaks the controller's invariant.

    Seed 2 also fails an oracle.  `expect_violation` asserts that the report names the invariant.
    """
    violation = expect_violation(Careless(2).go)
    assert violation.oracle == "counts_presses"
    assert "counts_presses: it rang at zero" in str(violation)


def test_simulate_tries_more_seeds_after_a_broken_invariant_until_an_oracle_fails():
    """The bug in Careless always breaks the invariant, but fails the oracle only with seed 2."""
    violation = expect_violation(simulate, Careless, range(5))
    assert violation.oracle == "counts_presses"
    assert str(violation).endswith("replay: Careless(2, print).go()")


def test_an_invariant_broken_in_an_earlier_run_is_reported_with_a_later_failure():
    """Seed 0 presses the bell, which breaks the invariant.  Seed 1 does not, and so never settles.

    `expect_violation` asserts that the report also names the invariant.
    """

    class PressedOnce(Careless):
        def begin(self):
            if self.seed == 0:
                super().begin()

    assert expect_violation(simulate, PressedOnce, range(2)).oracle == "it_settles"


def test_a_broken_invariant_fails_the_simulation_even_if_no_oracle_fails():
    """With seeds 0 and 1, the bug in Careless breaks only the invariant.

    That counts as "it_raises".
    """
    assert expect_violation(Careless(0).go).oracle == "it_raises"
    assert str(expect_violation(simulate, Careless, range(2))).endswith(
        "replay: Careless(0, print).go()"
    )


def test_a_later_exception_does_not_hide_a_broken_invariant():
    """The bug in Careless breaks the invariant first.

    `expect_violation` asserts that it is reported.
    """

    class Fragile(Careless):
        def carry_out(self, command):
            raise KeyError(command)

    assert "KeyError" in str(expect_violation(simulate, Fragile, [0]))


def test_a_manually_driven_simulation_stops_at_a_broken_invariant():
    """Careless breaks its invariant at the first press.  Unlike `go`, `run` fails at once."""
    world = Careless(0)
    world.program.start()
    assert expect_violation(world.run, 10).oracle == "it_raises"


def test_simulation_of_an_unmodified_controller_stops_at_the_first_broken_invariant():
    """The bug is built into this controller instead of being planted with `variant`.

    The run therefore stops at the invariant ("it_raises"), before seed 2 can fail its oracle.
    """

    class Original(Careless):
        controller = checked_controller(count=bell.rest)

    assert expect_violation(simulate, Original, [2]).oracle == "it_raises"
