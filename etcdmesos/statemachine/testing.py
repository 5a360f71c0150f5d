"""Property tests of a controller: hypothesis searches for an order of events that breaks it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import Any

from hypothesis import currently_in_test_context, note
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, precondition, rule

from etcdmesos.statemachine.checks import AnyController, Broken, check_outcome
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.hints import accepts
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.triggers import OUTCOMES
from etcdmesos.statemachine.virtual_process import Answers, VirtualProcess

__all__ = ["Broken", "World", "faulty_world"]

WHICH = st.integers(0, 99)
"""Picks one of several, modulo their number."""
FEWEST_STEPS = 6
"""Before faults stop.  Otherwise, most runs would finish the controller's job undisturbed."""


def faulty_world(
    controller: AnyController,
    start: Callable[[Any, float], Any],
    events: Sequence[st.SearchStrategy[Event]] = (),
    settled: Callable[[Any], bool] = lambda _: True,
    answers: Answers | None = None,
    *,
    environment: Callable[[], Environment] | None = None,
) -> type[World]:
    """Return a state machine for hypothesis, whose `TestCase` pytest runs.

    `start` builds the model from the record, which may be None, and the time.  `events` generate
    events, which are skipped in states where the chart declares them impossible.  `settled` must
    hold soon after the last fault, with no command in progress.  `answers` gives the observation
    for each class of command that does not complete with CommandDone.  `environment` creates a
    model of the managed system.

    A subclass can add rules that call `hear`, and can override `answer` and `recover`.
    """

    class FaultyWorld(World):
        pass

    FaultyWorld.configure(controller, start, settled, answers, environment)
    if events:

        @rule(event=st.one_of(*events))
        def something_happens(self: World, event: Event) -> None:
            self.hear(event)

        @precondition(lambda self: self.under_way)
        @rule(event=st.one_of(*events))
        def an_event_overtakes_commands(self: World, event: Event) -> None:
            self._overtake(lambda: self.hear(event))

        # hypothesis looks for rules among the attributes of the class.
        FaultyWorld.something_happens = something_happens
        FaultyWorld.an_event_overtakes_commands = an_event_overtakes_commands
    return FaultyWorld


class World(VirtualProcess, RuleBasedStateMachine):
    """The rules are faults, outcomes of commands, and the passing of time."""

    def __init__(self) -> None:
        super().__init__()
        self._may_settle_at = FEWEST_STEPS
        self._start()

    def teardown(self) -> None:
        """Add all steps to the report of a failure.  One rule may take many steps."""
        if currently_in_test_context():
            note(self._transcript)

    def take(self, event: Event) -> None:
        """Also let a command fail whenever the controller would mistake that for another outcome.

        Chance seldom picks the right command, state and kind of failure together.
        """
        super().take(event)
        for command, state in list(zip(self.under_way, self.asked_while, strict=True)):
            for how in ("failed", "lost"):
                if self._would_mistake(self._failure(command, how), command, state):
                    self.end(command, how)

    def end_in(self, event: Event, asked_while: str) -> None:
        """Deliver the outcome of a command after `forget`, which returns `asked_while`."""
        if isinstance(event, OUTCOMES):
            self._deliver(event, event.command, asked_while)
        else:
            self.take(event)

    def _would_mistake(self, outcome: Event, command: Command, requested_in: str) -> bool:
        try:
            check_outcome(
                self.controller, self.loop.model, outcome, self.now, command, requested_in
            )
        except Exception:  # the real step raises it again, and is then in the transcript
            return True
        return False

    @rule(seconds=st.integers(1, 600))
    def time_passes(self, seconds: int) -> None:
        """Timers fire when they are due."""
        until = self.now + seconds
        while self.loop.wake_at is not None and self.loop.wake_at <= until:
            self.wake(self.loop.wake_at)
        self._advance(until)

    @precondition(lambda self: self.under_way)
    @rule(which=WHICH, how=st.sampled_from(("done", "failed", "lost")))
    def a_command_ends(self, which: int, how: str) -> None:
        """Any command in progress, regardless of when it was sent."""
        self.end(self.under_way[which % len(self.under_way)], how)

    @precondition(lambda self: len(self.under_way) > 1)
    @rule()
    def commands_complete_newest_first(self) -> None:
        """Each command in progress overtakes all earlier ones."""
        for command in self.under_way[::-1]:
            if command in self.under_way:
                self.end(command, "done")

    @precondition(lambda self: any(map(self._can_respond_late, self.under_way)))
    @rule(which=WHICH)
    def a_response_is_delayed(self, which: int) -> None:
        """A command takes effect now, and the controller learns of it later or never."""
        commands = list(filter(self._can_respond_late, self.under_way))
        self._take_effect(commands[which % len(commands)])

    @precondition(lambda self: self._delayed)
    @rule(which=WHICH)
    def a_lost_command_takes_effect(self, which: int) -> None:
        """It has timed out, or the process that sent it has crashed."""
        self._take_effect_late(which % len(self._delayed))

    @precondition(lambda self: self._possible_happenings())
    @rule(which=WHICH)
    def the_environment_acts(self, which: int) -> None:
        """One of its methods that are marked with `happens` is called."""
        names = self._possible_happenings()
        self._happen(names[which % len(names)])

    @precondition(lambda self: self.under_way and self._possible_happenings())
    @rule(which=WHICH)
    def the_environment_overtakes_commands(self, which: int) -> None:
        """It acts while commands are in progress, and the controller's reaction completes first."""
        self._overtake(lambda: self.the_environment_acts(which))

    @rule(seed=st.integers(0, 1 << 16), steps=st.integers(1, 20))
    def work_goes_on(self, seed: int, steps: int) -> None:
        """Steps without a fault, in random order.  The other rules seldom get far in a long job."""
        random = Random(seed)  # noqa: S311 - not a secret
        for _ in range(steps):
            moves = [partial(self.end, command, "done") for command in self.under_way]
            moves += [partial(self._happen, name) for name in self._possible_happenings()]
            if (at := self._next_timer) is not None:
                moves.append(partial(self.wake, at))
            if moves:
                random.choice(moves)()

    def _overtake(self, cause: Callable[[], None]) -> None:
        """Separate rules produce this order too seldom."""
        cause()
        self.commands_complete_newest_first()

    @rule()
    def the_process_is_killed(self) -> None:
        """Commands in progress may or may not take effect."""
        self._crash()

    @rule()
    def the_process_dies_after_a_save(self) -> None:
        """After the next save, before its commands are sent."""
        self.dies_after_save = True

    @rule()
    def a_save_fails(self) -> None:
        """The next one."""
        self.save_fails = True

    @precondition(lambda self: len(self._transcript) >= self._may_settle_at)
    @rule()
    def faults_stop(self) -> None:
        """Every command succeeds, and the controller must settle."""
        self.dies_after_save = self.save_fails = False
        if self._can_recover():
            self.recover()
        self._settle()
        self._may_settle_at = len(self._transcript) + FEWEST_STEPS

    def recover(self) -> None:
        """Called when faults stop.  Override it to `hear` what the controller needs to settle."""

    def _can_recover(self) -> bool:
        """A subclass may use the name `recover` for a helper or a rule of its own."""
        own_rule = getattr(self.recover, "hypothesis_stateful_rule", None)
        conditions = own_rule.preconditions if own_rule else ()
        return accepts(self.recover, 0) and all(holds(self) for holds in conditions)
