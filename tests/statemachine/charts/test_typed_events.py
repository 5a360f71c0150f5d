"""A function that declares its event gets it, and cannot be attached to another."""

import pytest

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event
from tests.statemachine.testers.bell import CHART, Pressed, Ring, controller, start

COUNT_ON_BOTH_EVENTS = parse(
    CHART.replace("dest: rung,", "dest: rung, before: count,"), "bell.yaml"
)


class Knock(Command): ...


def action_declaring(kind):
    """Return an action whose event parameter is annotated with `kind`."""

    def action(context: NotImported, event: kind):  # noqa: F821 - as under TYPE_CHECKING
        return context.update(unsaved=event)

    return action


@pytest.mark.parametrize(
    "kind",
    [
        Event,
        Pressed | CommandDone,
        Pressed | CommandDone[Ring | Knock],
        "Pressed | CommandDone[Ring]",
    ],
)
def test_an_action_that_declares_an_event_parameter_receives_the_event(kind):
    """The action stores its `event` parameter, annotated with `kind`, in the model's `unsaved`.

    The chart runs it both for Pressed and for the success of Ring.
    """
    typed, model = (
        controller.variant(COUNT_ON_BOTH_EVENTS, count=action_declaring(kind)),
        start(None, 0.0),
    )
    for event in (Pressed(), CommandDone(command=Ring())):
        model = typed.variant().step(model, event, 0.0).model
        assert model.unsaved is event


@pytest.mark.parametrize(
    "kind", [Pressed, "Pressed", Pressed | CommandDone[Knock], Pressed | CommandFailed[Ring]]
)
def test_attaching_an_action_to_an_event_of_the_wrong_type_is_refused(kind):
    """The new chart also runs `count` for the success of Ring, which no `kind` here includes."""
    typed = controller.variant(count=action_declaring(kind))
    with pytest.raises(BadChart, match=r"bell.yaml:11: count would get ring_done, but declares"):
        typed.variant(COUNT_ON_BOTH_EVENTS)


def test_an_action_that_runs_on_every_event_cannot_declare_a_single_event_type():
    """`ring` is a reconcile action, which runs after every event in its state."""
    with pytest.raises(BadChart, match="ring would get every event, but declares pressed"):
        controller.variant(ring=action_declaring(Pressed))


def test_an_action_with_an_unresolvable_event_annotation_is_refused():
    with pytest.raises(BadChart, match=r"event type of count cannot be resolved.*Missing"):
        controller.variant(count=action_declaring("Missing"))


def test_an_action_parameter_with_a_default_value_does_not_receive_the_event():
    plain = controller.variant(count=lambda context, by=5: context.update(presses=by))
    assert plain.step(start(None, 0.0), Pressed(), 0.0).model.presses == 5
