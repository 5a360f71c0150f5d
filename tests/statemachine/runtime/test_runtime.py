"""The runtime's loop: saves before commands, failed saves, timers, and shutdown.

The loop is the real one.  The cores are a few lines each, and the stores are in memory.
"""

import logging
import threading
import time
from collections.abc import Callable

import pytest
from attrs import define, field, frozen

from etcdmesos.cluster.state.record import Record
from etcdmesos.errors import (
    IllegalEvent,
    RecordTooNew,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreError,
    StoreForbidden,
    StoreUnavailable,
)
from etcdmesos.statemachine.ports import NoRecord
from etcdmesos.statemachine.runtime import Runtime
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
    RecordLoaded,
    RecordPutAside,
    RecordUnavailable,
    SaveFailed,
    Step,
    TimerFired,
)
from tests.cluster import make
from tests.support.memory_store import MemoryBackend, MemoryStore
from tests.support.waiting import LIMIT, until


@frozen(kw_only=True)
class Message(Event):
    text: str


@frozen(kw_only=True)
class Shout(Command):
    """A command that RecordingPort handles by default."""

    text: str


@frozen(kw_only=True)
class Whisper(Command):
    """A command that RecordingPort does not handle by default."""

    text: str


Model = tuple[str, ...]
Core = Callable[[Model, Event, float], Step[Model, str]]


@define
class FakeStore:
    """An in-memory store that logs its calls, and raises each of `failures` in turn."""

    log: list[str]
    text: str | None = None
    failures: list[StoreError] = field(factory=list)

    def load(self) -> str | None:
        self.log.append("load")
        self._fail()
        return self.text

    def save(self, record: str, /) -> None:
        self.log.append(f"save {record}")
        self._fail()
        self.text = record

    def close(self) -> None:
        self.log.append("store closed")

    def _fail(self) -> None:
        if self.failures:
            raise self.failures.pop(0)


@define
class RecordingPort:
    """A port that logs the commands that it receives."""

    log: list[str]
    kinds: tuple[type, ...] = (Shout,)
    name: str = "port"

    @property
    def carries_out(self) -> tuple[type, ...]:
        return self.kinds

    def submit(self, command: Command, /) -> None:
        self.log.append(f"{self.name} {getattr(command, 'text', '')}")

    def close(self) -> None:
        self.log.append(f"{self.name} closed")


def name_of(event: Event) -> str:
    """Return a short description of an event."""
    detail = getattr(event, "text", getattr(event, "reason", ""))
    command = getattr(event, "command", None)
    return " ".join(
        part for part in (type(event).__name__, getattr(command, "text", ""), str(detail)) if part
    )


def scripted_core(script: dict[str, Step[Model, str]], end_on: str) -> Core:
    """Return a core that follows `script` and exits on `end_on`.  Its model lists the events."""

    def step(model: Model, event: Event, now: float) -> Step[Model, str]:
        seen = (*model, name_of(event))
        if name_of(event).startswith(end_on):
            return Step(model=seen, commands=(Exit(status=0),))
        scripted = script.get(name_of(event), Step(model=()))
        wake_at = None if scripted.wake_at is None else now + scripted.wake_at
        return Step(model=seen, save=scripted.save, commands=scripted.commands, wake_at=wake_at)

    return step


def new_runtime(core: Core, store: FakeStore, *ports: RecordingPort) -> Runtime[Model, str]:
    runtime: Runtime[Model, str] = Runtime(core, (), store, time.monotonic)
    for port in ports:
        runtime.attach(port)
    return runtime


START = Message(text="start")


def test_the_runtime_saves_state_before_it_sends_any_command() -> None:
    """A step's record is durable before its commands are sent, in their order.

    The store and the port both write to `log`.  LoadRecord only serves to end the run.
    """
    log: list[str] = []
    core = scripted_core(
        {
            "Message start": Step(
                model=(), save="one", commands=(Shout(text="a"), Shout(text="b"), LoadRecord())
            )
        },
        end_on="RecordLoaded",
    )
    runtime = new_runtime(core, FakeStore(log), RecordingPort(log))
    assert runtime.run(START) == 0
    assert log == ["save one", "port a", "port b", "load", "port closed", "store closed"]


@pytest.mark.parametrize(
    ("error", "conflict"),
    [
        (SaveConflict("another process wrote"), True),
        (SaveUnknown("no answer"), False),
        (StoreUnavailable("away"), False),
    ],
)
def test_the_runtime_fails_a_steps_commands_without_sending_them_if_saving_state_fails(
    error: StoreError, conflict: bool
) -> None:
    """The core gets SaveFailed, then CommandFailed for each command, before any queued event."""
    log: list[str] = []
    events: list[Event] = []
    queued = Message(text="queued before")

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        if event == START:
            runtime.post(queued)
            return Step(model=model, save="one", commands=(Shout(text="a"), Shout(text="b")))
        return Step(model=model, commands=(Exit(status=0),) if event == queued else ())

    runtime = new_runtime(core, FakeStore(log, failures=[error]), RecordingPort(log))
    runtime.run(START)
    reason = "the record was not saved"
    assert events == [
        START,
        SaveFailed(reason=str(error), conflict=conflict),
        CommandFailed(command=Shout(text="a"), reason=reason),
        CommandFailed(command=Shout(text="b"), reason=reason),
        queued,
    ]
    assert log == ["save one", "port closed", "store closed"]


def test_repeated_save_failures_are_logged_once_per_reason(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The log may be on the same full disk.  The recovery is logged too."""
    caplog.set_level(logging.INFO)
    store = FakeStore(
        [], failures=[StoreUnavailable(why) for why in ("full", "full", "full", "away")]
    )

    def core(model: Model, _event: Event, _now: float) -> Step[Model, str]:
        return Step(model=model, save="one", commands=(Exit(status=0),))

    new_runtime(core, store).run(START)
    messages = (record.getMessage() for record in caplog.records)
    assert [text for text in messages if text.startswith("the record")] == [
        "the record was not saved: full",
        "the record was not saved: away",
        "the record can be saved again",
    ]


def test_stalled_seconds_grows_while_the_loop_is_stuck_or_has_stopped() -> None:
    """A stalled disk write blocks the whole loop."""
    now, seen = [100.0], []

    class SlowStore(FakeStore):
        def save(self, record: str, /) -> None:
            now[0] += 90.0
            seen.append(runtime.stalled_seconds)

    core = scripted_core(
        {"Message start": Step(model=(), save="one", wake_at=0.0)}, end_on="TimerFired"
    )
    runtime = Runtime(core, (), SlowStore([]), lambda: now[0])
    now[0] += 1000.0
    assert runtime.stalled_seconds == 0.0  # a slow start is no stall
    assert runtime.run(START) == 0
    assert (seen, runtime.stalled_seconds) == ([90.0], 0.0)  # during the save, and afterwards
    now[0] += 70.0
    assert runtime.stalled_seconds == 70.0


def test_an_idle_loop_is_not_stalled() -> None:
    now = [100.0]
    runtime = Runtime(lambda model, *_: Step(model=model + 1), 0, NoRecord(), lambda: now[0])
    threading.Thread(target=runtime.run, daemon=True).start()
    until(lambda: runtime.model, "the loop runs")
    now[0] += 90.0
    until(lambda: runtime.stalled_seconds == 0.0, "the loop has looked for events again")
    runtime.stop()


def test_readers_see_a_new_state_only_after_it_is_saved() -> None:
    """Otherwise a reader could act on a state that the next process does not have.

    `visible_models` has what a reader sees during each step and each save.  The model lists the
    events so far, and the first two steps save it.
    """
    visible_models: list[Model] = []

    class WatchedStore(FakeStore):
        def save(self, record: str, /) -> None:
            visible_models.append(runtime.model)
            super().save(record)

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        visible_models.append(runtime.model)
        seen = (*model, type(event).__name__)
        if len(seen) < 3:
            return Step(model=seen, save="one")
        return Step(model=seen, commands=(Exit(status=0),))

    runtime = new_runtime(core, store := WatchedStore(log=[]))
    runtime.post(START)
    runtime.post(START)
    runtime.run(START)
    assert visible_models == [(), (), ("Message",), ("Message",), ("Message", "Message")]
    # In a second run the first save fails, so nothing is visible until the second one succeeds.
    visible_models.clear()
    store.failures = [StoreUnavailable("full")]
    runtime = new_runtime(core, store)
    runtime.post(START)
    runtime.run(START)
    assert visible_models == [(), (), (), (), ("Message", "SaveFailed")]
    assert runtime.model == ("Message", "SaveFailed", "Message")


def test_the_runtime_skips_an_exit_command_if_saving_state_fails() -> None:
    """The core's first Exit, with status 3, is dropped because its step's save failed."""
    log: list[str] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        if event == START:
            return Step(model=model, save="one", commands=(Exit(status=3),))
        return Step(model=model, commands=(Exit(status=4),))

    assert new_runtime(core, FakeStore(log, failures=[StoreUnavailable("x")])).run(START) == 4


def test_the_store_is_not_written_if_a_step_requests_no_save() -> None:
    """A step that changed nothing worth keeping writes nothing."""
    log: list[str] = []
    core = scripted_core(
        {"Message start": Step(model=(), commands=(LoadRecord(),))}, "RecordLoaded"
    )
    new_runtime(core, FakeStore(log)).run(START)
    assert log == ["load", "store closed"]  # the store's calls, which include no save


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        (None, RecordLoaded(record="text")),
        (StoreUnavailable("away"), RecordUnavailable(reason="away", unreadable=False)),
        (
            StoreForbidden("no"),
            RecordUnavailable(reason="no", unreadable=False, forbidden=True),
        ),
        (RecordUnreadable("damaged"), RecordUnavailable(reason="damaged", unreadable=True)),
        (RecordTooNew("new"), RecordUnavailable(reason="new", unreadable=True, too_new=True)),
    ],
)
def test_controller_gets_a_distinct_event_for_each_outcome_of_loading_saved_state(
    failure: StoreError | None, expected: Event
) -> None:
    events: list[Event] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        return Step(model=model, commands=(LoadRecord() if event == START else Exit(status=0),))

    store = FakeStore([], text="text", failures=[failure] if failure else [])
    new_runtime(core, store).run(START)
    assert events == [START, expected]


class ErasableFakeStore(FakeStore):
    """A FakeStore that also supports deleting the record and putting it aside."""

    def delete(self) -> None:
        self.log.append("delete")
        self._fail()

    def put_aside(self) -> str:
        self.log.append("put aside")
        self._fail()
        return "aside"


DELETE, ASIDE = DeleteRecord(), PutRecordAside()


@pytest.mark.parametrize(
    ("command", "failure", "expected"),
    [
        (DELETE, None, CommandDone(command=DELETE)),
        (DELETE, SaveConflict("x"), CommandFailed(command=DELETE, reason="x")),
        (DELETE, SaveUnknown("x"), CommandUnknown(command=DELETE, reason="x")),
        (ASIDE, None, RecordPutAside(name="aside")),
        (ASIDE, StoreUnavailable("x"), CommandFailed(command=ASIDE, reason="x")),
    ],
)
def test_deleting_or_archiving_the_record_posts_exactly_one_outcome_event(
    command: Command, failure: StoreError | None, expected: Event
) -> None:
    """If the store's response is lost, the outcome is unknown."""
    events: list[Event] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        return Step(model=model, commands=(command if event == START else Exit(status=0),))

    new_runtime(core, ErasableFakeStore([], failures=[failure] if failure else [])).run(START)
    assert events == [START, expected]


def test_queued_events_do_not_recreate_saved_state_after_its_deletion() -> None:
    """The deletion's outcome precedes queued events, which would make the core save."""

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        if event == START:
            runtime.post(Message(text="a task ended"))
            return Step(model=model, commands=(DELETE,))
        if isinstance(event, CommandDone):
            return Step(model=model, commands=(Exit(status=0),))
        return Step(model=model, save=name_of(event))

    log: list[str] = []
    runtime = new_runtime(core, ErasableFakeStore(log))
    assert runtime.run(START) == 0
    assert log == ["delete", "store closed"]


def test_deleting_saved_state_fails_if_the_store_does_not_support_deletion() -> None:
    """FakeStore has no `delete` method, like the executor's store."""
    events: list[Event] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        return Step(model=model, commands=(DELETE if event == START else Exit(status=0),))

    log: list[str] = []
    new_runtime(core, FakeStore(log)).run(START)
    assert log == ["store closed"]
    assert [type(event) for event in events[1:]] == [CommandFailed]


def test_an_exception_in_the_controller_does_not_end_the_event_loop(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The event is dropped with a log entry, the model stays, and the next event is taken."""

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        if event == Message(text="bad"):
            raise IllegalEvent("cannot be")
        if event == START:
            return Step(model=("kept",))
        return Step(model=(*model, name_of(event)), commands=(Exit(status=0),))

    runtime = new_runtime(core, FakeStore([]))
    runtime.post(START)
    runtime.post(Message(text="bad"))
    with caplog.at_level(logging.ERROR, logger="etcdmesos.statemachine.runtime"):
        assert runtime.run(Message(text="good")) == 0
    assert runtime.model == ("kept", "Message good")
    assert len(caplog.records) == 1
    assert all(record.exc_info for record in caplog.records)


def test_the_timer_still_fires_after_the_controller_raises() -> None:
    """A core that raised is called again after a pause, even if no other event arrives."""
    times: list[float] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        times.append(now)
        if event == START:
            raise ValueError("a bug")
        assert event == TimerFired()
        return Step(model=model, commands=(Exit(status=0),))

    new_runtime(core, FakeStore([])).run(START)
    assert times[1] - times[0] >= 0.5  # the pause is 1 s


def test_the_timer_fires_when_it_is_due() -> None:
    """TimerFired arrives at the requested time, and not earlier."""
    wait = 0.02
    times: list[float] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        times.append(now)
        if event == START:
            return Step(model=model, wake_at=now + wait)
        assert event == TimerFired()
        return Step(model=model, commands=(Exit(status=0),))

    new_runtime(core, FakeStore([])).run(START)
    assert times[1] - times[0] >= wait


def test_a_timer_in_the_past_fires_at_once() -> None:
    """The first step sets the timer to 5 s ago.  The run ends only when TimerFired arrives."""
    core = scripted_core({"Message start": Step(model=(), wake_at=-5.0)}, end_on="TimerFired")
    assert new_runtime(core, FakeStore([])).run(START) == 0


def test_a_step_without_a_wake_time_cancels_the_timer() -> None:
    """The first step sets a timer for 20 ms, and the second sets none.  The run lasts 50 ms."""
    events = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        if event == START:
            runtime.post(Message(text="never mind"))
            return Step(model=model, wake_at=now + 0.02)
        if event == Message(text="never mind"):
            threading.Timer(0.05, runtime.post, [Message(text="end")]).start()
            return Step(model=model)
        return Step(model=model, commands=(Exit(status=0),))

    runtime = new_runtime(core, FakeStore([]))
    assert runtime.run(START) == 0
    assert events == [START, Message(text="never mind"), Message(text="end")]


def test_events_from_other_threads_wake_the_loop() -> None:
    """`post` may be called from any thread, even while the loop is idle and has no timer."""
    runtime = new_runtime(scripted_core({}, end_on="Message last"), FakeStore([]))
    texts = [f"text {n}" for n in range(50)]

    def post() -> None:
        for text in (*texts, "last"):
            runtime.post(Message(text=text))

    thread = threading.Thread(target=post)
    thread.start()
    assert runtime.run(START) == 0
    thread.join()
    # The model lists each event that the controller has received.
    events = [text for text in runtime.model if text != "Message start"]
    assert events == [*(f"Message {text}" for text in texts), "Message last"]


def test_run_returns_the_exit_status_and_keeps_the_reason() -> None:

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        return Step(model=model, commands=(Exit(status=7, reason="enough"),))

    runtime = new_runtime(core, FakeStore([]))
    assert runtime.run(START) == 7
    assert runtime.exit_reason == "enough"


def test_every_adapter_is_closed_exactly_once_when_the_runtime_exits() -> None:
    """A port with several kinds of commands is closed once too.  The store is closed last."""
    log: list[str] = []
    core = scripted_core({}, end_on="Message start")
    runtime = new_runtime(core, FakeStore(log), RecordingPort(log, (Shout, Whisper)))
    runtime.run(START)
    assert log == ["port closed", "store closed"]


def test_adapters_are_closed_when_an_exception_ends_the_event_loop() -> None:
    """Whatever ends the loop, adapters are closed."""
    log: list[str] = []

    def watch(event: Event, before: Model, step: Step[Model, str]) -> None:
        raise KeyboardInterrupt

    runtime: Runtime[Model, str] = Runtime(
        scripted_core({}, "never"), (), FakeStore(log), time.monotonic, on_step=watch
    )
    runtime.attach(RecordingPort(log))
    with pytest.raises(KeyboardInterrupt):
        runtime.run(START)
    assert log == ["port closed", "store closed"]


def test_two_adapters_for_the_same_command_class_are_refused() -> None:
    """Each kind of command belongs to exactly one port."""
    with pytest.raises(ValueError, match="two ports handle Shout"):
        new_runtime(
            scripted_core({}, ""),
            FakeStore([]),
            RecordingPort([]),  # handles Shout by default
            RecordingPort([], (Whisper, Shout)),
        )


def test_a_command_that_no_adapter_handles_fails() -> None:
    """The only port handles Shout.  Without a failure, Whisper would stay in progress forever."""
    events: list[Event] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, str]:
        events.append(event)
        return Step(
            model=model, commands=(Whisper(text="x") if event == START else Exit(status=0),)
        )

    new_runtime(core, FakeStore([]), RecordingPort([])).run(START)
    assert events[1] == CommandFailed(
        command=Whisper(text="x"), reason="no port handles this command"
    )


def test_the_on_step_callback_is_called_for_every_step() -> None:
    """`on_step` gets the event, the model before it and the step, after the commands went out."""
    log: list[str] = []

    def watch(event: Event, before: Model, step: Step[Model, str]) -> None:
        log.append(f"watched {name_of(event)} from {before} to {step.model}")

    core = scripted_core(
        {"Message start": Step(model=(), commands=(Shout(text="a"),))}, "Message end"
    )
    runtime: Runtime[Model, str] = Runtime(core, (), FakeStore(log), time.monotonic, on_step=watch)
    runtime.attach(RecordingPort(log))
    runtime.post(START)
    runtime.run(Message(text="end"))
    assert log == [
        "port a",  # the port has received Shout
        "watched Message start from () to ('Message start',)",
        "watched Message end from ('Message start',) to ('Message start', 'Message end')",
        "port closed",
        "store closed",
    ]


def test_the_second_writer_to_a_store_gets_a_conflict_and_writes_nothing() -> None:
    backend = MemoryBackend()
    other = MemoryStore(backend)
    events: list[Event] = []

    def core(model: Model, event: Event, now: float) -> Step[Model, Record]:
        events.append(event)
        if isinstance(event, RecordLoaded):
            other.save(make.record(epoch=5))  # another process writes after this one's load
            return Step(model=model, save=make.record(epoch=1))
        return Step(model=model, commands=(LoadRecord() if event == START else Exit(status=0),))

    runtime: Runtime[Model, Record] = Runtime(core, (), MemoryStore(backend), time.monotonic)
    runtime.run(START)
    assert isinstance(events[2], SaveFailed)  # after START and RecordLoaded
    assert events[2].conflict
    stored = MemoryStore(backend).load()
    assert stored is not None
    assert stored.epoch == 5


def test_a_timer_that_is_almost_due_fires_although_no_further_event_arrives():
    """Each timer is a microsecond away when the loop starts to wait, just after an event."""
    timers = 20_000

    def step(fired, event, now):
        if not isinstance(event, TimerFired):
            return Step(model=fired, wake_at=now + 1e-6)
        runtime.post(Message(text="another event"))
        return Step(model=fired + 1, commands=(Exit(status=0),) * (fired == timers))

    runtime = Runtime(step, 0, NoRecord(), clock=lambda: 0.0)
    thread = threading.Thread(target=runtime.run, daemon=True)
    thread.start()
    thread.join(LIMIT)
    assert runtime.model > timers  # the model counts the timers that have fired
