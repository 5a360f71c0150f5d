"""Commands with the same `order_key` are sent one at a time, in order."""

import pytest
from attrs import frozen
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.errors import StoreUnavailable
from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.loop import Loop, Save
from etcdmesos.statemachine.record_text import RecordText
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    TimerFired,
)

CHART = """
name: writer
about: Writes what it is told to.
initial: up
states: {up: x}
final: up
events: {told: x, seen: x, command_done: x, command_failed: x, command_unknown: x}
transitions:
  - {trigger: told, source: up, before: obey, why: x}
  - {trigger: command_done, source: up, before: note_done, why: x}
  - {trigger: [seen, command_failed, command_unknown], source: up, why: x}
reconcile:
  - {source: up, actions: write, why: x}
"""


@frozen
class Put(Command):
    order_key: str | None
    value: int


@frozen
class Seen(Event):
    ends = Put
    order_key: str


@frozen
class Told(Event):
    want: tuple = ()
    emit: tuple = ()
    ask: tuple = ()


@frozen(kw_only=True)
class Writer(Durable):
    on_record = ("want",)
    phase: str = "up"
    want: tuple[Put, ...] = ()


def obey(context, event: Told):
    return context.update(want=event.want).emit(*event.emit).ask(*event.ask)


def note_done(context, event: CommandDone):
    return context.update(want=tuple(one for one in context.model.want if one != event.command))


def write(context):
    return context.ask(*context.model.want)


CONTROLLER = Controller(parse(CHART, "writer.yaml"), functions=globals())
TEXT = RecordText(Writer, [Put])
A, B, OTHER = Put("k", 1), Put("k", 2), Put("other", 1)


class Process:
    def __init__(self, text=None, controller=CONTROLLER):
        self.text, self.errors = text, []
        model = Writer().resumed(text and TEXT.read(text))
        self.loop = Loop(
            controller.step, model, lambda *_: None, lambda _, e: self.errors.append(e)
        )

    def sends(self, event, now=0.0):
        asked = list(self.loop.take(event, now))
        if asked and isinstance(asked[0], Save):
            self.text = TEXT.write(asked.pop(0).record)
        return asked


@pytest.mark.parametrize("how", ["want", "emit", "ask"])
@given(keys=st.lists(st.sampled_from(["a", "b", None]), max_size=8), data=st.data())
def test_exactly_the_oldest_command_of_each_key_is_in_progress(how, keys, data):
    left = [Put(key, value) for value, key in enumerate(keys)]
    process = Process()
    running = process.sends(Told(**{how: tuple(left)}))
    while left:
        oldest = {one.order_key or one.value: one for one in reversed(left)}
        assert sorted(running, key=left.index) == sorted(oldest.values(), key=left.index)
        done = data.draw(st.sampled_from(tuple(running)))
        left.remove(done)
        running.remove(done)
        running += process.sends(CommandDone(command=done))
    assert running == process.errors == []


def test_a_queued_command_is_dropped_once_the_controller_stops_requesting_it():
    process = Process()
    assert process.sends(Told(want=(A,))) == [A]
    assert process.sends(Told(want=(B,))) == process.sends(Told(want=(A,))) == []
    assert process.sends(CommandDone(command=A)) == []


def test_a_failed_command_stays_first_in_the_queue_while_it_is_still_wanted():
    process = Process()
    process.sends(Told(want=(A, B)))
    assert process.sends(CommandFailed(command=A, reason="x")) == []
    assert process.sends(TimerFired(), 1.0) == [A]
    assert process.sends(CommandFailed(command=A, reason="x"), 1.0) == []
    assert process.sends(Told(want=(B,)), 1.0) == [B]


def test_a_command_with_unknown_outcome_blocks_its_queue_even_after_a_successful_retry():
    process = Process()
    process.sends(Told(want=(A, B)))
    process.sends(CommandUnknown(command=A, reason="x"), 5.0)
    assert process.sends(TimerFired(), 6.0) == [A]
    assert process.sends(CommandDone(command=A), 7.0) == []
    assert process.loop.wake_at == 15.0
    assert process.sends(TimerFired(), 15.0) == [B]


@pytest.mark.parametrize("how", ["want", "emit"])
def test_a_command_in_progress_still_blocks_its_queue_after_the_process_crashes(how):
    process = Process()
    process.sends(Told(**{how: (A,)}))
    process.sends(Told(want=(B, OTHER)))
    for now in (1.0, 2.0):
        process = Process(process.text)
        assert process.sends(TimerFired(), now) == [OTHER]
    assert process.loop.wake_at == 12.0
    assert process.sends(TimerFired(), 12.0) == [B]


def test_the_next_queued_command_is_sent_even_if_handling_the_last_outcome_raised():
    process = Process(controller=CONTROLLER.variant(note_done=lambda _: 1 / 0))
    process.sends(Told(emit=(A, B)))
    assert process.sends(CommandDone(command=A)) == []
    assert process.sends(TimerFired(), process.loop.wake_at) == [B]


def test_commands_are_not_queued_just_because_they_share_a_field_named_key():
    @frozen
    class Get(Command):
        key: str
        revision: int

    both = (Get("k", 1), Get("k", 2))
    assert Process().sends(Told(emit=both)) == list(both)


def test_an_ordered_command_that_cannot_be_serialized_is_refused():
    @frozen
    class Upload(Command):
        order_key = "bucket"
        source: object

    with pytest.raises(TypeError, match=r"Upload\.source cannot be saved"):
        Controller(
            CONTROLLER.chart.definition, functions=globals() | {"Upload": Upload}, model=Writer
        )
    with pytest.raises(TypeError, match=r"Upload\.source cannot be saved"):
        RecordText(Writer, [Upload])
    with pytest.raises(StoreUnavailable, match="Put has an order_key"):
        RecordText(Writer).write(CONTROLLER.step(Writer(), Told(emit=(A,)), 0.0).save)


def test_a_poll_that_keeps_timing_out_lets_other_commands_run():
    polling = CONTROLLER.variant(write=lambda context: context.ask(A, every=2).ask(B))
    process = Process(controller=polling)
    assert process.sends(TimerFired()) == [A]
    assert process.sends(CommandUnknown(command=A, reason="x")) == []
    assert process.sends(TimerFired(), process.loop.wake_at) == [B]


def test_an_unrelated_response_event_does_not_unblock_the_next_queued_command():
    process = Process()
    process.sends(Told(ask=(A, B)))
    assert process.sends(Seen("other")) == []
    assert process.sends(Seen("k")) == [B]
