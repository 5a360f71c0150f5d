"""The checks that `explore`, `faulty_world` and `simulate` all apply to a controller."""

from copy import deepcopy
from functools import lru_cache
from typing import Any

from etcdmesos.errors import StoreError
from etcdmesos.statemachine.asking import request_completed_by
from etcdmesos.statemachine.context import Durable, Saved, queue_of
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import Definition, Transition
from etcdmesos.statemachine.ordering import Stage
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.step import Command, CommandDone, Event, Step, TimerFired
from etcdmesos.statemachine.triggers import OUTCOMES, event_name, outcome_name, outcome_trigger

AnyController = Controller[Any, Any, Any]


class Broken(AssertionError):
    """The controller did something that must not happen."""


@lru_cache
def _record_codec(model_class: Any, commands: tuple[type[Command], ...]) -> RecordText | None:
    """Return the JSON codec for a model class, or None if it is not saved in that format."""
    if not issubclass(model_class, Durable) or model_class.custom_format:
        return None
    try:
        return RecordText(model_class, commands)
    except TypeError:  # a saved field has a type that RecordText does not support
        return None


def _codec_of(controller: AnyController, model: Any) -> RecordText | None:
    commands: Any = controller.commands  # mypy takes classes for unhashable
    return _record_codec(model.__class__, commands)


def reloaded_record(controller: AnyController, model: Any, record: Any) -> Any:
    """Return the record as the next process would load it from a RecordFile.  Raises Broken."""
    codec = _codec_of(controller, model)
    if codec is None or not isinstance(record, Saved):
        return record
    try:
        return codec.read(codec.write(record))
    except StoreError as error:
        raise Broken(str(error)) from None


def pure_step(controller: AnyController, model: Any, event: Event, now: float) -> Step[Any, Any]:
    """Take a step, and raise Broken if it changes a saved field of `model` in place.

    The controller saves only if the new record differs from the old one.  A change in place shows
    in both, so it would never be saved.
    """
    # `on_record` names the saved fields.  Only models saved in the default JSON format are checked.
    uses_record_text = _codec_of(controller, model) is not None
    saved_names = model.on_record if uses_record_text else ()
    before = {name: deepcopy(getattr(model, name, None)) for name in saved_names}
    step = controller.step(model, event, now)
    for name, value in before.items():
        if [getattr(model, name)] != [value]:  # in a list, NaN equals itself
            raise Broken(f"{name} was changed in place: pass a new value to `context.update`")
    return step


def completed_by(model: Any, event: Event) -> Command | None:
    """Return the command that `event` completes, or None."""
    request = request_completed_by(getattr(model, "commands_asked", ()), event)
    if request is not None:
        return request.command
    # The model does not track commands that are sent with `emit`, but an outcome names its command.
    return getattr(event, "command", None)


def requested_in(model: Any, command: Command) -> str:
    """Return the chart state that requested `command`, which is being sent now.

    That is the current state, unless the command was queued behind one with the same `order_key`.
    """
    for entry in queue_of(model):
        if entry.stage is Stage.SENT and entry.command == command:
            return str(entry.requested_in)
    return str(model.phase)


def check_outcome(
    controller: AnyController, model: Any, event: Event, now: float, command: Command, sent_in: str
) -> None:
    """Raise Broken if the controller would mistake a late outcome for that of another command.

    `event` is the outcome of `command`, which the state `sent_in` requested.  It must not end a
    later state that is waiting for another command.  For example, the late success of a health
    check must not end a state that waits for a server to be fenced.
    """
    chart = controller.chart.definition
    state = model.phase
    if state == sent_in:
        return  # the outcome is not late
    # Besides the generic outcomes, an event completes the command classes named in its `ends`.
    completes_command = isinstance(event, OUTCOMES) or isinstance(command, event.ends)
    if not completes_command:
        return

    trigger = _trigger_of_outcome(chart, command, event)
    transitions = chart.transitions_of(state, trigger)
    if not transitions:
        return  # the event cannot end this state
    if any(transition.late for transition in transitions):
        return  # the chart says that a late outcome is meant to end this state

    # A state that the generic `command_done` ends cannot tell whose success it sees.  It is suspect
    # even if the earlier state reacts in the same way, or if no other command is awaited.
    changes_state = any(transition.dest for transition in transitions)
    ends_on_any_success = trigger == event_name(CommandDone) and changes_state
    same_effect = _effects(transitions) == _effects(chart.transitions_of(sent_in, trigger))
    if same_effect and not ends_on_any_success:
        return  # it does not matter which of the two states gets the event

    wanted_now = controller.wanted(model, now)
    if command in wanted_now:
        return  # the current state is waiting for the same command
    awaited = (*wanted_now, *_commands_in_progress(model))
    can_be_mistaken = any(other != command for other in awaited) or ends_on_any_success
    if can_be_mistaken and _causes_state_change(controller, model, event, now):
        message = f"the outcome of {command}, requested while {sent_in}, ends {state}"
        advice = _late_outcome_advice(command, event, trigger)
        raise Broken(f"{message}: {advice} ({trigger}, {transitions[0].place})")


def _commands_in_progress(model: Any) -> list[Command]:
    """Return the commands that the model has requested, and whose outcomes it has not seen."""
    requests = getattr(model, "commands_asked", ())
    return [request.command for request in requests if request.under_way]


def _trigger_of_outcome(chart: Definition, command: Command, event: Event) -> str:
    """Return the trigger that `event`, which completes `command`, fires in the chart."""
    if isinstance(event, OUTCOMES):
        return outcome_trigger(chart, command, type(event))
    return event_name(type(event))


def _causes_state_change(controller: AnyController, model: Any, event: Event, now: float) -> bool:
    """Return whether `event` moves the model to a state that it would not have entered anyway.

    An automatic transition may leave the state after any event, so compare with a timer event.
    """
    state_with_event = controller.step(model, event, now).model.phase
    state_without_event = controller.step(model, TimerFired(), now).model.phase
    return state_with_event not in (model.phase, state_without_event)


def _late_outcome_advice(command: Command, event: Event, trigger: str) -> str:
    """Return advice on fixing a chart in which a command's outcome ends the wrong state.

    The outcome, `event`, is late: it fired `trigger` in a state after the one that sent `command`.
    The advice follows a message that names this later state, which is what "there" refers to.
    """
    if isinstance(event, OUTCOMES):
        own_trigger = outcome_name(type(command), type(event))
        if trigger != own_trigger:  # the chart uses a shared trigger, such as `command_done`
            return f"use its own event, {own_trigger}"
    return "ignore it there, or mark the entry `late: true`"


def _effects(entries: tuple[Transition, ...]) -> list[object]:
    """Return what each transition does: its next state, or else its actions."""
    return [entry.dest or entry.before for entry in entries]
