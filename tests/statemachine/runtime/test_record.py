"""How a model's record is stored, and that no command is sent until its record is saved."""

import dataclasses
import enum
import json
import math
import os
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal, NamedTuple, NewType
from uuid import UUID
from zoneinfo import ZoneInfo, available_timezones

import pytest
from attrs import frozen
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.errors import BadUsage, RecordUnreadable, StoreUnavailable
from etcdmesos.statemachine.context import Durable, Saved
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.record_file import RecordFile
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.step import Command, CommandFailed, Event, Exit, SaveFailed, TimerFired
from tests.support.power_cut import durable_writes

CHART = """
name: bell
about: A bell that counts.
initial: quiet
states: {quiet: It can be rung.}
final: [quiet]
events: {pressed: The button was pressed., counted: A visitor passed., broken: It fell off.}
transitions:
  - {trigger: pressed, source: quiet, before: ring, why: the owner may be in}
  - {trigger: counted, source: quiet, before: count, why: people ask}
  - {trigger: broken, source: quiet, before: leave, why: nothing is left}
  - {trigger: command_failed, source: quiet, why: it did not ring}
""".replace("fell off.}", "fell off., command_failed: It was not rung.}")


@frozen(kw_only=True)
class Ring(Command):
    times: int


class Pressed(Event): ...


class Counted(Event): ...


class Broken(Event): ...


@frozen(kw_only=True, slots=False)
class Bell(Durable):
    on_record = ("people", "names")
    phase: str = "quiet"
    people: int = 0
    names: tuple[str, ...] = ()
    seen: int = 0


def ring(context):
    return context.emit(Ring(times=context.model.people))


def count(context):
    return context.update(people=context.model.people + 1, seen=1)


def leave(context):
    return count(context).emit(Exit(status=3))


CONTROLLER = Controller(parse(CHART, "bell.yaml"), functions=globals())
SAVE_FAILED = SaveFailed(reason="the disk is full", conflict=False)


def test_a_failed_state_save_is_repeated_before_the_next_command_is_sent():
    """Counted changes the record.

    Pressed only sends Ring, but must repeat the failed save first.
    """
    counted = CONTROLLER.step(Bell(), Counted(), 0.0)
    assert counted.save.fields["people"] == 1
    failed = CONTROLLER.step(counted.model, SAVE_FAILED, 1.0)
    assert (failed.save, failed.wake_at) == (None, 2.0)  # a retry is due in 1 s
    pressed = CONTROLLER.step(failed.model, Pressed(), 1.5)
    assert (pressed.save, pressed.commands) == (counted.save, (Ring(times=1),))
    assert CONTROLLER.step(pressed.model, Pressed(), 1.6).save is None


def test_a_failed_save_is_retried():
    """Counted sets `people` to 1.

    Its failed save is retried after 1 s, although no command waits.
    """
    failed = CONTROLLER.step(CONTROLLER.step(Bell(), Counted(), 0.0).model, SAVE_FAILED, 1.0)
    assert CONTROLLER.step(failed.model, TimerFired(), 2.0).save.fields["people"] == 1


def test_a_process_exits_even_if_its_state_cannot_be_saved():
    """An exit without a save is no worse than a crash.

    On Broken, the controller changes its record and exits with status 3.  The retry has no save.
    """
    exiting = CONTROLLER.step(Bell(), Broken(), 0.0)
    assert (exiting.save is None, exiting.commands) == (False, (Exit(status=3),))
    model = CONTROLLER.step(exiting.model, SAVE_FAILED, 0.0).model
    dropped = CommandFailed(command=Exit(status=3), reason="the record was not saved")
    retried = CONTROLLER.step(model, dropped, 0.0)
    assert (retried.save, retried.commands) == (None, (Exit(status=3),))


def open_bell_file(path):
    return RecordFile(path, Bell, CONTROLLER.commands)


def test_a_reopened_file_returns_the_saved_record(tmp_path):
    """Counted adds one to `people`.  Bell saves `people` and `names`, but not `seen`."""
    first = open_bell_file(tmp_path / "bell")
    assert first.load() is None
    model = Bell(people=2, names=("Ann", "Zoë"), seen=1)
    saved = CONTROLLER.step(model, Counted(), 0.0).save
    with durable_writes(tmp_path):  # asserts that the write would survive a power cut
        first.save(saved)
    first.close()
    reopened = open_bell_file(tmp_path / "bell")
    assert reopened.load() == saved
    assert Bell().resumed(reopened.load()) == Bell(people=3, names=("Ann", "Zoë"))
    reopened.close()


def test_a_record_file_is_locked_until_it_is_closed(tmp_path):
    first = open_bell_file(tmp_path / "bell")
    with pytest.raises(BadUsage, match=r"bell is in use: another process holds .*bell.lock"):
        open_bell_file(tmp_path / "bell")
    first.close()
    open_bell_file(tmp_path / "bell").close()


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{}", '{"state": 1}', '{"state": "a", "fields": {"people": "x"}, "under_way": []}'],
)
def test_a_damaged_file_is_an_error_instead_of_an_empty_record(text, tmp_path):
    (tmp_path / "bell").write_text(text)
    store = open_bell_file(tmp_path / "bell")
    with pytest.raises(RecordUnreadable, match="bell is not a valid record for this program"):
        store.load()
    store.close()


def test_a_failed_write_raises_and_stores_nothing(tmp_path):
    store = open_bell_file(tmp_path / "bell")
    (tmp_path / "bell.new").mkdir()  # blocks the temporary file that a save writes first
    with pytest.raises(StoreUnavailable, match="bell cannot be written: Is a directory"):
        store.save(Bell().record)
    assert store.load() is None
    store.close()


def test_a_stored_field_that_the_model_no_longer_has_is_ignored(tmp_path):
    (tmp_path / "bell").write_text('{"state": "quiet", "fields": {"x": 1}, "under_way": []}')
    store = open_bell_file(tmp_path / "bell")
    assert Bell().resumed(store.load()) == Bell()
    store.close()


@frozen
class Guest:
    name: str
    until: float = math.inf
    door: tuple[str, int] = ("north", 1)


@frozen(kw_only=True)
class Greet(Command):
    guests: object


def model_with(kind):
    """Return a model class that saves one value of type `kind`."""

    @frozen(kw_only=True, slots=False)
    class Book(Durable):
        on_record = ("value",)
        value: kind

    return Book


def open_file_for(kind, path, commands=()):
    """Open a record file whose model saves one value of type `kind`."""
    return RecordFile(path, model_with(kind), commands)


class Floor(enum.IntEnum):
    FIRST = 1


class Side(enum.StrEnum):
    NORTH = "north"


class Mood(enum.Enum):
    GLAD = 1
    SAD = "sad"


class Seat(NamedTuple):
    row: int
    sides: frozenset[Side]


@dataclasses.dataclass(frozen=True)
class Table:
    seats: tuple[Seat, ...]


@frozen
class Party:
    within: tuple[Party, ...] = ()
    _code: int = 0


ORDINARY_TYPES = [
    *(frozenset[str], set[int], list[str], tuple[str, int], tuple[bool, ...], bytes, UUID, date),
    *(dict[int, int], dict[tuple[str, int], set[bool]], dict[Mood, Floor], dict[Side, str | None]),
    *(int | str, int | str | None, Literal["a", 1], Seat, Table | None, NewType("Name", str)),
]


def save_and_load(kind, value):
    text = RecordText(model_with(kind))
    return text.read(text.write(Saved(state="quiet", fields={"value": value}))).fields["value"]


@pytest.mark.parametrize("kind", ORDINARY_TYPES, ids=str)
@given(data=st.data())
def test_ordinary_types_are_loaded_unchanged(kind, data):
    value = data.draw(st.from_type(kind))
    loaded = save_and_load(kind, value)
    assert (loaded, type(loaded)) == (value, type(value))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (datetime, datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=UTC)),
        (timedelta, timedelta(days=2, microseconds=1)),
        (dict[str, Any], {"a": [1, {"b": None}]}),
        (Decimal, Decimal("0.10")),
        (Path, Path("/a/b")),
        (Mapping[str, Guest], {"a": Guest("Ann")}),
        (Party, Party((Party(code=3),))),
        (dict, {"a": [1, None]}),
        (list, ["a", {"b": 1.5}]),
        (float | None, 1),
        (float | None, -math.inf),
    ],
)
def test_less_common_field_types_survive_a_save_and_load_unchanged(kind, value):
    assert save_and_load(kind, value) == value


@pytest.mark.parametrize(
    ("kind", "data"),
    [(int, "1"), (int, 1.5), (str, None), (bool, "no"), (set[str], "abc"), (Party, []), (Seat, 1)],
)
def test_loading_fails_if_a_stored_value_has_the_wrong_type(kind, data):
    text = json.dumps({"state": "quiet", "fields": {"value": data}, "under_way": []})
    with pytest.raises(RecordUnreadable, match="value: "):
        RecordText(model_with(kind)).read(text)


def test_closing_the_state_file_twice_does_not_close_an_unrelated_file_descriptor(tmp_path):
    store = open_bell_file(tmp_path / "bell")
    store.close()
    other = os.open(tmp_path, os.O_RDONLY)  # it gets the number that the lock had
    store.close()
    assert os.path.samestat(os.fstat(other), tmp_path.stat())
    os.close(other)


def test_a_model_class_with_slots_can_be_updated_saved_and_reloaded():
    """Counted adds one to `people`, and sets `seen` to 1.  Only `people` is in `on_record`."""

    @frozen(kw_only=True)
    class Slotted(Durable):
        on_record = ("people",)
        phase: str = "quiet"
        people: int = 0
        seen: int = 0

    step = CONTROLLER.step(Slotted(), Counted(), 0.0)
    assert step.model == Slotted(people=1, seen=1)
    assert Slotted().resumed(step.save) == Slotted(people=1)


def test_nested_tuples_and_infinity_are_loaded_unchanged(tmp_path):
    store = open_file_for(tuple[Guest, ...], tmp_path / "book")
    saved = Saved(state="quiet", fields={"value": (Guest("Ann"), Guest("Zoë", 1.0))})
    store.save(saved)
    assert store.load() == saved
    store.close()


def test_unknown_fields_and_commands_of_another_version_are_skipped(tmp_path):
    """A program must start after an upgrade or downgrade with commands in progress.

    This version knows neither Knock nor a guest's hat, and its Ring has only the field `times`.
    """
    guest = {"name": "Ann", "hat": "red"}
    in_progress = [["Knock", {}], ["Ring", {"loud": True}], ["Ring", {"times": 2}]]
    data = {"state": "quiet", "fields": {"value": guest}, "under_way": in_progress}
    (tmp_path / "book").write_text(json.dumps(data))
    store = open_file_for(Guest, tmp_path / "book", CONTROLLER.commands)
    record = store.load()
    assert (record.fields, record.under_way) == ({"value": Guest("Ann")}, (Ring(times=2),))
    store.close()


def test_a_command_that_cannot_be_serialized_is_omitted_from_the_record(tmp_path):
    """Greet's field has the type `object`, so the record cannot hold this frozenset.

    The command is requested again after a crash, whether or not it was stored.
    """
    store = open_file_for(str, tmp_path / "book", [Greet])
    greet = Greet(guests=frozenset({"Ann"}))
    store.save(Saved(state="quiet", fields={"value": "x"}, under_way=(greet,)))
    assert store.load() == Saved(state="quiet", fields={"value": "x"})
    store.close()


@pytest.mark.parametrize(
    "kind",
    [
        object,
        enum.Enum("Pair", {"A": (1, 2)}),
        complex,
        set,
        Guest | Seat,
        Callable[[], int],
        dict[str, set[object]],
        Greet,  # has a field of type `object`
    ],
)
def test_an_unsupported_field_type_is_refused_at_startup(kind, tmp_path):
    """Otherwise every save would fail once the field has such a value.

    The helpers build a model class Book, whose saved field `value` has the type `kind`.
    """
    with pytest.raises(
        TypeError, match=r"Book.value cannot be saved: unsupported type .*; use strings"
    ):
        open_file_for(kind, tmp_path / "book")
    chart, model = CONTROLLER.chart.definition, model_with(kind)
    with pytest.raises(TypeError, match=r"Book\.value cannot be saved"):
        RecordText(model)
    with pytest.raises(TypeError, match=r"Book\.value cannot be saved"):
        Controller(chart, functions=globals(), model=model)


@pytest.mark.parametrize(
    ("names", "message"),
    [
        ({"Ann"}, "would not load correctly"),
        (["Ann"], "would not load correctly: names"),
        (1, "names"),
    ],
)
def test_a_value_that_would_not_load_correctly_is_not_saved(names, message, tmp_path):
    """The field `names` is declared as a tuple of strings.  The next process could not start."""
    store = open_bell_file(tmp_path / "bell")
    with pytest.raises(StoreUnavailable, match=message):
        store.save(Bell(names=names).record)
    assert store.load() is None
    store.close()


def test_listing_the_saved_fields_as_a_string_instead_of_a_tuple_is_refused():
    """Each letter is then read as a field name."""

    @frozen(kw_only=True, slots=False)
    class Slip(Durable):
        on_record = "people"
        phase: str = "quiet"
        people: int = 0

    with pytest.raises(
        TypeError, match="on_record of Slip names 'p', which is not one of its fields"
    ):
        _ = Slip().record


@pytest.mark.skipif("Europe/Berlin" not in available_timezones(), reason="needs tzdata")
@pytest.mark.parametrize("day", [(3, 29), (10, 25)], ids=["skipped", "repeated"])
@pytest.mark.parametrize("fold", [0, 1])
def test_a_datetime_during_a_daylight_saving_change_survives_a_save_and_load(day, fold):
    time = datetime(2026, *day, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=fold)
    assert repr(save_and_load(datetime, time)) == repr(time)


def test_nan_can_be_saved():
    assert math.isnan(save_and_load(tuple[float, ...], (math.nan,))[0])


def test_types_of_unsaved_or_custom_serialized_fields_are_not_checked():
    """The type of `cache` cannot be resolved.

    Cached does not save it, and Pickled has its own format.
    """

    @frozen(kw_only=True)
    class Cached(Bell):
        cache: NotImported = None  # noqa: F821 - as under TYPE_CHECKING

    class Pickled(Cached):
        on_record, custom_format = ("people", "cache"), True

    for model in (Cached, Pickled):
        controller = Controller(CONTROLLER.chart.definition, functions=globals(), model=model)
        assert controller.step(model(), Counted(), 0.0).save.fields["people"] == 1
