"""The hypothesis state machine behind `faulty_world`."""

from collections import deque
from collections.abc import Callable
from functools import partial
from inspect import getmembers_static
from operator import attrgetter
from random import Random
from typing import Any, ClassVar

from hypothesis import Phase, currently_in_test_context, note, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from etcdmesos.statemachine.checks import check_outcome
from etcdmesos.statemachine.coverage import Coverage
from etcdmesos.statemachine.faults import (
    CRASHES_AFTER,
    DOWNTIMES,
    ERRORS,
    FAILS,
    REQUEST_LOST,
    SAVE_FAULTS,
    CallFault,
    RandomFaults,
)
from etcdmesos.statemachine.hints import accepts
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.virtual_process import VirtualProcess

WHICH = st.integers(0, 99)
"""A strategy for an index into a list.  The rules take it modulo the list's length."""
FEWEST_STEPS = 6
"""The fewest steps before faults may stop.  Otherwise, most runs would finish the controller's job
undisturbed."""
SHORT_RUN_STEPS = 150
"""The total number of steps for all short runs of one example."""


class _ReportingTestCase:
    """Gives a World hypothesis' test case, which also logs the coverage after the last example."""

    def __get__(self, _instance: object, world: type[World]) -> Any:
        case: Any = super(World, world).TestCase
        if "tearDown" not in vars(case):  # hypothesis caches the class, so adapt it only once
            case.tearDown = lambda _: world._coverage.log("faulty_world")
            # The explain phase varies seeds, which takes minutes and explains nothing.
            phases = set(case.settings.phases) - {Phase.explain}
            case.settings = settings(case.settings, phases=phases)
        return case


class World(VirtualProcess, RuleBasedStateMachine):
    """A controller under test by hypothesis.  Its rules are faults, outcomes and passing time."""

    TestCase: Any = _ReportingTestCase()
    coverage: ClassVar[Coverage]
    _event_lists: ClassVar[st.SearchStrategy[list[Event]]]
    _passed_short_runs: ClassVar[deque[object]]
    """The latest arguments of `short_runs`, which hypothesis often repeats."""
    _can_start_over: ClassVar[bool] = True

    def __init_subclass__(cls) -> None:
        """Turn off `short_runs` for a subclass that has its own setup, or replaces a rule.

        `short_runs` resets the process between runs, which would undo the setup.  It also injects
        faults without calling the rules, so it would bypass the replacement.
        """
        super().__init_subclass__()
        cls._passed_short_runs = deque(maxlen=100)
        for name, member in getmembers_static(cls):
            built_in = vars(World).get(name)
            sets_up = name == "__init__" or hasattr(member, "hypothesis_stateful_initialize_rule")
            replaces_rule = hasattr(built_in, "hypothesis_stateful_rule")
            if member is not built_in and (sets_up or replaces_rule):
                cls._can_start_over = False

    def __init__(self) -> None:
        """Start the controller under test with no fault pending.  Rules schedule faults later."""
        super().__init__()
        self.dies_after_save = self.save_fails = False
        # The kinds of fault to inject.  They apply only once a rule sets one of the flags above.
        self._save_failure = FAILS
        self._save_crash = CRASHES_AFTER[0]
        self._random_faults: RandomFaults | None = None
        self._may_settle_at = FEWEST_STEPS
        """The number of steps before which `faults_stop` may not run, so faults get a chance."""
        self._start()

    def _start_over(self) -> None:
        """Begin a new run, in which a subclass's attributes have their defaults again."""
        for name in list(vars(self)):
            has_default_in_subclass = hasattr(type(self), name) and not hasattr(World, name)
            if has_default_in_subclass:
                delattr(self, name)  # the class attribute is then visible again
        self._may_settle_at = FEWEST_STEPS
        self._reset_run()
        self._start()

    def teardown(self) -> None:
        """Add all steps to the report of a failure.  One rule may take many steps."""
        if currently_in_test_context():
            note(self._transcript)

    def take(self, event: Event) -> None:
        """Process `event`, then provoke a mix-up of command outcomes if the chart allows one.

        The controller's statechart has a bug if it mistakes the failure of an earlier command for
        that of the current one.  Random faults would seldom combine the right command, state and
        kind of failure, so such a failure is injected at once.
        """
        super().take(event)
        # Try each command in progress, with the state that requested it.
        for command, state in list(zip(self.under_way, self.asked_while, strict=True)):
            faults = self._possible_faults(command)
            for fault in (FAILS, REQUEST_LOST):
                if fault in faults and self._would_misattribute(
                    fault.outcome(command), command, state
                ):
                    self._inject_fault(command, fault)

    def _next_save_fault(self) -> CallFault | None:
        """Return the fault that the test has scheduled for this save, or a random one, or None."""
        if self.save_fails:
            self.save_fails = False
            return self._save_failure
        if self.dies_after_save:
            self.dies_after_save = False
            return self._save_crash
        return self._random_faults.for_save(SAVE_FAULTS) if self._random_faults else None

    def _would_misattribute(self, outcome: Event, command: Command, requested_in: str) -> bool:
        """Return whether the controller would take `outcome` for that of another command."""
        try:
            check_outcome(
                self.controller, self.loop.model, outcome, self.now, command, requested_in
            )
        except Exception:  # the real step raises it again, and is then in the transcript
            return True
        return False

    @initialize(
        seed=st.integers(0, 1 << 16), events=st.runner().flatmap(attrgetter("_event_lists"))
    )
    def short_runs(self, seed: int, events: list[Event]) -> None:
        """Run the controller from its start several times, with random faults throughout.

        A controller that needs only a few steps often finishes before the other rules have
        injected a fault.  Here, each command and each save may get one.
        """
        if not self._can_start_over or (seed, events) in self._passed_short_runs:
            return
        random = Random(seed)  # noqa: S311 - not a secret
        steps = 0
        while steps < SHORT_RUN_STEPS:
            self._random_faults = RandomFaults(random)
            self._random_walk(random, random.randint(5, 30), list(events))
            self._random_faults = None
            self.faults_stop()
            steps += len(self._transcript)
            self._start_over()
        self._passed_short_runs.append((seed, events))

    @rule(seconds=st.integers(1, 600))
    def time_passes(self, seconds: int) -> None:
        """Advance the clock by `seconds`, and fire each timer when it is due."""
        end_time = self.now + seconds
        while self.loop.wake_at is not None and self.loop.wake_at <= end_time:
            self.wake(self.loop.wake_at)
        self._advance_clock(end_time)

    @precondition(lambda self: self.under_way)
    @rule(which=WHICH, how=st.sampled_from(("done", "failed", "lost")))
    def a_command_ends(self, which: int, how: str) -> None:
        """Complete the command in progress that `which` picks, as "done", "failed" or "lost"."""
        self.end(self.under_way[which % len(self.under_way)], how)

    @precondition(lambda self: len(self.under_way) > 1)
    @rule()
    def commands_complete_newest_first(self) -> None:
        """Complete the commands in progress in reverse order, so each overtakes earlier ones."""
        for command in self.under_way[::-1]:
            if command in self.under_way:
                self.end(command, "done")

    @precondition(lambda self: any(map(self._can_respond_late, self.under_way)))
    @rule(which=WHICH)
    def a_response_is_delayed(self, which: int) -> None:
        """Let the command that `which` picks take effect now, and hold back its response."""
        commands = list(filter(self._can_respond_late, self.under_way))
        self._apply_without_response(commands[which % len(commands)])

    @precondition(lambda self: self._lost_commands)
    @rule(which=WHICH)
    def a_lost_command_takes_effect(self, which: int) -> None:
        """Let a command take effect after its timeout or a crash.  `which` picks the command."""
        self._apply_lost_command(which % len(self._lost_commands))

    @precondition(lambda self: self._enabled_environment_events())
    @rule(which=WHICH)
    def the_environment_acts(self, which: int) -> None:
        """Cause the outside event (a `@happens` method of the environment) that `which` picks."""
        names = self._enabled_environment_events()
        self._fire_environment_event(names[which % len(names)])

    @precondition(lambda self: self.under_way and self._enabled_environment_events())
    @rule(which=WHICH)
    def the_environment_overtakes_commands(self, which: int) -> None:
        """Cause an outside event, then complete all commands in progress, newest first."""
        self._reorder_completions_after(lambda: self.the_environment_acts(which))

    @rule(seed=st.integers(0, 1 << 16), steps=st.integers(1, 20))
    def work_goes_on(self, seed: int, steps: int) -> None:
        """Take random steps without a fault, to reach states that are many steps from the start."""
        self._random_walk(Random(seed), steps, [])  # noqa: S311 - not a secret

    def _random_walk(self, random: Random, steps: int, events: list[Event]) -> None:
        """Take up to `steps` random steps, and deliver some of `events` on the way.

        Each step is a weighted choice among all that can happen next.  Many walks give timers and
        outside events a low weight, because these often interrupt the controller's work before it
        gets far.
        """
        event_weight = random.choice((0.02, 0.2, 0.5))
        timer_weight = random.choice((0.02, 0.02, 1.0))
        for _ in range(steps):
            moves = self._command_and_event_moves(events, event_weight)
            wake_at = self._next_timer
            if wake_at is not None:
                moves[partial(self.wake, wake_at)] = timer_weight if self.under_way else 1
            elif not self.under_way and not self._job_is_done() and random.random() < 0.5:
                # The controller hangs: it is not done, and has no command and no timer.  Stop half
                # of these walks, because a further outside event could revive it and hide the bug.
                return
            if not moves:
                return
            if self._random_faults and not self.under_way:
                # There is no command that could draw a crash, so crash in a quarter of these steps.
                crash = partial(self._crash, random.choice(DOWNTIMES))
                moves[crash] = sum(moves.values()) / 3
            [move] = random.choices(list(moves), weights=list(moves.values()))
            move()

    def _command_and_event_moves(
        self, events: list[Event], event_weight: float
    ) -> dict[Callable[[], None], float]:
        """Return a function for each command or event that can take effect now, with its weight."""
        moves: dict[Callable[[], None], float] = {}
        for command in self.under_way:
            moves[partial(self._finish_command, command)] = 1
        for index in range(len(self._lost_commands)):
            moves[partial(self._apply_lost_command, index)] = 0.5
        for name in self._enabled_environment_events():
            moves[partial(self._fire_environment_event, name)] = event_weight
        if events:
            moves[lambda: self.hear(events.pop(0))] = event_weight
        return moves

    def _finish_command(self, command: Command) -> None:
        """Complete `command`, with a random fault if this run draws faults."""
        faults = self._random_faults
        if faults and (fault := faults.for_command(self._possible_faults(command))):
            self._inject_fault(command, fault)
        else:
            self.end(command, "done")

    def _reorder_completions_after(self, cause: Callable[[], None]) -> None:
        """Call `cause`, then complete all commands in progress, newest first.

        The reaction to `cause` thus overtakes older commands, which random rules seldom achieve.
        """
        cause()
        self.commands_complete_newest_first()

    @rule(downtime=st.sampled_from(DOWNTIMES))
    def the_process_is_killed(self, downtime: float = 0.0) -> None:
        """Crash and restart the process.  Its commands in progress may or may not take effect."""
        self._crash(downtime)

    @rule(which=WHICH)
    def the_process_dies_after_a_save(self, which: int = 0) -> None:
        """Crash after the next save, before any command is sent.  `which` picks the downtime."""
        self.dies_after_save = True
        self._save_crash = CRASHES_AFTER[which % len(CRASHES_AFTER)]

    @rule(which=WHICH)
    def a_save_fails(self, which: int = 0) -> None:
        """Make the next save fail or time out.  The random number `which` picks how."""
        self.save_fails = True
        self._save_failure = ERRORS[which % len(ERRORS)]

    @precondition(lambda self: len(self._transcript) >= self._may_settle_at)
    @rule()
    def faults_stop(self) -> None:
        """Let every command succeed from now on, and check that the controller finishes its job."""
        self.dies_after_save = self.save_fails = False
        if self._can_recover():
            self.recover()
        self._settle()
        # The run goes on.  Disable this rule for a few steps, so that new faults get a chance.
        self._may_settle_at = len(self._transcript) + FEWEST_STEPS

    def recover(self) -> None:
        """Do nothing.  Override this to deliver the events that follow when faults stop.

        Pass each event that the controller needs to finish its job to `hear`.
        """

    def _can_recover(self) -> bool:
        """Return whether `faults_stop` may call the `recover` hook.

        A subclass may have reused that name.  Its method may need arguments, or may be a hypothesis
        rule whose precondition is false.
        """
        own_rule = getattr(self.recover, "hypothesis_stateful_rule", None)
        conditions = own_rule.preconditions if own_rule else ()
        return accepts(self.recover, count=0) and all(holds(self) for holds in conditions)
