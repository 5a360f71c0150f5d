"""Tests of the state and context that firing an event produces."""

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import transitions
from transitions.extensions import GraphMachine

from etcdmesos.errors import IllegalEvent
from etcdmesos.statemachine.chart import Chart, Fired
from etcdmesos.statemachine.context import Stateful
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import Definition, parse
from etcdmesos.statemachine.step import TimerFired

DOOR_CHART = """
name: door
about: A door.
initial: shut
states:
  shut: The door is shut.
  open: The door is open.
events:
  pushed: A visitor pushes.
  rung: The bell.
  painted: Fresh paint.
transitions:
  - {trigger: pushed, source: shut, dest: open, conditions: free, before: [note, greet], why: ok}
  - {trigger: pushed, source: shut, before: note, why: it is locked}
  - {trigger: pushed, source: open, dest: shut, before: note, why: it swings}
  - {trigger: painted, source: open, dest: open, before: note, why: it is the same door}
ignored:
  - {trigger: rung, source: '*', why: the house is empty}
impossible:
  - {trigger: painted, source: shut, why: the painter paints open doors}
"""

Context = tuple[str, ...]


def door_definition() -> Definition:
    return parse(DOOR_CHART, "door.yaml")


def door_chart(
    note: Callable[[Context], Context] = lambda context: (*context, "note"),
) -> Chart[Context]:
    return Chart(
        door_definition(),
        {"free": lambda context: "locked" not in context},
        {"note": note, "greet": lambda context: (*context, "greet")},
    )


def test_several_events_may_share_a_transition() -> None:
    """The door chart is edited so that both "pushed" and "rung" shut an open door."""
    rung = "  - {trigger: rung, source: '*', why: the house is empty}\n"
    shared = DOOR_CHART.replace(
        "trigger: pushed, source: open", "trigger: [pushed, rung], source: open"
    )
    text = shared.replace(rung, rung.replace("'*'", "shut"))
    door = Chart(parse(text, "door.yaml"), {"free": bool}, {"note": tuple, "greet": tuple})
    assert [door.fire("open", event, ()).state for event in ("pushed", "rung")] == ["shut"] * 2


def test_the_first_transition_whose_conditions_hold_is_taken() -> None:
    """Transitions are tried in the order written, and actions run in the order written.

    The first transition opens the door unless the context has "locked", and the second leaves it
    shut.  Each action appends its name to the context.
    """
    transitions = door_definition().transitions
    assert door_chart().fire("shut", "pushed", ()) == Fired(
        state="open", context=("note", "greet"), transition=transitions[0]
    )
    assert door_chart().fire("shut", "pushed", ("locked",)) == Fired(
        state="shut", context=("locked", "note"), transition=transitions[1]
    )


def test_an_ignored_event_changes_nothing() -> None:
    """The door chart ignores "rung" in every state, so the result names no transition."""
    for state in ("shut", "open"):
        assert door_chart().fire(state, "rung", ("x",)) == Fired(
            state=state, context=("x",), transition=None
        )


def test_a_transition_may_lead_to_its_own_state() -> None:
    """The door's transition for "painted" has "open" as both its source and its destination."""
    assert door_chart().fire("open", "painted", ()).state == "open"


def test_firing_an_event_declared_impossible_raises_with_the_reason_from_the_chart() -> None:
    """IllegalEvent names the event, the state and the chart's reason."""
    with pytest.raises(IllegalEvent) as caught:
        door_chart().fire("shut", "painted", ())
    assert str(caught.value) == ("painted cannot happen while shut: the painter paints open doors")


@pytest.mark.parametrize(("state", "event"), [("shut", "kicked"), ("ajar", "pushed")])
def test_firing_with_an_unknown_state_or_event_raises_an_error(state: str, event: str) -> None:
    """The door chart has no event "kicked", and no state "ajar"."""
    with pytest.raises(IllegalEvent):
        door_chart().fire(state, event, ())


@pytest.mark.parametrize("error", [ZeroDivisionError("x"), KeyError("x"), ValueError("x")])
def test_an_actions_error_propagates_and_the_chart_stays_usable(error: Exception) -> None:
    """Pushing the shut door runs `note`, and then an action that appends "greet"."""
    failing = [True]

    def note(context: Context) -> Context:
        if failing:
            raise error
        return (*context, "note")

    door = door_chart(note)
    with pytest.raises(type(error)) as caught:
        door.fire("shut", "pushed", ())
    assert caught.value is error
    failing.clear()
    assert door.fire("shut", "pushed", ()).context == ("note", "greet")


def test_an_error_in_the_last_action_leaves_no_partial_state_change() -> None:
    """Pushing the shut door runs "note" and then `greet`.  The next event must work as usual."""

    def greet(context: Context) -> Context:
        raise RuntimeError("the greeting failed")

    door: Chart[Context] = Chart(
        door_definition(),
        {"free": bool},
        {"note": lambda context: (*context, "note"), "greet": greet},
    )
    with pytest.raises(RuntimeError):
        door.fire("shut", "pushed", ("x",))
    assert door.fire("open", "pushed", ()).state == "shut"


def test_threads_may_share_a_chart() -> None:
    """The barrier keeps both threads inside a transition at once, and their results must not mix.

    A push opens a shut door with the actions "note" and "greet", and shuts an open one with "note".
    """
    barrier = threading.Barrier(2, timeout=60)

    def note(context: Context) -> Context:
        barrier.wait()
        return (*context, "note")

    shared = door_chart(note)
    with ThreadPoolExecutor(2) as pool:
        opened = pool.submit(shared.fire, "shut", "pushed", ("a",))
        closed = pool.submit(shared.fire, "open", "pushed", ("b",))
    assert (opened.result().state, opened.result().context) == ("open", ("a", "note", "greet"))
    assert (closed.result().state, closed.result().context) == ("shut", ("b", "note"))


@pytest.mark.parametrize("name", ["planned", "reviewed"])
def test_events_with_formerly_reserved_names_do_not_fire_automatically(
    name: str,
) -> None:
    """Charts of the first release use these names for the steps that follow every event.

    Here `name` is the ordinary event that opens the door, so a timer must leave the door shut.
    """
    actions = dict.fromkeys(("note", "greet"), lambda context: context)
    door = parse(DOOR_CHART.replace("pushed", name), "door.yaml")
    controller: Controller[Any, Stateful, None] = Controller(door, {"free": bool}, actions)
    step = controller.step(Stateful(phase="shut"), TimerFired(), 0.0)
    assert step.model.phase == "shut"


def test_a_condition_may_return_any_truthy_or_falsy_value() -> None:
    """A push opens the door if the condition "free" holds.  Here that returns a list."""
    truthy: Any = lambda context: list(context)  # noqa: E731
    door: Chart[Context] = Chart(
        door_definition(),
        {"free": truthy},
        {"note": lambda context: context, "greet": lambda context: context},
    )
    assert door.fire("shut", "pushed", ("key",)).state == "open"
    assert door.fire("shut", "pushed", ()).state == "shut"


def test_a_chart_keeps_no_state_between_events() -> None:
    """The state is an argument, so one chart serves many doors.  A push opens or shuts a door."""
    door = door_chart()
    assert [door.fire(s, "pushed", ()).state for s in ("shut", "open", "shut", "shut")] == [
        "open",
        "shut",
        "open",
        "open",
    ]


def test_a_condition_is_evaluated_only_once() -> None:
    """Conditions may be expensive."""
    calls = []

    def unlocked(context: Context) -> bool:
        calls.append(context)
        return True

    chart = Chart(
        door_definition(),
        {"free": unlocked},
        {"note": lambda context: context, "greet": lambda context: context},
    )
    assert chart.fire("shut", "pushed", ()).state == "open"
    assert len(calls) == 1


@pytest.mark.parametrize("context", [(), ("locked",)])
@pytest.mark.parametrize("state", door_definition().states)
@pytest.mark.parametrize("event", ["pushed", "rung", "painted"])
def test_a_chart_exported_to_the_transitions_library_behaves_the_same(state, event, context):
    machine = door_chart().machine(initial=state)
    machine.context = context
    assert type(machine) is transitions.Machine
    try:
        fired = door_chart().fire(state, event, context)
    except IllegalEvent:
        with pytest.raises(transitions.MachineError):
            machine.trigger(event)
    else:
        machine.trigger(event)
        assert (machine.state, machine.context) == (fired.state, fired.context)


def test_an_exported_diagram_labels_transitions_with_their_condition_names():
    machine = door_chart().machine(GraphMachine, graph_engine="mermaid", show_conditions=True)
    assert "shut --> open: pushed [free]" in machine.get_graph().draw(None)
