"""Renders a chart as Markdown: a Mermaid diagram, and the result of every event in every state.

The page is generated only from the definition, so it always matches what runs.
"""

from collections.abc import Iterable
from enum import Enum

from transitions import State
from transitions.extensions import GraphMachine

from etcdmesos.statemachine.definition import (
    AUTOMATIC,
    RECONCILE,
    Definition,
    NoTransition,
    Transition,
)


def markdown(definition: Definition) -> str:
    """Return the Markdown page for a chart."""
    return "\n".join(
        [
            f"# The {definition.name} chart",
            "",
            f"<!-- Generated from {definition.origin.rpartition('/')[2]}.  Do not edit. -->",
            "",
            definition.about,
            "",
            "```mermaid",
            picture(definition),
            "```",
            "",
            "## States",
            "",
            *(f"- **{state}**: {meaning}" for state, meaning in definition.states.items()),
            "",
            *_invariants_section(definition),
            *_automatic_section(definition),
            *_reconcile_section(definition),
            *_events_section(definition),
        ]
    )


def picture(definition: Definition) -> str:
    """Return a Mermaid diagram of the chart's state changes, drawn by `transitions`."""
    machine = GraphMachine(
        states=list(definition.states),
        initial=definition.initial,
        auto_transitions=False,
        graph_engine="mermaid",
        show_conditions=True,
        title=f"title: {definition.name}",  # Mermaid parses the front matter as YAML
    )
    for transition in definition.transitions:
        # Only changes of state are drawn, so leave out an arrow from a state to itself.
        sources: list[str | Enum | State] = [s for s in transition.source if s != transition.dest]
        if transition.dest is not None and sources:
            machine.add_transition(
                trigger=transition.trigger,
                source=sources,
                dest=transition.dest,
                conditions=list(transition.conditions),
                label="automatic" if transition.trigger == AUTOMATIC else transition.trigger,
            )
    diagram = str(machine.get_combined_graph().draw(None))
    return "\n".join(line.rstrip() for line in diagram.splitlines())


def _invariants_section(definition: Definition) -> Iterable[str]:
    """Yield the Markdown lines that list the chart's invariants, if it has any."""
    if definition.invariants:
        yield from ("## Invariants", "")
        yield from (f"{number}. {text}" for number, text in enumerate(definition.invariants, 1))
        yield ""


def _automatic_section(definition: Definition) -> Iterable[str]:
    """Yield the Markdown table of automatic transitions, if the chart has any."""
    rows = [t for t in definition.transitions if t.trigger == AUTOMATIC]
    if rows:
        yield from ("## Automatic transitions", "")
        yield from ("After every event, these are tried in order until none applies.", "")
        yield from ("| from | to | conditions | actions | reason |", "|---|---|---|---|---|")
        for row in rows:
            source = _format_states(definition, row.source)
            actions = _format_names(row.before)
            to = f"**{row.dest}**" if row.dest else "same state"
            yield f"| {source} | {to} | {_format_names(row.conditions)} | {actions} | {row.why} |"
        yield ""


def _reconcile_section(definition: Definition) -> Iterable[str]:
    """Yield the Markdown table of each state's `reconcile` actions, if the chart has any."""
    rows = [t for t in definition.transitions if t.trigger == RECONCILE]
    if rows:
        yield from ("## Reconcile actions by state", "")
        yield from ("| state | actions | purpose |", "|---|---|---|")
        for row in rows:
            sources = _format_states(definition, row.source)
            yield f"| {sources} | {_format_names(row.before)} | {row.why} |"
        yield ""


def _events_section(definition: Definition) -> Iterable[str]:
    """Yield the result of each event: a list with reasons, then a table with a column per state."""
    events = [event for event in definition.events if event not in (AUTOMATIC, RECONCILE)]
    yield from ("## Events", "")
    yield from ("Each entry has the form `states: [conditions] actions → next state; reason`.", "")
    for event in events:
        yield f"- `{event}`: {definition.events[event]}"
        yield from _event_results(definition, event)
    yield from ("", "## Every state and event", "")
    yield f"| event | {' | '.join(definition.states)} |"
    yield "|---" * (len(definition.states) + 1) + "|"
    for event in events:
        cells = [cell(definition, state, event) for state in definition.states]
        yield f"| `{event}` | {' | '.join(cells)} |"
    yield from ("", "`-` means that the event is ignored, and `!` that it is impossible.", "")


def _event_results(definition: Definition, event: str) -> Iterable[str]:
    """Yield a list item for each transition of `event`, then where it is ignored or impossible."""
    for row in definition.transitions:
        if row.trigger == event:
            sources = _format_states(definition, row.source)
            yield f"  - {sources}: {_format_transition(row)}; {row.why}"
    for label, entries in (("ignored", definition.ignored), ("impossible", definition.impossible)):
        for entry in entries:
            if entry.trigger == event:
                yield f"  - {_format_states(definition, entry.source)}: {label}; {entry.why}"


def cell(definition: Definition, state: str, event: str) -> str:
    """Return the table cell for an event in a state: its transitions, `-` or `!`.

    `-` means that the event is ignored, and `!` that it is impossible.
    """
    if rows := definition.transitions_of(state, event):
        return "<br>".join(_format_transition(row) for row in rows)
    return "-" if _covers(definition.ignored, state, event) else "!"


def _covers(entries: Iterable[NoTransition], state: str, event: str) -> bool:
    """Return whether one of `entries` applies to `event` in `state`."""
    return any(entry.trigger == event and state in entry.source for entry in entries)


def _format_transition(row: Transition) -> str:
    """Format a transition as `[conditions] actions → next state`."""
    conditions = f"[{', '.join(row.conditions)}] " if row.conditions else ""
    dest = f" → **{row.dest}**" if row.dest else ""
    actions = ", ".join(row.before) or "reconcile"  # the `reconcile` actions run in any case
    return f"{conditions}{actions}{dest}"


def _format_states(definition: Definition, states: tuple[str, ...]) -> str:
    """Format a list of states, or "any state" if it has all states of the chart."""
    return "any state" if states == tuple(definition.states) else ", ".join(states)


def _format_names(names: tuple[str, ...]) -> str:
    """Format names as Markdown code, or as "-" if there are none."""
    return ", ".join(f"`{name}`" for name in names) or "-"
