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


def checked(**functions):
    chart = bell.controller.chart.definition
    return Controller(chart, functions=vars(bell) | functions, invariants=[counted_first])


class Careless(Trial):
    controller, start = checked().variant(count=bell.rest), staticmethod(bell.start)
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


def violation(run, *arguments):
    with pytest.raises(Violation, match=r"it_raises: .*the press was not counted") as raised:
        run(*arguments)
    return raised.value


def test_both_the_oracle_and_the_invariant_are_reported():
    found = violation(Careless(2).go)
    assert found.oracle == "counts_presses"
    assert "counts_presses: it rang at zero" in str(found)


def test_later_seeds_run_until_an_oracle_finds_the_bug():
    found = violation(simulate, Careless, range(5))
    assert found.oracle == "counts_presses"
    assert str(found).endswith("replay: Careless(2, print).go()")


def test_the_invariant_of_an_earlier_run_is_reported_too():
    class PressedOnce(Careless):
        def begin(self):
            if self.seed == 0:
                super().begin()

    assert violation(simulate, PressedOnce, range(2)).oracle == "it_settles"


def test_the_invariant_alone_fails_the_simulation():
    assert violation(Careless(0).go).oracle == "it_raises"
    assert str(violation(simulate, Careless, range(2))).endswith("replay: Careless(0, print).go()")


def test_a_later_error_does_not_hide_the_invariant():
    class Fragile(Careless):
        def carry_out(self, command):
            raise KeyError(command)

    assert "KeyError" in str(violation(simulate, Fragile, [0]))


def test_a_run_without_go_stops_at_the_invariant():
    world = Careless(0)
    world.program.start()
    assert violation(world.run, 10).oracle == "it_raises"


def test_an_original_controller_stops_at_the_broken_invariant():
    class Original(Careless):
        controller = checked(count=bell.rest)

    assert violation(simulate, Original, [2]).oracle == "it_raises"
