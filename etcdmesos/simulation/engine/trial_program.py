"""The controller's process in a Trial: its steps, its disk, and its calls to the machines."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from attrs import define, frozen

from etcdmesos.errors import StoreError
from etcdmesos.simulation.accidents import (
    CrashesAtCommand,
    CrashesAtSave,
    DiskFull,
    Fault,
    MessagesLost,
)
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Host, Supervised
from etcdmesos.simulation.engine.network import CallFailure, Exchange
from etcdmesos.simulation.judging import Fact, ImpossibleWorld, Violation
from etcdmesos.statemachine.checks import (
    AnyController,
    check_outcome,
    completed_by,
    reloaded_record,
    requested_in,
)
from etcdmesos.statemachine.controller import tolerant_if_variant
from etcdmesos.statemachine.coverage import Coverage
from etcdmesos.statemachine.environment import Environment, as_events, check
from etcdmesos.statemachine.faults import (
    CRASHES_AFTER,
    CRASHES_BEFORE,
    FAILS,
    SAVE_FAULTS,
    CallFault,
    RandomFaults,
    command_faults,
    report_save,
)
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    Step,
    TimerFired,
)

if TYPE_CHECKING:
    from etcdmesos.simulation.trial import Trial

PORT = 1
CALL_SECONDS = 5.0
"""The timeout of a command."""
FAULTS_PER_CALL = 3
"""In one run, for each state and class of command.  Otherwise, they would drown a polling job."""
NEVER = 20 * 365 * 86_400.0
"""A timer that is this many seconds away counts as no timer."""


@frozen(kw_only=True)
class Stepped(Fact):
    """The controller has taken an event in; nothing of the step is saved or released yet."""

    event: Event
    before: Any
    step: Step[Any, Any]


@frozen(kw_only=True)
class CarriedOut(Fact):
    """A machine has done what a command wants, whether anybody learns of it or not."""

    command: Command


@define(eq=False)
class _Call:
    """A command on its way to a machine."""

    command: Command
    fault: CallFault | None
    expires: float = math.inf
    """From this time on, it can no longer take effect."""

    def lose_track(self, now: float) -> None:
        self.expires = min(self.expires, now + self.command.longest_delay)


class Program(Supervised[Any, Any]):
    """The controller's processes, one after the other."""

    name = "controller"
    _world: Trial

    def __init__(self, world: Trial, host: Host, environment: Environment) -> None:
        super().__init__(world, host)
        self.environment = environment
        self.slowest = 0.0
        """The longest delay in seconds before a command starts, until faults stop."""
        self.last_request_at = 0.0
        self.coverage = Coverage()
        self.on_new_state: Callable[[], None] = lambda: None
        self.random_faults: RandomFaults | None = None
        self._faults_drawn: Counter[tuple[str, type]] = Counter()
        self.broken_invariant: Violation | None = None
        """The first invariant that a variant broke while that was tolerated."""
        self._tolerant = False
        self._delays = world.apart("delays")
        self._quiet_at = 0.0
        """When the last delayed command has arrived or expired."""
        self._requests: list[Event] = []
        """From `send`, until their result is saved."""
        self._posted: list[Event] = []
        """From `post`, until their result is saved."""
        self._unsaved: list[Event] = []
        """The events that this process has taken since the record was last up to date."""
        self._sent_in: list[tuple[Command, str]] = []
        self._first_state = self._state = ""
        """The first state of the run, and the last one that was saved."""
        self._has_sent = self.has_moved = False
        self._wake_at: float | None = None

    @property
    def seconds_to_timer(self) -> float | None:
        """Return the seconds until the controller's timer fires, or None if it has no timer."""
        if not self.running or self._wake_at is None:
            return None
        seconds = self._wake_at - self.now
        return seconds if seconds < NEVER else None

    def commands_without_timer(self) -> list[Command]:
        """Return the commands that time alone makes due, if the controller has set no timer."""
        if not self.running or self.seconds_to_timer is not None:
            return []
        step = partial(self._world.controller.without_invariants().step, self.model, TimerFired())
        try:
            due_now = {type(command) for command in step(self.now).commands}
            due_later = step(self.now + NEVER).commands
        except Exception:
            return []  # these steps are not part of the run, so their errors prove nothing
        return [command for command in due_later if type(command) not in due_now]

    @property
    def busy(self) -> bool:
        """Whether a request or a delayed command may still change something."""
        until = max(self._quiet_at, self.last_request_at)
        return bool(self._requests) or self._world.clock.now <= until

    @property
    def model_at_exit(self) -> Any:
        """The model of the last process if that sent Exit, or else None."""
        core = self._core
        return None if core is None or core.exit_status is None else core.model

    @property
    def lost_events(self) -> int:
        """At the end of a run, the number of posted events that had no lasting effect."""
        return len(self._posted)

    @property
    def idle(self) -> bool:
        """Whether the controller stayed in its first state, and either sent no command or missed
        an event."""
        return not self.has_moved and (not self._has_sent or self.lost_events > 0)

    def post(self, event: Event) -> None:
        """Deliver an event if the process is running."""
        self._posted.append(event)
        if not self.running:
            self._say(f"is down, and misses {event}")
        super().post(event)

    def send(self, event: Event, after: float = 0.0) -> None:
        """See `Trial.send`."""
        self.last_request_at = max(self.last_request_at, self._world.clock.now + after)
        self._world.clock.call_after(after, self._request, event)

    def _request(self, event: Event) -> None:
        self._requests.append(event)
        super().post(event)

    def record_is_current(self) -> None:
        """The results of all events so far will survive a crash."""
        for event in self._unsaved:
            if event in self._requests:
                self._requests.remove(event)
            elif event in self._posted:
                self._posted.remove(event)
        self._unsaved = []

    def start(self) -> None:
        previous = self.process
        super().start()
        if self.process != previous:
            for event in self._requests:
                super().post(event)

    @contextmanager
    def tolerating_variant(self) -> Iterator[None]:
        """Let a variant continue after a broken invariant, and raise Violation at the end."""
        self._tolerant = True
        try:
            yield
        except Violation as violation:
            if self.broken_invariant is not None:
                violation.add_line(f"earlier, {self.broken_invariant}")
            raise
        except Exception as error:
            if self.broken_invariant is None:
                raise
            self.broken_invariant.add_line(f"the run then failed: {error!r}")
        finally:
            self._tolerant = False
        if self.broken_invariant is not None:
            raise self.broken_invariant

    def _note_broken_invariant(self, model: Any, event: Event, error: Exception) -> None:
        self._say(f"breaks an invariant, and continues: {error!r}")
        self.broken_invariant = self.broken_invariant or _failed_step(model, event, error)

    def _make(self, clock: ProcessClock) -> CoreHost[Any, Any]:
        world = self._world
        self._unsaved, self._sent_in = [], []
        self.environment.process_started()
        model = type(world).start(world.record, world.clock.now)
        self._first_state = self._first_state or model.phase
        core = CoreHost(world.clock, self._step, model, _Disk(world, self), self._stepped)
        core.attach(_Calls(world, clock, core.post))
        return core

    def _step(self, model: Any, event: Event, now: float) -> Step[Any, Any]:
        world = self._world
        self._count(now)
        controller = world.controller
        if self._tolerant:
            note = partial(self._note_broken_invariant, model, event)
            controller = tolerant_if_variant(controller, note)
        try:
            self._check_outcome(controller, model, event, now)
            step = self.coverage.step(controller, model, event, now)
        except Exception as error:
            raise _failed_step(model, event, error) from error
        if world.trace.on and step.model.phase != model.phase:
            self._say(f"{model.phase} -> {step.model.phase}, after {event}")
        world.see(Stepped(event=event, before=model, step=step))
        self._wake_at = step.wake_at
        self._unsaved.append(event)
        if step.save is None and getattr(step.model, "save_at", None) is None:
            self.record_is_current()
        return step

    def _stepped(self, _event: Event, _before: Any, _step: Step[Any, Any]) -> None:
        saved = getattr(self.model, "save_at", None) is None
        if saved and self.model is not None and self.model.phase != self._state:
            self._state = self.model.phase
            self.has_moved |= self._state != self._first_state
            self.on_new_state()
        self._check_environment()

    def _check_outcome(
        self, controller: AnyController, model: Any, event: Event, now: float
    ) -> None:
        ended = completed_by(model, event)
        for command, state in self._sent_in:
            if command == ended:
                self._sent_in.remove((command, state))
                check_outcome(controller, model, event, now, command, state)
                return

    def _check_environment(self) -> None:
        if self.model is not None:
            with _violating("The environment's assertions hold.", "check"):
                check(self.environment, self.model)

    def _released(self, command: Command) -> None:
        self._has_sent = True
        others = (one for one in self._sent_in if one[0] != command)
        self._sent_in = [*others, (command, requested_in(self.model, command))]
        self._say(f"asks  {command}")

    # Faults of single commands and saves

    def reset_fault_limits(self) -> None:
        """Allow FAULTS_PER_CALL more faults for each state and class of command."""
        self._faults_drawn.clear()

    def draw_fault(self, command: Command | None) -> CallFault | None:
        """Draw the fault of a command, or of a save for None."""
        random, place = self.random_faults, (getattr(self.model, "phase", ""), type(command))
        spared = self._world.healed or isinstance(command, self.environment.instant)
        if random is None or spared or self._faults_drawn[place] >= FAULTS_PER_CALL:
            return None
        if command is None:
            fault = random.for_save(self._enabled(SAVE_FAULTS, DiskFull, CrashesAtSave))
        else:
            faults = command_faults(local=isinstance(command, self.environment.local))
            fault = random.for_command(self._enabled(faults, MessagesLost, CrashesAtCommand))
        if fault:
            self._faults_drawn[place] += 1
            crash = f", and the process is down for {fault.downtime:g} s"
            text = fault.description + (crash if fault.result == "crash" else "")
            self._world.say("fault", f"{command or 'the save'} {text}")
        return fault

    def _enabled(
        self, faults: Sequence[CallFault], errors: type[Fault], crashes: type[Fault]
    ) -> list[CallFault]:
        """A trial that omits an accident also omits the faults that it stands for."""
        accidents = self._world.faults
        return [f for f in faults if (crashes if f.result == "crash" else errors) in accidents]

    # Commands at the machines

    def delay_of(self, command: Command) -> float:
        """Draw the seconds until a command starts."""
        if self._world.healed or isinstance(command, self.environment.instant):
            return 0.0
        arrived_by = self._world.clock.now + self.slowest + 2 * CALL_SECONDS
        self._quiet_at = max(self._quiet_at, arrived_by)
        return self._delays.uniform(0.0, self.slowest)

    def delay_of_lost(self, command: Command) -> float:
        """Draw the seconds until a lost request arrives.  Half of them expire before that."""
        delay = self._delays.uniform(0.0, 2 * min(command.longest_delay, 2 * CALL_SECONDS))
        self._quiet_at = max(self._quiet_at, self._world.clock.now + delay + self.slowest)
        return delay

    def serve_commands(self, machine: str) -> None:
        """Make a machine carry out the commands that reach it."""
        self._world.network.listen(machine, PORT, self)

    def receive(self, call: _Call, exchange: Exchange) -> None:
        """A command has reached a machine."""
        if self._world.clock.now < call.expires:
            exchange.reply(self.carry_out(call.command, exchange.target))

    def carry_out(self, command: Command, machine: str) -> tuple[Event, ...]:
        """Let a command take effect.  Returns the events that report it."""
        events = as_events(self._world.carry_out(command)) or (CommandDone(command=command),)
        self._world.say(machine, f"has done {command}")
        self._world.see(CarriedOut(command=command))
        self._check_environment()
        return events


def _failed_step(model: Any, event: Event, error: Exception) -> Violation:
    detail = f"while {model.phase}, {event}: {error!r}"
    violation = Violation("Every step succeeds and passes its checks.", "it_raises", detail)
    violation.__cause__ = error
    return violation


@contextmanager
def _violating(invariant: str, oracle: str) -> Iterator[None]:
    try:
        yield
    except AssertionError as error:
        raise Violation(invariant, oracle, str(error)) from error


class _Disk:
    """A Store.  A save that a crash interrupts may or may not take effect."""

    def __init__(self, world: Trial, program: Program) -> None:
        self._world = world
        self._program = program
        self._disk = program.host.disk
        self._writing: Any = None

    def load(self, done: Callable[[Any], None], /) -> None:
        done(self._world.record)

    def save(self, record: Any, done: Callable[[StoreError | None], None], /) -> None:
        with _violating("The next process can load the record.", "it_saves"):
            self._writing = reloaded_record(self._world.controller, self._program.model, record)
        self._world.clock.call_after(self._disk.fsync_seconds(), self._written, done)

    def _written(self, done: Callable[[StoreError | None], None]) -> None:
        if self._writing is None:
            return
        fault = FAILS if self._disk.full else self._program.draw_fault(None)
        error = self._finish(fault)
        if fault and fault.result == "crash":
            self._program.kill(fault.downtime)
        else:
            done(error)

    def close(self) -> None:
        """Nothing is held open."""

    def abandon(self) -> None:
        if self._writing is not None:
            crash = self._world.random.choice((*CRASHES_BEFORE, *CRASHES_AFTER))
            self._finish(FAILS if self._disk.full else crash)

    def _finish(self, fault: CallFault | None) -> StoreError | None:
        record, self._writing = self._writing, None
        if fault is None or fault.takes_effect:
            self._world.record = record
            self._program.record_is_current()
        return report_save(self._program.environment, record, fault)


class _Calls:
    """A CommandPort that sends each command over the network to its machine."""

    def __init__(self, world: Trial, clock: ProcessClock, post: Post[Event]) -> None:
        self.carries_out = world.controller.commands
        self._world = world
        self._clock = clock
        self._post = post
        self._open: list[_Call] = []

    def submit(self, command: Command, /) -> None:
        world, program = self._world, self._world.program
        self._open.append(call := _Call(command, program.draw_fault(command)))
        delay = program.delay_of(command)
        local = isinstance(command, (*program.environment.local, *program.environment.instant))
        if call.fault and not call.fault.takes_effect:
            world.clock.call_after(delay, self._done, call, ())
            if local or call.fault == FAILS:
                return
            delay += program.delay_of_lost(command)
        if local:
            world.clock.call_after(delay, self._run_locally, call)
            return
        if (where := world.where(command)) not in world.machines:
            raise ImpossibleWorld(f"{where!r} is none of the machines, and is to do {command}")
        arguments = ("controller", (where, PORT), call, CALL_SECONDS, partial(self._done, call))
        world.clock.call_after(delay, world.network.call, *arguments)

    def _run_locally(self, call: _Call) -> None:
        if call in self._open:
            self._done(call, self._world.program.carry_out(call.command, "controller"))

    def _done(self, call: _Call, answer: tuple[Event, ...] | CallFailure) -> None:
        if call not in self._open:
            return
        self._open.remove(call)
        call.lose_track(self._world.clock.now)
        if call.fault and call.fault.result == "crash":
            self._world.program.kill(0.0 if self._world.healed else call.fault.downtime)
            return
        if call.fault:
            answer = (call.fault.outcome(call.command),)
        elif isinstance(answer, CallFailure):
            never_left = answer in (CallFailure.REFUSED, CallFailure.NO_CONNECTION)
            outcome = CommandFailed if never_left else CommandUnknown
            answer = (outcome(command=call.command, reason=answer.value),)
        for event in answer:
            self._clock.run(self._post, event)

    def close(self) -> None:
        """Commands that are already on the network outlive the process."""
        for call in self._open:
            call.lose_track(self._world.clock.now)
        self._open = []
