"""A chart as it is written: read from YAML, and refused with the place of its first mistake.

Transitions are written in the words of the library that runs them: trigger, source, dest,
conditions, before.  What names of conditions and actions mean is not known here; `chart.py`
resolves and runs them.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Container, Iterable, Mapping
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.strict_yaml import Located, load

ANY = "*"
ELSEWHERE = "elsewhere"
"""Of what is ignored or impossible: every state that the chart does not name for this event."""

# With a space, as no event of a chart can have one: each is named like its class.
AUTOMATIC = "automatic transition"
"""Fired by the controller after every event: the trigger of what a chart lists as `automatic`."""
RECONCILE = "what is reconciled"
"""Fired by the controller once the state is settled: the trigger of what is under `reconcile`."""
FIRED_BY_THE_CONTROLLER = {
    AUTOMATIC: "After every event, until no transition applies.",
    RECONCILE: "Once the state is settled.",
}

OLD_KEYS = {
    "phases": "states",
    "rows": "transitions",
    "promises": "invariants",
    "event": "trigger",
    "in": "source",
    "to": "dest",
    "if": "conditions",
    "do": "before",
}
"""Keys of charts written for the first release, which go on loading."""
OLD_TRIGGERS = {"reviewed": AUTOMATIC, "planned": RECONCILE}
"""Those charts list them under `reviews`, and name them like events."""


@frozen(kw_only=True)
class Transition:
    """What happens in each state of `source` on `trigger`, if every condition holds."""

    trigger: str
    source: tuple[str, ...]
    dest: str | None
    """The next state; None stays."""
    conditions: tuple[str, ...]
    before: tuple[str, ...]
    """The actions, which come before the change of state."""
    why: str
    late: bool = False
    """The outcome of an earlier state's command is meant to end this state.  Only tests use it."""
    place: str = field(default="", eq=False, repr=False)
    """File and line, for complaints; so below."""


@frozen(kw_only=True)
class NoTransition:
    """A (state, trigger) without transitions: it is ignored, or an error."""

    trigger: str
    source: tuple[str, ...]
    why: str
    place: str = field(default="", eq=False, repr=False)


@frozen(kw_only=True)
class Definition:
    """A chart as written, before any name in it is resolved."""

    name: str
    about: str
    initial: str
    """The state a new model starts in."""
    invariants: tuple[str, ...]
    states: Mapping[str, str]
    """State to what it means, in the order written."""
    final: frozenset[str]
    events: Mapping[str, str]
    """Trigger to what it means."""
    automatic: frozenset[str]
    """Triggers fired by the controller itself, for which "no condition holds" means: stay."""
    transitions: tuple[Transition, ...]
    ignored: tuple[NoTransition, ...]
    impossible: tuple[NoTransition, ...]
    origin: str = field(default="", eq=False, repr=False)
    """The file."""
    places: Mapping[tuple[str, str], str] = field(factory=dict, eq=False, repr=False)
    """File and line of each state and event, and of each section."""

    def place(self, section: str, name: str = "") -> str:
        """Where a section is written, or a name in it."""
        return self.places.get((section, name), self.origin)

    def transitions_of(self, state: str, trigger: str) -> tuple[Transition, ...]:
        """What may happen then, in the order in which it is tried."""
        return tuple(t for t in self.transitions if t.trigger == trigger and state in t.source)


def read(name: str) -> Definition:
    """The definition of the chart shipped as `statecharts/<name>.yaml`.  Raises BadChart."""
    content = pkgutil.get_data("etcdmesos.statecharts", f"{name}.yaml") or b""
    return parse(content.decode(), f"statecharts/{name}.yaml")


def parse(text: str, origin: str) -> Definition:
    """The definition written in `text`; `origin` names it in errors.  Raises BadChart."""
    reader = _Reader(origin)
    top = reader.keys(
        load(text, origin),
        "the chart",
        required={"name", "about", "initial", "states", "events", "transitions"},
        optional={"automatic", "reconcile", "reviews"}
        | {"invariants", "final", "ignored", "impossible"},
    )
    states = reader.under(top, "states").texts(top["states"], "states")
    events = reader.under(top, "events").texts(top["events"], "events")
    old = reader.texts(top.get("reviews") or {}, "reviews")
    automatic = {OLD_TRIGGERS.get(k, k): v for k, v in old.items()} or FIRED_BY_THE_CONTROLLER
    reader = evolve(reader, other_triggers=OLD_TRIGGERS if old else {})
    transitions = (
        *reader.transitions(top["transitions"], "transitions", states),
        *reader.transitions(top.get("automatic"), "automatic", states, AUTOMATIC),
        *reader.reconciled(top.get("reconcile"), "reconcile", states),
    )
    ignored = reader.without(top.get("ignored"), "ignored", states)
    impossible = reader.without(top.get("impossible"), "impossible", states)
    entries: tuple[Transition | NoTransition, ...] = (*transitions, *ignored, *impossible)
    named = {(state, entry.trigger) for entry in entries for state in entry.source}
    definition = Definition(
        name=str(top["name"]),
        about=str(top["about"]).strip(),
        initial=str(top["initial"]),
        invariants=reader.under(top, "invariants").names(top.get("invariants"), "invariants"),
        states=states,
        final=frozenset(reader.under(top, "final").names(top.get("final"), "final")),
        events={**events, **automatic},
        automatic=frozenset(automatic),
        transitions=transitions,
        ignored=tuple(_with_others(entry, states, named) for entry in ignored),
        impossible=tuple(_with_others(entry, states, named) for entry in impossible),
        origin=origin,
        places={
            **{(key, ""): reader.under(top, key).origin for key in top},
            **{("states", name): reader.under(top["states"], name).origin for name in states},
            **{("events", name): reader.under(top["events"], name).origin for name in events},
        },
    )
    _check(definition)
    return definition


def _with_others(
    entry: NoTransition, states: Iterable[str], named: Container[tuple[str, str]]
) -> NoTransition:
    """`entry` with the states that it means by `elsewhere`."""
    if entry.source != (ELSEWHERE,):
        return entry
    others = tuple(state for state in states if (state, entry.trigger) not in named)
    if not others:
        raise BadChart(f"{entry.place}: {entry.trigger} already has an entry for every state")
    return evolve(entry, source=others)


@frozen
class _Reader:
    """Reads the parts of a chart, naming the place in every complaint."""

    file: str
    line: int = 0
    """0 if it is not known: JSON has none."""
    other_triggers: Mapping[str, str] = field(factory=dict)
    """What the chart calls otherwise than it is called here."""

    @property
    def origin(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    def under(self, data: Any, key: str) -> _Reader:
        """For what stands under a key."""
        return evolve(self, line=getattr(data, "lines", {}).get(key, self.line))

    def keys(
        self, data: Any, place: str, required: set[str], optional: set[str]
    ) -> Mapping[str, Any]:
        if not isinstance(data, dict):
            raise BadChart(f"{self.origin}: {place} is not a mapping")
        keys: dict[str, Any] = {OLD_KEYS.get(str(k), str(k)): v for k, v in data.items()}
        if len(keys) < len(data):
            raise BadChart(f"{self.origin}: {place} uses both the old and the new name of a key")
        if missing := sorted(required - set(keys)):
            raise BadChart(f"{self.origin}: {place} lacks {', '.join(missing)}")
        if unknown := sorted(set(keys) - required - optional):
            raise BadChart(f"{self.origin}: {place} has unknown keys {', '.join(unknown)}")
        lines = getattr(data, "lines", {})
        return Located(keys, lines={OLD_KEYS.get(k, k): line for k, line in lines.items()})

    def entries(self, data: Any, place: str) -> Iterable[tuple[_Reader, str, Any]]:
        """Each with its place, and a reader for it."""
        if data is not None and not isinstance(data, list):
            raise BadChart(f"{self.origin}: {place} is not a list")
        return [
            (evolve(self, line=getattr(entry, "line", self.line)), f"{place} entry {n}", entry)
            for n, entry in enumerate(data or [], 1)
        ]

    def texts(self, data: Any, place: str) -> Mapping[str, str]:
        if not isinstance(data, dict) or not all(isinstance(v, str) for v in data.values()):
            raise BadChart(f"{self.origin}: {place} must map names to descriptions")
        return {str(k): v.strip() for k, v in data.items()}

    def transitions(
        self, data: Any, place: str, states: Iterable[str], trigger: str | None = None
    ) -> Iterable[Transition]:
        """What is listed, once for each trigger of an entry, or for the one given for all."""
        required = {"source", "why"} if trigger else {"trigger", "source", "why"}
        for at, where, entry in self.entries(data, place):
            keys = at.keys(
                entry, where, required, optional={"dest", "conditions", "before", "late"}
            )
            if keys.get("late", False) not in (True, False):
                raise BadChart(f"{at.origin}: {where}: late must be true or false")
            for one in (trigger,) if trigger else at._triggers(keys["trigger"], where):
                yield Transition(
                    trigger=one,
                    source=at._source(keys["source"], where, states),
                    dest=None if keys.get("dest") is None else str(keys["dest"]),
                    conditions=at.names(keys.get("conditions"), where),
                    before=at.names(keys.get("before"), where),
                    late=keys.get("late", False),
                    why=at._why(keys["why"], where),
                    place=at.origin,
                )

    def reconciled(self, data: Any, place: str, states: Iterable[str]) -> Iterable[Transition]:
        """What is done in which states, as transitions that stay."""
        for at, where, entry in self.entries(data, place):
            keys = at.keys(entry, where, {"source", "actions", "why"}, optional=set())
            yield Transition(
                trigger=RECONCILE,
                source=at._source(keys["source"], where, states),
                dest=None,
                conditions=(),
                before=at.names(keys["actions"], where),
                why=at._why(keys["why"], where),
                place=at.origin,
            )

    def without(self, data: Any, place: str, states: Iterable[str]) -> tuple[NoTransition, ...]:
        return tuple(
            NoTransition(
                trigger=trigger,
                source=at._source(keys["source"], where, states),
                why=at._why(keys["why"], where),
                place=at.origin,
            )
            for at, where, entry in self.entries(data, place)
            for keys in [at.keys(entry, where, {"trigger", "source", "why"}, set())]
            for trigger in at._triggers(keys["trigger"], where)
        )

    def _source(self, data: Any, place: str, states: Iterable[str]) -> tuple[str, ...]:
        named = tuple(states) if data in (ANY, "any") else self.names(data, place)
        if not named:
            raise BadChart(f"{self.origin}: {place} names no state")
        return named

    def _triggers(self, data: Any, place: str) -> Iterable[str]:
        return (self.other_triggers.get(name, name) for name in self.names(data, place))

    def names(self, data: Any, place: str) -> tuple[str, ...]:
        names = [data] if isinstance(data, str) else (data or [])
        if not isinstance(names, list) or not all(isinstance(n, str) for n in names):
            raise BadChart(f"{self.origin}: {place}: expected a name or a list of names")
        return tuple(names)

    def _why(self, data: Any, place: str) -> str:
        if not isinstance(data, str) or not data.strip():
            raise BadChart(f"{self.origin}: {place} gives no reason (why)")
        return data.strip()


Problem = tuple[str, str]
"""Its place, and what is wrong there."""


def _check(definition: Definition) -> None:
    """Everything about a chart that can be wrong without knowing any Python name."""
    for place, problem in (
        *_unknown_names(definition),
        *_cell_problems(definition),
        *_shape_problems(definition),
    ):
        raise BadChart(f"{place}: {problem}")


def _unknown_names(definition: Definition) -> Iterable[Problem]:
    states, triggers = set(definition.states), set(definition.events)
    if definition.initial not in states:
        said = f"the initial state {definition.initial} is not a state"
        yield definition.place("initial"), said
    for state in definition.final - states:
        yield definition.place("final"), f"the final state {state} is not a state"
    entries: tuple[Transition | NoTransition, ...] = (
        *definition.transitions,
        *definition.ignored,
        *definition.impossible,
    )
    for entry in entries:
        if entry.trigger not in triggers:
            yield entry.place, f"unknown event {entry.trigger}"
        dest = (entry.dest,) if isinstance(entry, Transition) and entry.dest is not None else ()
        for state in (*entry.source, *dest):
            if state not in states:
                yield entry.place, f"{entry.trigger}: unknown state {state}"


def _cell_problems(definition: Definition) -> Iterable[Problem]:
    """Every (state, event) must be exactly one of: transitions, ignored, impossible."""
    without: dict[tuple[str, str], list[str]] = {}
    for entry in (*definition.ignored, *definition.impossible):
        for state in entry.source:
            without.setdefault((state, entry.trigger), []).append(entry.place)
    for state in definition.states:
        for event in definition.events:
            cell = f"({state}, {event})"
            transitions = definition.transitions_of(state, event)
            places = without.get((state, event), [])
            said = len(places) + bool(transitions)
            if said == 0 and event not in definition.automatic:
                place = definition.place("events", event)
                yield place, f"{cell} has no transition, and is neither ignored nor impossible"
            elif said > 1:
                yield places[-1], f"{cell} is defined twice"
            elif transitions:
                yield from ((t.place, f"{cell}: {p}") for t, p in _order(transitions, definition))


def _order(
    transitions: tuple[Transition, ...], definition: Definition
) -> Iterable[tuple[Transition, str]]:
    """What is wrong with the order of the transitions of one cell, and with which."""
    *first, last = transitions
    if first and last.trigger == RECONCILE:
        yield last, "reconcile has this state twice: list all its actions in one entry"
        return
    if any(not transition.conditions for transition in first):
        yield last, "a transition after one without conditions is never reached"
    if last.conditions and last.trigger not in definition.automatic:
        said = "the last transition has conditions: add one without conditions as a fallback"
        yield last, said
    if len({transition.conditions for transition in transitions}) < len(transitions):
        yield last, "two transitions with the same conditions"


def _shape_problems(definition: Definition) -> Iterable[Problem]:
    arrows = {(state, t.dest) for t in definition.transitions if t.dest for state in t.source} - {
        (state, state) for state in definition.states
    }
    reached = {definition.initial}
    while more := {dest for source, dest in arrows if source in reached} - reached:
        reached |= more
    for state in definition.states:
        if state not in reached:
            said = f"state {state} is never reached: no reachable transition has it as dest"
            yield definition.place("states", state), said
    ways_out = {source for source, _ in arrows}
    for state in definition.states:
        if state in definition.final and state in ways_out:
            yield (
                definition.place("states", state),
                f"state {state} is final but has an outgoing transition",
            )
        if state not in definition.final and state not in ways_out:
            said = f"state {state} is a dead end: add a transition with a dest, or make it final"
            yield definition.place("states", state), said
