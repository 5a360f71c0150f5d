"""Runs a chart on the library `transitions`.

For every state and event, a chart defines a transition, ignores the event, or declares it
impossible.  The names of conditions and actions are resolved to functions when the chart loads, and
a chart with a mistake does not load.  These functions take a *context*, and actions return a new
one.  The controller defines the context, and this module never looks inside it.

`transitions` evaluates the conditions, chooses the transition, and runs the actions.  They are
`before` callbacks, so that an error leaves the state unchanged.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from inspect import iscoroutinefunction, unwrap
from typing import Any

import transitions
from attrs import frozen

from etcdmesos.errors import IllegalEvent
from etcdmesos.statemachine.definition import Definition, NoTransition, Transition
from etcdmesos.statemachine.problems import Problem, possibly_meant, refuse

# It logs every callback at INFO.
logging.getLogger("transitions").setLevel(logging.WARNING)  # noqa: TID251

type Condition[C] = Callable[[C], bool]
type Action[C] = Callable[[C], C]


@frozen(kw_only=True)
class Fired[C]:
    """The result of one event: the new state, the new context, and the transition taken, if any."""

    state: str
    context: C
    transition: Transition | None


class Chart[C]:
    """A validated chart with its conditions and actions, ready to run.

    The current state is an argument of `fire`, so any number of threads may share one chart.
    """

    on_transition: Callable[[Transition], None] | None = None
    """The testers set this on their own copy, to measure coverage."""

    def __init__(
        self,
        definition: Definition,
        conditions: Mapping[str, Condition[C]],
        actions: Mapping[str, Action[C]],
        problems: Iterable[Problem] = (),
    ) -> None:
        """Bind the chart.  Raises BadChart if a condition or an action is unknown or never used.

        `problems` are the mistakes that the caller has found, which the same error reports.
        """
        refuse([*problems, *_name_problems(definition, conditions, actions)])
        self.definition = definition
        self.conditions = conditions
        self.actions = actions
        self._ignored = _reasons_by_state_and_event(definition.ignored)
        self._impossible = _reasons_by_state_and_event(definition.impossible)
        self._handled = {
            (state, entry.trigger) for entry in definition.transitions for state in entry.source
        }
        self._machine = self.machine(model=None)

    def machine(self, kind: Callable[..., Any] = transitions.Machine, **options: Any) -> Any:
        """Return the chart as a new `transitions.Machine`, or a subclass such as `GraphMachine`.

        `options` are passed to `kind`.  Conditions read the attribute `context` of the machine's
        model, and actions replace it.  An impossible event raises `MachineError`.
        """
        definition = self.definition
        entries = [
            {
                "trigger": entry.trigger,
                "source": list(entry.source),
                "dest": entry.dest,
                "conditions": [
                    _condition_callback(name, self.conditions[name]) for name in entry.conditions
                ],
                "before": _actions_callback(entry, [self.actions[name] for name in entry.before]),
            }
            for entry in definition.transitions
        ]
        # `transitions` raises for an event without an entry, so ignored events get an empty one.
        ignored_entries = [[event, state, None] for state, event in self._ignored]  # None: no dest
        return kind(
            states=[
                {"name": name, "final": name in definition.final} for name in definition.states
            ],
            transitions=[*entries, *ignored_entries],
            send_event=True,
            **{"initial": definition.initial, "auto_transitions": False, **options},
        )

    def fire(self, state: str, event: str, context: C) -> Fired[C]:
        """Process `event` in `state`, and return the new state and context.

        Raises IllegalEvent if the chart declares the event impossible.  Errors from a condition or
        an action propagate, and the caller then keeps its old state and context.
        """
        if (state, event) in self._ignored:
            return Fired(state=state, context=context, transition=None)
        if (state, event) in self._impossible:
            why = self._impossible[state, event]
            raise IllegalEvent(f"{event} cannot happen while {state}: {why}")
        if state not in self.definition.states:
            raise IllegalEvent(f"the chart has no state {state}")
        if event not in self.definition.events:
            raise IllegalEvent(f"the chart does not handle {event} in state {state}")
        model = _MachineModel(state, context)  # `transitions` updates this object in place
        # The controller's own triggers, automatic and reconcile, need no entry for every state.
        if (state, event) in self._handled:
            self._machine.events[event].trigger(model)
        if self.on_transition and model.last_transition:
            self.on_transition(model.last_transition)
        return Fired(state=model.state, context=model.context, transition=model.last_transition)


class _MachineModel[C]:
    """The object that `transitions` uses as its model while it processes one event."""

    def __init__(self, state: str, context: C) -> None:
        self.state = state
        self.context = context
        self.last_transition: Transition | None = None


def _condition_callback[C](name: str, condition: Condition[C]) -> Callable[[Any], bool]:
    """Wrap a condition as a callback for `transitions`."""

    def evaluate(event_data: Any) -> bool:
        # `transitions` compares the result with True, so another truthy value would not pass.
        return bool(condition(event_data.model.context))

    evaluate.__name__ = name  # for diagrams
    return evaluate


def _actions_callback[C](transition: Transition, actions: list[Action[C]]) -> Callable[[Any], None]:
    """Wrap all actions of a transition in one callback for `transitions`.

    A callback for each action would be slower, because its overhead exceeds most actions' own time.
    """

    def run_actions(event_data: Any) -> None:
        model = event_data.model
        for action in actions:
            model.context = action(model.context)
            if model.context is None:
                name = getattr(action, "__name__", action)
                raise TypeError(f"{name} returned None: an action must return the context")
        model.last_transition = transition

    run_actions.__name__ = ", ".join(transition.before)
    return run_actions


def _name_problems(
    definition: Definition, conditions: Mapping[str, Any], actions: Mapping[str, Any]
) -> Iterator[Problem]:
    """Yield a problem for each condition or action that is unknown, `async`, or never used."""
    condition_uses = [(name, t.place) for t in definition.transitions for name in t.conditions]
    action_uses = [(name, t.place) for t in definition.transitions for name in t.before]
    for kind, functions, uses in (
        ("condition", conditions, condition_uses),
        ("action", actions, action_uses),
    ):
        for name, place in uses:
            if name not in functions:
                yield place, f"unknown {kind} {name}: define it, or correct the name"
            elif iscoroutinefunction(functions[name]) or iscoroutinefunction(
                unwrap(functions[name])
            ):
                advice = "define it with `def`, and do I/O in commands"
                yield place, f"{kind} {name} is never awaited: {advice}"
        if unused := functions.keys() - possibly_meant((name for name, _ in uses), functions):
            yield definition.origin, f"{kind} {', '.join(sorted(unused))} is never used"


def _reasons_by_state_and_event(entries: Iterable[NoTransition]) -> Mapping[tuple[str, str], str]:
    """Return the `why` of these entries for each (state, event) pair that they cover."""
    return {(state, entry.trigger): entry.why for entry in entries for state in entry.source}
