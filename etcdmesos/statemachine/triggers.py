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
from etcdmesos.statemachine.hints import alternatives, parameters, resolved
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

    A function with a second parameter also gets the event.  Raises BadChart if the chart uses it
    for an event that the parameter's annotation excludes.  Annotations may name `kinds`.
    """
    names = {kind.__name__: kind for kind in kinds}
    found = dict(functions)
    for name, function in functions.items():
        try:
            declared = _declared_event(function, names)
        except NameError as error:
            said = f"the event type of {name} cannot be resolved: {error}"
            raise BadChart(f"{definition.origin}: {said}; import it at run time") from error
        if declared is not None:
            _check_uses(definition, name, declared)
            found[name] = _with_event(function)
    return found


def _declared_event(function: Callable[..., Any], names: Mapping[str, type]) -> Any:
    """The type of the function's second parameter, or None if it requires only one."""
    if len(found := parameters(function)) < 2:
        return None
    event = found[1]
    if event.default is not event.empty or event.kind > event.POSITIONAL_OR_KEYWORD:
        return None
    if event.annotation is event.empty:
        return Event
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    return resolved(event.annotation, scope, names)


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
