"""`explore` tries everything that it claims to try, and reports how far it got."""

from collections import deque
from types import SimpleNamespace

import pytest

from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.exploration import explore
from tests.statemachine.testers.bell import Pressed, controller, count, rest, ring, start


def explore_bell(variant=controller, **options):
    """Explore a bell that is pressed once, and that has settled whenever it is not ringing."""
    return explore(variant, start, [Pressed()], lambda bell: bell.phase != "ringing", **options)


def test_a_complete_exploration_reports_its_state_count_and_fault_limit():
    """The bell goes from quiet to ringing to rung.  It is pressed only once, and nothing fails."""
    result = explore_bell(faults=0)
    assert result
    assert str(result).splitlines() == [
        "Complete: no error in 3 states (at most 0 faults).",
        "Transition never taken: pressed in ringing, rung (bell.yaml:10)",
        "Outcomes never seen: ring_failed, ring_unknown",
    ]


def test_exploration_lists_the_states_that_it_never_reached():
    """No events are given, so the bell is never pressed, and stays in its first state."""
    result = explore(controller, start)
    assert result.unreached == ("ringing", "rung")
    assert "Never reached: ringing, rung." in str(result)


def test_exploration_fails_if_it_stops_at_its_state_limit():
    """A repeating timer creates new states forever, unless `seconds` limits the time."""
    polling = controller.variant(rest=lambda context: context.wake_by(context.now + 1))
    result = explore_bell(polling, max_states=100)
    assert (bool(result), result.complete, result.counterexample) == (False, False, None)
    assert str(result).startswith("Incomplete: no error in 100 states")
    assert "in the first 5 s" in str(result := explore_bell(polling, seconds=5, max_states=100))
    assert result


def test_exploration_tries_a_crash_between_saving_state_and_sending_a_command():
    """This bell requests Ring only on the press, instead of on every step while "ringing".

    It therefore never requests Ring again after a crash.
    """
    forgetful = controller.variant(count=lambda context: ring(count(context)), ring=rest)
    assert explore_bell(forgetful, faults=0)
    counterexample = explore_bell(forgetful, seconds=0).counterexample
    assert len(counterexample.steps) == 3
    assert "crashes after the save" in counterexample.steps[1]
    assert str(counterexample.error) == "waits forever while ringing"


def test_exploration_with_a_time_limit_still_reports_a_controller_that_polls_forever():
    """While "ringing", this bell only sets a timer, and never sends Ring to end that state."""
    stuck = controller.variant(ring=lambda context: context.wake_by(context.now + 1))
    assert "does not settle: still ringing" in str(explore_bell(stuck, seconds=2))


@pytest.mark.parametrize("faults", [0, 1, 2])
def test_exploration_repeats_a_command_at_most_once_per_allowed_fault(faults):
    """The bell needs one Ring, and each fault may repeat it.

    `counts` collects the totals of all paths.
    """
    counts = set()

    class Door(Environment):
        rings = 0

        def carry_out(self, _command):
            self.rings += 1
            counts.add(self.rings)

    assert explore_bell(environment=Door, faults=faults)
    assert max(counts) == faults + 1


def test_exploration_tries_a_delayed_command_that_takes_effect_after_its_retry():
    """Door fails if a Ring takes effect after the controller has finished, in the state "rung"."""

    class Door(Environment):
        finished = False

        def carry_out(self, _command):
            assert not self.finished

        def check(self, bell):
            self.finished = bell.phase == "rung"

    counterexample = explore_bell(environment=Door).counterexample
    assert "the earlier Ring() takes effect after all" in counterexample.steps[-1]


def test_exploration_tries_all_event_orders_even_if_only_a_nested_object_differs():
    """The events a and b each happen twice, so there are six orders."""
    orders = set()

    class Letters(Environment):
        def __init__(self):
            self.nested = SimpleNamespace(letters=deque())

        a = happens(times=2)(lambda self: self.nested.letters.append("a"))
        b = happens(times=2)(lambda self: self.nested.letters.append("b"))

        def check(self, _bell):
            orders.add("".join(self.nested.letters))

    assert explore_bell(environment=Letters, faults=0)
    assert {order for order in orders if len(order) == 4} == {
        "aabb",
        "abab",
        "abba",
        "baab",
        "baba",
        "bbaa",
    }


def test_exploration_reports_an_action_that_mutates_an_unsaved_field_in_place():
    impure = controller.variant(
        count=lambda context: context.update(unsaved=[]),
        rest=lambda context: context.model.unsaved.append(1) or context,
    )
    assert "in place" in str(explore_bell(impure, faults=0).counterexample.error)
