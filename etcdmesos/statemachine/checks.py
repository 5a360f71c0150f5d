"""The checks that `explore`, `faulty_world` and `simulate` all apply to a controller."""

from __future__ import annotations

from copy import deepcopy
from functools import lru_cache
from typing import Any

from etcdmesos.errors import StoreError
from etcdmesos.statemachine.asking import ended_by
from etcdmesos.statemachine.context import Durable, Saved, queue_of
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import Transition
from etcdmesos.statemachine.ordering import Stage
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.step import Command, CommandDone, Event, Step, TimerFired
from etcdmesos.statemachine.triggers import OUTCOMES, event_name, outcome_name, outcome_trigger

AnyController = Controller[Any, Any, Any]


class Broken(AssertionError):
    """The controller did something that must not happen."""


@lru_cache
def _record_text(model: Any, commands: tuple[type[Command], ...]) -> RecordText | None:
    """The codec for a model class, or None if its store must have a format of its own."""
    if not issubclass(model, Durable) or model.custom_format:
        return None
    try:
        return RecordText(model, commands)
    except TypeError:
        return None


def stored(controller: AnyController, model: Any, record: Any) -> Any:
    """The record as the next process would load it from a RecordFile.  Raises Broken."""
    text = _record_text(model.__class__, controller.commands)
    if text is None or not isinstance(record, Saved):
        return record
    try:
        return text.read(text.write(record))
    except StoreError as error:
        raise Broken(str(error)) from None


def pure_step(controller: AnyController, model: Any, event: Event, now: float) -> Step[Any, Any]:
    """Take a step.  Raises Broken if it changes a saved field in place, which is never saved."""
    names = model.on_record if _record_text(model.__class__, controller.commands) else ()
    before = {name: deepcopy(getattr(model, name, None)) for name in names}
    step = controller.step(model, event, now)
    for name, value in before.items():
        if [getattr(model, name)] != [value]:  # in a list, NaN equals itself
            raise Broken(f"{name} was changed in place: pass a new value to `context.update`")
    return step


def completed_by(model: Any, event: Event) -> Command | None:
    """The command whose outcome or observation `event` is."""
    asked = ended_by(getattr(model, "commands_asked", ()), event)
    return asked.command if asked else getattr(event, "command", None)


def requested_in(model: Any, command: Command) -> str:
    """The state that requested a command that is being sent.  It may have waited for its key."""
    queue = queue_of(model)
    states = (q.requested_in for q in queue if q.stage is Stage.SENT and q.command == command)
    return str(next(states, model.phase))


def check_outcome(
    controller: AnyController, model: Any, event: Event, now: float, command: Command, sent_in: str
) -> None:
    """Raises Broken if `event`, the outcome of a command from the state `sent_in`, would end a
    later state that is waiting for another command."""
    chart, state = controller.chart.definition, model.phase
    if state == sent_in or not (isinstance(event, OUTCOMES) or isinstance(command, event.ends)):
        return
    trigger, advice = event_name(type(event)), "ignore it there, or mark the entry `late: true`"
    if isinstance(event, OUTCOMES):
        own = outcome_name(type(command), type(event))
        trigger = outcome_trigger(chart, command, type(event))
        advice = advice if trigger == own else f"use its own event, {own}"
    entries = chart.transitions_of(state, trigger)
    if not entries or any(one.late for one in entries):
        return
    any_success = trigger == event_name(CommandDone) and any(one.dest for one in entries)
    if not any_success and _meaning(entries) == _meaning(chart.transitions_of(sent_in, trigger)):
        return
    wanted = controller.wanted(model, now)
    pending = (one.command for one in getattr(model, "commands_asked", ()) if one.under_way)
    waits_for_another = any(one != command for one in (*wanted, *pending))
    if command in wanted or not (any_success or waits_for_another):
        return
    after, without = (controller.step(model, one, now).model.phase for one in (event, TimerFired()))
    if after not in (state, without):
        said = f"the outcome of {command}, requested while {sent_in}, ends {state}"
        raise Broken(f"{said}: {advice} ({trigger}, {entries[0].place})")


def _meaning(entries: tuple[Transition, ...]) -> list[object]:
    return [one.dest or one.before for one in entries]
