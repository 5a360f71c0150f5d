"""Simulates failures around any controller.  You write only what is specific to your system.

    class Databases(Trial):
        controller, start = controller, start
        machines = ("db-1", "db-2")
        …

    simulate(Databases, seeds=range(1000))

docs/library/simulation.md has a complete example.
"""

import warnings
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from random import Random
from typing import Any, ClassVar

from attrs import frozen

from etcdmesos.simulation.accidents import ACCIDENTS, Fault
from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.hosts import Supervised
from etcdmesos.simulation.engine.trial_program import CarriedOut, Program, Stepped
from etcdmesos.simulation.engine.virtual_world import (
    VirtualWorld,
    draw_fault_plan,
    inject_random_faults,
)
from etcdmesos.simulation.judging import Fact, Judge, Oracle, Verdict, Violation, not_run
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.coverage import Coverage
from etcdmesos.statemachine.environment import (
    Environment,
    Events,
    allowed_happenings,
    as_events,
    happenings,
)
from etcdmesos.statemachine.faults import RandomFaults
from etcdmesos.statemachine.step import Command, Event

__all__ = ["CarriedOut", "IdleRuns", "Settled", "Stepped", "Trial", "oracle", "simulate"]

POLL_SECONDS = 1.0
MAX_COMMAND_DELAYS = (0.0, 0.2, 2.0, 2.0)
"""Each run draws one.  Until faults stop, commands start up to that many seconds late, so they can
overtake each other."""
EVENT_PAUSES = (0.1, 1.0, 10.0, 100.0)
"""The choices for the mean seconds between outside events.  One is drawn for each pause."""
JOB_TIMEOUT_SECONDS = 600.0
"""Seconds after the last fault for which a run waits for its job and its outside events."""
UNDISTURBED_SHARE = 0.2
"""The share of runs without timed faults and outside events, which could wake a hung controller."""
LONG_SLEEP_SECONDS = 600.0
"""A controller sleeps if its timer is more than this many seconds away."""
MIN_SLEEPS = 3
MAX_SLEEPS = 100
TOTAL_SLEEP_SECONDS = 90 * 86_400.0
"""Within those two limits, a run skips sleeps until this many seconds have passed."""
CALLS_PER_SLEEP = 1000
"""A world that makes more calls during a sleep is not idle, and would take too long to run."""


@frozen(kw_only=True)
class Settled(Fact):
    """All faults have ended, and the time to settle is over."""


def oracle[F: Callable[..., Verdict]](invariant: str, *kinds: type[Fact]) -> Callable[[F], F]:
    """Mark a method of a Trial as an oracle.

    The method receives every fact of these kinds (by default all), and yields a message for each
    violation.
    """

    if not isinstance(invariant, str):
        raise TypeError('write @oracle("what always holds") before the method')

    def mark(method: F) -> F:
        method.of_oracle = Oracle(method.__name__, invariant, kinds, method)  # type: ignore[attr-defined]
        return method

    return mark


class Trial(VirtualWorld):
    """A world with one controller on its own machine, and the machines that it manages."""

    controller: ClassVar[Controller[Any, Any, Any]]
    machines: ClassVar[tuple[str, ...]] = ()
    make_environment: ClassVar[Callable[[], Environment] | None] = None
    """A model of the managed system.  It provides `carry_out`, `settled`, a check and events."""
    faults: ClassVar[Collection[type[Fault]]] = ACCIDENTS
    settles_within: ClassVar[float] = 600.0
    """The seconds after the last fault within which `settled` must become true."""

    def __init__(self, seed: int = 0, write: Callable[[str], object] | None = None) -> None:
        """Build the world, and call `begin`.  `write` receives each line of the trace."""
        super().__init__(seed, write)
        self.record: Any = None
        """The controller's last saved record."""
        self.checks: dict[str, int] = {}
        """The number of facts that each oracle has checked."""
        methods = (getattr(type(self), name) for name in dir(type(self)))
        self._judge = Judge(
            self, [method.of_oracle for method in methods if hasattr(method, "of_oracle")]
        )
        self._environment = (type(self).make_environment or Environment)()
        self.program = Program(self, self.hosts.add("controller"), self._environment)
        for name in self.machines:
            self.hosts.add(name)
            self.program.serve_commands(name)
        self.begin()

    # Methods to override

    @staticmethod
    def start(record: Any, now: float) -> Any:
        """Return the initial model of a process that starts at `now` with this saved record."""
        raise NotImplementedError

    def begin(self) -> None:
        """Set up the trial's own state before the run starts."""

    def where(self, command: Command) -> str:
        """Return the name of the machine that carries out `command`."""
        return str(getattr(command, "server", next(iter(self.machines), "")))

    def carry_out(self, command: Command) -> Events:
        """Apply `command`, and return the resulting observation, a CommandFailed or None."""
        return self._required_environment().carry_out(command)

    def settled(self) -> bool:
        """Return whether the system is in the state that it must reach after faults stop."""
        return self._required_environment().settled(self.model)

    # Running the trial

    @property
    def programs(self) -> tuple[Supervised[Any, Any], ...]:
        return (self.program,)

    @property
    def model(self) -> Any:
        """The controller's model, or None while it is down.

        If it exited after faults stopped, this is its last model.
        """
        model = self.program.model
        return self.program.model_at_exit if model is None and self.healed else model

    def send(self, event: Event, after: float = 0.0) -> None:
        """Deliver a request in `after` seconds, like a client that retries.

        Each new process gets the event, until one has processed it and saved the result.  The run
        does not end before that.
        """
        self.program.send(event, after)

    def hear(self, event: Event | Fact, /) -> None:
        """Deliver an event, such as an offer, to the controller.  It is lost if that is down.

        A Fact is an observation for the oracles, and is ignored here.  The Judge passes each one to
        a hook that is also named `hear`, before it is checked, so a subclass can record it.
        """
        if isinstance(event, Event):
            self.program.post(event)

    def note(self, _fact: Fact, /) -> None:
        """Let a subclass record an observed event after the oracles have checked it."""

    def see(self, fact: Fact) -> None:
        """Have the oracles check the observed event `fact`.  Raises Violation."""
        self._judge.see(fact)

    def go(self) -> None:
        """Put this world through its faults, then let it settle.  Raises Violation."""
        with self.program.tolerating_variant():
            self._run_faults_and_settle()

    def _run_faults_and_settle(self) -> None:
        """Run the controller under random faults, end them, and require that it settles."""
        # `apart` returns a separate random generator.  Its argument only seeds it.
        self.program.max_command_delay = self.apart("slowest").choice(MAX_COMMAND_DELAYS)
        self.program.random_faults = RandomFaults(self.apart("calls"))
        self.program.start()
        random = self.apart("happenings")
        # Some runs begin without timed faults and events, which could wake a hung controller.
        undisturbed = random.random() < UNDISTURBED_SHARE
        events = _OutsideEvents(self, random, omitted_share=1.0 if undisturbed else 0.1)
        if undisturbed:
            self._wait(
                lambda: self.program.has_changed_state and self._has_settled(), JOB_TIMEOUT_SECONDS
            )
        # A controller that is still in its first state gets timed faults even in such a run.
        if not undisturbed or not self.program.has_changed_state:
            self._inject_timed_faults(self.apart("swarm"))
        # Run until the last request that `send` has scheduled is due.
        self.run(max(0.0, self.program.last_request_at - self.clock.now))
        # Wait until no outside event can happen any more.
        self._wait(lambda: not events.allowed_names(), JOB_TIMEOUT_SECONDS)
        if random.random() < 0.7:  # the other runs test `settles_within` on an unfinished job
            self._wait(self._has_settled, JOB_TIMEOUT_SECONDS)
            self._wake_with_faults(events, undisturbed=undisturbed)
        self.heal()
        self._require_settling("the last fault")
        # Jump to each long timer.  The controller must also finish the work that it starts.
        for _ in self._skip_sleeps(early_by=0.0):
            self._require_settling("a long sleep")
        self.see(Settled())
        self._require_timer()  # work that is due later must have a timer

    def _inject_timed_faults(self, random: Random) -> None:
        kinds = {kind.name: kind for kind in self.faults}
        inject_random_faults(self, draw_fault_plan(random, list(kinds)), kinds)

    def _wake_with_faults(self, events: _OutsideEvents, *, undisturbed: bool) -> None:
        """Inject faults into the work that follows long timers, such as a monthly renewal."""
        random = self.apart("sleeps")  # a separate generator
        early_by = random.uniform(0.0, 10.0)  # so that a fault can start before the timer fires
        # Time can be skipped only in an idle world, so outside events run only during the faults.
        events.stop()
        for sleep_index in self._skip_sleeps(early_by):
            # Many more than `MIN_SLEEPS` timers may follow, but those get no new faults.
            if sleep_index < MIN_SLEEPS:
                self.program.reset_fault_limits()
                if not undisturbed:
                    events.start()
                    self._inject_timed_faults(random)
                    events.stop()
            # Let the timer fire, and wait until the controller sleeps again.
            self.run(early_by + POLL_SECONDS)
            self._wait(lambda: self._sleep_seconds() > 0, JOB_TIMEOUT_SECONDS)

    def _skip_sleeps(self, early_by: float) -> Iterator[int]:
        """Skip to `early_by` seconds before each long timer fires, and yield its index."""
        until = self.clock.now + TOTAL_SLEEP_SECONDS
        for number in range(MAX_SLEEPS):
            seconds = self._sleep_seconds()
            # Stop if no long timer is left, or enough timers and enough time have been skipped.
            if not seconds or (number >= MIN_SLEEPS and self.clock.now >= until):
                return
            was_idle = self._run_if_idle(seconds - early_by)
            yield number  # whether or not it stayed idle, it may now have work
            if not was_idle:
                return

    def _sleep_seconds(self) -> float:
        """Return how far the clock may jump to reach the controller's long timer, or else 0."""
        seconds = self.program.seconds_to_timer or 0.0
        if seconds <= LONG_SLEEP_SECONDS:
            return 0.0
        # An unfinished job is due in `settles_within` seconds.  Jumping to a later timer would
        # wake a stuck controller, and so hide that it missed this deadline.
        return seconds if seconds <= self.settles_within or self._has_settled() else 0.0

    def _run_if_idle(self, seconds: float) -> bool:
        """Let `seconds` pass.  Stop early and return False if too much happens meanwhile."""
        until = self.clock.now + seconds
        for _ in range(CALLS_PER_SLEEP):
            self.clock.run_until(self._next_call_time(until))
            if self.clock.now >= until:
                return True
        return False

    def _next_call_time(self, latest: float) -> float:
        """Return when the next thing happens in this world, or `latest` if that is earlier."""
        due = self.clock.next_time()
        return latest if due is None else min(due, latest)

    def _require_settling(self, since: str) -> None:
        """Wait until the controller has settled.  Raises Violation after `settles_within`.

        `since` names the start of the wait for the message, such as "the last fault".
        """
        self.run(POLL_SECONDS)  # a process that was paused still has events in its queue
        self._wait(self._is_finished, self.settles_within)
        if self._has_settled():
            return
        state = getattr(self.model, "phase", "not running")
        message = f"{state} {self.settles_within:.10g} s after {since}"
        if (seconds := self.program.seconds_to_timer or 0.0) > LONG_SLEEP_SECONDS:
            message += f", and its timer fires in {seconds:.0f} s"
            message += ": if that is intended, raise `settles_within`"
        raise Violation("Once faults stop, it settles.", "it_settles", message)

    def _require_timer(self) -> None:
        """Raise Violation if the controller has work to do later, and nothing will wake it."""
        if not self.program.commands_without_timer():
            return
        self.run(LONG_SLEEP_SECONDS)  # timeouts and the ends of faults are still scheduled
        commands = self.program.commands_without_timer()
        if commands and self.clock.next_time() is None:
            problem = f"while {self.model.phase}, {commands[0]} is due later, but no timer is set"
            message = f"{problem}: call `wake_by` in a `reconcile` action"
            raise Violation("It wakes up when work is due.", "it_wakes", message)

    def _is_finished(self) -> bool:
        """Return whether the run may end.

        It must not end while the controller has done nothing, because the controller may be waiting
        to retry its first command.
        """
        return (
            not self.program.has_pending_work
            and not self.program.has_done_nothing
            and self._has_settled()
        )

    def _has_settled(self) -> bool:
        return self.model is not None and self.settled()

    def _wait(self, condition: Callable[[], bool], timeout: float) -> None:
        """Advance the clock until `condition` holds, or `timeout` seconds have passed."""
        until = self.clock.now + timeout
        while not condition() and self.clock.now <= until:
            # Cross idle time in several steps, because the condition may read the clock.
            idle_seconds = self._next_call_time(until) - self.clock.now
            self.run(idle_seconds / 2 if idle_seconds > 2 * LONG_SLEEP_SECONDS else POLL_SECONDS)

    def _required_environment(self) -> Environment:
        if type(self).make_environment is None:
            problem = "needs either `make_environment`, or `carry_out` and `settled`"
            raise NotImplementedError(f"{type(self).__name__} {problem}")
        return self._environment


class _OutsideEvents:
    """Calls the environment's `@happens` methods, at random times and after changes of state."""

    def __init__(self, world: Trial, random: Random, omitted_share: float) -> None:
        """Start the events.  This run omits each `@happens` method with chance `omitted_share`."""
        self._world = world
        self._program = world.program
        self._random = random
        self._remaining_calls = happenings(world.program.environment)
        self._omitted = {name for name in self._remaining_calls if random.random() < omitted_share}
        world.program.on_new_state = self._on_new_state
        self._timers: tuple[Timer, ...] = ()
        self.start()

    def allowed_names(self) -> list[str]:
        """Return the names of the `@happens` methods that may be called now.

        Methods that this run omits are included while the controller is idle, because any of them
        may give it work.
        """
        names = allowed_happenings(self._program.environment, self._remaining_calls)
        return [
            name for name in names if name not in self._omitted or self._program.has_done_nothing
        ]

    def _on_new_state(self) -> None:
        """Schedule some outside events at once, so that they race with the new state's commands."""
        for name in self._remaining_calls:
            if self._random.random() < 0.35:
                self._world.clock.call_after(
                    self._random.uniform(0.0, 0.01), self._trigger_one, [name]
                )

    def start(self) -> None:
        """Trigger outside events at random times, until `stop` or the end of all faults."""
        if not self._world.healed:
            pause = self._random.expovariate(1 / self._random.choice(EVENT_PAUSES))
            self._timers = (
                self._world.clock.call_after(pause, self._trigger_one, self._remaining_calls),
                self._world.clock.call_after(pause, self.start),
            )

    def stop(self) -> None:
        """Cancel the timed outside events, so that the world can become idle."""
        for timer in self._timers:
            timer.cancel()

    def _trigger_one(self, candidates: Collection[str]) -> None:
        """Call one allowed `@happens` method from `candidates`, and deliver its events."""
        names = [name for name in self.allowed_names() if name in candidates]
        if names and self._program.running and not self._world.healed:
            name = self._random.choice(names)
            self._remaining_calls[name] -= 1
            self._world.say("environment", name.replace("_", " "))
            for event in as_events(getattr(self._program.environment, name)()):
                self._program.post(event)


class IdleRuns(UserWarning):
    """Some runs passed without testing anything."""


class IdleSeeds(tuple[int, ...]):
    """The seeds of the runs that did nothing."""

    coverage: Coverage


def simulate(trial: type[Trial], seeds: Iterable[int]) -> IdleSeeds:
    """Run the trial once for each seed.  Raises Violation, with the call that replays the run.

    Returns the seeds of the runs that did nothing, and warns with IdleRuns if there are any.  The
    result's `coverage` lists what no run has tested, which is also logged.

    A controller with a planted bug tests the trial's oracles.  If only the controller's own
    invariant catches the bug, that violation is raised after the last seed, because an oracle may
    still catch it in another run.
    """
    idle_seeds = []
    runs = 0
    lost_events = 0
    coverage = Coverage()
    checks_by_oracle = Counter[str]()
    injected_faults = set[str]()
    skipped_faults = set[str]()
    postponed: Violation | None = None
    for seed in seeds:
        world = None
        replay = f"replay: {trial.__name__}({seed}, print).go()"
        try:
            world = trial(seed)
            if not runs:
                coverage = Coverage.of(world.controller)
            world.program.coverage = coverage
            world.go()
        except Violation as violation:
            violation.add_line(replay)
            broken_invariant = world.program.broken_invariant if world else None
            if violation is broken_invariant:  # no oracle has caught the planted bug
                postponed = postponed or violation
                continue
            if postponed and not broken_invariant:
                # This run broke no invariant, so mention the one that an earlier run broke.
                violation.add_line(f"in an earlier run, {postponed}")
            raise
        except Exception as error:
            error.add_note(replay)
            raise
        runs += 1
        checks_by_oracle.update(world.checks)
        injected_faults.update(world.faults_injected)
        skipped_faults.update(world.faults_skipped)
        if world.program.has_done_nothing:
            idle_seeds.append(seed)
            lost_events += world.program.lost_events
    if postponed:
        raise postponed
    if idle_seeds:
        warnings.warn(
            _describe_idle_runs(trial, idle_seeds, runs, lost_events), IdleRuns, stacklevel=2
        )
    coverage.oracles = not_run(checks_by_oracle)
    coverage.faults = sorted(skipped_faults - injected_faults)
    coverage.log("simulate")
    result = IdleSeeds(idle_seeds)
    result.coverage = coverage
    return result


def _describe_idle_runs(trial: type[Trial], seeds: list[int], runs: int, lost_events: int) -> str:
    """Return the warning that the runs with these `seeds` did nothing, out of `runs` in all."""
    example = f"{trial.__name__}({seeds[0]}, print).go()"
    summary = f"{len(seeds)} of {runs} runs did nothing, such as {example}"
    why = "events were lost while the process was down" if lost_events else "no command was sent"
    return f"{summary}: {why}; deliver events with `send`"
