"""Property tests of a controller: hypothesis looks for the order of events that it does not bear.

`faulty_world` makes a process around the controller, in virtual time, in which commands fail, are
lost or come late, saves fail, and the process is killed, also between a save and its commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, ClassVar

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from etcdmesos.errors import StoreError, StoreUnavailable
from etcdmesos.statemachine.asking import ended_by, find
from etcdmesos.statemachine.context import SOON
from etcdmesos.statemachine.controller import Controller, event_name, outcome_name
from etcdmesos.statemachine.loop import Loop, Save, after_loading, endless
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    DeleteRecord,
    Event,
    Exit,
    LoadRecord,
    Paced,
    PutRecordAside,
    Step,
    TimerFired,
)

MOST_STEPS = 1000
"""Until a controller has to have settled."""
MOST_AT_ONCE = 20
"""Times that the timer may fire at one and the same moment."""


class Broken(AssertionError):
    """What the controller did must not happen."""


def faulty_world(
    controller: Controller[Any, Any, Any],
    start: Callable[[Any, float], Any],
    events: Sequence[st.SearchStrategy[Event]] = (),
    settled: Callable[[Any], bool] = lambda _: True,
    answers: Mapping[type[Command], Callable[[Any], Event]] | None = None,
) -> type[World]:
    """A state machine for hypothesis; its `TestCase` is found by pytest.

    `start` makes the model of a process that begins with this record (None: there is none) at this
    moment of a new clock.  `events` draw what is observed; what the chart calls impossible in a
    state does not happen there.  `settled` must hold soon after the last fault, with no command
    under way.  `answers` has the observations in which commands end that do not end in CommandDone.

    For what follows from what, subclass it: add rules that call `hear`, and override `answer`.  Who
    settles only once something is observed, such as an offer, has `recover` tell it.

    Each step is held against the controller's invariants.  Besides, no command may be asked for
    while it is under way, nor at once after it failed, nor before the record is saved, and none may
    end a state that has asked for another.
    """

    class FaultyWorld(World):
        pass

    FaultyWorld.controller, FaultyWorld.start, FaultyWorld.settled = controller, start, settled
    FaultyWorld.answers = answers or {}
    if events:

        @rule(event=st.one_of(*events))
        def something_happens(self: World, event: Event) -> None:
            self.hear(event)

        # hypothesis looks for rules among the attributes of the class.
        FaultyWorld.something_happens = something_happens
    return FaultyWorld


class World(RuleBasedStateMachine):
    """What is around one controller.  Rules are faults, answers, and time that passes."""

    controller: ClassVar[Controller[Any, Any, Any]]
    start: ClassVar[Callable[[Any, float], Any]]
    settled: ClassVar[Callable[[Any], bool]]
    answers: ClassVar[Mapping[type[Command], Callable[[Any], Event]]]
    never_lost: ClassVar[tuple[type[Command], ...]] = ()
    """Commands of which it is always known whether they were carried out."""

    def __init__(self) -> None:
        super().__init__()
        self.record: Any = None
        self.dies_after_save = self.save_fails = False
        self.now = 0.0
        self.begin()

    def begin(self) -> None:
        """A process starts, and nothing is under way."""
        self.unsaved = False
        """Whether the last save failed."""
        self.wakes_at_once = 0
        # Lists, as a command may have fields that cannot be hashed.
        self.under_way: list[Command] = []
        self.asked_while: list[str] = []
        """The state that asked for each of them."""
        self.failed: list[tuple[Command, float]] = []
        """With the moment."""
        model = type(self).start(self.record, self.now)
        self.loop: Loop[Any, Any] = Loop(self.controller.step, model, self.check, self.fail)
        self.take(TimerFired())

    @rule(seconds=st.integers(1, 600))
    def time_passes(self, seconds: int) -> None:
        """Timers fire when they are due."""
        until = self.now + seconds
        while self.loop.wake_at is not None and self.loop.wake_at <= until:
            self.wake(self.loop.wake_at)
        self.now = until

    @precondition(lambda self: self.under_way)
    @rule(which=st.integers(0, 9), how=st.sampled_from(("done", "failed", "lost")))
    def a_command_ends(self, which: int, how: str) -> None:
        """Any of those under way, however long ago it was asked for."""
        self.end(self.under_way[which % len(self.under_way)], how)

    @rule()
    def the_process_is_killed(self) -> None:
        """At once; what was under way may have been carried out or not."""
        self.begin()

    @rule()
    def the_process_dies_after_a_save(self) -> None:
        """After the next one, before its commands go out."""
        self.dies_after_save = True

    @rule()
    def a_save_fails(self) -> None:
        """The next one."""
        self.save_fails = True

    @rule()
    def faults_stop(self) -> None:
        """Then everything that is asked for is carried out, and the controller settles."""
        self.dies_after_save = self.save_fails = False
        self.recover()
        for _ in range(MOST_STEPS):
            if self.under_way:
                self.end(self.under_way[0], "done")
            elif type(self).settled(self.loop.model):
                return
            elif self.loop.wake_at is not None:
                self.wake(self.loop.wake_at)
            else:
                raise Broken(f"waits forever while {self.state}")
        raise Broken(
            f"does not settle: still {self.state} after {MOST_STEPS} steps without a fault"
        )

    def recover(self) -> None:
        """What happens outside once faults have stopped.  Override it to `hear` what the controller
        needs to settle."""

    @property
    def state(self) -> str:
        return str(self.loop.model.phase)

    def wake(self, at: float) -> None:
        """Let the timer fire at the moment that was asked for, or now if that has passed."""
        self.wakes_at_once = self.wakes_at_once + 1 if at <= self.now else 0
        if self.wakes_at_once > MOST_AT_ONCE:
            raise Broken(f"while {self.state}, the timer keeps firing with no delay")
        self.now = max(self.now, at)
        self.take(TimerFired())

    def hear(self, event: Event) -> None:
        """Take an observation in, unless the chart says that it cannot happen now."""
        name = event_name(type(event))
        impossible = self.controller.chart.definition.impossible
        if any(one.trigger == name and self.state in one.source for one in impossible):
            return
        known = ended_by(getattr(self.loop.model, "commands_asked", ()), event)
        if known is not None and known.command in self.under_way:
            self.forget(known.command)  # it needs no other answer
        self.take(event)

    def answer(self, command: Command) -> Iterable[Event]:
        """Carry a command out: what it ends in, and what else comes of it."""
        return (self.answers.get(type(command), _done)(command),)

    def end(self, command: Command, how: str) -> None:
        """Tell how a command ended."""
        asked_while = self.forget(command)
        if how == "done":
            event = None
            for event in self.answer(command):
                self.end_in(event, asked_while)
            if event is not None:
                self.check_ended(command, event)
            return
        self.failed.append((command, self.now))
        failed = how == "failed" or isinstance(command, self.never_lost)
        outcome = CommandFailed if failed else CommandUnknown
        self.end_in(outcome(command=command, reason=how), asked_while)

    def check_ended(self, command: Command, event: Event) -> None:
        """The controller, too, has to take `command` for ended, of which `event` told last."""
        known = find(getattr(self.loop.model, "commands_asked", ()), command)
        if known is not None and known.under_way and command not in self.under_way:
            kind, said = type(command).__name__, type(event).__name__
            raise Broken(f"{said} does not complete {command}: set `ends = {kind}` in its class")

    def forget(self, command: Command) -> str:
        """Have a command under way no more; returns the state that asked for it."""
        which = self.under_way.index(command)
        del self.under_way[which]
        return self.asked_while.pop(which)

    def end_in(self, event: Event, asked_while: str) -> None:
        """Have a command that was asked for in that state end in this."""
        before = self.state
        self.take(event)
        if not isinstance(event, CommandDone) or before == asked_while or before == self.state:
            return
        charted, own = (
            self.controller.chart.definition,
            outcome_name(type(event.command), CommandDone),
        )
        shared = any(r.dest for r in charted.transitions_of(before, event_name(CommandDone)))
        if shared and own not in charted.events:
            said = f"the outcome of {event.command}, requested while {asked_while}, ends {before}"
            raise Broken(f"{said}: use its own event, {own}")

    def take(self, event: Event) -> None:
        """Do what the real loop does with an event."""
        turn, answer = self.loop.take(event, self.now), None
        try:
            while True:
                answer = self.do(turn.send(answer))
        except StopIteration:
            pass
        except _Killed:
            self.begin()
        if self.loop.urgent:
            self.take(self.loop.urgent.popleft())

    def do(self, asked: Save[Any] | Command) -> StoreError | None:
        """What the runtime does with a save or a command."""
        if isinstance(asked, Save):
            if self.save_fails:
                self.save_fails = False
                self.unsaved = True
                return StoreUnavailable("the store does not answer")
            self.record, self.unsaved = asked.record, False
            if self.dies_after_save:
                self.dies_after_save = False
                raise _Killed
        elif isinstance(asked, LoadRecord):
            self.loop.urgent.append(after_loading(self.record))
        elif isinstance(asked, DeleteRecord | PutRecordAside):
            self.record = None
            self.loop.erased(asked, None if isinstance(asked, DeleteRecord) else "aside")
        elif isinstance(asked, Exit):
            if not type(self).settled(self.loop.model):
                raise _Killed  # its supervisor starts it again
        else:
            self.submit(asked)
        return None

    def submit(self, command: Command) -> None:
        """Have it under way."""
        if self.unsaved:
            raise Broken(f"{command} was sent although the record was not saved")
        if command in self.under_way:
            raise Broken(f"{command} is requested again while it is in progress")
        if not isinstance(command, Paced) and (command, self.now) in self.failed:
            raise Broken(f"{command} failed and is requested again with no delay")
        self.under_way.append(command)
        self.asked_while.append(self.state)

    def check(self, event: Event, before: Any, step: Step[Any, Any]) -> None:
        """Watches every step."""
        if said := endless(event, before, step, self.now):
            raise Broken(said)
        if asked := _asked(step):
            later = (self.controller.step(before, event, self.now + n * SOON) for n in (1, 2))
            # One that changes once has a reason: a time-out is over.
            for one, other, last in zip(asked, *map(_asked, later), strict=False):
                if type(one) is type(other) is type(last) and one != other != last != one:
                    said = f"{one} becomes {other} a moment later, so both would be sent"
                    raise Broken(f"{said}: a command must not contain the current time")

    def fail(self, _event: Event, error: Exception) -> None:
        """The controller raised: an invariant is broken, or an event cannot be taken in."""
        raise error


class _Killed(Exception):
    """The process ends at this very point."""


def _asked(step: Step[Any, Any]) -> list[Command]:
    """What the step asks for, without what it emits."""
    asked = getattr(step.model, "commands_asked", ())
    return [command for command in step.commands if find(asked, command) is not None]


def _done(command: Command) -> Event:
    return CommandDone(command=command)
