"""The virtual process keeps the real runtime's rules; it can be killed between any two commands."""

from collections.abc import Callable
from typing import Any

import pytest
from attrs import evolve, frozen

from etcdmesos.errors import SaveConflict, SaveUnknown, StoreError
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    DeleteRecord,
    Event,
    Exit,
    LoadRecord,
    PutRecordAside,
    RecordPutAside,
    SaveFailed,
    Step,
)


@frozen(kw_only=True)
class Say(Command):
    text: str


@frozen(kw_only=True)
class Trigger(Event):
    """An event whose step returns exactly these commands, this save and this wake time."""

    commands: tuple[Command, ...] = ()
    save: str | None = None
    wake_at: float | None = None


@frozen(kw_only=True)
class Log:
    """A model that lists the name and time of each event."""

    seen: tuple[tuple[str, float], ...] = ()


def step(model: Log, event: Event, now: float) -> Step[Log, str]:
    name = type(event).__name__
    after = evolve(model, seen=(*model.seen, (name, now)))
    if not isinstance(event, Trigger):
        return Step(model=after)
    return Step(model=after, save=event.save, commands=event.commands, wake_at=event.wake_at)


class RecordingPort:
    """A port that records the text of each Say command."""

    carries_out: tuple[type, ...] = (Say,)

    def __init__(self) -> None:
        self.texts: list[str] = []
        self.closed = False

    def submit(self, command: Command, /) -> None:
        assert isinstance(command, Say)
        self.texts.append(command.text)

    def close(self) -> None:
        self.closed = True


class SlowStore:
    """A store that responds after one second.  Each save ends with `error`."""

    def __init__(self, clock: Clock, error: StoreError | None = None) -> None:
        self.clock, self.error, self.saved, self.ended = clock, error, list[str](), ""

    def load(self, done: Callable[[Any], None], /) -> None:
        self.clock.call_after(1.0, done, self.saved[-1] if self.saved else None)

    def save(self, record: str, done: Callable[[StoreError | None], None], /) -> None:
        self.saved.append(record)
        self.clock.call_after(1.0, done, self.error)

    def close(self) -> None:
        self.ended = "closed"

    def abandon(self) -> None:
        self.ended = "abandoned"


def new_host(
    error: StoreError | None = None,
) -> tuple[Clock, CoreHost[Log, str], RecordingPort, SlowStore]:
    """Return a clock, a host that has not started, its port and its store."""
    clock, port = Clock(), RecordingPort()
    store = SlowStore(clock, error)
    host = CoreHost(clock, step, Log(), store)
    host.attach(port)
    return clock, host, port, store


SAY_A_AND_B = (Say(text="a"), Say(text="b"))


def test_simulated_process_sends_commands_only_after_its_state_is_saved() -> None:
    """A Trigger makes the step return its commands and its save.

    A save takes 1 s, and the second event waits for it.  `model.seen` lists each handled event with
    its time.
    """
    clock, host, port, store = new_host()
    host.start(Trigger(commands=SAY_A_AND_B, save="r"))
    host.post(Trigger())
    clock.run_until(0.9)
    assert (store.saved, port.texts, len(host.model.seen)) == (["r"], [], 0)
    clock.run_until(1.1)
    assert port.texts == ["a", "b"]
    assert [t for _, t in host.model.seen] == [0.0, 1.0]


def test_commands_are_not_sent_if_saving_state_fails() -> None:
    """The store rejects the save.

    The model learns of that, and of both unsent commands, before it handles the second Trigger.
    """
    clock, host, port, _ = new_host(SaveConflict("another writer"))
    host.start(Trigger(commands=SAY_A_AND_B, save="r"))
    host.post(Trigger())
    clock.run_until(2.0)
    names = [name for name, _ in host.model.seen]
    assert names == ["Trigger", SaveFailed.__name__, *[CommandFailed.__name__] * 2, "Trigger"]
    assert port.texts == []


def test_a_process_can_be_killed_between_any_two_commands() -> None:
    clock, host, port, store = new_host()
    # False kills the process, here before it sends "b".
    host.before_command = lambda command: command != SAY_A_AND_B[1]
    host.start(Trigger(commands=(*SAY_A_AND_B, Say(text="c"))))
    clock.run_until(1.0)
    host.post(Trigger())
    clock.run_until(2.0)
    assert (port.texts, port.closed, store.ended) == (["a"], True, "abandoned")
    assert len(host.model.seen) == 1  # the dead process has ignored the second Trigger


def test_the_timer_fires_once_when_due_and_never_in_a_paused_process() -> None:
    """Each Trigger sets the timer to `wake_at`.

    The process is paused from 7 s to 20 s.  It then handles the queued Trigger, whose overdue timer
    replaces the one for 8 s.
    """
    clock, host, _, _ = new_host()
    host.start(Trigger(wake_at=5.0))
    clock.run_until(6.0)
    host.post(Trigger(wake_at=8.0))
    clock.run_until(7.0)
    host.pause()
    host.post(Trigger(wake_at=9.0))
    clock.run_until(20.0)
    host.resume()
    clock.run_until(30.0)
    assert host.model.seen == (
        ("Trigger", 0.0),
        ("TimerFired", 5.0),
        ("Trigger", 6.0),
        ("Trigger", 20.0),
        ("TimerFired", 20.0),
    )


def test_a_simulated_process_sends_its_pending_commands_before_it_exits() -> None:
    """LoadRecord takes 1 s and delays the commands after it.

    "a" is sent although it follows the Exit.
    """
    clock, host, port, store = new_host()
    ends: list[tuple[int, str]] = []
    host.on_exit = lambda status, reason: ends.append((status, reason))
    host.start(Trigger(commands=(LoadRecord(), Exit(status=2, reason="enough"), Say(text="a"))))
    host.post(Trigger())
    clock.run_until(0.5)
    assert port.texts == []
    clock.run_until(3.0)
    assert (port.texts, port.closed, store.ended, ends) == (["a"], True, "closed", [(2, "enough")])
    assert not host.running


class ErasableSlowStore(SlowStore):
    """A SlowStore that can also delete its record or put it aside.  Both end with `error`."""

    def delete(self, done: Callable[[StoreError | None], None], /) -> None:
        self.clock.call_after(1.0, done, self.error)

    def put_aside(self, done: Callable[[str | StoreError], None], /) -> None:
        self.clock.call_after(1.0, done, self.error or "aside")


ERASURES = {
    "gone": (DeleteRecord(), None, CommandDone),
    "not known": (DeleteRecord(), SaveUnknown("no answer"), CommandUnknown),
    "not gone": (PutRecordAside(), SaveConflict("another's"), CommandFailed),
    "aside": (PutRecordAside(), None, RecordPutAside),
}


@pytest.mark.parametrize("case", ERASURES.values(), ids=ERASURES)
def test_simulated_process_handles_no_other_event_while_it_erases_its_saved_state(
    case: tuple[Command, StoreError | None, type[Event]],
) -> None:
    """The store takes 1 s to delete the record or to put it aside, and ends with `error`.

    The event that is posted at 0.5 s is handled only after the `outcome` event.
    """
    command, error, outcome = case
    clock = Clock()
    host = CoreHost(clock, step, Log(), ErasableSlowStore(clock, error))
    host.start(Trigger(commands=(command,)))
    clock.run_until(0.5)
    host.post(Trigger())
    clock.run_until(2.0)
    assert host.model.seen == (("Trigger", 0.0), (outcome.__name__, 1.0), ("Trigger", 1.0))


def test_deleting_saved_state_fails_if_the_store_does_not_support_deletion() -> None:
    clock, host, _, _ = new_host()  # its store can only load and save
    host.start(Trigger(commands=(DeleteRecord(),)))
    clock.run_until(0.5)
    assert [name for name, _ in host.model.seen] == ["Trigger", "CommandFailed"]


def test_a_process_killed_before_saving_its_state_stores_and_sends_nothing() -> None:
    clock, host, port, store = new_host()
    host.before_save = lambda: False  # False kills the process
    host.start(Trigger(commands=SAY_A_AND_B, save="r"))
    clock.run_until(2.0)
    assert (store.saved, port.texts, store.ended) == ([], [], "abandoned")


def test_timer_fires_correctly_in_a_process_whose_clock_is_ahead_of_simulated_time() -> None:
    """The process's clock is 1234.1 s ahead.

    Despite rounding errors in the conversion, the timer must fire once, and not early.
    """
    clock = Clock()
    host = CoreHost(clock, step, Log(), SlowStore(clock), offset=1234.1)
    host.start(Trigger(wake_at=1234.1 + 0.3))
    clock.run_until(1.0)
    (_, (name, at)) = host.model.seen
    assert name == "TimerFired"
    assert at >= 1234.1 + 0.3
