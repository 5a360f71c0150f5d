"""The checks that `explore`, `faulty_world` and `simulate` all apply to a controller."""

from __future__ import annotations

from copy import deepcopy
from functools import lru_cache
from typing import Any

from etcdmesos.errors import StoreError
from etcdmesos.statemachine.asking import request_completed_by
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
def _record_text(model_class: Any, commands: tuple[type[Command], ...]) -> RecordText | None:
    """Return the codec for a model class, or None if its store needs a format of its own."""
    if not issubclass(model_class, Durable) or model_class.custom_format:
        return None
    try:
        return RecordText(model_class, commands)
    except TypeError:
        return None


def reloaded_record(controller: AnyController, model: Any, record: Any) -> Any:
    """Return the record as the next process would load it from a RecordFile.  Raises Broken."""
    codec = _record_text(model.__class__, controller.commands)
    if codec is None or not isinstance(record, Saved):
        return record
    try:
        return codec.read(codec.write(record))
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
    """Return the command that `event` completes, or None."""
    request = request_completed_by(getattr(model, "commands_asked", ()), event)
    return request.command if request else getattr(event, "command", None)


def requested_in(model: Any, command: Command) -> str:
    """Return the state that requested a command that is being sent.

    That is an earlier state if the command has waited for its `order_key`.
    """
    queue = queue_of(model)
    states = (q.requested_in for q in queue if q.stage is Stage.SENT and q.command == command)
    return str(next(states, model.phase))


def check_outcome(
    controller: AnyController, model: Any, event: Event, now: float, command: Command, sent_in: str
) -> None:
    """Raise Broken if the controller would mistake a late outcome for that of another command.

    `event` is the outcome of `command`, which the state `sent_in` requested.  It must not end a
    later state that is waiting for another command.  docs/library/testing.md lists the exceptions.
    """
    chart = controller.chart.definition
    state = model.phase
    if state == sent_in or not (isinstance(event, OUTCOMES) or isinstance(command, event.ends)):
        return
    trigger = event_name(type(event))
    advice = "ignore it there, or mark the entry `late: true`"
    if isinstance(event, OUTCOMES):
        own_trigger = outcome_name(type(command), type(event))
        trigger = outcome_trigger(chart, command, type(event))
        advice = advice if trigger == own_trigger else f"use its own event, {own_trigger}"
    entries = chart.transitions_of(state, trigger)
    if not entries or any(entry.late for entry in entries):
        return
    # An event that means the same in both states is no mix-up.  The exception is `command_done`
    # with a `dest`, because then the success of any command would end the state.
    changes_state = any(entry.dest for entry in entries)
    ends_on_any_success = trigger == event_name(CommandDone) and changes_state
    same_effect = _effects(entries) == _effects(chart.transitions_of(sent_in, trigger))
    if same_effect and not ends_on_any_success:
        return
    wanted = controller.wanted(model, now)
    requests = getattr(model, "commands_asked", ())
    pending = (request.command for request in requests if request.under_way)
    waits_for_another = any(other != command for other in (*wanted, *pending))
    if command in wanted or not (ends_on_any_success or waits_for_another):
        return
    # The event is not to blame if an automatic transition would leave the state anyway.
    state_with_event = controller.step(model, event, now).model.phase
    state_without_event = controller.step(model, TimerFired(), now).model.phase
    if state_with_event not in (state, state_without_event):
        message = f"the outcome of {command}, requested while {sent_in}, ends {state}"
        raise Broken(f"{message}: {advice} ({trigger}, {entries[0].place})")


def _effects(entries: tuple[Transition, ...]) -> list[object]:
    """Return what each transition does: its next state, or else its actions."""
    return [entry.dest or entry.before for entry in entries]
