"""A simulation can deliver a request reliably, and reports the runs that did nothing."""

import pytest

from etcdmesos.simulation.trial import IdleRuns, Trial, simulate
from tests.statemachine.testers.bell import Pressed, controller, start


class House(Trial):
    controller, start = controller, staticmethod(start)
    machines = ("door",)

    def carry_out(self, command):
        return None

    def settled(self):
        return self.model.phase != "ringing"


def test_simulation_delivers_each_request_exactly_once_despite_controller_crashes():
    """House is a simulation with faults, whose controller counts the presses of a bell."""

    class Visited(House):
        def begin(self):
            for seconds in (0, 1, 2, 5, 30, 5000):
                self.send(Pressed(), after=seconds)

        def settled(self):
            return (self.model.phase, self.model.presses) == ("rung", 6)

    assert simulate(Visited, range(300)) == ()  # the seeds of the runs that did nothing


def test_simulation_warns_of_exactly_those_runs_in_which_no_command_was_executed():
    """Unlike `send`, a plain `post` may be lost in a crash, and the bell then never rings.

    `simulate` returns the seeds of such idle runs.
    """
    rung = set()

    class Posted(House):
        def begin(self):
            self.clock.call_after(1.0, self.program.post, Pressed())

        def carry_out(self, command):
            rung.add(self.seed)

    with pytest.warns(IdleRuns, match=r"\d+ of 200 runs did nothing, such as Posted\(.*`send`"):
        idle = simulate(Posted, range(200))
    assert rung
    assert set(idle) == set(range(200)) - rung


def test_simulation_warns_if_the_controller_never_receives_an_event():
    """House never presses its bell.  `simulate` returns the seeds of the runs that did nothing."""
    with pytest.warns(IdleRuns, match="3 of 3 runs did nothing.*no command was sent"):
        assert simulate(House, range(3)) == (0, 1, 2)
