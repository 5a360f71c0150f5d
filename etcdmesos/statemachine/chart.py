"""Charts that run, on the library `transitions`.

A chart says, for every state and every event, what may happen: a transition (conditions, actions,
perhaps another state), nothing, with the reason, or an error.  Names of conditions and actions
resolve to Python callables when the chart loads, and a chart with a mistake does not load.  What
they mean is not known here: they take and return a *context*, whatever the controller using the
chart makes of it.

`transitions` evaluates the conditions, chooses the transition, and runs the actions.  They are
`before` callbacks, so that an error leaves the state unchanged.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from inspect import iscoroutinefunction, unwrap
from typing import Any, Generic, TypeVar

import transitions
from attrs import frozen

from etcdmesos.errors import BadChart, IllegalEvent
from etcdmesos.statemachine.definition import Definition, NoTransition, Transition

logging.getLogger("transitions").setLevel(logging.WARNING)  # it logs every callback at INFO

C = TypeVar("C")
Condition = Callable[[C], bool]
Action = Callable[[C], C]


@frozen(kw_only=True)
class Fired(Generic[C]):
    """The outcome of one event: the state after it, the context, and the transition made, if
    any."""

    state: str
    context: C
    transition: Transition | None


class Chart(Generic[C]):
    """A validated chart with its conditions and actions, ready to run.

    Holds no state of its own: the state is an argument, and any number of threads may use it.
    """

    on_transition: Callable[[Transition], None] | None = None
    """The testers set this on their own copy, to measure coverage."""

    def __init__(
        self,
        definition: Definition,
        conditions: Mapping[str, Condition[C]],
        actions: Mapping[str, Action[C]],
    ) -> None:
        """Raises BadChart when a name does not resolve, or a condition or an action is never
        used."""
        _check_names(definition, conditions, actions)
        self.definition = definition
        self.conditions = conditions
        self.actions = actions
        self._ignored = _cells(definition.ignored)
        self._impossible = _cells(definition.impossible)
        self._handled = {(s, t.trigger) for t in definition.transitions for s in t.source}
        self._machine = self.machine(model=None)

    def machine(self, kind: Callable[..., Any] = transitions.Machine, **options: Any) -> Any:
        """Return the chart as a new `transitions.Machine`, or a subclass such as `GraphMachine`.

        `options` are passed to `kind`.  Conditions read the attribute `context` of the machine's
        model, and actions replace it.  An impossible event raises `MachineError`.
        """
        definition = self.definition
        entries = [
            {
                "trigger": one.trigger,
                "source": list(one.source),
                "dest": one.dest,
                "conditions": [_asks(name, self.conditions[name]) for name in one.conditions],
                "before": _acts(one, [self.actions[name] for name in one.before]),
            }
            for one in definition.transitions
        ]
        return kind(
            states=[{"name": one, "final": one in definition.final} for one in definition.states],
            transitions=[*entries, *([event, state, None] for state, event in self._ignored)],
            send_event=True,
            **{"initial": definition.initial, "auto_transitions": False, **options},
        )

    def fire(self, state: str, event: str, context: C) -> Fired[C]:
        """Let `event` happen in `state`.

        Raises IllegalEvent when the chart calls that impossible, and whatever a condition or an
        action raises; the caller keeps its old state and context then.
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
        cursor = _Cursor(state, context)
        if (state, event) in self._handled:
            self._machine.events[event].trigger(cursor)
        if self.on_transition and cursor.last_transition:
            self.on_transition(cursor.last_transition)
        return Fired(state=cursor.state, context=cursor.context, transition=cursor.last_transition)


class _Cursor(Generic[C]):
    """The model of the machine during one event."""

    def __init__(self, state: str, context: C) -> None:
        self.state = state
        self.context = context
        self.last_transition: Transition | None = None


def _asks(name: str, condition: Condition[C]) -> Callable[[Any], bool]:
    def ask(data: Any) -> bool:
        return bool(condition(data.model.context))  # `transitions` compares the result with True

    ask.__name__ = name  # for diagrams
    return ask


def _acts(transition: Transition, actions: list[Action[C]]) -> Callable[[Any], None]:
    """One callback for all actions of a transition: each call costs more than most actions."""

    def act(data: Any) -> None:
        model = data.model
        for action in actions:
            model.context = action(model.context)
            if model.context is None:
                name = getattr(action, "__name__", action)
                raise TypeError(f"{name} returned None: an action must return the context")
        model.last_transition = transition

    act.__name__ = ", ".join(transition.before)
    return act


def _check_names(
    definition: Definition, conditions: Mapping[str, Any], actions: Mapping[str, Any]
) -> None:
    for kind, known, used in (
        ("condition", conditions, [(c, t) for t in definition.transitions for c in t.conditions]),
        ("action", actions, [(a, t) for t in definition.transitions for a in t.before]),
    ):
        for name, transition in used:
            if name not in known:
                raise BadChart(f"{transition.place}: unknown {kind} {name}")
            if iscoroutinefunction(known[name]) or iscoroutinefunction(unwrap(known[name])):
                said = (
                    f"{kind} {name} is never awaited: define it with `def`, and do I/O in commands"
                )
                raise BadChart(f"{transition.place}: {said}")
        if unused := sorted(set(known) - {name for name, _ in used}):
            raise BadChart(f"{definition.origin}: {kind} {', '.join(unused)} is never used")


def _cells(entries: Iterable[NoTransition]) -> Mapping[tuple[str, str], str]:
    return {(state, entry.trigger): entry.why for entry in entries for state in entry.source}
