"""With default settings, each tester finds ordinary bugs in a saga, and accepts the correct one."""

import re
from pathlib import Path

import pytest
from hypothesis import seed
from hypothesis.stateful import run_state_machine_as_test

from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.trial import simulate
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.testing import faulty_world
from tests.statemachine.testers import saga
from tests.support import pages

BUGS = {
    "the payment's ID is not saved": ('"payment", ', "", "cancelled but paid"),
    "a new key after a timeout": (
        "why: the key makes",
        "before: new_key, why: the key makes",
        "charged twice|cancelled but paid",
    ),
    "no order_key": ('order_key = "stock"', "pass", "cancelled but reserved"),
    "no wake_by": (".wake_by(context.model.ship_at)", "", "forever while waiting|settles: waiting"),
    "failed is taken as unpaid": (
        "why: an earlier attempt",
        "dest: releasing, why: an earlier attempt",
        "cancelled but paid",
    ),
    "a key from the start time is not saved": ('"key", ', "", "charged twice|cancelled but paid"),
}


@pytest.fixture(params=BUGS)
def saga_with_bug(request, tmp_path, monkeypatch):
    """Return the saga with one bug, and the pattern of the error that reveals it."""
    old, new, error = BUGS[request.param]
    (path := tmp_path / "saga.py").write_text(Path(saga.__file__).read_text().replace(old, new))
    return pages.load(path, monkeypatch), error


def test_exhaustive_exploration_finds_a_deliberate_bug_in_the_saga_example(saga_with_bug):
    """The fixture plants each of BUGS in an order workflow.  `error` matches its report."""
    buggy, error = saga_with_bug
    result = explore(buggy.controller, buggy.start, environment=buggy.Services)
    assert re.search(error, str(result.counterexample)), result


def test_random_simulation_finds_a_deliberate_bug_in_the_saga_example(saga_with_bug):
    """The fixture plants each of BUGS in an order workflow.  Any 100 seeds should find it."""
    buggy, error = saga_with_bug
    for first_seed in (0, 100, 200):
        with pytest.raises(Violation, match=error):
            simulate(buggy.Shop, range(first_seed, first_seed + 100))


def test_hypothesis_finds_a_deliberate_bug_in_the_saga_example_in_nine_of_ten_runs(
    saga_with_bug, default_settings
):
    """The fixture plants each of BUGS in an order workflow.  `error` matches its report."""
    buggy, error = saga_with_bug
    detections = 0
    for number in range(10):
        world = faulty_world(buggy.controller, buggy.start, environment=buggy.Services)
        try:
            run_state_machine_as_test(seed(number)(world), settings=default_settings)
        except AssertionError as failure:
            detections += bool(re.search(error, str(failure)))
    assert detections >= 9


def test_no_test_tool_finds_a_bug_in_the_unmodified_saga_example(find_error):
    """`find_error` runs one of the three test tools, and returns "" if that finds no error."""
    assert find_error(saga.controller, saga.start, saga.Services) == ""
