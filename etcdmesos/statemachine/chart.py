"""Charts that run, on the library `transitions`.

A chart says, for every state and every event, what may happen: a transition (conditions, actions,
perhaps another state), nothing, with the reason, or an error.  Names of conditions and actions
resolve to Python callables when the chart loads, and a chart with a mistake does not load.  What
they mean is not known here: they take and return a *context*, whatever the controller using the
chart makes of it.

`transitions` is held to what is safe in it: actions run as `before` callbacks, so that an error
leaves the state as it was; nothing is queued, nothing is created by itself, nothing is resolved
from a string at run time.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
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
        self._choices = {
            (state, event): tuple(
                (tuple(conditions[name] for name in transition.conditions), transition)
                for transition in definition.transitions_of(state, event)
            )
            for state in definition.states
            for event in definition.events
        }
        self._machine = transitions.Machine(
            model=None,
            states=list(definition.states),
            initial=definition.initial,
            auto_transitions=False,
            send_event=True,
            queued=False,
            ignore_invalid_triggers=False,
        )
        for transition in definition.transitions:
            self._machine.add_transition(
                trigger=transition.trigger,
                source=list(transition.source),
                dest=transition.dest,
                conditions=_is_chosen(transition),
                before=_acts([actions[name] for name in transition.before]),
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
        if (state, event) not in self._choices:
            raise IllegalEvent(f"the chart does not handle {event} in state {state}")
        transition = _first_due(self._choices[state, event], context)
        if transition is None:
            return Fired(state=state, context=context, transition=None)
        cursor = _Cursor(state, context, transition)
        self._machine.events[event].trigger(cursor)
        return Fired(state=cursor.state, context=cursor.context, transition=transition)


class _Cursor(Generic[C]):
    """The scratch object `transitions` moves: the state and the context of the event under way."""

    def __init__(self, state: str, context: C, transition: Transition) -> None:
        self.state = state
        self.context = context
        self.transition = transition
        """The one being made."""


def _first_due(
    choices: Iterable[tuple[tuple[Condition[C], ...], Transition]], context: C
) -> Transition | None:
    """The first transition whose conditions hold.

    Chosen here and not by `transitions`, which takes longer to call back than most conditions take;
    it would ask them a second time.
    """
    for conditions, transition in choices:
        for condition in conditions:
            if not condition(context):
                break
        else:
            return transition
    return None


def _is_chosen(transition: Transition) -> Callable[[transitions.EventData], bool]:
    return lambda data: _cursor(data).transition is transition


def _acts(actions: list[Action[C]]) -> Callable[[transitions.EventData], None]:
    """One callback for all actions of a transition: each call costs more than most actions."""

    def act(data: transitions.EventData) -> None:
        cursor = _cursor(data)
        for action in actions:
            cursor.context = action(cursor.context)
            if cursor.context is None:
                name = getattr(action, "__name__", action)
                raise TypeError(f"{name} returned None: an action must return the context")

    return act


def _cursor(data: transitions.EventData) -> _Cursor[Any]:
    assert isinstance(data.model, _Cursor)
    return data.model


def _check_names(
    definition: Definition, conditions: Mapping[str, object], actions: Mapping[str, object]
) -> None:
    for kind, known, used in (
        ("condition", conditions, [(c, t) for t in definition.transitions for c in t.conditions]),
        ("action", actions, [(a, t) for t in definition.transitions for a in t.before]),
    ):
        for name, transition in used:
            if name not in known:
                raise BadChart(f"{transition.place}: unknown {kind} {name}")
        if unused := sorted(set(known) - {name for name, _ in used}):
            raise BadChart(f"{definition.origin}: {kind} {', '.join(unused)} is never used")


def _cells(entries: Iterable[NoTransition]) -> Mapping[tuple[str, str], str]:
    return {(state, entry.trigger): entry.why for entry in entries for state in entry.source}
