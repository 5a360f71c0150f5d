"""Parses a chart from YAML and validates it.  An error names the line of every mistake.

Transitions use the terms of `transitions`, the library that runs them: trigger, source, dest,
conditions and before.  Conditions and actions are only names here.  `chart.py` resolves them to
functions and runs them.
"""

import pkgutil
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from attrs import evolve, field, frozen

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.problems import UNREADABLE, Problem, possibly_meant, refuse, suggestion
from etcdmesos.statemachine.strict_yaml import Located, load

if TYPE_CHECKING:
    from os import PathLike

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

    @property
    def entries(self) -> tuple[Transition | NoTransition, ...]:
        """Return the transitions, and the entries under `ignored` and `impossible`."""
        return (*self.transitions, *self.ignored, *self.impossible)

    def transitions_of(self, state: str, trigger: str) -> tuple[Transition, ...]:
        """Return the transitions for `trigger` in `state`, in the order in which they are tried."""
        return tuple(t for t in self.transitions if t.trigger == trigger and state in t.source)


def read(name: str) -> Definition:
    """Parse the chart that is shipped as `statecharts/<name>.yaml`.  Raises BadChart."""
    content = pkgutil.get_data("etcdmesos.statecharts", f"{name}.yaml") or b""
    return parse(content.decode(), f"statecharts/{name}.yaml")


def parse(text: str, origin: str) -> Definition:
    """Parse and validate the chart in `text`.  `origin` names it in errors.  Raises BadChart."""
    definition, problems = _examine(text, origin)
    refuse(problems)
    return definition


def examine_file(path: str | PathLike[str]) -> tuple[Definition, list[Problem]]:
    """Return what can be read of the chart in a file, and its mistakes.

    Raises BadChart if nothing can be read.
    """
    try:
        with open(path, encoding="utf-8") as file:
            return _examine(file.read(), file.name)
    except UnicodeDecodeError:
        raise BadChart(f"{path}: is not valid UTF-8") from None
    except OSError as error:
        raise BadChart(f"{path}: {error.strerror}") from None


def _examine(text: str, origin: str) -> tuple[Definition, list[Problem]]:
    """Return the chart, and the mistakes that can be found without its functions."""
    data = load(text, origin, note_duplicates=True)
    if not isinstance(data, dict):
        raise BadChart(f"{origin}: the chart is not a mapping")
    reader = _Reader(origin)
    definition = _read_chart(reader, data)
    problems = [*reader.problems, *_unknown_names(definition)]
    if UNREADABLE in definition.states:
        return definition, problems

    problems += _needless_elsewhere(definition)
    unreached = _unreached_states(definition)
    for state in unreached:
        message = f"state {state} is never reached: no reachable transition has it as dest"
        problems.append((definition.place("states", state), message))
    # The other checks skip these states, which may only need to be deleted.
    states = [state for state in definition.states if state not in unreached]
    problems += _exit_problems(definition, states)
    problems += _state_event_problems(definition, states)
    return definition, problems


def _read_chart(reader: _Reader, data: Any) -> Definition:
    """Read the chart's sections.  Each malformed value is reported, and becomes UNREADABLE."""
    sections = reader.read_mapping(
        data,
        "the chart",
        required={"name", "about", "initial", "states", "events", "transitions"},
        optional={"automatic", "reconcile", "invariants", "final", "ignored", "impossible"},
    )

    def at(section: str) -> _Reader:
        return reader.at_key(data, section)

    states = at("states").read_descriptions(sections["states"], "states")
    events = at("events").read_descriptions(sections["events"], "events")
    transitions = (
        *at("transitions").read_transitions(sections["transitions"], "transitions", states),
        *at("automatic").read_transitions(
            sections.get("automatic"), "automatic", states, AUTOMATIC
        ),
        *at("reconcile").read_reconcile_entries(sections.get("reconcile"), "reconcile", states),
    )
    # These two sections list the events that cause no transition.  Their source may be
    # `elsewhere`, which stands for every state that is not `covered` by another entry.
    ignored, impossible = (
        tuple(at(section).read_no_transitions(sections.get(section), section, states))
        for section in ("ignored", "impossible")
    )
    entries: tuple[Transition | NoTransition, ...] = (*transitions, *ignored, *impossible)
    covered = {(state, entry.trigger) for entry in entries for state in entry.source}
    return Definition(
        name=str(sections["name"]),
        about=str(sections["about"]).strip(),
        initial=str(sections["initial"]),
        invariants=at("invariants").read_names(sections.get("invariants"), "invariants"),
        states=states,
        final=frozenset(at("final").read_names(sections.get("final"), "final")),
        events={**events, **FIRED_BY_THE_CONTROLLER},
        automatic=frozenset(FIRED_BY_THE_CONTROLLER),
        transitions=transitions,
        ignored=tuple(_expand_elsewhere(entry, states, covered) for entry in ignored),
        impossible=tuple(_expand_elsewhere(entry, states, covered) for entry in impossible),
        origin=reader.file,
        places={
            **{(key, ""): at(key).origin for key in sections},
            **{("states", name): reader.at_key(sections["states"], name).origin for name in states},
            **{("events", name): reader.at_key(sections["events"], name).origin for name in events},
        },
    )


def _expand_elsewhere(
    entry: NoTransition, states: Iterable[str], covered: Container[tuple[str, str]]
) -> NoTransition:
    """Replace the source `elsewhere` with the states that have no other entry for the trigger.

    `covered` has the (state, trigger) pairs that the chart lists explicitly.
    """
    if entry.source != (ELSEWHERE,):
        return entry
    return evolve(entry, source=tuple(s for s in states if (s, entry.trigger) not in covered))


@frozen
class _Reader:
    """Reads the parts of a chart at one line of its file, and names that line in every problem.

    The methods take a `label`, such as "transitions entry 3", that describes the data.  They accept
    UNREADABLE as data, and report nothing more about it.
    """

    file: str
    line: int = 0
    """The line number, or 0 if it is unknown, as in a chart that is stored as JSON."""
    problems: list[Problem] = field(factory=list)
    """The mistakes so far.  All readers of a file share this list."""

    @property
    def origin(self) -> str:
        """Return "file:line", or only the file if the line is unknown."""
        return f"{self.file}:{self.line}" if self.line else self.file

    def at_key(self, data: Any, key: str) -> _Reader:
        """Return a reader for the line of `key` in the mapping `data`."""
        return evolve(self, line=getattr(data, "lines", {}).get(key, self.line))

    def _report(self, data: Any, description: str) -> None:
        if data != UNREADABLE:
            self.problems.append((self.origin, description))

    def _report_duplicates(self, data: Any, label: str) -> list[str]:
        """Report and return the keys that the mapping `data` has more than once."""
        duplicates = data.duplicates if isinstance(data, Located) else []
        for key in duplicates:
            self.at_key(data, key)._report(data, f"{label} has '{key}' twice")
        return duplicates

    def read_mapping(
        self, data: Any, label: str, required: set[str], optional: set[str]
    ) -> Mapping[str, Any]:
        """Check the keys of the mapping `data`, and return it with all `required` keys."""
        allowed = required | optional
        if not isinstance(data, dict):
            self._report(data, f"{label} is not a mapping")
            return dict.fromkeys(allowed, UNREADABLE)
        absent = allowed - data.keys()
        unknown = [str(key) for key in data if key not in allowed]
        for key in unknown:
            advice = f"its keys are {', '.join(sorted(allowed))}"
            message = f"{label} has the unknown key {key}: {suggestion(key, absent, advice)}"
            self.at_key(data, key)._report(data, message)
        misspelt = possibly_meant(unknown, absent)
        if missing := sorted((required & absent) - misspelt):
            self._report(data, f"{label} lacks {', '.join(missing)}")
        unreadable = (*misspelt, *missing, *self._report_duplicates(data, label))
        return data | dict.fromkeys(unreadable, UNREADABLE)

    def read_entries(self, data: Any, label: str) -> Iterable[tuple[_Reader, str, Any]]:
        """Return a reader, a label and the data for each entry of the list `data`."""
        if data is not None and not isinstance(data, list):
            self._report(data, f"{label} is not a list")
            data = [UNREADABLE]
        return [
            (evolve(self, line=getattr(entry, "line", self.line)), f"{label} entry {n}", entry)
            for n, entry in enumerate(data or [], 1)
        ]

    def read_descriptions(self, data: Any, label: str) -> Mapping[str, str]:
        """Read a mapping from names to descriptions."""
        if not isinstance(data, dict):
            self._report(data, f"{label} must map names to descriptions")
            return {UNREADABLE: ""}
        self._report_duplicates(data, label)
        for name, text in data.items():
            if not isinstance(text, str):
                self.at_key(data, str(name))._report(text, f"{label}: {name} needs a description")
        return {str(name): str(text).strip() for name, text in data.items()}

    def read_transitions(
        self, data: Any, label: str, states: Iterable[str], trigger: str | None = None
    ) -> Iterator[Transition]:
        """Yield a transition for each trigger of each entry in `data`.

        If `trigger` is given, it applies to every entry, and the entries must not name a trigger.
        """
        required = {"source", "why"} if trigger else {"trigger", "source", "why"}
        for reader, entry_label, entry in self.read_entries(data, label):
            keys = reader.read_mapping(
                entry, entry_label, required, optional={"dest", "conditions", "before", "late"}
            )
            if (late := keys.get("late", False)) not in (True, False):
                reader._report(late, f"{entry_label}: late must be true or false")
            for name in (
                (trigger,) if trigger else reader._read_triggers(keys["trigger"], entry_label)
            ):
                yield Transition(
                    trigger=name,
                    source=reader._read_source(keys["source"], entry_label, states),
                    dest=None if keys.get("dest") is None else str(keys["dest"]),
                    conditions=reader.read_names(
                        keys.get("conditions"), f"{entry_label}: conditions"
                    ),
                    before=reader.read_names(keys.get("before"), f"{entry_label}: before"),
                    late=late,
                    why=reader._read_reason(keys["why"], entry_label),
                    place=reader.origin,
                )

    def read_reconcile_entries(
        self, data: Any, label: str, states: Iterable[str]
    ) -> Iterator[Transition]:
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
                before=reader.read_names(keys["actions"], f"{entry_label}: actions"),
                why=reader._read_reason(keys["why"], entry_label),
                place=reader.origin,
            )

    def read_no_transitions(
        self, data: Any, label: str, states: Iterable[str]
    ) -> Iterator[NoTransition]:
        """Read the entries under `ignored` or `impossible`, as one NoTransition per trigger."""
        for reader, entry_label, entry in self.read_entries(data, label):
            keys = reader.read_mapping(
                entry, entry_label, {"trigger", "source", "why"}, optional=set()
            )
            for trigger in reader._read_triggers(keys["trigger"], entry_label):
                yield NoTransition(
                    trigger=trigger,
                    source=reader._read_source(keys["source"], entry_label, states),
                    why=reader._read_reason(keys["why"], entry_label),
                    place=reader.origin,
                )

    def _read_triggers(self, data: Any, label: str) -> tuple[str, ...]:
        """Read an entry's events."""
        return self.read_names(data, f"{label}: trigger")

    def _read_source(self, data: Any, label: str, states: Iterable[str]) -> tuple[str, ...]:
        """Read an entry's source states.  `*` means all states."""
        source = tuple(states) if data == ANY else self.read_names(data, f"{label}: source")
        if not source:
            self._report(data, f"{label} names no state")
        return source or (UNREADABLE,)

    def read_names(self, data: Any, label: str) -> tuple[str, ...]:
        """Read a name or a list of names."""
        names = [data] if isinstance(data, str) else (data or [])
        if not isinstance(names, list) or not all(isinstance(n, str) for n in names):
            self._report(data, f"{label} must be a name or a list of names")
            return (UNREADABLE,)
        return tuple(names)

    def _read_reason(self, data: Any, label: str) -> str:
        """Read an entry's reason, which must not be empty."""
        if not isinstance(data, str) or not data.strip():
            self._report(data, f"{label} gives no reason (why)")
        return str(data).strip()


def _unknown_names(definition: Definition) -> Iterator[Problem]:
    """Yield a problem for each use of a state or an event that the chart does not declare."""
    state_uses = [
        (definition.place("initial"), definition.initial),
        *((definition.place("final"), state) for state in sorted(definition.final)),
        *((entry.place, state) for entry in definition.entries for state in entry.source),
        *((t.place, t.dest) for t in definition.transitions if t.dest is not None),
    ]
    event_uses = [(entry.place, entry.trigger) for entry in definition.entries]
    for kind, declared, uses in (
        ("state", definition.states, state_uses),
        ("event", definition.events, event_uses),
    ):
        for place, name in uses:
            if name not in declared and UNREADABLE not in declared:
                advice = suggestion(name, declared, f"add it to `{kind}s`")
                yield place, f"unknown {kind} {name}: {advice}"


def _needless_elsewhere(definition: Definition) -> Iterator[Problem]:
    for entry in definition.entries:
        if not entry.source:
            yield entry.place, f"{entry.trigger} already has an entry for every state"


def _state_event_problems(definition: Definition, states: Iterable[str]) -> Iterator[Problem]:
    """Yield the problems of these states with each event.

    Each (state, event) pair must either have transitions, be ignored, or be impossible.
    """
    entries_by_pair: dict[tuple[str, str], list[Transition | NoTransition]] = {}
    for entry in definition.entries:
        for state in entry.source:
            entries_by_pair.setdefault((state, entry.trigger), []).append(entry)
    # These pairs may have one more entry, in which a name is wrong.
    doubtful = {
        (meant_state, meant_event)
        for state, event in entries_by_pair
        if state not in definition.states or event not in definition.events
        for meant_state in possibly_meant([state], definition.states)
        for meant_event in possibly_meant([event], definition.events)
    }
    pairs_by_problem: dict[Problem, list[str]] = {}
    for state in states:
        for event in definition.events:
            if (state, event) not in doubtful:
                entries = entries_by_pair.get((state, event), [])
                if problem := _pair_problem(definition, event, entries):
                    pairs_by_problem.setdefault(problem, []).append(f"({state}, {event})")
    for (place, description), pairs in pairs_by_problem.items():
        yield place, f"{', '.join(pairs)}: {description}"


def _pair_problem(
    definition: Definition, event: str, entries: list[Transition | NoTransition]
) -> Problem | None:
    """Return what is wrong with the `entries` that one state has for `event`, or None."""
    # The controller's own triggers need no entry that applies: without one, the state just stays.
    needs_entry = event not in definition.automatic
    if not entries:
        message = "add a transition, or an entry under `ignored` or `impossible`"
        return (definition.place("events", event), message) if needs_entry else None
    place = entries[-1].place
    conditions = [entry.conditions for entry in entries if isinstance(entry, Transition)]
    if len(conditions) < len(entries):  # the event is ignored or impossible
        return (place, "defined twice") if len(entries) > 1 else None
    if event == RECONCILE and len(entries) > 1:
        return place, "reconcile has this state twice: list all its actions in one entry"
    if (UNREADABLE,) in conditions:
        return None
    if not all(conditions[:-1]):
        return place, "a transition after one without conditions is never reached"
    if conditions[-1] and needs_entry:
        return place, "the last transition has conditions: add one without conditions as a fallback"
    if len(set(conditions)) < len(conditions):
        return place, "two transitions with the same conditions"
    return None


def _edges(definition: Definition) -> set[tuple[str, str]]:
    """Return each change of state that a transition may mean, as (source, dest)."""
    return {
        (source, dest)
        for transition in definition.transitions
        if transition.dest is not None
        for source in possibly_meant(transition.source, definition.states)
        for dest in possibly_meant([transition.dest], definition.states)
        if source != dest
    }


def _exit_problems(definition: Definition, states: Iterable[str]) -> Iterator[Problem]:
    """Yield a problem for each of these states that is a dead end, or is final but can be left."""
    possibly_final = possibly_meant(definition.final, definition.states)
    possibly_left = {source for source, _ in _edges(definition)}
    certainly_left = {
        source
        for transition in definition.transitions
        if transition.dest in definition.states
        for source in transition.source
        if source != transition.dest
    }
    for state in states:
        if state in definition.final and state in certainly_left:
            message = f"state {state} is final but has an outgoing transition"
            yield definition.place("states", state), message
        if state not in possibly_final and state not in possibly_left:
            message = f"state {state} is a dead end: add a transition with a dest, or make it final"
            yield definition.place("states", state), message


def _unreached_states(definition: Definition) -> list[str]:
    """Return the states that are never reached, except those that another of them leads to."""
    edges = _edges(definition)
    reached = _reachable_states(possibly_meant([definition.initial], definition.states), edges)
    leads_to = {s: _reachable_states({s}, edges) for s in definition.states if s not in reached}
    unreached = []
    for state in sorted(leads_to, key=lambda state: -len(leads_to[state])):
        if state not in reached:
            unreached.append(state)
            reached |= leads_to[state]
    return unreached


def _reachable_states(start: set[str], edges: set[tuple[str, str]]) -> set[str]:
    """Return the states in `start`, and all that the (source, dest) pairs lead to from there."""
    reached = set(start)
    while True:
        successors = {dest for source, dest in edges if source in reached}
        if successors <= reached:
            return reached
        reached |= successors
