"""The testers reach a timer that is a month away, and inject faults into the work that follows."""

import math

import pytest

from etcdmesos.simulation.accidents import PowerLost
from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.trial import Trial, oracle, simulate
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.step import TimerFired
from tests.statemachine.testers.renewal import DAY, MONTH, controller, next_serial, renew, start

SEEDS = range(20)
NEVER_RETRIES = controller.variant(
    next_serial=lambda context: renew(next_serial(context)), renew=lambda context: context
)


def is_valid(certificate):
    return certificate.phase == "valid"


class Renewals(Trial):
    controller, start = controller, staticmethod(start)
    machines = ("ca",)

    def begin(self):
        self.issued_at = {0: 0.0}

    def carry_out(self, command):
        self.issued_at.setdefault(command.serial, self.clock.now)

    @oracle("The certificate never expires.")
    def never_expires(self, _fact):
        return self.clock.now < max(self.issued_at.values()) + 40 * DAY

    def settled(self):
        return is_valid(self.model)


def renewals_with(**attributes):
    """Return a subclass of Renewals with these class attributes."""
    return type("Variant", (Renewals,), attributes)


class Busy(Environment):
    client_connects = happens(times=math.inf)(lambda _: None)


@pytest.mark.parametrize(
    "attributes",
    [
        {},
        {"controller": controller.variant(sleep=lambda c: c.wake_by(c.now + DAY))},
        {"make_environment": Busy},
    ],
    ids=["monthly timer", "daily timer", "endless outside events"],
)
def test_a_month_long_renewal_timer_fires_repeatedly_in_every_simulated_run(attributes):
    """The controller renews a certificate every month, and `serial` counts the renewals."""
    for seed in SEEDS:
        world = renewals_with(**attributes)(seed)
        world.go()
        assert world.model.serial >= 3


def test_simulating_the_renewal_example_covers_every_transition_and_command_outcome():
    """`simulate` returns the seeds of idle runs, and its `coverage` lists what was never tested."""
    idle = simulate(Renewals, SEEDS)
    assert (idle, idle.coverage.transitions, idle.coverage.outcomes) == ((), [], [])


def test_a_controller_that_forgets_to_set_its_timer_is_reported_without_a_custom_oracle():
    """The action `sleep` should set the timer for the renewal.  The expiry oracle is turned off."""
    forgetful = controller.variant(sleep=lambda context: context)
    with pytest.raises(Violation, match=r"while valid, Renew\(serial=1\) .* `wake_by`"):
        simulate(renewals_with(controller=forgetful, never_expires=None), [0])


def test_a_controller_that_gets_regular_events_needs_no_timer():
    """The action `sleep` sets no timer here, but an event arrives daily.

    `go` raises if a check fails.
    """

    class Ticking(Renewals):
        controller = controller.variant(sleep=lambda context: context)

        def begin(self):
            super().begin()
            self.tick()

        def tick(self):
            self.hear(TimerFired())
            self.clock.call_after(DAY, self.tick)

    Ticking().go()


def test_a_custom_oracle_catches_a_renewal_timer_that_is_set_too_late():
    """The timer now fires after 60 days instead of 30.  The oracle requires a renewal within 40."""
    late = controller.variant(sleep=lambda context: context.wake_by(2 * context.model.renew_at))
    with pytest.raises(Violation, match="never_expires"):
        simulate(renewals_with(controller=late), [0])


@pytest.mark.parametrize("faults", [Trial.faults, [PowerLost]], ids=["all", "only timed"])
def test_simulate_finds_a_bug_that_needs_a_fault_during_a_renewal(faults):
    """NEVER_RETRIES requests each renewal only once, so it passes without faults."""
    simulate(renewals_with(controller=NEVER_RETRIES, faults=()), range(3))
    with pytest.raises(Violation, match="it_settles: renewing"):
        simulate(renewals_with(controller=NEVER_RETRIES, faults=faults), SEEDS)


def test_simulation_fails_if_a_timer_delays_completion_beyond_the_deadline():
    """The second renewal takes two months, but by default a run must settle within 600 s."""

    def renewed_twice(world):
        return world.model.serial >= 2

    with pytest.raises(Violation, match=r"its timer fires in .* `settles_within`"):
        simulate(renewals_with(settled=renewed_twice), SEEDS)
    # The result is empty if every run did some work.
    assert not simulate(renewals_with(settled=renewed_twice, settles_within=3 * MONTH), SEEDS)


def test_exploration_finds_a_missing_retry_quickly_despite_a_repeating_timer():
    """NEVER_RETRIES requests each monthly renewal only once, so a single fault leaves it stuck."""
    result = explore(NEVER_RETRIES, start, settled=is_valid)
    assert str(result.counterexample.error) == "waits forever while renewing"
    assert result.states < 1000


def test_exploring_a_controller_with_a_repeating_timer_passes_once_time_is_limited():
    """The controller renews a certificate every month, so it has infinitely many states."""
    assert "Set `seconds`" in str(explore(controller, start, settled=is_valid, max_states=50))
    result = explore(controller, start, settled=is_valid, seconds=12 * MONTH)
    assert result
    assert not str(result.coverage)  # nothing is left untested
