"""A chart with a mistake does not load, and the error says which file and which mistake."""

import re
from types import ModuleType

import pytest
import yaml

from etcdmesos.errors import BadChart
from etcdmesos.statemachine.chart import Chart
from etcdmesos.statemachine.controller import Controller, functions_defined_in
from etcdmesos.statemachine.definition import AUTOMATIC, parse
from etcdmesos.statemachine.step import Command, Event
from tests.statemachine.charts.lamp import LAMP_CHART

ORIGIN = "statecharts/lamp.yaml"
CONDITIONS = {"has_power": bool, "worn": lambda context: context > 9}
ACTIONS = {"count": lambda context: context + 1, "draw_power": lambda context: context}


def load_chart(text):
    return Chart(parse(text, ORIGIN), CONDITIONS, ACTIONS)


def test_the_valid_chart_that_the_other_tests_modify_loads():
    """The chart that every case below breaks in one place has no mistake itself."""
    assert list(load_chart(LAMP_CHART).definition.states) == ["dark", "bright", "broken"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        # the structure of the file
        ("name: lamp", "name: [", "not YAML"),
        ("name: lamp", "name: lamp\nname: light", "'name' twice"),
        ("  struck: A hammer came down.", "  struck: a\n  struck: b", "'struck' twice"),
        (LAMP_CHART, "- a list", "the chart is not a mapping"),
        (LAMP_CHART, "", "the chart is not a mapping"),
        ("initial: dark\n", "", "the chart lacks initial"),
        ("name: lamp", "nmae: lamp\nname: lamp", "unknown key nmae: its keys are about, "),
        ("  dark: No light.", "  dark: 5", "states: dark needs a description"),
        ("  dark: No light.\n  bright: Light.\n  broken: For good.", "  - dark", "states must map"),
        ("transitions:", "trasnitions:", "unknown key trasnitions: did you mean transitions?"),
        ("automatic:", "automatic: []\nautomatic:", "the chart has 'automatic' twice"),
        ("final: [broken]", "final: 5", "final must be a name or a list of names"),
        ("invariants: [It never burns.]", "invariants: 5", "invariants must be a name or a list"),
        # entries
        ("trigger: pressed, source: b", "tirgger: pressed, source: b", "did you mean trigger?"),
        ("dest: dark, why", "dset: dark, why", "transitions entry 3 has the unknown key dset"),
        (
            "conditions: has_power",
            "conditions: {a: b}",
            "transitions entry 1: conditions must be a",
        ),
        ("trigger: [asked]", "trigger: 5", "ignored entry 1: trigger must be a name or a list"),
        ("source: [dark, bright], dest: broken, why", "source: [], why", "entry 4 names no state"),
        (", why: glass", "", "transitions entry 4 lacks why"),
        ("why: glass", "why: ' '", "transitions entry 4 gives no reason (why)"),
        ("why: all ends", "why: ' '", "automatic entry 1 gives no reason (why)"),
        (
            "{source: bright, actions",
            "{trigger: x, source: bright, actions",
            "unknown key trigger",
        ),
        ("why: lamps do not talk", "why: ~", "ignored entry 1 gives no reason (why)"),
        ("why: it is gone", "why: ''", "impossible entry 1 gives no reason (why)"),
        # names
        ("initial: dark", "initial: drak", "unknown state drak: did you mean dark?"),
        ("final: [broken]", "final: [borken]", "unknown state borken"),
        ("source: bright, dest", "source: birght, dest", "unknown state birght"),
        ("source: bright, dest: dark", "source: bright, dest: drak", "unknown state drak"),
        (
            "  bright: Light.",
            "  shining: Light.",
            "bright: add it to `states` (also in lines 18, 19, 21, 23)",
        ),
        (
            "  struck: A",
            "  strukc: A",
            "unknown event struck: did you mean strukc? (also in line 27)",
        ),
        ("trigger: struck,", "trigger: strukc,", "unknown event strukc"),
        ("trigger: [asked]", "trigger: [asked, aksed]", "unknown event aksed"),
        ("conditions: has_power", "conditions: has_pwoer", "unknown condition has_pwoer"),
        ("before: count, why: no", "before: cuont, why: no", "unknown action cuont"),
        ("[has_power, worn]", "has_power", "condition worn is never used"),
        (", before: count", "", "action count is never used"),
        # every state and event
        (
            "'*', why: lamps",
            "dark, why: lamps",
            "(bright, asked), (broken, asked): add a transition, or an entry under `ignored`",
        ),
        (
            "ignored:\n",
            "ignored:\n  - {trigger: struck, source: dark, why: x}\n",
            "(dark, struck): defined twice",
        ),
        (
            "ignored:\n",
            "ignored:\n  - {trigger: struck, source: elsewhere, why: x}\n",
            "struck already has an entry for every state",
        ),
        ("[pressed, struck]", "[pressed, struck, asked]", "(broken, asked): defined twice"),
        (
            "dest: bright, conditions: has_power,",
            "dest: bright,",
            "(dark, pressed): a transition after one without conditions is never reached",
        ),
        (
            "dest: dark, why",
            "dest: dark, conditions: worn, why",
            "(bright, pressed): the last transition has conditions: add one without conditions",
        ),
        (
            "before: count, why: no power",
            "before: count, conditions: has_power, why: no power",
            "(dark, pressed): the last transition has conditions",
        ),
        (
            "automatic:\n",
            "automatic:\n  - {source: dark, conditions: [has_power, worn], why: again}\n",
            f"(dark, {AUTOMATIC}): two transitions with the same conditions",
        ),
        # reachability
        ("dest: bright, conditions", "conditions", "state bright is never reached"),
        ("states:\n", "states:\n  spare: Unused.\n", "state spare is never reached"),
        ("final: [broken]\n", "", "state broken is a dead end"),
    ],
)
def test_loading_an_invalid_chart_fails_with_one_line_naming_the_file_and_the_mistake(
    old, new, message
):
    """Every mistake is refused when the chart loads, in one line with the file and the mistake."""
    assert old in LAMP_CHART
    with pytest.raises(BadChart) as caught:
        load_chart(LAMP_CHART.replace(old, new))
    assert str(caught.value).startswith(ORIGIN)
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("mistake", "original", "line"),
    [
        ("name: [", "name: lamp", 4),
        ("initial: drak", "initial: dark", 4),
        ("  dark: 5", "  dark: No light.", 7),
        ("  struck: a\n  struck: b", "  struck: A hammer came down.", 14),
        ("dest: drak", "dest: dark", 18),
        ("tirgger: struck", "trigger: struck", 19),
        ("conditions: [has_power, wron]", "conditions: [has_power, worn]", 21),
        ("actions: drwa_power", "actions: draw_power", 23),
        ("trigger: [asked, struck]", "trigger: [asked]", 25),
        ("source: dark, why: lamps", "source: '*', why: lamps", 14),
    ],
)
def test_an_error_names_the_file_and_line_of_the_mistake(mistake, original, line):
    """`line` is the line of LAMP_CHART that the error names.

    The file's name need not be the chart's.
    """
    assert original in LAMP_CHART
    with pytest.raises(BadChart, match=f"^my/lights.yaml:{line}: "):
        Chart(parse(LAMP_CHART.replace(original, mistake), "my/lights.yaml"), CONDITIONS, ACTIONS)


def test_the_error_for_an_unreachable_state_says_that_no_transition_leads_to_it():
    """The edit removes the only transition into "bright", which line 8 of the chart declares."""
    with pytest.raises(
        BadChart, match=r":8: state bright is never reached: no reachable transition .* dest"
    ):
        load_chart(LAMP_CHART.replace("dest: bright, ", ""))


def test_the_charts_events_must_match_the_event_classes():
    """A misspelt event would never occur, and a missing one could not be handled.

    Lines 11 to 14 of the chart list the events pressed, struck and asked, which becomes Ask's
    outcome.
    """

    class Pressed(Event): ...

    class Struck(Event): ...

    class Ask(Command): ...

    def controller(events, text=LAMP_CHART):
        text = text.replace("asked", "ask_done")
        definition = parse(text, ORIGIN)
        return Controller(definition, CONDITIONS, ACTIONS, events=events, commands=[Ask])

    assert controller([Pressed, Struck])
    with pytest.raises(
        BadChart, match=r"lamp.yaml:13: unknown event struck: the controller has no class"
    ):
        controller([Pressed])
    with pytest.raises(BadChart, match=r"lamp.yaml:12: unknown event prseed"):
        controller([Pressed, Struck], LAMP_CHART.replace("pressed", "prseed"))
    with pytest.raises(
        BadChart, match=r"lamp.yaml:11: events is missing seen, which is posted as Seen"
    ):
        controller([Pressed, Struck, type("Seen", (Event,), {})])


def test_the_chart_may_name_a_base_class_of_events_or_commands():
    """The base class then counts as an event or command itself, alongside its subclasses.

    The chart's events become pressed, strike_done and s3asked.  A subclass of an event needs its
    own entry, but that of a command does not.
    """

    class Pressed(Event): ...

    class PressedTwice(Pressed): ...

    class Strike(Command): ...

    class StrikeHard(Strike): ...

    class S3Asked(Event): ...

    def controller(text):
        actions = {**CONDITIONS, **ACTIONS}
        return Controller(parse(text, ORIGIN), functions={**actions, **kinds})

    kinds = {k.__name__: k for k in (Pressed, PressedTwice, Strike, StrikeHard, S3Asked)}
    text = LAMP_CHART.replace("struck", "strike_done").replace("asked", "s3asked")
    with pytest.raises(BadChart, match="events is missing pressed_twice"):
        controller(text)
    both_events = text.replace("trigger: pressed,", "trigger: [pressed, pressed_twice],")
    both_events = both_events.replace("[pressed, s", "[pressed, pressed_twice, s")
    both_events = both_events.replace("  strike_done:", "  pressed_twice: Again.\n  strike_done:")
    assert set(controller(both_events).commands) == {Strike, StrikeHard}
    with pytest.raises(BadChart, match="unknown event s3_asked: did you mean s3asked"):
        controller(both_events.replace("s3asked", "s3_asked"))


@pytest.mark.parametrize("name", ["on", "off", "yes", "no"])
def test_on_off_yes_and_no_are_valid_state_names(name):
    """YAML 1.1 reads them as booleans."""
    assert name in parse(LAMP_CHART.replace("dark", name), ORIGIN).states


def test_a_chart_loads_despite_the_programs_own_yaml_resolvers(monkeypatch):
    """Many programs call add_implicit_resolver to expand environment variables."""
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    resolvers = {**loader.yaml_implicit_resolvers, None: [("!env", re.compile(r"\$"))]}
    monkeypatch.setattr(loader, "yaml_implicit_resolvers", resolvers)
    assert "dark" in parse(LAMP_CHART, ORIGIN).states


def test_the_elsewhere_wildcard_matches_all_states_that_do_not_handle_the_event():
    """Only "broken" has no transition for these events, so the two charts are equal."""
    row = "{trigger: [pressed, struck], source: broken"
    assert parse(LAMP_CHART.replace(row, row.replace("broken", "elsewhere")), ORIGIN) == parse(
        LAMP_CHART, ORIGIN
    )


def test_function_lookup_omits_a_name_that_two_modules_define():
    """The chart could mean either."""
    lamps, lights = ModuleType("lamps"), ModuleType("lights")
    for module, names in ((lamps, "press strike"), (lights, "press ask")):
        for name in names.split():
            exec(f"def {name}(context): return context", vars(module))  # noqa: S102
            getattr(module, name).__module__ = module.__name__
    assert set(functions_defined_in(lamps, lights)) == {"strike", "ask"}


def test_a_transition_out_of_a_final_state_is_refused():
    """The lamp's final state is "broken".

    The second edit stops declaring "pressed" impossible there.
    """
    row = "  - {trigger: pressed, source: broken, dest: dark, why: repaired}\nautomatic:"
    text = LAMP_CHART.replace("automatic:", row).replace("[pressed, struck]", "[struck]")
    with pytest.raises(BadChart, match="state broken is final but has an outgoing transition"):
        load_chart(text)


@pytest.mark.parametrize("section", ["transitions", "automatic", "reconcile", "ignored"])
def test_the_error_names_a_chart_section_that_should_be_a_list_but_is_not(section):
    lines = LAMP_CHART.splitlines()
    start = lines.index(f"{section}:")
    end = next(n for n in range(start + 1, len(lines)) if not lines[n].startswith(" "))
    for other in ("5", "{a: b}", "text"):
        text = "\n".join([*lines[:start], f"{section}: {other}", *lines[end:]])
        with pytest.raises(BadChart, match=f"{section} is not a list"):
            parse(text, ORIGIN)
