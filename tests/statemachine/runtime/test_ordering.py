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
about: Writes what is requested.
initial: up
states: {up: x}
final: up
events: {requested: x, seen: x, command_done: x, command_failed: x, command_unknown: x}
transitions:
  - {trigger: requested, source: up, before: accept_request, why: x}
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
class Requested(Event):
    """Sets the commands that the writer wants, and sends others once with `emit` or `ask`."""

    want: tuple = ()
    emit: tuple = ()
    ask: tuple = ()


@frozen(kw_only=True)
class Writer(Durable):
    on_record = ("want",)
    phase: str = "up"
    want: tuple[Put, ...] = ()


def accept_request(context, event: Requested):
    return context.update(want=event.want).emit(*event.emit).ask(*event.ask)


def note_done(context, event: CommandDone):
    return context.update(
        want=tuple(command for command in context.model.want if command != event.command)
    )


def write(context):
    return context.ask(*context.model.want)


CONTROLLER = Controller(parse(CHART, "writer.yaml"), functions=globals())
TEXT = RecordText(Writer, [Put])
A, B, OTHER = Put("k", 1), Put("k", 2), Put("other", 1)


class Process:
    """One run of the writer, which resumes from the stored record `text` if there is one."""

    def __init__(self, text=None, controller=CONTROLLER):
        self.text, self.errors = text, []
        model = Writer().resumed(text and TEXT.read(text))
        self.loop = Loop(
            controller.step, model, lambda *_: None, lambda _, e: self.errors.append(e)
        )

    def handle(self, event, now=0.0):
        """Handle `event`, store the record if the step saves it, and return the commands sent."""
        outputs = list(self.loop.take(event, now))
        if outputs and isinstance(outputs[0], Save):
            self.text = TEXT.write(outputs.pop(0).record)
        return outputs


@pytest.mark.parametrize("how", ["want", "emit", "ask"])
@given(keys=st.lists(st.sampled_from(["a", "b", None]), max_size=8), data=st.data())
def test_exactly_the_oldest_command_of_each_key_is_in_progress(how, keys, data):
    """Commands complete in a random order.  Those with the key None never wait for another.

    `how` says whether the controller requests them on every step ("want") or only once.
    """
    remaining = [Put(key, value) for value, key in enumerate(keys)]
    process = Process()
    running = process.handle(Requested(**{how: tuple(remaining)}))
    while remaining:
        oldest = {command.order_key or command.value: command for command in reversed(remaining)}
        assert sorted(running, key=remaining.index) == sorted(oldest.values(), key=remaining.index)
        done = data.draw(st.sampled_from(tuple(running)))
        remaining.remove(done)
        running.remove(done)
        running += process.handle(CommandDone(command=done))
    assert running == process.errors == []


def test_a_queued_command_is_dropped_once_the_controller_stops_requesting_it():
    """A and B have the same order key, so B waits.  `handle` returns the commands that are sent."""
    process = Process()
    assert process.handle(Requested(want=(A,))) == [A]
    assert process.handle(Requested(want=(B,))) == process.handle(Requested(want=(A,))) == []
    assert process.handle(CommandDone(command=A)) == []


def test_a_failed_command_stays_first_in_the_queue_while_it_is_still_wanted():
    """A and B have the same order key.  `handle` returns the commands that are sent.

    A is retried after 1 s.  B is sent only when the controller no longer wants A.
    """
    process = Process()
    process.handle(Requested(want=(A, B)))
    assert process.handle(CommandFailed(command=A, reason="x")) == []
    assert process.handle(TimerFired(), 1.0) == [A]
    assert process.handle(CommandFailed(command=A, reason="x"), 1.0) == []
    assert process.handle(Requested(want=(B,)), 1.0) == [B]


def test_a_command_with_unknown_outcome_blocks_its_queue_even_after_a_successful_retry():
    """A and B have the same order key.  `handle` returns the commands that are sent.

    The attempt whose outcome was lost at 5 s may take effect for 10 s more, so B waits until 15 s.
    """
    process = Process()
    process.handle(Requested(want=(A, B)))
    process.handle(CommandUnknown(command=A, reason="x"), 5.0)
    assert process.handle(TimerFired(), 6.0) == [A]
    assert process.handle(CommandDone(command=A), 7.0) == []
    assert process.loop.wake_at == 15.0
    assert process.handle(TimerFired(), 15.0) == [B]


@pytest.mark.parametrize("how", ["want", "emit"])
def test_a_command_in_progress_still_blocks_its_queue_after_the_process_crashes(how):
    """A was in progress at the crash, and may take effect for 10 s after the last restart, at 2 s.

    B has the same order key as A, so it waits.  OTHER has a different key, and is sent at once.
    """
    process = Process()
    process.handle(Requested(**{how: (A,)}))
    process.handle(Requested(want=(B, OTHER)))
    for now in (1.0, 2.0):
        process = Process(process.text)  # restart from the saved record
        assert process.handle(TimerFired(), now) == [OTHER]
    assert process.loop.wake_at == 12.0
    assert process.handle(TimerFired(), 12.0) == [B]


def test_the_next_queued_command_is_sent_even_if_handling_the_last_outcome_raised():
    """A and B have the same order key.  The action for A's outcome raises, so a timer sends B."""
    process = Process(controller=CONTROLLER.variant(note_done=lambda _: 1 / 0))
    process.handle(Requested(emit=(A, B)))
    assert process.handle(CommandDone(command=A)) == []
    assert process.handle(TimerFired(), process.loop.wake_at) == [B]


def test_commands_are_not_queued_just_because_they_share_a_field_named_key():
    @frozen
    class Get(Command):
        key: str
        revision: int

    both = (Get("k", 1), Get("k", 2))
    assert Process().handle(Requested(emit=both)) == list(both)


def test_an_ordered_command_that_cannot_be_serialized_is_refused():
    """Ordered commands are saved in the record, but a field of type `object` cannot be saved."""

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
    # A is an ordered Put, a class that this RecordText was not given.
    with pytest.raises(StoreUnavailable, match="Put has an order_key"):
        RecordText(Writer).write(CONTROLLER.step(Writer(), Requested(emit=(A,)), 0.0).save)


def test_a_poll_that_keeps_timing_out_lets_other_commands_run():
    """A is polled every 2 s, and has the same order key as B.  After A times out, B goes first."""
    polling = CONTROLLER.variant(write=lambda context: context.ask(A, every=2).ask(B))
    process = Process(controller=polling)
    assert process.handle(TimerFired()) == [A]
    assert process.handle(CommandUnknown(command=A, reason="x")) == []
    assert process.handle(TimerFired(), process.loop.wake_at) == [B]


def test_an_unrelated_response_event_does_not_unblock_the_next_queued_command():
    """A and B both have the order key "k".  Seen completes only the command with its own key."""
    process = Process()
    process.handle(Requested(ask=(A, B)))
    assert process.handle(Seen("other")) == []
    assert process.handle(Seen("k")) == [B]
