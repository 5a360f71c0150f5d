"""Commands that are asked for once, and mistakes that would go on for ever, which are said."""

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
  seen: Somebody looked.
  looked: Somebody looked somewhere.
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


def both(context):
    for lamp in {1, 2} - context.model.on:
        context = context.ask(Switch(lamp=lamp))
    return context


def controller(want, extra="command_done command_failed"):
    triggers = extra.split()
    text = CHART.replace("EXTRA", "\n  ".join(f"{name}: It ended." for name in triggers))
    if not extra:
        text = "".join(line for line in text.splitlines(True) if "TRIGGERS" not in line)
    return Controller(
        parse(text.replace("TRIGGERS", f"[{', '.join(triggers)}]"), "lamp.yaml"),
        conditions={"all_on": lambda context: len(context.model.on) == 2},
        actions={
            "want": want,
            "note": lambda context: context.update(
                on=context.model.on | {context.event.command.lamp}
            ),
        },
    )


def test_each_command_is_under_way_once_and_ends_by_itself():
    """Two of a kind are told apart by what is in them."""
    lamps = controller(both, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    assert step.commands == (Switch(lamp=1), Switch(lamp=2))
    step = lamps.step(step.model, CommandUnknown(command=Switch(lamp=1), reason="lost"), 1.0)
    assert (step.commands, step.wake_at) == ((), 2.0)
    assert commands_to_save(step.model.commands_asked) == (Switch(lamp=2),)
    step = lamps.step(step.model, CommandDone(command=Switch(lamp=2)), 2.0)
    assert step.commands == (Switch(lamp=1),)
    step = lamps.step(step.model, CommandDone(command=Switch(lamp=1)), 2.5)
    assert (step.model.phase, step.model.commands_asked) == ("bright", ())


def test_failures_wait_longer_each_time_and_are_forgotten():
    lamps, model, now, pauses = controller(lambda c: c.ask(Look()), extra=""), Room(), 0.0, []
    for _ in range(6):
        step = lamps.step(model, TimerFired(), now)
        assert step.commands == (Look(),)
        step = lamps.step(step.model, CommandFailed(command=Look(), reason="no"), now)
        pauses.append(step.wake_at - now)
        model, now = step.model, step.wake_at
    assert pauses == [5.0, 10.0, 20.0, 40.0, 60.0, 60.0]
    later = controller(both, extra="").step(model, TimerFired(), now + 121.0).model
    later = controller(both, extra="").step(later, Seen(lamp=1), now + 121.0).model
    assert Look() not in [asked.command for asked in later.commands_asked]


def test_an_observation_ends_the_command_that_it_answers():
    """Of two of a kind the one that agrees with it."""
    look = controller(lambda context: context.ask(Look()), extra="")
    step = look.step(Room(), TimerFired(), 0.0)
    assert look.step(step.model, TimerFired(), 1.0).commands == ()
    assert look.step(step.model, Seen(), 1.0).commands == (Look(),)
    lamps = controller(both, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    step = lamps.step(step.model, Seen(lamp=2), 1.0)
    assert step.commands == (Switch(lamp=2),)
    assert lamps.step(step.model, Seen(lamp=3), 1.0).commands == ()


def test_none_is_under_way_for_ever_because_another_was_answered():
    """Nothing in the answer says which of the two it is for; the other one fails later."""

    def look(context):
        return context.ask(LookAt(place="here" if context.now < 1.0 else "there"))

    lamps = controller(look, extra="")
    step = lamps.step(Room(), TimerFired(), 0.0)
    step = lamps.step(step.model, TimerFired(), 1.0)
    assert step.commands == (LookAt(place="there"),)
    step = lamps.step(step.model, Looked(), 2.0)
    assert step.commands == (LookAt(place="there"),)
    step = lamps.step(step.model, CommandFailed(command=LookAt(place="here"), reason="no"), 3.0)
    step = lamps.step(step.model, Looked(), 4.0)
    assert step.commands == (LookAt(place="there"),)


def test_what_is_asked_for_every_so_often():
    """After a failure the sooner of the two pauses counts."""
    lamps = controller(lambda context: context.ask(Look(), every=8.0), extra="")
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


def test_after_a_restart_it_is_asked_for_again():
    lamps = controller(both)
    model = Room(commands_asked=interrupted_requests([Switch(lamp=2)]))
    assert set(lamps.step(model, TimerFired(), -5.0).commands) == {Switch(lamp=1), Switch(lamp=2)}


def test_an_outcome_that_nobody_waits_for_is_an_error():
    """It was emitted and not asked for, or its adapter has told its end twice."""
    lamps = controller(lambda context: context.emit(Switch(lamp=1)), extra="")
    with pytest.raises(IllegalEvent, match=r"Switch\(lamp=1\) is not in progress: use `ask`"):
        lamps.step(Room(), CommandDone(command=Switch(lamp=1)), 0.0)


def test_a_command_may_be_generic():
    """`Command` looks at its subclasses, and so do other bases."""

    @frozen(kw_only=True)
    class Lend(Command, Generic[Thing]):
        thing: Thing

    assert Lend[str](thing="lamp") == Lend(thing="lamp")


def test_a_command_names_no_event_that_ends_it():
    """Nothing would end it."""
    with pytest.raises(TypeError, match="write `ends = Glance` in Seen, not the other way round"):
        type("Glance", (Command,), {"ends": Seen})


def test_an_action_that_forgot_its_return_is_named():
    def forgetful(_context):
        """It has done something, and says nothing."""

    with pytest.raises(
        TypeError, match="forgetful returned None: an action must return the context"
    ):
        controller(forgetful).step(Room(), TimerFired(), 0.0)


def test_a_model_that_lacks_its_decorator_is_told_so():
    """Its fields are there for everybody who looks, and yet are none."""

    class Hall(Room):
        guests: int = 0

    lamps = controller(lambda context: context.update(guests=1))
    with pytest.raises(
        TypeError, match="Hall has no field guests that can be updated: decorate it with `@frozen"
    ):
        lamps.step(Hall(), TimerFired(), 0.0)
    with pytest.raises(TypeError, match=r"Room has no field guests$"):
        lamps.step(Room(), TimerFired(), 0.0)


def test_a_class_is_no_command_and_no_event():
    with pytest.raises(TypeError, match=r"write Look\(\)"):
        controller(lambda context: context.emit(Look)).step(Room(), TimerFired(), 0.0)
    with pytest.raises(TypeError, match=r"expected an event, not its class: write TimerFired\(\)"):
        controller(both).step(Room(), TimerFired, 0.0)


class Hand:
    """A port that ends each command at once, as it is told, and the whole run after a few."""

    carries_out = (Look,)

    def __init__(self, outcome):
        self.outcome, self.asked, self.runtime = outcome, 0, None

    def submit(self, command):
        self.asked += 1
        self.runtime.post(self.outcome)

    def close(self):
        pass


FAILED = CommandFailed(command=Look(), reason="no")


def test_an_outcome_that_cannot_be_taken_in_is_none():
    """The command is asked for again after a while."""

    def want(context):
        if isinstance(context.event, CommandDone):
            raise ValueError("a bug")
        return context.ask(Look())

    loop = Loop(controller(want).step, Room(), lambda *_: None, lambda *_: None)
    assert list(loop.take(TimerFired(), 0.0)) == [Look()]
    assert list(loop.take(CommandDone(command=Look()), 1.0)) == []
    assert list(loop.take(TimerFired(), 9.0)) == [Look()]


@pytest.mark.parametrize(
    ("want", "outcome", "said"),
    [
        (lambda c: c.emit(Look()), FAILED, "while dark, Look failed (no) and is requested again"),
        (lambda c: c.emit(Look()), CommandDone(command=Look()), "Look succeeded and is requested"),
        (lambda c: c.ask(Look()), CommandDone(command=Look()), "Look succeeded and is requested"),
        (lambda c: c.wake_by(c.now), None, "the timer is set to a time in the past"),
        (lambda c: c.emit(Switch(lamp=1)), None, "no attached port handles Switch"),
    ],
)
def test_what_goes_on_for_ever_is_said_once(want, outcome, said, caplog):
    """Instead of a busy processor without a word."""
    core, steps = controller(want), iter(range(20))

    def step(model, event, now):
        made = core.step(model, event, now)
        return made if next(steps, None) is not None else evolve(made, commands=(Exit(status=0),))

    hand = Hand(outcome)
    runtime = hand.runtime = Runtime(step, Room(), NoRecord(), time.monotonic)
    runtime.attach(hand)
    assert runtime.run(TimerFired()) == 0
    warnings = [record.getMessage() for record in caplog.records]
    assert said in warnings[0]
    assert len(warnings) == len(set(warnings)) <= 2
