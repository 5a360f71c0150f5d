"""Connects the triggers of a chart to event classes, and to the functions that declare them."""

from __future__ import annotations

import inspect
import re
import typing
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, wraps
from typing import Any

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.definition import Definition
from etcdmesos.statemachine.hints import accepts, alternatives, parameters, resolved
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
    """The trigger for an event class, such as `task_updated` for TaskUpdated."""
    return _in_snake_case(kind.__name__)


def outcome_name(command: type[Command], how: type[Event]) -> str:
    """The trigger for a command's outcome, such as `fence_done` for Fence."""
    return event_name(command) + event_name(how).removeprefix("command")


@cache
def _in_snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()


def outcome_trigger(definition: Definition, command: Command, how: type[Event]) -> str:
    """The command's own trigger for this outcome if the chart has it, or else the shared one."""
    own = outcome_name(type(command), how)
    return own if own in definition.events else event_name(how)


def check_events(
    definition: Definition, events: Iterable[type[Event]], commands: Iterable[type[Command]]
) -> None:
    posted = {event_name(kind): kind for kind in events}
    outcomes = {outcome_name(kind, how) for kind in commands for how in OUTCOMES}
    known = {*posted, *outcomes, *map(event_name, OF_THE_LIBRARY), *definition.automatic}
    for name in definition.events:
        if name not in known:
            said = f"unknown event {name}: the controller has no class for it"
            for other in known:
                if other.replace("_", "") == name.replace("_", ""):
                    said = f"unknown event {name}: did you mean {other}?"
            raise BadChart(f"{definition.place('events', name)}: {said}")
    for name, kind in posted.items():
        if name not in definition.events:
            said = f"events is missing {name}, which is posted as {kind.__name__}"
            raise BadChart(f"{definition.place('events')}: {said}")


def bound(
    definition: Definition, functions: Mapping[str, Callable[..., Any]], kinds: Iterable[type]
) -> dict[str, Callable[[Any], Any]]:
    """Make conditions or actions callable with the context alone.

    A function with a second parameter also gets the event, unless a decorator supplies that
    argument.  Raises BadChart if the chart uses the function for an event that the parameter's
    annotation excludes.  Annotations may name `kinds`.
    """
    names = {kind.__name__: kind for kind in kinds}
    return {name: _bound(definition, name, function, names) for name, function in functions.items()}


def _bound(
    definition: Definition, name: str, function: Callable[..., Any], names: Mapping[str, type]
) -> Callable[[Any], Any]:
    parameter = _second_parameter(function)
    may_be_supplied = parameter is not None and accepts(function, 1)
    if parameter is None or (may_be_supplied and not accepts(function, 2)):
        return function
    try:
        declared = _declared_type(function, parameter, names)
    except NameError as error:
        if may_be_supplied:
            return _with_event_if_needed(function, likely=False)
        said = f"the event type of {name} cannot be resolved: {error}"
        raise BadChart(f"{definition.origin}: {said}; import it at run time") from error
    if may_be_supplied and not _includes_events(declared):
        return _with_event_if_needed(function, likely=parameter.name.endswith("event"))
    _check_uses(definition, name, declared)
    if may_be_supplied:
        return _with_event_if_needed(function, likely=True)
    return _with_event(function)


def _second_parameter(function: Callable[..., Any]) -> inspect.Parameter | None:
    """The second parameter of the undecorated function, or None if it requires only one."""
    if len(found := parameters(function)) < 2:
        return None
    second = found[1]
    required = second.default is second.empty and second.kind <= second.POSITIONAL_OR_KEYWORD
    return second if required else None


def _declared_type(
    function: Callable[..., Any], parameter: inspect.Parameter, names: Mapping[str, type]
) -> Any:
    if parameter.annotation is parameter.empty:
        return Any
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    return resolved(parameter.annotation, scope, names)


def _includes_events(declared: Any) -> bool:
    kinds = (typing.get_origin(kind) or kind for kind in alternatives(declared))
    return any(isinstance(kind, type) and issubclass(kind, Event) for kind in kinds)


def _check_uses(definition: Definition, name: str, declared: Any) -> None:
    if declared in (Event, Any, object):
        return
    accepted = sorted(set(_triggers_of(declared)))
    for one in definition.transitions:
        if name in (*one.conditions, *one.before) and one.trigger not in accepted:
            given = "every event" if one.trigger in definition.automatic else one.trigger
            takes = [trigger for trigger in accepted if trigger in definition.events] or accepted
            said = f"{name} would get {given}, but declares {' or '.join(takes)}"
            raise BadChart(f"{one.place}: {said}: correct the chart or the annotation")


def _triggers_of(declared: Any) -> Iterator[str]:
    """The triggers whose events always have the declared type."""
    for one in alternatives(declared):
        kind = typing.get_origin(one) or one
        if kind not in OUTCOMES:
            yield from map(event_name, _family(kind))
            continue
        (commands,) = typing.get_args(one) or (Command,)
        for command in alternatives(Command if commands is Any else commands):
            yield from (outcome_name(sub, kind) for sub in _family(command))


def _family(kind: type[Any]) -> Iterator[type[Any]]:
    yield kind
    for sub in kind.__subclasses__():
        yield from _family(sub)


def _with_event(function: Callable[..., Any]) -> Callable[[Any], Any]:
    @wraps(function)
    def call(context: Any) -> Any:
        return function(context, context.event)

    return call


def _with_event_if_needed(function: Callable[..., Any], *, likely: bool) -> Callable[[Any], Any]:
    """Bind a function whose decorator takes `*args`, and so may or may not need the event.

    No signature tells which.  If Python rejects the arguments of the more likely call, the
    function's body has not run, and the other call is made.
    """
    with_event = _with_event(function)
    first, second = (with_event, function) if likely else (function, with_event)
    name = getattr(getattr(function, "func", function), "__qualname__", "")  # `func` of a partial

    @wraps(function)
    def call(context: Any) -> Any:
        try:
            return first(context)
        except TypeError as error:
            if not str(error).startswith(f"{name}() "):
                raise
            return second(context)

    return call
