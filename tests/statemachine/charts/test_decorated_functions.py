"""A decorator may pass the event on to a function, or supply the second argument itself."""

from functools import partial, wraps

import pytest

from etcdmesos.errors import BadChart
from tests.statemachine.testers.bell import Bell, Pressed, controller, start


def supplies(action):
    return wraps(action)(lambda context: action(context, "supplied"))


def supplies_before_others(action):
    return wraps(action)(lambda context, *others: action(context, "supplied", *others))


def passes_on(action):
    return wraps(action)(lambda context, cause: action(context, cause))


def passes_all_on(action):
    return wraps(action)(lambda *arguments, **named: action(*arguments, **named))


def untyped(context, value):
    return context.update(unsaved=value)


def typed(context, value: Pressed):
    return context.update(unsaved=value)


def named_event(context, event):
    return context.update(unsaved=event)


def of_another_type(context, value: Bell | None):
    return context.update(unsaved=value)


def of_an_unknown_type(context, value: "NotImported"):  # noqa: F821 - as under TYPE_CHECKING
    return context.update(unsaved=value)


def with_an_option(context, value, option=None):
    return context.update(unsaved=option or value)


def second_argument(action):
    return controller.variant(count=action).step(start(None, 0.0), Pressed(), 0.0).model.unsaved


@pytest.mark.parametrize("decorator", [supplies, supplies_before_others])
@pytest.mark.parametrize(
    "action", [untyped, typed, named_event, of_another_type, of_an_unknown_type, with_an_option]
)
def test_an_action_gets_its_decorators_positional_argument_instead_of_the_event(decorator, action):
    assert second_argument(decorator(action)) == "supplied"
    assert second_argument(passes_all_on(decorator(action))) == "supplied"
    assert second_argument(partial(decorator(action))) == "supplied"


def test_an_action_gets_its_decorators_keyword_argument_instead_of_the_event():
    action = wraps(typed)(lambda *arguments: typed(*arguments, value="supplied"))
    assert second_argument(action) == "supplied"


@pytest.mark.parametrize("decorator", [passes_on, passes_all_on])
@pytest.mark.parametrize("action", [untyped, typed, named_event, with_an_option])
def test_an_action_gets_the_event_through_a_pass_through_decorator(decorator, action):
    assert second_argument(decorator(action)) == Pressed()


@pytest.mark.parametrize("decorator", [passes_on, passes_all_on])
def test_the_event_type_is_checked_behind_a_decorator(decorator):
    with pytest.raises(BadChart, match="ring would get every event, but declares pressed"):
        controller.variant(ring=decorator(typed))


def test_a_type_error_raised_inside_a_decorated_action_propagates():
    with pytest.raises(TypeError, match=r"^untyped\(\) missing"):
        second_argument(passes_all_on(lambda _context, event: untyped(event)))
