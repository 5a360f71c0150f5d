"""Runs one event through a chart and returns the resulting step.

First, the event's transition updates the model.  Automatic transitions then run until the state
matches the model.  Finally, that state's `reconcile` actions decide which commands to send.
"""

import math
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from copy import copy
from inspect import isasyncgenfunction, iscoroutinefunction
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, Self

from attrs import evolve

from etcdmesos.errors import IllegalEvent, InvariantBroken
from etcdmesos.statemachine.asking import find_request, request_completed_by, with_request_completed
from etcdmesos.statemachine.chart import Chart
from etcdmesos.statemachine.context import (
    Durable,
    Stateful,
    StepContext,
    queue_of,
    with_fields,
)
from etcdmesos.statemachine.definition import AUTOMATIC, RECONCILE, Definition, examine_file
from etcdmesos.statemachine.ordering import advance_queue, dispatch_in_order
from etcdmesos.statemachine.problems import Problem
from etcdmesos.statemachine.record_types import saved_types
from etcdmesos.statemachine.step import Command, Event, Exit, SaveFailed, Step, TimerFired
from etcdmesos.statemachine.triggers import (
    OUTCOMES,
    bind_functions,
    event_name,
    event_problems,
    known_triggers,
    outcome_trigger,
)

if TYPE_CHECKING:
    from os import PathLike

MOST_AUTOMATIC = 4
"""The most automatic transitions that one event may cause.  More would be a loop in the chart."""

SAVE_RETRY_SECONDS = 1.0
"""Seconds before a failed save is retried."""

OPTIONAL_EVENTS = (*OUTCOMES, TimerFired, SaveFailed)
"""The built-in events that a chart does not have to list."""


type Invariant[M, R] = Callable[[M, Step[M, R]], object]
"""Takes the previous model and a step.  To reject the step, it raises InvariantBroken, returns
False, or returns or yields a message."""


class Controller[C: StepContext[Any], M, R]:
    """Binds a chart to its functions and provides the step function.  It is stateless."""

    context: Callable[..., C] = StepContext  # type: ignore[assignment]
    """Creates the context of a step: StepContext, or your own subclass."""
    _is_variant = False

    def __init__(
        self,
        definition: Definition | str | PathLike[str],
        conditions: Mapping[str, Callable[..., bool]] | None = None,
        actions: Mapping[str, Callable[..., C]] | None = None,
        invariants: Iterable[Invariant[M, R]] = (),
        events: Iterable[type[Event]] | None = None,
        commands: Iterable[type[Command]] = (),
        functions: Mapping[str, Any] | None = None,
        model: type[M] | None = None,
    ) -> None:
        """Check the chart, and bind it to its conditions and actions.

        `definition` is the path of the chart's file, or the result of `parse`.  Raises BadChart
        with all mistakes of the chart, and TypeError if `model` cannot be saved.

        Conditions and actions are looked up in `functions`, such as `globals()`.  You can instead
        pass two separate tables, and the chart must then use every entry.

        `events` are the classes that adapters post, and `commands` are the classes that actions
        request.  Both default to the classes in `functions`.  If event classes are known, the chart
        must name each of them.  Its other events must be built in, like TimerFired or CommandDone.

        Pass the model's class as `model` to check now that RecordText can store it.
        """
        problems: list[Problem] = []
        if not isinstance(definition, Definition):
            definition, problems = examine_file(definition)
        # `functions` is a shorthand, from which the separate tables and class lists are derived.
        if functions is not None:
            if events is None:
                events = _event_classes(definition, functions)
            commands = commands or _user_subclasses(Command, functions)
            condition_names = (name for t in definition.transitions for name in t.conditions)
            action_names = (name for t in definition.transitions for name in t.before)
            conditions = _pick_functions(condition_names, functions)
            actions = _pick_functions(action_names, functions)
        self.commands = tuple(commands)
        self.events = tuple(events or ())
        unknown_events: set[str] = set()
        if events is not None:  # the event classes were passed, or found in `functions`
            known = known_triggers(self.events, self.commands)
            unknown_events = definition.events.keys() - known
            problems += event_problems(definition, self.events, known)
        self._bind(definition, conditions or {}, actions or {}, problems, unknown_events)
        if model and issubclass(model, Durable) and not model.custom_format:
            saved_types(model, self.commands)  # raises TypeError if a field cannot be stored
        self._invariants = tuple(invariants)
        if any(iscoroutinefunction(f) or isasyncgenfunction(f) for f in self._invariants):
            raise TypeError("an invariant is never awaited: define it with `def`, not `async def`")

    def _bind(
        self,
        definition: Definition,
        conditions: Mapping[str, Any],
        actions: Mapping[str, Any],
        problems: Iterable[Problem] = (),
        unknown_events: Container[str] = (),
    ) -> None:
        """Build `chart` from the definition and the tables of conditions and actions.

        Raises BadChart with these `problems` and any further ones.
        """
        self._tables = (conditions, actions)
        classes = (*self.events, *self.commands)
        # An event without a class fits no annotation, so leave it out of that check.
        events = {name: "" for name in definition.events if name not in unknown_events}
        checked = evolve(definition, events=events)
        found = list(problems)
        conditions = bind_functions(checked, conditions, classes, found)
        actions = bind_functions(checked, actions, classes, found)
        self.chart: Chart[C] = Chart(definition, conditions, actions, found)

    def step(self, model: M, event: Event, now: float) -> Step[M, R]:
        """Process `event` at time `now`, in seconds on a clock that never goes backwards.

        Raises IllegalEvent if the chart declares the event impossible in this state, and
        InvariantBroken if the step would violate an invariant.  In both cases `model` stays valid.
        """
        step = self._build_step(model, react(self.chart, self._create_context(model, event, now)))
        _check_invariants(self._invariants, model, step)
        return step

    def variant(self, definition: Definition | None = None, /, **functions: Any) -> Self:
        """Return a copy with another chart, or with some of its functions replaced.

        Use it to inject a bug and check that the tests detect it.
        """
        variant = copy(self)
        chart = self.chart
        if unknown := functions.keys() - chart.conditions.keys() - chart.actions.keys():
            raise TypeError(f"the chart has no {', '.join(sorted(unknown))}")
        conditions, actions = (
            {name: functions.get(name, function) for name, function in table.items()}
            for table in self._tables
        )
        variant._bind(definition or chart.definition, conditions, actions)
        variant._is_variant = True
        return variant

    def without_invariants(self) -> Self:
        """Return a copy that checks no invariants, to show that other tests detect a bug, too."""
        unchecked = copy(self)
        unchecked._invariants = ()
        return unchecked

    def wanted(self, model: M, now: float) -> tuple[Command, ...]:
        """Return the commands that the model's state requests, even those already in progress."""
        if isinstance(model, Stateful):
            # Forget earlier requests, because `ask` would skip those in progress or not yet due.
            model = with_fields(model, {"commands_asked": (), "command_queue": ()})
        return _fire(self.chart, RECONCILE, self._create_context(model, TimerFired(), now)).commands

    def _create_context(self, model: M, event: Event, now: float) -> C:
        """Create the context for one step."""
        return self.context(model=model, event=event, now=now)

    def _build_step(self, before: M, context: C) -> Step[M, R]:
        """Build the step, which saves the model's `record` if it has changed.

        A failed save is retried before the next command, or after a delay if there is none.
        """
        record = getattr(context.model, "record", None)
        to_save = None if record == getattr(before, "record", None) else record
        if to_save is None and isinstance(context.event, SaveFailed):
            context = context.update(save_at=context.now + SAVE_RETRY_SECONDS)
        retry_save_at = getattr(context.model, "save_at", None)  # None unless the last save failed
        if retry_save_at is not None:
            sends_commands = any(not isinstance(command, Exit) for command in context.commands)
            must_save_now = to_save is not None or sends_commands or context.now >= retry_save_at
            if must_save_now:
                to_save = record
                context = context.update(save_at=None)
            else:
                context = context.wake_by(retry_save_at)
        return Step(
            model=context.model, save=to_save, commands=context.commands, wake_at=context.wake_at
        )


def _check_invariants[M, R](
    invariants: Iterable[Invariant[M, R]], before: M, step: Step[M, R]
) -> None:
    """Raise InvariantBroken if an invariant returns False, or returns or yields a message."""
    for invariant in invariants:
        result = invariant(before, step)
        if result is None:
            continue
        if isinstance(result, Iterator | list):
            # Report the first violation.  None, True and "" mean that a check has passed.
            violations = (str(item) for item in result if item not in (None, True, ""))
            result = next(violations, None)
        has_message = isinstance(result, str | Exception) and bool(result)
        if result is False or has_message:
            name = getattr(invariant, "__name__", invariant)
            raise InvariantBroken(f"{name}: {result or 'the invariant returned False'}")


def tolerant_if_variant[C: StepContext[Any], M, R](
    controller: Controller[C, M, R], note: Callable[[Exception], None]
) -> Controller[C, M, R]:
    """Return a copy of `controller` that passes invariant violations to `note` instead of raising.

    This applies only to a controller from `Controller.variant`, into which a test has deliberately
    put a bug.  Any other controller is returned unchanged.
    """
    if not controller._is_variant:
        return controller

    def check(before: M, step: Step[M, R]) -> None:
        try:
            _check_invariants(controller._invariants, before, step)
        except Exception as error:
            note(error)

    tolerant = copy(controller)
    tolerant._invariants = (check,)
    return tolerant


def functions_defined_in(*modules: ModuleType) -> dict[str, Any]:
    """Return the functions of these modules by name, for a controller that spans several files.

    A name that two modules define is omitted, so that a chart cannot refer to the wrong function.
    """
    functions: dict[str, Any] = {}
    duplicates = set()
    for module in modules:
        for name, value in vars(module).items():
            if isinstance(value, FunctionType) and value.__module__ == module.__name__:
                if name in functions:
                    duplicates.add(name)
                functions[name] = value
    return {name: value for name, value in functions.items() if name not in duplicates}


def _pick_functions(names: Iterable[str], functions: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the entries of `functions` that have one of these names."""
    return {name: functions[name] for name in names if name in functions}


def _event_classes(definition: Definition, namespace: Mapping[str, Any]) -> list[type[Event]]:
    """Return the program's own event classes in `namespace`.

    A base class of other events counts as an event only if the chart lists it.
    """
    return [
        cls
        for cls in _user_subclasses(Event, namespace)
        if not cls.__subclasses__() or event_name(cls) in definition.events
    ]


def _user_subclasses[K](base: type[K], namespace: Mapping[str, Any]) -> tuple[type[K], ...]:
    """Return the subclasses of `base` in `namespace`, except the library's built-in ones."""
    subclasses = (
        value for value in namespace.values() if isinstance(value, type) and issubclass(value, base)
    )
    return tuple(cls for cls in subclasses if cls.__module__ != base.__module__)


def react[C: StepContext[Any]](chart: Chart[C], context: C) -> C:
    """Apply the context's event, then the automatic transitions, then the `reconcile` actions.

    Commands with the same `order_key` run one at a time, from a queue in the model.  Finished ones
    leave the queue first.  At the end, new ones join it, and those whose turn has come are sent.

    Raises IllegalEvent if the chart declares the event impossible in the model's state, and
    InvariantBroken if the automatic transitions keep changing the state.
    """
    if queue := queue_of(context.model):
        context = context.update(command_queue=advance_queue(queue, context.event, context.now))
    context = _apply_event(chart, context)
    for _ in range(MOST_AUTOMATIC + 1):
        state = context.model.phase
        context = _fire(chart, AUTOMATIC, context)
        if context.model.phase == state:
            # The state has settled.  `reconcile` actions collect the commands that must wait for
            # their turn in `deferred`.  Transitions do not, so for them it is None.
            context = _fire(chart, RECONCILE, with_fields(context, {"deferred": ()}))
            if context.recheck:  # an action has called `check_again`
                context = _fire(chart, AUTOMATIC, with_fields(context, {"deferred": None}))
            return _apply_ordering(context)
    raise InvariantBroken(f"the state does not settle: {context.model.phase} keeps changing")


def _apply_ordering[C: StepContext[Any]](context: C) -> C:
    """Send only one command at a time for each `order_key`, and queue the others."""
    queue = queue_of(context.model)
    if not queue and all(item.order_key is None for item in context.commands):
        return context
    queue, commands = dispatch_in_order(queue, context.commands, context.model.phase)
    context = with_fields(context.update(command_queue=queue), {"commands": commands})
    # A command whose outcome was lost releases its key at the time `until`.  No event announces
    # that, so set the timer.  For all other commands, `until` is infinite.
    next_release_at = min(entry.until for entry in queue)
    return context if next_release_at == math.inf else context.wake_by(next_release_at)


def _apply_event[C: StepContext[Any]](chart: Chart[C], context: C) -> C:
    """Mark the command that the event completes, if any, and fire the event's transition.

    For example, the success of a command Fence fires `fence_done` if the chart has that trigger,
    and otherwise `command_done`.  A built-in event that the chart does not list fires nothing.
    """
    event = context.event
    trigger = event_name(type(event))
    if isinstance(event, type):
        raise TypeError(f"expected an event, not its class: write {event.__name__}()")
    chart_events = chart.definition.events
    requests = getattr(context.model, "commands_asked", ())
    completed = request_completed_by(requests, event)
    if completed is not None:
        remaining = with_request_completed(requests, completed, event, context.now)
        context = context.update(commands_asked=remaining)
        # `update` changes the model.  `ended` is on the context, for this step's actions to read.
        context = with_fields(context, {"ended": completed.command})
    if isinstance(event, OUTCOMES):  # CommandDone, CommandFailed or CommandUnknown
        if isinstance(event.command, Exit):
            # An Exit fails only if the record could not be saved first.  Exit anyway, because that
            # is no worse than a crash.
            return context.emit(event.command)
        if completed is not None:
            # Prefer the command's own trigger to the generic one.
            trigger = outcome_trigger(chart.definition, event.command, type(event))
        elif find_request(requests, event.command) is None and trigger not in chart_events:
            # The command did not come from `ask`, and the chart does not handle its outcome.
            # Nothing would notice if it failed, so report the mistake.
            message = (
                f"{event.command} is not in progress: use `ask`, or add its outcome to the chart"
            )
            raise IllegalEvent(f"{trigger}: {message}")
    if trigger not in chart_events and isinstance(event, OPTIONAL_EVENTS):
        return context
    return _fire(chart, trigger, context)


def _fire[C: StepContext[Any]](chart: Chart[C], trigger: str, context: C) -> C:
    """Fire `trigger` in the model's state, and return the context in the resulting state."""
    state = context.model.phase
    fired = chart.fire(state, trigger, context)
    return fired.context if fired.state == state else fired.context.enter(fired.state)
