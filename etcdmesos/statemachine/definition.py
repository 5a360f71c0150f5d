"""Parses a chart from YAML and validates it.  An error names the line of the first mistake.

Transitions use the terms of `transitions`, the library that runs them: trigger, source, dest,
conditions and before.  Conditions and actions are only names here.  `chart.py` resolves them to
functions and runs them.
"""

import pkgutil
from collections.abc import Container, Iterable, Mapping
from typing import Any

from attrs import evolve, field, frozen

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.strict_yaml import load

ANY = "*"
ELSEWHERE = "elsewhere"
"""As the source of an ignored or impossible event, this means all states with no other entry."""

# These triggers contain spaces, so they cannot collide with an event, which is named after a class.
AUTOMATIC = "automatic transition"
"""The trigger of a chart's `automatic` entries.  The controller fires it after every event."""
RECONCILE = "what is reconciled"
"""The trigger of a chart's `reconcile` entries.  The controller fires it once the state is
settled."""
FIRED_BY_THE_CONTROLLER = {
    AUTOMATIC: "After every event, until no transition applies.",
    RECONCILE: "Once the state is settled.",
}


@frozen(kw_only=True)
class Transition:
    """What happens in each state of `source` on `trigger`, if every condition holds."""

    trigger: str
    source: tuple[str, ...]
    dest: str | None
    """The next state, or None to stay in the same state."""
    conditions: tuple[str, ...]
    before: tuple[str, ...]
    """The actions, which run before the state changes."""
    why: str
    late: bool = False
    """The outcome of an earlier state's command is meant to end this state.  Only tests use it."""
    place: str = field(default="", eq=False, repr=False)
    """The file and line of the entry, for error messages."""


@frozen(kw_only=True)
class NoTransition:
    """An entry under `ignored` or `impossible`: the trigger has no transition in these states."""

    trigger: str
    source: tuple[str, ...]
    why: str
    place: str = field(default="", eq=False, repr=False)
    """The file and line of the entry, for error messages."""


@frozen(kw_only=True)
class Definition:
    """A chart as written, before any name in it is resolved."""

    name: str
    about: str
    initial: str
    """The state a new model starts in."""
    invariants: tuple[str, ...]
    states: Mapping[str, str]
    """The description of each state, in the chart's order."""
    final: frozenset[str]
    events: Mapping[str, str]
    """The description of each trigger."""
    automatic: frozenset[str]
    """The triggers that the controller fires itself.  If no transition applies, the state stays."""
    transitions: tuple[Transition, ...]
    ignored: tuple[NoTransition, ...]
    impossible: tuple[NoTransition, ...]
    origin: str = field(default="", eq=False, repr=False)
    """The name of the chart's file."""
    places: Mapping[tuple[str, str], str] = field(factory=dict, eq=False, repr=False)
    """The file and line of each section, state and event, by (section, name)."""

    def place(self, section: str, name: str = "") -> str:
        """Return the file and line of a section, or of a name in that section."""
        return self.places.get((section, name), self.origin)

    def transitions_of(self, state: str, trigger: str) -> tuple[Transition, ...]:
        """Return the transitions for `trigger` in `state`, in the order in which they are tried."""
        return tuple(t for t in self.transitions if t.trigger == trigger and state in t.source)


def read(name: str) -> Definition:
    """Parse the chart that is shipped as `statecharts/<name>.yaml`.  Raises BadChart."""
    content = pkgutil.get_data("etcdmesos.statecharts", f"{name}.yaml") or b""
    return parse(content.decode(), f"statecharts/{name}.yaml")


def parse(text: str, origin: str) -> Definition:
    """Parse and validate the chart in `text`.  `origin` names it in errors.  Raises BadChart."""
    reader = _Reader(origin)
    sections = reader.read_mapping(
        load(text, origin),
        "the chart",
        required={"name", "about", "initial", "states", "events", "transitions"},
        optional={"automatic", "reconcile", "invariants", "final", "ignored", "impossible"},
    )
    states = reader.at_key(sections, "states").read_descriptions(sections["states"], "states")
    events = reader.at_key(sections, "events").read_descriptions(sections["events"], "events")
    transitions = (
        *reader.read_transitions(sections["transitions"], "transitions", states),
        *reader.read_transitions(sections.get("automatic"), "automatic", states, AUTOMATIC),
        *reader.read_reconcile_entries(sections.get("reconcile"), "reconcile", states),
    )
    # These two sections list the events that cause no transition.  Their source may be
    # `elsewhere`, which stands for every state that is not `covered` by another entry.
    ignored = reader.read_no_transitions(sections.get("ignored"), "ignored", states)
    impossible = reader.read_no_transitions(sections.get("impossible"), "impossible", states)
    entries: tuple[Transition | NoTransition, ...] = (*transitions, *ignored, *impossible)
    covered = {(state, entry.trigger) for entry in entries for state in entry.source}
    definition = Definition(
        name=str(sections["name"]),
        about=str(sections["about"]).strip(),
        initial=str(sections["initial"]),
        invariants=reader.at_key(sections, "invariants").read_names(
            sections.get("invariants"), "invariants"
        ),
        states=states,
        final=frozenset(
            reader.at_key(sections, "final").read_names(sections.get("final"), "final")
        ),
        events={**events, **FIRED_BY_THE_CONTROLLER},
        automatic=frozenset(FIRED_BY_THE_CONTROLLER),
        transitions=transitions,
        ignored=tuple(_expand_elsewhere(entry, states, covered) for entry in ignored),
        impossible=tuple(_expand_elsewhere(entry, states, covered) for entry in impossible),
        origin=origin,
        # The file and line of each section, state and event, for error messages.
        places={
            **{(key, ""): reader.at_key(sections, key).origin for key in sections},
            **{("states", name): reader.at_key(sections["states"], name).origin for name in states},
            **{("events", name): reader.at_key(sections["events"], name).origin for name in events},
        },
    )
    _validate(definition)
    return definition


def _expand_elsewhere(
    entry: NoTransition, states: Iterable[str], covered: Container[tuple[str, str]]
) -> NoTransition:
    """Replace the source `elsewhere` with the states that have no other entry for the trigger.

    `covered` has the (state, trigger) pairs that the chart lists explicitly.
    """
    if entry.source != (ELSEWHERE,):
        return entry
    other_states = tuple(state for state in states if (state, entry.trigger) not in covered)
    if not other_states:
        raise BadChart(f"{entry.place}: {entry.trigger} already has an entry for every state")
    return evolve(entry, source=other_states)


@frozen
class _Reader:
    """Reads the parts of a chart at one line of its file, and names that line in every error.

    The methods take a `label`, such as "transitions entry 3", that describes the data in errors.
    """

    file: str
    line: int = 0
    """The line number, or 0 if it is unknown, as in a chart that is stored as JSON."""

    @property
    def origin(self) -> str:
        """Return "file:line", or only the file if the line is unknown."""
        return f"{self.file}:{self.line}" if self.line else self.file

    def at_key(self, data: Any, key: str) -> _Reader:
        """Return a reader for the line of `key` in the mapping `data`."""
        return evolve(self, line=getattr(data, "lines", {}).get(key, self.line))

    def read_mapping(
        self, data: Any, label: str, required: set[str], optional: set[str]
    ) -> Mapping[str, Any]:
        """Check the keys of the mapping `data`, and return it."""
        if not isinstance(data, dict):
            raise BadChart(f"{self.origin}: {label} is not a mapping")
        keys = set(map(str, data))
        if missing := sorted(required - keys):
            raise BadChart(f"{self.origin}: {label} lacks {', '.join(missing)}")
        if unknown := sorted(keys - required - optional):
            raise BadChart(f"{self.origin}: {label} has unknown keys {', '.join(unknown)}")
        return data

    def read_entries(self, data: Any, label: str) -> Iterable[tuple[_Reader, str, Any]]:
        """Return a reader, a label and the data for each entry of the list `data`."""
        if data is not None and not isinstance(data, list):
            raise BadChart(f"{self.origin}: {label} is not a list")
        return [
            (evolve(self, line=getattr(entry, "line", self.line)), f"{label} entry {n}", entry)
            for n, entry in enumerate(data or [], 1)
        ]

    def read_descriptions(self, data: Any, label: str) -> Mapping[str, str]:
        """Read a mapping from names to descriptions."""
        if not isinstance(data, dict) or not all(isinstance(v, str) for v in data.values()):
            raise BadChart(f"{self.origin}: {label} must map names to descriptions")
        return {str(k): v.strip() for k, v in data.items()}

    def read_transitions(
        self, data: Any, label: str, states: Iterable[str], trigger: str | None = None
    ) -> Iterable[Transition]:
        """Yield a transition for each trigger of each entry in `data`.

        If `trigger` is given, it applies to every entry, and the entries must not name a trigger.
        """
        required = {"source", "why"} if trigger else {"trigger", "source", "why"}
        for reader, entry_label, entry in self.read_entries(data, label):
            keys = reader.read_mapping(
                entry, entry_label, required, optional={"dest", "conditions", "before", "late"}
            )
            if keys.get("late", False) not in (True, False):
                raise BadChart(f"{reader.origin}: {entry_label}: late must be true or false")
            triggers = (trigger,) if trigger else reader.read_names(keys["trigger"], entry_label)
            for entry_trigger in triggers:
                yield Transition(
                    trigger=entry_trigger,
                    source=reader._read_source(keys["source"], entry_label, states),
                    dest=None if keys.get("dest") is None else str(keys["dest"]),
                    conditions=reader.read_names(keys.get("conditions"), entry_label),
                    before=reader.read_names(keys.get("before"), entry_label),
                    late=keys.get("late", False),
                    why=reader._read_reason(keys["why"], entry_label),
                    place=reader.origin,
                )

    def read_reconcile_entries(
        self, data: Any, label: str, states: Iterable[str]
    ) -> Iterable[Transition]:
        """Yield each `reconcile` entry as a transition that runs actions and keeps the state."""
        for reader, entry_label, entry in self.read_entries(data, label):
            keys = reader.read_mapping(
                entry, entry_label, {"source", "actions", "why"}, optional=set()
            )
            yield Transition(
                trigger=RECONCILE,
                source=reader._read_source(keys["source"], entry_label, states),
                dest=None,
                conditions=(),
                before=reader.read_names(keys["actions"], entry_label),
                why=reader._read_reason(keys["why"], entry_label),
                place=reader.origin,
            )

    def read_no_transitions(
        self, data: Any, label: str, states: Iterable[str]
    ) -> tuple[NoTransition, ...]:
        """Read the entries under `ignored` or `impossible`, as one NoTransition per trigger."""
        results = []
        for reader, entry_label, entry in self.read_entries(data, label):
            keys = reader.read_mapping(
                entry, entry_label, {"trigger", "source", "why"}, optional=set()
            )
            for trigger in reader.read_names(keys["trigger"], entry_label):
                results.append(
                    NoTransition(
                        trigger=trigger,
                        source=reader._read_source(keys["source"], entry_label, states),
                        why=reader._read_reason(keys["why"], entry_label),
                        place=reader.origin,
                    )
                )
        return tuple(results)

    def _read_source(self, data: Any, label: str, states: Iterable[str]) -> tuple[str, ...]:
        """Read an entry's source states.  `*` means all states."""
        source = tuple(states) if data == ANY else self.read_names(data, label)
        if not source:
            raise BadChart(f"{self.origin}: {label} names no state")
        return source

    def read_names(self, data: Any, label: str) -> tuple[str, ...]:
        """Read a name or a list of names."""
        names = [data] if isinstance(data, str) else (data or [])
        if not isinstance(names, list) or not all(isinstance(n, str) for n in names):
            raise BadChart(f"{self.origin}: {label}: expected a name or a list of names")
        return tuple(names)

    def _read_reason(self, data: Any, label: str) -> str:
        """Read an entry's reason, which must not be empty."""
        if not isinstance(data, str) or not data.strip():
            raise BadChart(f"{self.origin}: {label} gives no reason (why)")
        return data.strip()


Problem = tuple[str, str]
"""The file and line of a mistake, and its description."""


def _validate(definition: Definition) -> None:
    """Raise BadChart for the first mistake that can be found without the chart's functions."""
    problems = (
        *_unknown_names(definition),
        *_state_event_problems(definition),
        *_graph_problems(definition),
    )
    if problems:
        place, description = problems[0]
        raise BadChart(f"{place}: {description}")


def _unknown_names(definition: Definition) -> Iterable[Problem]:
    """Yield a problem for each use of a state or an event that the chart does not declare."""
    states = set(definition.states)
    triggers = set(definition.events)
    if definition.initial not in states:
        message = f"the initial state {definition.initial} is not a state"
        yield definition.place("initial"), message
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


def _state_event_problems(definition: Definition) -> Iterable[Problem]:
    """Yield a problem for each (state, event) pair that is not defined exactly once.

    Each pair must have transitions, be ignored, or be impossible.
    """
    no_transition_places = _no_transition_places(definition)
    for state in definition.states:
        for event in definition.events:
            pair = f"({state}, {event})"
            transitions = definition.transitions_of(state, event)
            places = no_transition_places.get((state, event), [])
            # All transitions of the pair together count as one definition.
            times_defined = len(places) + (1 if transitions else 0)
            # The controller's own triggers need no entry: without one, the state just stays.
            if times_defined == 0 and event not in definition.automatic:
                place = definition.place("events", event)
                yield place, f"{pair} has no transition, and is neither ignored nor impossible"
            elif times_defined > 1:
                yield places[-1], f"{pair} is defined twice"
            elif transitions:
                for transition, problem in _order_problems(transitions, definition):
                    yield transition.place, f"{pair}: {problem}"


def _no_transition_places(definition: Definition) -> dict[tuple[str, str], list[str]]:
    """Return where the chart declares each (state, event) pair to be ignored or impossible."""
    places: dict[tuple[str, str], list[str]] = {}
    for entry in (*definition.ignored, *definition.impossible):
        for state in entry.source:
            places.setdefault((state, entry.trigger), []).append(entry.place)
    return places


def _order_problems(
    transitions: tuple[Transition, ...], definition: Definition
) -> Iterable[tuple[Transition, str]]:
    """Yield the mistakes in the order of the transitions for one state and event.

    Each result is the transition to report, and a message.
    """
    *earlier, last = transitions
    if earlier and last.trigger == RECONCILE:
        yield last, "reconcile has this state twice: list all its actions in one entry"
        return
    if any(not transition.conditions for transition in earlier):
        yield last, "a transition after one without conditions is never reached"
    # An event must always find a transition.  Only the controller's own triggers may find none.
    if last.conditions and last.trigger not in definition.automatic:
        message = "the last transition has conditions: add one without conditions as a fallback"
        yield last, message
    if len({transition.conditions for transition in transitions}) < len(transitions):
        yield last, "two transitions with the same conditions"


def _graph_problems(definition: Definition) -> Iterable[Problem]:
    """Yield a problem for each unreachable state, dead end, or final state that can be left."""
    edges = {(state, t.dest) for t in definition.transitions if t.dest for state in t.source}
    edges -= {(state, state) for state in definition.states}
    reached = _reachable_states(definition.initial, edges)
    for state in definition.states:
        if state not in reached:
            message = f"state {state} is never reached: no reachable transition has it as dest"
            yield definition.place("states", state), message
    states_with_exit = {source for source, _ in edges}
    for state in definition.states:
        if state in definition.final and state in states_with_exit:
            message = f"state {state} is final but has an outgoing transition"
            yield definition.place("states", state), message
        if state not in definition.final and state not in states_with_exit:
            message = f"state {state} is a dead end: add a transition with a dest, or make it final"
            yield definition.place("states", state), message


def _reachable_states(initial: str, edges: set[tuple[str, str]]) -> set[str]:
    """Return `initial` and all states that the (source, dest) pairs lead to from there."""
    reached = {initial}
    while True:
        successors = {dest for source, dest in edges if source in reached}
        if successors <= reached:
            return reached
        reached |= successors
