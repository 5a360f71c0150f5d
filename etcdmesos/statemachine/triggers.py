"""Connects the triggers of a chart to event classes, and to the functions that declare them."""

import inspect
import re
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, wraps
from typing import Any

from etcdmesos.statemachine.definition import FIRED_BY_THE_CONTROLLER, Definition
from etcdmesos.statemachine.hints import accepts, alternatives, parameters, resolved
from etcdmesos.statemachine.problems import UNREADABLE, Problem, possibly_meant, suggestion
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    RecordLoaded,
    RecordPutAside,
    RecordUnavailable,
    SaveFailed,
    TimerFired,
)

OUTCOMES = (CommandDone, CommandFailed, CommandUnknown)
OF_THE_LIBRARY = (
    *OUTCOMES,
    *(TimerFired, SaveFailed, RecordLoaded, RecordUnavailable, RecordPutAside),
)
"""Events that every chart may name."""


def event_name(kind: type[Event | Command]) -> str:
    """Return the trigger for an event class, such as `task_updated` for TaskUpdated."""
    return _in_snake_case(kind.__name__)


def outcome_name(command: type[Command], how: type[Event]) -> str:
    """Return the trigger for a command's outcome, such as `fence_done` for Fence."""
    return event_name(command) + event_name(how).removeprefix("command")


@cache
def _in_snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()


def outcome_trigger(definition: Definition, command: Command, how: type[Event]) -> str:
    """Return the command's own trigger for this outcome, such as `fence_done`.

    If the chart does not have it, return the shared one, such as `command_done`.
    """
    own_trigger = outcome_name(type(command), how)
    return own_trigger if own_trigger in definition.events else event_name(how)


def known_triggers(events: Iterable[type[Event]], commands: Iterable[type[Command]]) -> set[str]:
    """Return the triggers that can occur in a controller with these classes."""
    outcomes = (outcome_name(cls, outcome) for cls in commands for outcome in OUTCOMES)
    return {*map(event_name, (*events, *OF_THE_LIBRARY)), *outcomes, *FIRED_BY_THE_CONTROLLER}


def event_problems(
    definition: Definition, events: Iterable[type[Event]], known: set[str]
) -> Iterator[Problem]:
    """Yield a problem for each event without a class, and each of `events` that the chart lacks."""
    if UNREADABLE in definition.events:
        return
    posted = {event_name(cls): cls for cls in events}
    undeclared = known - definition.events.keys()
    # An entry's use of one of these has been reported already.
    reported = undeclared & {entry.trigger for entry in definition.entries}
    without_class = [name for name in definition.events if name not in known]
    for name in without_class:
        if not suggestion(name, reported, ""):
            advice = suggestion(name, undeclared, "the controller has no class for it")
            yield definition.place("events", name), f"unknown event {name}: {advice}"
    missing = undeclared & posted.keys()
    for name in sorted(missing - reported - possibly_meant(without_class, undeclared)):
        message = f"events is missing {name}, which is posted as {posted[name].__name__}"
        yield definition.place("events"), message


def bind_functions(
    definition: Definition,
    functions: Mapping[str, Callable[..., Any]],
    kinds: Iterable[type],
    problems: list[Problem],
) -> dict[str, Callable[[Any], Any]]:
    """Make conditions or actions callable with the context alone.

    A function with a second parameter also gets the event, unless a decorator supplies that
    argument.  It is added to `problems` if that parameter's annotation cannot be resolved, or
    excludes an event for which the chart uses the function.  Annotations may name `kinds`.
    """
    classes_by_name = {kind.__name__: kind for kind in kinds}
    bound = {}
    for name, function in functions.items():
        try:
            bound[name], event_type = _bind_function(function, classes_by_name)
        except NameError as error:
            bound[name] = function
            message = f"the event type of {name} cannot be resolved: {error}"
            problems.append((definition.origin, f"{message}; import it at run time"))
        else:
            problems.extend(_event_type_problems(definition, name, event_type))
    return bound


def _bind_function(
    function: Callable[..., Any], classes_by_name: Mapping[str, type]
) -> tuple[Callable[[Any], Any], Any]:
    """Adapt a condition or action, `f(context)` or `f(context, event)`, to take only the context.

    Also return the type of the events that it accepts.  Raises NameError if that is not defined.
    """
    parameter = _second_parameter(function)
    if parameter is None:
        return function, Any
    # Only a decorator can make a function with two required parameters accept one argument.
    if accepts(function, count=1):
        return _bind_decorated(function, parameter, classes_by_name)
    return _with_event(function), _declared_type(function, parameter, classes_by_name)


def _bind_decorated(
    function: Callable[..., Any], parameter: inspect.Parameter, classes_by_name: Mapping[str, type]
) -> tuple[Callable[[Any], Any], Any]:
    """Adapt a decorated condition or action, as `_bind_function` does.

    Its second `parameter` may be the event, or something that the decorator supplies, such as a
    database connection.  A decorator that takes `*args` does not reveal which.  The result then
    tries the likelier call first, and falls back to the other.
    """
    if not accepts(function, count=2):
        return function, Any  # the decorator certainly fills the second parameter
    try:
        annotated_type = _declared_type(function, parameter, classes_by_name)
    except NameError:  # the annotation is not a known event class
        return _with_event_if_needed(function, try_event_first=False), Any
    if not _names_event_class(annotated_type):
        named_event = parameter.name.endswith("event")
        return _with_event_if_needed(function, try_event_first=named_event), Any
    return _with_event_if_needed(function, try_event_first=True), annotated_type


def _second_parameter(function: Callable[..., Any]) -> inspect.Parameter | None:
    """Return the undecorated function's second parameter, or None if it requires only one."""
    if len(all_parameters := parameters(function)) < 2:
        return None
    second = all_parameters[1]
    is_positional = second.kind in (second.POSITIONAL_ONLY, second.POSITIONAL_OR_KEYWORD)
    return second if is_positional and second.default is second.empty else None


def _declared_type(
    function: Callable[..., Any], parameter: inspect.Parameter, classes_by_name: Mapping[str, type]
) -> Any:
    """Return the parameter's annotated type, or Any.  Raises NameError if it cannot be resolved."""
    if parameter.annotation is parameter.empty:
        return Any
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    return resolved(parameter.annotation, scope, classes_by_name)


def _names_event_class(declared: Any) -> bool:
    """Return whether the type `declared` is an event class, or a union that contains one."""
    kinds = (typing.get_origin(kind) or kind for kind in alternatives(declared))
    return any(isinstance(kind, type) and issubclass(kind, Event) for kind in kinds)


def _event_type_problems(definition: Definition, name: str, declared: Any) -> Iterator[Problem]:
    """Yield a problem for each entry that uses the function `name` for an event of another type.

    `declared` is the annotated type of the function's event parameter.
    """
    if declared in (Event, Any, object):
        return
    accepted = sorted(set(_triggers_of(declared)))
    for entry in definition.transitions:
        is_wrong = entry.trigger in definition.events and entry.trigger not in accepted
        if is_wrong and name in (*entry.conditions, *entry.before):
            actual = "every event" if entry.trigger in definition.automatic else entry.trigger
            expected = [trigger for trigger in accepted if trigger in definition.events] or accepted
            message = f"{name} would get {actual}, but declares {' or '.join(expected)}"
            yield entry.place, f"{message}: correct the chart or the annotation"


def _triggers_of(declared: Any) -> Iterator[str]:
    """Yield the chart triggers that a parameter annotated with the type `declared` accepts."""
    for alternative in alternatives(declared):
        event_class = typing.get_origin(alternative) or alternative
        if event_class in OUTCOMES:
            for command in _command_classes_of(alternative):
                yield outcome_name(command, event_class)
        else:
            yield from map(event_name, _class_and_subclasses(event_class))


def _command_classes_of(outcome_type: Any) -> Iterator[Any]:
    """Yield the command classes that an outcome's annotation covers.

    CommandDone[Fence] covers Fence and its subclasses, and a bare CommandDone covers all commands.
    """
    (command_type,) = typing.get_args(outcome_type) or (Command,)
    for command in alternatives(Command if command_type is Any else command_type):
        yield from _class_and_subclasses(command)


def _class_and_subclasses(cls: type[Any]) -> Iterator[type[Any]]:
    yield cls
    for subclass in cls.__subclasses__():
        yield from _class_and_subclasses(subclass)


def _with_event(function: Callable[..., Any]) -> Callable[[Any], Any]:
    """Wrap `function` so that it gets the context's event as its second argument."""

    @wraps(function)
    def call(context: Any) -> Any:
        return function(context, context.event)

    return call


def _with_event_if_needed(
    function: Callable[..., Any], *, try_event_first: bool
) -> Callable[[Any], Any]:
    """Wrap `function` to try both `function(context, event)` and `function(context)`.

    Its decorator takes `*args`, so no signature tells which call is right.  If Python rejects the
    arguments of the first call, the function's body has not run, and the second call is safe.
    """
    with_event = _with_event(function)
    first, second = (with_event, function) if try_event_first else (function, with_event)
    name = getattr(getattr(function, "func", function), "__qualname__", "")  # `func` of a partial

    @wraps(function)
    def call(context: Any) -> Any:
        try:
            return first(context)
        except TypeError as error:
            # Python's message for wrong arguments starts with the name: "f() takes 1 positional…".
            arguments_rejected = str(error).startswith(f"{name}() ")
            if not arguments_rejected:
                raise
            return second(context)

    return call
