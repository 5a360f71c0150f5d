"""How `ask` tracks and retries commands, and how misuse and busy loops are reported."""

import time
from typing import Generic, TypeVar

import pytest
from attrs import evolve, field, frozen

from etcdmesos.errors import IllegalEvent
from etcdmesos.statemachine.asking import commands_to_save, interrupted_requests
from etcdmesos.statemachine.context import Stateful
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.loop import Loop
from etcdmesos.statemachine.ports import NoRecord
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    Exit,
    TimerFired,
)

Thing = TypeVar("Thing")

CHART = """
name: lamp
about: Lamps that are switched on.
initial: dark
states: {dark: It is dark., bright: It is bright.}
final: [bright]
events:
  timer_fired: The clock.
  seen: A lamp was seen.
  looked: A place was inspected.
  switch_done: A lamp is on.
  EXTRA
transitions:
  - {trigger: [timer_fired, seen, looked], source: '*', why: the clock}
  - {trigger: switch_done, source: dark, before: note, why: one more}
  - {trigger: TRIGGERS, source: '*', why: it is tried again}
automatic:
  - {source: dark, dest: bright, conditions: all_on, why: enough}
reconcile:
  - {source: dark, actions: want, why: light is wanted}
impossible:
  - {trigger: switch_done, source: bright, why: all are on}
"""


@frozen(kw_only=True)
class Switch(Command):
    lamp: int


class Look(Command):
    first_pause = 5.0


@frozen(kw_only=True)
class LookAt(Command):
    place: str


class Looked(Event):
    ends = LookAt


@frozen(kw_only=True)
class Seen(Event):
    ends = (Switch, Look)
    lamp: int = 0


@frozen(kw_only=True, slots=False)
class Room(Stateful):
    phase: str = "dark"
    on: frozenset = field(default=frozenset())


def switch_both_on(context):
    for lamp in {1, 2} - context.model.on:
        context = context.ask(Switch(lamp=lamp))
    return context


def lamp_controller(reconcile, extra="command_done command_failed"):
    """Return a controller that runs `reconcile` while dark, and also handles the `extra` events."""
    triggers = extra.split()
    text = CHART.replace("EXTRA", "\n  ".join(f"{name}: It ended." for name in triggers))
    if not extra:
        text = "".join(line for line in text.splitlines(True) if "TRIGGERS" not in line)
    return Controller(
        parse(text.replace("TRIGGERS", f"[{', '.join(triggers)}]"), "lamp.yaml"),
        conditions={"all_on": lambda context: len(context.model.on) == 2},
        actions={
            "want": reconcile,
            "note": lambda context: context.update(
                on=context.model.on | {context.event.command.lamp}
            ),
        },
    )


def test_each_command_is_tracked_and_retried_separately():
    """Two commands of one class are distinguished by their fields.

    The controller wants lamps 1 and 2 on.  A step's last argument is the time.  A retry waits 1 s.
    """
    lamps = lamp_controller(switch_both_on, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    assert step.commands == (Switch(lamp=1), Switch(lamp=2))
    step = lamps.step(step.model, CommandUnknown(command=Switch(lamp=1), reason="lost"), 1.0)
    assert (step.commands, step.wake_at) == ((), 2.0)
    assert commands_to_save(step.model.commands_asked) == (Switch(lamp=2),)
    step = lamps.step(step.model, CommandDone(command=Switch(lamp=2)), 2.0)
    assert step.commands == (Switch(lamp=1),)
    step = lamps.step(step.model, CommandDone(command=Switch(lamp=1)), 2.5)
    assert (step.model.phase, step.model.commands_asked) == ("bright", ())


def test_retries_back_off_and_a_command_that_is_no_longer_requested_is_dropped():
    """The pause after a failed Look starts at 5 s, and doubles up to 60 s."""
    lamps, model, now, pauses = lamp_controller(lambda c: c.ask(Look()), extra=""), Room(), 0.0, []
    for _ in range(6):
        step = lamps.step(model, TimerFired(), now)
        assert step.commands == (Look(),)
        step = lamps.step(step.model, CommandFailed(command=Look(), reason="no"), now)
        pauses.append(step.wake_at - now)
        model, now = step.model, step.wake_at
    assert pauses == [5.0, 10.0, 20.0, 40.0, 60.0, 60.0]
    # Look is no longer requested.  After twice the longest pause, the next outcome drops it.
    later = lamp_controller(switch_both_on, extra="").step(model, TimerFired(), now + 121.0).model
    later = lamp_controller(switch_both_on, extra="").step(later, Seen(lamp=1), now + 121.0).model
    assert Look() not in [request.command for request in later.commands_asked]


def test_a_response_event_completes_only_the_command_whose_fields_match():
    """Seen completes a Look, or the Switch with the same `lamp`.

    The controllers keep requesting their commands, so a command is sent again once it has
    completed.
    """
    look = lamp_controller(lambda context: context.ask(Look()), extra="")
    step = look.step(Room(), TimerFired(), 0.0)
    assert look.step(step.model, TimerFired(), 1.0).commands == ()
    assert look.step(step.model, Seen(), 1.0).commands == (Look(),)
    lamps = lamp_controller(switch_both_on, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    step = lamps.step(step.model, Seen(lamp=2), 1.0)
    assert step.commands == (Switch(lamp=2),)
    assert lamps.step(step.model, Seen(lamp=3), 1.0).commands == ()


def test_a_response_that_fits_two_commands_leaves_neither_stuck_in_progress():
    """Looked names no place, so it could complete either LookAt.  The one for "here" fails later.

    The controller keeps requesting "there", so that command is sent again whenever it has
    completed.
    """

    def look(context):
        return context.ask(LookAt(place="here" if context.now < 1.0 else "there"))

    lamps = lamp_controller(look, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    step = lamps.step(step.model, TimerFired(), 1.0)
    assert step.commands == (LookAt(place="there"),)
    step = lamps.step(step.model, Looked(), 2.0)
    assert step.commands == (LookAt(place="there"),)
    step = lamps.step(step.model, CommandFailed(command=LookAt(place="here"), reason="no"), 3.0)
    step = lamps.step(step.model, Looked(), 4.0)
    assert step.commands == (LookAt(place="there"),)


def test_a_periodic_command_repeats_after_its_interval():
    """After a failure, the shorter of the interval (8 s) and the backoff (5, 10, 20 s) applies."""
    lamps = lamp_controller(lambda context: context.ask(Look(), every=8.0), extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    assert step.model.under_way(Switch, Look) == Look()
    step = lamps.step(step.model, CommandDone(command=Look()), 1.0)
    assert (step.commands, step.wake_at, step.model.under_way(Look)) == ((), 9.0, None)
    step = lamps.step(step.model, TimerFired(), 9.0)
    pauses = []
    for now in (10.0, 20.0, 30.0):
        step = lamps.step(step.model, CommandFailed(command=Look(), reason="no"), now)
        pauses.append(step.wake_at - now)
        step = lamps.step(step.model, TimerFired(), step.wake_at)
    assert pauses == [5.0, 8.0, 8.0]


def test_an_interrupted_command_is_sent_again_after_a_restart():
    """The controller wants lamps 1 and 2 on.  Lamp 2's command was in progress at the crash."""
    lamps = lamp_controller(switch_both_on)
    model = Room(commands_asked=interrupted_requests([Switch(lamp=2)]))
    # There is no delay before the retry, even if the clock is negative.
    assert set(lamps.step(model, TimerFired(), -5.0).commands) == {Switch(lamp=1), Switch(lamp=2)}


def test_receiving_an_outcome_for_a_command_that_is_not_in_progress_raises():
    """The command was sent with `emit` instead of `ask`, or its port reported two outcomes."""
    lamps = lamp_controller(lambda context: context.emit(Switch(lamp=1)), extra="")
    with pytest.raises(IllegalEvent, match=r"Switch\(lamp=1\) is not in progress: use `ask`"):
        lamps.step(Room(), CommandDone(command=Switch(lamp=1)), 0.0)


def test_a_command_class_may_inherit_from_typing_generic():
    """Both `Command` and `Generic` define a hook that runs for each subclass."""

    @frozen(kw_only=True)
    class Lend(Command, Generic[Thing]):
        thing: Thing

    assert Lend[str](thing="lamp") == Lend(thing="lamp")


def test_a_command_class_may_not_declare_which_event_completes_it():
    """`ends` belongs on the event.  Otherwise nothing would end the command."""
    with pytest.raises(TypeError, match="write `ends = Glance` in Seen, not the other way round"):
        type("Glance", (Command,), {"ends": Seen})


def test_the_error_for_a_missing_return_names_the_action():
    def forgetful(_context):
        """Return None instead of the context."""

    with pytest.raises(
        TypeError, match="forgetful returned None: an action must return the context"
    ):
        lamp_controller(forgetful).step(Room(), TimerFired(), 0.0)


def test_the_error_for_an_undecorated_model_class_suggests_the_frozen_decorator():
    """The class's attributes can be read like fields, but attrs does not know them."""

    class Hall(Room):
        guests: int = 0

    lamps = lamp_controller(lambda context: context.update(guests=1))
    with pytest.raises(
        TypeError, match="Hall has no field guests that can be updated: decorate it with `@frozen"
    ):
        lamps.step(Hall(), TimerFired(), 0.0)
    with pytest.raises(TypeError, match=r"Room has no field guests$"):
        lamps.step(Room(), TimerFired(), 0.0)  # Room is decorated, so it gets no such advice


def test_passing_a_command_or_event_class_instead_of_an_instance_fails():
    with pytest.raises(TypeError, match=r"write Look\(\)"):
        lamp_controller(lambda context: context.emit(Look)).step(Room(), TimerFired(), 0.0)
    with pytest.raises(TypeError, match=r"expected an event, not its class: write TimerFired\(\)"):
        lamp_controller(switch_both_on).step(Room(), TimerFired, 0.0)


class InstantPort:
    """A port that immediately responds to each command with the same outcome."""

    carries_out = (Look,)

    def __init__(self, outcome):
        self.outcome, self.submissions, self.runtime = outcome, 0, None

    def submit(self, command):
        self.submissions += 1
        self.runtime.post(self.outcome)

    def close(self):
        pass


FAILED = CommandFailed(command=Look(), reason="no")


def test_a_command_is_retried_if_handling_its_outcome_raises():

    def reconcile(context):
        if isinstance(context.event, CommandDone):
            raise ValueError("a bug")
        return context.ask(Look())

    loop = Loop(lamp_controller(reconcile).step, Room(), lambda *_: None, lambda *_: None)
    assert list(loop.take(TimerFired(), 0.0)) == [Look()]
    assert list(loop.take(CommandDone(command=Look()), 1.0)) == []
    assert list(loop.take(TimerFired(), 9.0)) == [Look()]


@pytest.mark.parametrize(
    ("reconcile", "outcome", "message"),
    [
        (lambda c: c.emit(Look()), FAILED, "while dark, Look failed (no) and is requested again"),
        (lambda c: c.emit(Look()), CommandDone(command=Look()), "Look succeeded and is requested"),
        (lambda c: c.ask(Look()), CommandDone(command=Look()), "Look succeeded and is requested"),
        (lambda c: c.wake_by(c.now), None, "the timer is set to a time in the past"),
        (lambda c: c.emit(Switch(lamp=1)), None, "no attached port handles Switch"),
    ],
)
def test_a_busy_loop_is_logged_once(reconcile, outcome, message, caplog):
    """Otherwise the process would use a whole CPU without any explanation.

    `reconcile` runs after every event, and the port answers each Look with `outcome` at once.  The
    test exits after 20 steps.
    """
    core, steps = lamp_controller(reconcile), iter(range(20))

    def step(model, event, now):
        result = core.step(model, event, now)
        return (
            result if next(steps, None) is not None else evolve(result, commands=(Exit(status=0),))
        )

    port = InstantPort(outcome)
    runtime = port.runtime = Runtime(step, Room(), NoRecord(), time.monotonic)
    runtime.attach(port)
    assert runtime.run(TimerFired()) == 0
    warnings = [record.getMessage() for record in caplog.records]
    assert message in warnings[0]
    assert len(warnings) == len(set(warnings)) <= 2
