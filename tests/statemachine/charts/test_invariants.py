"""An invariant can reject a step by returning or yielding a violation in several forms."""

import pytest

from etcdmesos.errors import InvariantBroken
from etcdmesos.statemachine.controller import Controller
from tests.statemachine.testers import bell


def press_bell_with(invariant):
    """Return the step of a pressed bell whose controller checks `invariant`."""
    chart = bell.controller.chart.definition
    controller = Controller(chart, functions=vars(bell), invariants=[invariant])
    return controller.step(bell.start(None, 0.0), bell.Pressed(), 0.0)


def quiet_hours(_before, _step):
    yield "too loud"


@pytest.mark.parametrize(
    ("invariant", "message"),
    [
        (lambda *_: False, "the invariant returned False"),
        (lambda *_: "too loud", "too loud"),
        (lambda *_: ["too loud"], "too loud"),
        (lambda *_: InvariantBroken("too loud"), "too loud"),
        (lambda *_: iter([True, False]), "False"),
        (quiet_hours, "quiet_hours: too loud"),
    ],
)
def test_step_raises_if_an_invariant_returns_or_yields_a_violation(invariant, message):
    with pytest.raises(InvariantBroken, match=message):
        press_bell_with(invariant)


@pytest.mark.parametrize("result", [None, True, "", [], iter(())])
def test_an_invariant_passes_if_it_returns_none_true_or_an_empty_value(result):
    assert press_bell_with(lambda *_: result).commands == (bell.Ring(),)


def test_an_invariant_written_as_an_async_generator_is_rejected():
    async def never_runs(_before, _step):
        yield "too loud"

    with pytest.raises(TypeError, match="never awaited"):
        press_bell_with(never_runs)
