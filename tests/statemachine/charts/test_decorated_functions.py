"""A decorator may pass the event on to a function, or supply the second argument itself."""

from functools import partial, wraps

import pytest

from etcdmesos.errors import BadChart
from tests.statemachine.testers.bell import Bell, Pressed, controller, start


def supply_argument(action):
    return wraps(action)(lambda context: action(context, "supplied"))


def supply_argument_first(action):
    return wraps(action)(lambda context, *others: action(context, "supplied", *others))


def forward_event(action):
    return wraps(action)(lambda context, cause: action(context, cause))


def forward_all_arguments(action):
    return wraps(action)(lambda *arguments, **keywords: action(*arguments, **keywords))


def untyped(context, value):
    return context.update(unsaved=value)


def typed(context, value: Pressed):
    return context.update(unsaved=value)


def named_event(context, event):
    return context.update(unsaved=event)


def with_other_type(context, value: Bell | None):
    return context.update(unsaved=value)


def with_unknown_type(context, value: NotImported):  # noqa: F821 - as under TYPE_CHECKING
    return context.update(unsaved=value)


def with_an_option(context, value, option=None):
    return context.update(unsaved=option or value)


def argument_received_by(action):
    """Press the bell with `action` in place of `count`, and return its second argument."""
    return controller.variant(count=action).step(start(None, 0.0), Pressed(), 0.0).model.unsaved


@pytest.mark.parametrize("decorator", [supply_argument, supply_argument_first])
@pytest.mark.parametrize(
    "action", [untyped, typed, named_event, with_other_type, with_unknown_type, with_an_option]
)
def test_an_action_gets_its_decorators_positional_argument_instead_of_the_event(decorator, action):
    """Each decorator passes "supplied" as the second argument, however the action declares that.

    `argument_received_by` fires an event, and returns the second argument that the action got.
    """
    assert argument_received_by(decorator(action)) == "supplied"
    assert argument_received_by(forward_all_arguments(decorator(action))) == "supplied"
    assert argument_received_by(partial(decorator(action))) == "supplied"


def test_an_action_gets_its_decorators_keyword_argument_instead_of_the_event():
    """`typed` declares its parameter `value` as an event.  The helper returns what it got there."""
    action = wraps(typed)(lambda *arguments: typed(*arguments, value="supplied"))
    assert argument_received_by(action) == "supplied"


@pytest.mark.parametrize("decorator", [forward_event, forward_all_arguments])
@pytest.mark.parametrize("action", [untyped, typed, named_event, with_an_option])
def test_an_action_gets_the_event_through_a_pass_through_decorator(decorator, action):
    """`argument_received_by` fires Pressed, and returns the second argument that the action got."""
    assert argument_received_by(decorator(action)) == Pressed()


@pytest.mark.parametrize("decorator", [forward_event, forward_all_arguments])
def test_the_event_type_is_checked_behind_a_decorator(decorator):
    """`typed` accepts only Pressed, but replaces `ring`, which runs after every event."""
    with pytest.raises(BadChart, match="ring would get every event, but declares pressed"):
        controller.variant(ring=decorator(typed))


def test_a_type_error_raised_inside_a_decorated_action_propagates():
    """The action calls `untyped` with one of its two arguments.  That error must not be hidden."""
    with pytest.raises(TypeError, match=r"^untyped\(\) missing"):
        argument_received_by(forward_all_arguments(lambda _context, event: untyped(event)))
