"""The shipped charts load, and their generated diagrams and tables match them."""

import json
from pathlib import Path

import pytest

from etcdmesos.cluster.controller import CHART, Controller
from etcdmesos.cluster.state import events
from etcdmesos.errors import BadChart
from etcdmesos.statemachine.definition import Definition, parse, read
from etcdmesos.statemachine.picture import markdown
from etcdmesos.statemachine.step import Event
from etcdmesos.statemachine.strict_yaml import load
from etcdmesos.statemachine.triggers import event_name

FOLDER = Path(__file__).resolve().parents[3] / "statecharts"
CHARTS = sorted(path.stem for path in FOLDER.glob("*.yaml"))


@pytest.mark.parametrize("name", CHARTS)
def test_the_committed_diagram_matches_the_chart(name: str) -> None:
    """If this fails, run `make statecharts`."""
    assert (FOLDER / f"{name}.md").read_text(encoding="utf-8").startswith(markdown(read(name)))


@pytest.mark.parametrize("name", CHARTS)
def test_the_generated_table_has_a_cell_for_every_state_and_event(name: str) -> None:
    """The table shows one cell for every (state, event), and none of them is empty."""
    definition = read(name)
    lines = markdown(definition).splitlines()
    start = next(n for n, line in enumerate(lines) if line.startswith("| event |"))
    header = [cell.strip() for cell in lines[start].strip("|").split("|")]
    assert header == ["event", *definition.states]
    events = [event for event in definition.events if event not in definition.automatic]
    table = lines[start + 2 : start + 2 + len(events)]  # after the header and its rule
    for event, line in zip(events, table, strict=True):
        first, *cells = [cell.strip() for cell in line.strip("|").split("|")]
        assert first == f"`{event}`"
        for state, cell in zip(definition.states, cells, strict=True):
            assert cell == _expected_cell(definition, state, event)


def _expected_cell(definition: Definition, state: str, event: str) -> str:
    """Return the expected text of a cell, computed independently of `markdown`."""
    for sign, entries in (("-", definition.ignored), ("!", definition.impossible)):
        if any(entry.trigger == event and state in entry.source for entry in entries):
            return sign
    lines = []
    for transition in definition.transitions:
        if transition.trigger == event and state in transition.source:
            text = ", ".join(transition.before) or "reconcile"
            if transition.conditions:
                text = f"[{', '.join(transition.conditions)}] {text}"
            lines.append(text + (f" → **{transition.dest}**" if transition.dest else ""))
    return "<br>".join(lines)


@pytest.mark.parametrize("name", CHARTS)
def test_the_diagram_has_exactly_the_charts_state_changes(name: str) -> None:
    definition = read(name)
    drawn = {
        (line.split("-->")[0].strip(), line.split("-->")[1].split(":")[0].strip())
        for line in markdown(definition).splitlines()
        if " --> " in line
    }
    allowed = {(s, t.dest) for t in definition.transitions if t.dest for s in t.source}
    allowed -= {(state, state) for state in definition.states}
    assert drawn == allowed | {("[*]", definition.initial)}


def test_the_cluster_charts_external_events_match_the_event_classes() -> None:
    """Every event class that an adapter may post is an event of the chart, and vice versa."""
    classes = {
        event_name(kind)
        for kind in vars(events).values()
        if isinstance(kind, type) and issubclass(kind, Event) and not kind.__subclasses__()
    }
    definition = read(CHART)
    assert classes == set(definition.events) - definition.automatic


def test_an_events_name_is_its_class_name_in_snake_case() -> None:
    assert event_name(events.TaskUpdated) == "task_updated"
    assert event_name(events.MasterStateRead) == "master_state_read"


def test_every_condition_and_action_has_a_docstring() -> None:
    chart = Controller().chart
    assert chart.definition.name == CHART
    for function in (*chart.conditions.values(), *chart.actions.values()):
        assert (function.__doc__ or "").strip()


@pytest.mark.parametrize("name", CHARTS)
def test_a_chart_parses_the_same_from_json_and_from_yaml(name: str) -> None:
    """The executables carry charts as JSON, which is read without a parser of YAML."""
    origin = f"statecharts/{name}.yaml"
    text = (FOLDER / f"{name}.yaml").read_text(encoding="utf-8")
    assert parse(json.dumps(load(text, origin)), origin) == parse(text, origin)


@pytest.mark.parametrize(
    ("text", "message"), [('{"a": 1, "a": 2}', "'a' twice"), ("{a", "not JSON")]
)
def test_malformed_json_and_duplicate_keys_are_refused(text: str, message: str) -> None:
    with pytest.raises(BadChart, match=message):
        load(text, "statecharts/lamp.yaml")
