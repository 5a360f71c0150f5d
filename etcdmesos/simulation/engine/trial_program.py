"""The controller's process in a Trial: its steps, its disk, and its calls to the machines."""

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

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
    Event,
    Step,
    TimerFired,
)
lazy from etcdmesos.simulation.trial import Trial

PORT = 1
CALL_TIMEOUT_SECONDS = 5.0
"""The timeout of a command."""
FAULTS_PER_CALL = 3
"""The limit for each state and class of command.  Without it, faults would swamp a polling job."""
NEVER_SECONDS = 20 * 365 * 86_400.0
"""A timer that is this many seconds away counts as no timer."""


@frozen(kw_only=True)
class Stepped(Fact):
    """The controller has processed an event, but has not yet saved or sent the result."""

    event: Event
    before: Any
    step: Step[Any, Any]


@frozen(kw_only=True)
class CarriedOut(Fact):
    """A command has taken effect on a machine, although the controller may never learn that."""

    command: Command


@define(eq=False)
class _Call:
    """A command on its way to a machine."""

    command: Command
    fault: CallFault | None
    expires: float = math.inf
    """The time from which the command can no longer take effect."""

    def start_expiry(self, now: float) -> None:
        """Limit how late the command can take effect, now that its sender no longer waits."""
        self.expires = min(self.expires, now + self.command.longest_delay)


class Program(Supervised[Any, Any]):
    """The supervised program that runs a Trial's controller."""

    name = "controller"
    _world: Trial

    def __init__(self, world: Trial, host: Host, environment: Environment) -> None:
        super().__init__(world, host)
        self.environment = environment
        self.max_command_delay = 0.0
        """The longest delay in seconds before a command starts, until faults stop."""
        self.last_request_at = 0.0
        self.coverage = Coverage()
        self.on_new_state: Callable[[], None] = lambda: None
        self.random_faults: RandomFaults | None = None
        self._faults_drawn: Counter[tuple[str, type]] = Counter()

        self.broken_invariant: Violation | None = None
        """The first violation that was postponed."""
        self._postpones_violations = False
        """Whether a deliberately modified controller may run on after breaking an invariant."""

        self._delay_random = world.apart("delays")  # independent of the run's other random draws
        self._delays_end_at = 0.0
        """The time by which every delayed command has arrived or expired."""

        self._requests_to_repeat: list[Event] = []
        """The events from `send` whose result is not saved yet.  A restart repeats them."""
        self._posts_at_risk: list[Event] = []
        """The events from `post` whose result is not saved yet.  A crash loses them."""
        self._unsaved_events: list[Event] = []
        """The events of any origin that were processed since the record was last up to date."""

        # Each unfinished command, with the state that requested it.
        self._pending_commands: list[tuple[Command, str]] = []
        self._first_state = self._state = ""
        """The first state of the run, and the last one that was saved."""
        self._has_sent = self.has_changed_state = False
        self._wake_at: float | None = None

    @property
    def seconds_to_timer(self) -> float | None:
        """Return the seconds until the controller's timer fires, or None if it has no timer."""
        if not self.running or self._wake_at is None:
            return None
        seconds = self._wake_at - self.now
        return seconds if seconds < NEVER_SECONDS else None

    def commands_without_timer(self) -> list[Command]:
        """Return the commands that are due later, but that no timer would ever trigger."""
        if not self.running or self.seconds_to_timer is not None:
            return []
        # Compare what a timer would trigger now with what it would trigger in the far future.
        step = partial(self._world.controller.without_invariants().step, self.model, TimerFired())
        try:
            due_now = {type(command) for command in step(self.now).commands}
            due_later = step(self.now + NEVER_SECONDS).commands
        except Exception:
            return []  # these steps are not part of the run, so their errors prove nothing
        return [command for command in due_later if type(command) not in due_now]

    @property
    def has_pending_work(self) -> bool:
        """Whether a request or a delayed command may still change something."""
        until = max(self._delays_end_at, self.last_request_at)
        return bool(self._requests_to_repeat) or self._world.clock.now <= until

    @property
    def model_at_exit(self) -> Any:
        """The model of the last process if that sent Exit, or else None."""
        core = self._core
        return None if core is None or core.exit_status is None else core.model

    @property
    def lost_events(self) -> int:
        """At the end of a run, the number of posted events that had no lasting effect."""
        return len(self._posts_at_risk)

    @property
    def has_done_nothing(self) -> bool:
        """Return whether the run has tested nothing so far.

        The controller is still in its first state, and has sent no command.  Commands do not count
        if it has missed an event, because that event may be the one that starts its real work.
        """
        return not self.has_changed_state and (not self._has_sent or self.lost_events > 0)

    def post(self, event: Event) -> None:
        """Deliver an event if the process is running."""
        self._posts_at_risk.append(event)
        if not self.running:
            self._trace(f"is down, and misses {event}")
        super().post(event)

    def send(self, event: Event, after: float = 0.0) -> None:
        """Deliver an event in `after` seconds, and after each restart until its result is saved."""
        self.last_request_at = max(self.last_request_at, self._world.clock.now + after)
        self._world.clock.call_after(after, self._deliver_request, event)

    def _deliver_request(self, event: Event) -> None:
        """Deliver `event`, and keep it for redelivery until its result is saved."""
        self._requests_to_repeat.append(event)
        super().post(event)

    def mark_events_durable(self) -> None:
        """Note that the results of all processed events will survive a crash.

        Such events no longer have to be repeated after a restart, or counted as lost.
        """
        for event in self._unsaved_events:
            if event in self._requests_to_repeat:
                self._requests_to_repeat.remove(event)
            elif event in self._posts_at_risk:
                self._posts_at_risk.remove(event)
        self._unsaved_events = []

    def start(self) -> None:
        """Start a process if possible, and repeat the requests whose result is not saved."""
        previous = self.process
        super().start()
        if self.process != previous:
            for event in self._requests_to_repeat:
                super().post(event)

    @contextmanager
    def tolerating_variant(self) -> Iterator[None]:
        """Postpone a broken invariant's Violation until the block ends.

        This applies only to a variant (a deliberately modified controller), so that the oracles get
        a chance to find its bug.
        """
        self._postpones_violations = True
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
            self._postpones_violations = False
        if self.broken_invariant is not None:
            raise self.broken_invariant

    def _note_broken_invariant(self, model: Any, event: Event, error: Exception) -> None:
        self._trace(f"breaks an invariant, and continues: {error!r}")
        self.broken_invariant = self.broken_invariant or _step_violation(model, event, error)

    def _create_process(self, clock: ProcessClock) -> CoreHost[Any, Any]:
        world = self._world
        self._unsaved_events = []
        self._pending_commands = []
        self.environment.process_started()
        model = type(world).start(world.record, world.clock.now)
        self._first_state = self._first_state or model.phase
        core = CoreHost(world.clock, self._step, model, _DiskStore(world, self), self._after_step)
        core.attach(_NetworkPort(world, clock, core.post))
        return core

    def _step(self, model: Any, event: Event, now: float) -> Step[Any, Any]:
        """Run one step of the controller, and pass it to the oracles.  Raises Violation."""
        world = self._world
        self._count_step(now)
        controller = world.controller
        if self._postpones_violations:
            # Let a deliberately modified controller (a variant) run on, to test the oracles.
            note = partial(self._note_broken_invariant, model, event)
            controller = tolerant_if_variant(controller, note)
        try:
            self._check_late_outcome(controller, model, event, now)
            step = self.coverage.step(controller, model, event, now)
        except Exception as error:
            raise _step_violation(model, event, error) from error
        if world.trace.on and step.model.phase != model.phase:
            self._trace(f"{model.phase} -> {step.model.phase}, after {event}")
        world.see(Stepped(event=event, before=model, step=step))
        self._wake_at = step.wake_at
        self._unsaved_events.append(event)
        # If no save is due now or waits for a retry, a crash cannot lose what the events changed.
        if step.save is None and getattr(step.model, "save_at", None) is None:
            self.mark_events_durable()
        return step

    def _after_step(self, _event: Event, _before: Any, _step: Step[Any, Any]) -> None:
        """Report a change of state once it is saved, and run the environment's check."""
        saved = getattr(self.model, "save_at", None) is None
        if saved and self.model is not None and self.model.phase != self._state:
            self._state = self.model.phase
            self.has_changed_state |= self._state != self._first_state
            self.on_new_state()
        self._check_environment()

    def _check_late_outcome(
        self, controller: AnyController, model: Any, event: Event, now: float
    ) -> None:
        """Raise if the controller would mistake `event` for the outcome of another command.

        That can happen if `event` completes a command that an earlier state has sent.
        """
        completed = completed_by(model, event)
        for command, state in self._pending_commands:
            if command == completed:
                self._pending_commands.remove((command, state))
                check_outcome(controller, model, event, now, command, sent_in=state)
                return

    def _check_environment(self) -> None:
        if self.model is not None:
            with _assertions_as_violation("The environment's assertions hold.", "check"):
                check(self.environment, self.model)

    def _on_command_sent(self, command: Command) -> None:
        """Track `command` as pending, with the state that requested it, to check its outcome."""
        self._has_sent = True
        others = (entry for entry in self._pending_commands if entry[0] != command)
        self._pending_commands = [*others, (command, requested_in(self.model, command))]
        self._trace(f"asks  {command}")

    # Faults of single commands and saves

    def reset_fault_limits(self) -> None:
        """Allow FAULTS_PER_CALL more faults for each state and class of command."""
        self._faults_drawn.clear()

    def draw_fault(self, command: Command | None) -> CallFault | None:
        """Draw a random fault, or none, for `command`.  A `command` of None means a save."""
        random = self.random_faults
        call_site = (getattr(self.model, "phase", ""), type(command))
        exempt = self._world.healed or isinstance(command, self.environment.instant)
        if random is None or exempt or self._faults_drawn[call_site] >= FAULTS_PER_CALL:
            return None
        if command is None:
            fault = random.for_save(self._enabled_faults(SAVE_FAULTS, DiskFull, CrashesAtSave))
        else:
            faults = command_faults(local=isinstance(command, self.environment.local))
            fault = random.for_command(self._enabled_faults(faults, MessagesLost, CrashesAtCommand))
        if fault:
            self._faults_drawn[call_site] += 1
            crash = f", and the process is down for {fault.downtime:g} s"
            text = fault.description + (crash if fault.result == "crash" else "")
            self._world.say("fault", f"{command or 'the save'} {text}")
        return fault

    def _enabled_faults(
        self, faults: Sequence[CallFault], errors: type[Fault], crashes: type[Fault]
    ) -> list[CallFault]:
        """Return those of `faults` that the trial enables.

        Crashes need the fault class `crashes` in the trial's list, and the others need `errors`.
        """
        trial_faults = self._world.faults
        return [
            fault
            for fault in faults
            if (crashes if fault.result == "crash" else errors) in trial_faults
        ]

    # Commands at the machines

    def draw_delay(self, command: Command) -> float:
        """Draw the seconds until a command starts, and keep the run going until it has arrived."""
        if self._world.healed or isinstance(command, self.environment.instant):
            return 0.0
        network_margin = 2 * CALL_TIMEOUT_SECONDS
        arrived_by = self._world.clock.now + self.max_command_delay + network_margin
        self._delays_end_at = max(self._delays_end_at, arrived_by)
        return self._delay_random.uniform(0.0, self.max_command_delay)

    def draw_lost_request_delay(self, command: Command) -> float:
        """Draw the seconds until a request arrives after its sender has given it up as lost."""
        # A request expires after `longest_delay`.  Draw up to twice that, so that some expire.
        capped_lifetime = min(command.longest_delay, 2 * CALL_TIMEOUT_SECONDS)
        delay = self._delay_random.uniform(0.0, 2 * capped_lifetime)
        # Keep the run going until the request has arrived.
        self._delays_end_at = max(
            self._delays_end_at, self._world.clock.now + delay + self.max_command_delay
        )
        return delay

    def serve_commands(self, machine: str) -> None:
        """Make a machine carry out the commands that reach it."""
        self._world.network.listen(machine, PORT, self)

    def receive(self, call: _Call, exchange: Exchange) -> None:
        """Carry out a command that has reached a machine, unless it has expired."""
        if self._world.clock.now < call.expires:
            exchange.reply(self.carry_out(call.command, exchange.target))

    def carry_out(self, command: Command, machine: str) -> tuple[Event, ...]:
        """Let a command take effect.  Returns the events that report it."""
        events = as_events(self._world.carry_out(command)) or (CommandDone(command=command),)
        self._world.say(machine, f"has done {command}")
        self._world.see(CarriedOut(command=command))
        self._check_environment()
        return events


def _step_violation(model: Any, event: Event, error: Exception) -> Violation:
    detail = f"while {model.phase}, {event}: {error!r}"
    violation = Violation("Every step succeeds and passes its checks.", "it_raises", detail)
    violation.__cause__ = error
    return violation


@contextmanager
def _assertions_as_violation(invariant: str, oracle: str) -> Iterator[None]:
    try:
        yield
    except AssertionError as error:
        raise Violation(invariant, oracle, str(error)) from error


class _DiskStore:
    """A Store.  A save that a crash interrupts may or may not take effect."""

    def __init__(self, world: Trial, program: Program) -> None:
        self._world = world
        self._program = program
        self._disk = program.host.disk
        self._pending_record: Any = None

    def load(self, done: Callable[[Any], None], /) -> None:
        done(self._world.record)

    def save(self, record: Any, done: Callable[[StoreError | None], None], /) -> None:
        """Check that `record` can be loaded again, and store it after a simulated fsync."""
        with _assertions_as_violation("The next process can load the record.", "it_saves"):
            self._pending_record = reloaded_record(
                self._world.controller, self._program.model, record
            )
        self._world.clock.call_after(self._disk.fsync_seconds(), self._on_synced, done)

    def _on_synced(self, done: Callable[[StoreError | None], None]) -> None:
        """Complete a save after its fsync, possibly with an error or a crash."""
        if self._pending_record is None:
            return
        # None stands for a save, as opposed to a command.
        fault = FAILS if self._disk.full else self._program.draw_fault(None)
        error = self._finish_save(fault)
        if fault and fault.result == "crash":
            self._program.kill(fault.downtime)
        else:
            done(error)

    def close(self) -> None:
        """Do nothing, because this store has no session."""

    def abandon(self) -> None:
        """Decide at random whether a save that a crash interrupts takes effect."""
        if self._pending_record is not None:
            # Only a crash after the write stores the record.  With a full disk, nothing is stored.
            crash = self._world.random.choice((*CRASHES_BEFORE, *CRASHES_AFTER))
            self._finish_save(FAILS if self._disk.full else crash)

    def _finish_save(self, fault: CallFault | None) -> StoreError | None:
        """Store the pending record unless `fault` prevents it, and return the error to report."""
        record, self._pending_record = self._pending_record, None
        if fault is None or fault.takes_effect:
            self._world.record = record
            self._program.mark_events_durable()
        return report_save(self._program.environment, record, fault)


class _NetworkPort:
    """A CommandPort that sends each command over the network to its machine."""

    def __init__(self, world: Trial, clock: ProcessClock, post: Post[Event]) -> None:
        self.carries_out = world.controller.commands
        self._world = world
        self._clock = clock
        self._post = post
        self._open_calls: list[_Call] = []

    def submit(self, command: Command, /) -> None:
        """Run a command locally or on its machine, with a random delay and possibly a fault."""
        world = self._world
        program = world.program
        call = _Call(command, program.draw_fault(command))
        self._open_calls.append(call)
        delay = program.draw_delay(command)
        # Instant commands have no delay or fault.  Like local ones, they skip the network.
        local = isinstance(command, (*program.environment.local, *program.environment.instant))
        if call.fault and not call.fault.takes_effect:
            world.clock.call_after(delay, self._finish_call, call, ())
            if local or call.fault == FAILS:
                return
            # The controller sees a timeout or crashes, but the request may still arrive later.  So
            # send it anyway.  The second `_finish_call` then does nothing.
            delay += program.draw_lost_request_delay(command)
        if local:
            world.clock.call_after(delay, self._run_locally, call)
            return
        machine = world.where(command)
        if machine not in world.machines:
            raise ImpossibleWorld(f"{machine!r} is none of the machines, and is to do {command}")
        source, address = "controller", (machine, PORT)
        done = partial(self._finish_call, call)
        world.clock.call_after(
            delay, world.network.call, source, address, call, CALL_TIMEOUT_SECONDS, done
        )

    def _run_locally(self, call: _Call) -> None:
        if call in self._open_calls:
            self._finish_call(call, self._world.program.carry_out(call.command, "controller"))

    def _finish_call(self, call: _Call, response: tuple[Event, ...] | CallFailure) -> None:
        """Report a call's outcome to the controller.  An injected fault overrides `response`."""
        if call not in self._open_calls:
            return
        self._open_calls.remove(call)
        call.start_expiry(self._world.clock.now)  # limits how late it can still take effect
        if call.fault and call.fault.result == "crash":
            self._world.program.kill(0.0 if self._world.healed else call.fault.downtime)
            return
        if call.fault:
            response = (call.fault.outcome(call.command),)
        elif isinstance(response, CallFailure):
            response = (response.outcome_of(call.command),)
        for event in response:
            self._clock.run(self._post, event)

    def close(self) -> None:
        """Stop waiting for all calls.  Those on the network may still take effect."""
        for call in self._open_calls:
            call.start_expiry(self._world.clock.now)
        self._open_calls = []
