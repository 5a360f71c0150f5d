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
def planted(request, tmp_path, monkeypatch):
    """Return the saga with one bug, and the pattern of the error that reveals it."""
    old, new, error = BUGS[request.param]
    (path := tmp_path / "saga.py").write_text(Path(saga.__file__).read_text().replace(old, new))
    return pages.load(path, monkeypatch), error


def test_exhaustive_exploration_finds_a_deliberate_bug_in_the_saga_example(planted):
    wrong, error = planted
    result = explore(wrong.controller, wrong.start, environment=wrong.Services)
    assert re.search(error, str(result.counterexample)), result


def test_random_simulation_finds_a_deliberate_bug_in_the_saga_example(planted):
    wrong, error = planted
    for first in (0, 100, 200):
        with pytest.raises(Violation, match=error):
            simulate(wrong.Shop, range(first, first + 100))


def test_hypothesis_finds_a_deliberate_bug_in_the_saga_example_in_nine_of_ten_runs(
    planted, defaults
):
    wrong, error = planted
    found = 0
    for number in range(10):
        world = faulty_world(wrong.controller, wrong.start, environment=wrong.Services)
        try:
            run_state_machine_as_test(seed(number)(world), settings=defaults)
        except AssertionError as failure:
            found += bool(re.search(error, str(failure)))
    assert found >= 9


def test_no_test_tool_finds_a_bug_in_the_unmodified_saga_example(finding):
    assert finding(saga.controller, saga.start, saga.Services) == ""
