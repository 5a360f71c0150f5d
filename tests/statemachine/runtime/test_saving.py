"""The runtime sends no command before its record is stored, and survives an uncertain save."""

import asyncio
import math
from contextlib import suppress
from copy import deepcopy
from itertools import count, product
from typing import Any

import pytest
from attrs import evolve, field, frozen

from etcdmesos.errors import SaveConflict, SaveUnknown, StoreUnavailable
from etcdmesos.statemachine.aio import AsyncRuntime
from etcdmesos.statemachine.context import Saved
from etcdmesos.statemachine.loop import Loop
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.saving import Read, Save, StoreView
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    DeleteRecord,
    Exit,
    LoadRecord,
    SaveFailed,
    Step,
    TimerFired,
)
from tests.statemachine.testers import bell

TEXT = RecordText(bell.Bell)  # it omits the commands in progress
OLD_RECORD = Saved(state="quiet", fields={"presses": 7})
FOREIGN_RECORD = Saved(state="rung", fields={"presses": 99})
SAVE_OUTCOMES = ("confirmed", "rejected", "lost", "written", "late", "unreadable")


class ScriptedStore:
    """A compare-and-set store.  `outcomes` scripts the result of each save."""

    def __init__(self, record, outcomes):
        self.record, self.outcomes = record, list(outcomes)
        self.version = self.loaded_version = self.conflicts = 0
        self.late_record = self.unreadable = None

    def write(self, record):
        self.record, self.version = TEXT.read(TEXT.write(record)), self.version + 1

    def load(self):
        if self.unreadable:
            self.unreadable = False
            raise StoreUnavailable("no connection")
        self.loaded_version = self.version
        return self.record

    def save(self, record):
        if self.late_record:
            self.write(self.late_record)
            self.late_record = None
        if self.loaded_version != self.version:
            self.conflicts += 1
            raise SaveConflict("another version is stored")
        outcome = self.outcomes.pop(0) if self.outcomes else "confirmed"
        if outcome == "rejected":
            raise StoreUnavailable("the disk is full")
        if outcome == "late":
            self.late_record = record
        elif outcome != "lost":
            self.write(FOREIGN_RECORD if outcome == "overwritten" else record)
        self.unreadable = outcome == "unreadable"
        if outcome != "confirmed":
            raise SaveUnknown("timed out")
        self.loaded_version = self.version

    def close(self):
        pass


def ring_once(store, kind=Runtime):
    """Press the bell, and return the stored state at each ring and the reported conflicts."""
    rings, conflicts, steps = [], [], count()

    class DoorPort:
        carries_out, close = (bell.Ring,), store.close

        def submit(self, command):
            rings.append(store.record.state)
            runtime.post(CommandDone(command=command))

    def watch(event, _before, step):
        if isinstance(event, SaveFailed) and event.conflict:
            conflicts.append(event)
        if next(steps) == 50:
            raise SystemExit
        if runtime.model.phase == "rung" and not runtime.model.save_at:
            runtime.stop()

    clock = count(step=100).__next__  # every timer is due at once
    runtime = kind(bell.controller.step, bell.start(store.load(), 0), store, clock, watch)
    runtime.attach(DoorPort())
    with suppress(SystemExit):
        result = runtime.run(bell.Pressed())
        if kind is AsyncRuntime:
            asyncio.run(result)
    return rings, conflicts


@pytest.mark.parametrize("record", [None, OLD_RECORD])
def test_the_controller_never_conflicts_with_its_own_save(record):
    """The first three saves each succeed, fail, or time out with or without being written.

    `ring_once` returns the stored state at each Ring command, and the conflicts that were reported.
    """
    for outcomes in product(SAVE_OUTCOMES, repeat=3):
        store = ScriptedStore(record, outcomes)
        assert ring_once(store) == (["ringing"], []), outcomes
        assert store.record.state == "rung", outcomes


@pytest.mark.parametrize("kind", [Runtime, AsyncRuntime])
def test_stored_state_is_reread_after_an_unconfirmed_save_to_avoid_a_version_conflict(kind):
    """The second save is written, but times out.

    Its retry is the third write, and must succeed.
    """
    store = ScriptedStore(None, ["confirmed", "written"])
    ring_once(store, kind)
    assert (store.version, store.conflicts) == (3, 0)


@pytest.mark.parametrize("earlier", [[], ["confirmed"], ["written"]])
def test_state_saved_by_another_process_is_never_overwritten(earlier, caplog):
    """After the `earlier` saves, one times out while another process stores FOREIGN_RECORD.

    The Ring command is sent only after a confirmed save.  "written" is stored, but times out.
    """
    store = ScriptedStore(OLD_RECORD, [*earlier, "overwritten"])
    rings, conflicts = ring_once(store)
    assert (store.record, len(rings)) == (FOREIGN_RECORD, earlier.count("confirmed"))
    assert len(conflicts) > 5  # every retry is refused
    assert caplog.text.count("another process has changed the record") == 1


@frozen
class Play(Command):
    tune: Any = field(repr=False)


def round_trip_through(text):
    return lambda record: text.read(text.write(record))


ROUND_TRIPS = pytest.mark.parametrize(
    "round_trip",
    [round_trip_through(RecordText(bell.Bell, [Play])), round_trip_through(TEXT), deepcopy],
    ids=["known commands", "unknown commands", "own format"],
)


def record_playing(tunes):
    """Return a record in which a Play command is in progress for each of `tunes`."""
    return evolve(OLD_RECORD, state="ringing", under_way=tuple(map(Play, tunes)))


def is_conflict(uncertain, loaded):
    """Return whether a save is refused if the store returns `loaded` after a lost response."""
    view = StoreView()
    view.confirm(OLD_RECORD)
    save = view.save(uncertain)
    next(save)
    with suppress(StopIteration):
        save.send(SaveUnknown("timed out"))
    retry = view.save(uncertain)
    assert isinstance(next(retry), Read)
    with suppress(StopIteration):
        retry.send(loaded)
    return "another process" in view.last_error


@ROUND_TRIPS
def test_stored_state_that_differs_only_in_its_pending_commands_is_a_write_conflict(round_trip):
    """A save of `own` times out, and the store then holds `stored`.

    Each letter is a pending command.  `round_trip` stands for the store's format, which may omit
    commands that it does not know.
    """
    for own, stored in product(["", "a", "b", "ab"], repeat=2):
        assert is_conflict(record_playing(own), round_trip(record_playing(stored))) == (
            own != stored
        )


@ROUND_TRIPS
@pytest.mark.parametrize("tune", [1j, math.nan], ids=["not JSON", "not equal to itself"])
def test_unusual_values_in_saved_commands_cause_no_false_write_conflict(round_trip, tune):
    """A save times out, and the store then returns the same record, with `tune` in a command."""
    own = record_playing(["a", tune])
    assert not is_conflict(own, round_trip(own))


def new_loop(step, model):
    return Loop(step, model, lambda *_: None, lambda *_: None)


POLLING = bell.controller.variant(ring=lambda context: context.ask(bell.Ring(), every=5))


@pytest.mark.parametrize("record", [None, OLD_RECORD])
def test_retrying_a_command_does_not_save_unchanged_state_again(record):
    """The controller sends Ring every 5 s.

    The loop saves the new state only before the first Ring.
    """
    model = evolve(bell.start(record, 0), phase="ringing", presses=42)
    loop = new_loop(POLLING.step, model)
    assert list(loop.take(TimerFired(), 0)) == [Save(model.record), bell.Ring()]
    assert not list(loop.take(CommandFailed(command=bell.Ring(), reason="x"), 0))
    assert list(loop.take(TimerFired(), 5)) == [bell.Ring()]


def loop_that_sends(*commands):
    return new_loop(lambda model, *_: Step(model=model, commands=commands), bell.start(None, 0))


def test_no_command_is_sent_while_saves_fail_even_if_the_controller_ignores_the_failure():
    """The controller sends Ring on every event, and never asks for a save itself."""
    loop = loop_that_sends(bell.Ring())
    for _ in range(2):
        turn = loop.take(TimerFired(), 0)
        assert isinstance(next(turn), Save)
        with pytest.raises(StopIteration):  # the turn ends without yielding Ring
            turn.send(StoreUnavailable("the disk is full"))


@pytest.mark.parametrize("commands", [(), (Exit(status=0),), (LoadRecord(), bell.Ring())])
def test_a_step_that_only_waits_exits_or_loads_does_not_save_the_record(commands):
    """The record was never saved.  The loop yields exactly the step's commands, without a Save."""
    assert tuple(loop_that_sends(*commands).take(TimerFired(), 0)) == commands


def test_sending_a_command_does_not_recreate_deleted_saved_state():
    loop = loop_that_sends(bell.Ring())
    loop.handle_erase_result(DeleteRecord(), None)  # the deletion has succeeded
    assert list(loop.take(TimerFired(), 0)) == [bell.Ring()]  # no Save comes first
