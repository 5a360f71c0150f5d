"""The controller's process in a Trial: its steps, its disk, and its calls to the machines."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from attrs import define, frozen

from etcdmesos.errors import StoreError, StoreUnavailable
from etcdmesos.simulation.clock import ProcessClock
from etcdmesos.simulation.core_host import CoreHost
from etcdmesos.simulation.hosts import Host, Supervised
from etcdmesos.simulation.judging import Fact, ImpossibleWorld, Violation
from etcdmesos.simulation.network import CallFailure, Exchange
from etcdmesos.statemachine.asking import ended_by
from etcdmesos.statemachine.checks import (
    AnyController,
    check_outcome,
    pure_step,
    requested_in,
    stored,
)
from etcdmesos.statemachine.controller import tolerant_if_variant
from etcdmesos.statemachine.environment import Environment, check, listed
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    Event,
    Step,
)

if TYPE_CHECKING:
    from etcdmesos.simulation.trial import Trial

PORT = 1
CALL_SECONDS = 5.0
"""The timeout of a command."""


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
        self._has_sent = self._has_moved = False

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
        return not self._has_moved and (not self._has_sent or self.lost_events > 0)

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
            step = pure_step(controller, model, event, now)
        except Exception as error:
            raise _failed_step(model, event, error) from error
        if world.trace.on and step.model.phase != model.phase:
            self._say(f"{model.phase} -> {step.model.phase}, after {event}")
        world.see(Stepped(event=event, before=model, step=step))
        self._unsaved.append(event)
        if step.save is None and getattr(step.model, "save_at", None) is None:
            self.record_is_current()
        return step

    def _stepped(self, _event: Event, before: Any, _step: Step[Any, Any]) -> None:
        self._has_moved |= self.model is not None and self.model.phase != before.phase
        self._check_environment()

    def _check_outcome(
        self, controller: AnyController, model: Any, event: Event, now: float
    ) -> None:
        asked = ended_by(getattr(model, "commands_asked", ()), event)
        ended = asked.command if asked else getattr(event, "command", None)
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

    # Commands at the machines

    def delay_of(self, command: Command) -> float:
        """Draw the seconds until a command starts."""
        if self._world.healed or isinstance(command, self.environment.instant):
            return 0.0
        self._quiet_at = self._world.clock.now + self.slowest + 2 * CALL_SECONDS
        return self._delays.uniform(0.0, self.slowest)

    def serve_commands(self, machine: str) -> None:
        """Make a machine carry out the commands that reach it."""
        self._world.network.listen(machine, PORT, self)

    def receive(self, call: _Call, exchange: Exchange) -> None:
        """A command has reached a machine."""
        if self._world.clock.now < call.expires:
            exchange.reply(self.carry_out(call.command, exchange.target))

    def carry_out(self, command: Command, machine: str) -> tuple[Event, ...]:
        """Let a command take effect.  Returns the events that report it."""
        events = listed(self._world.carry_out(command)) or (CommandDone(command=command),)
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
            self._writing = stored(self._world.controller, self._program.model, record)
        self._world.clock.call_after(self._disk.fsync_seconds(), self._written, done)

    def _written(self, done: Callable[[StoreError | None], None]) -> None:
        if self._writing is not None:
            self._finish(durable=not self._disk.full)
            done(StoreUnavailable("the disk is full") if self._disk.full else None)

    def close(self) -> None:
        """Nothing is held open."""

    def abandon(self) -> None:
        if self._writing is not None:
            self._finish(durable=not self._disk.full and self._world.random.random() < 0.5)

    def _finish(self, *, durable: bool) -> None:
        if durable:
            self._world.record = self._writing
            self._program.record_is_current()
            self._program.environment.record_saved(self._writing)
        elif self._disk.full:
            self._program.environment.save_failed()
        self._writing = None


class _Calls:
    """A CommandPort that sends each command over the network to its machine."""

    def __init__(self, world: Trial, clock: ProcessClock, post: Post[Event]) -> None:
        self.carries_out = world.controller.commands
        self._world = world
        self._clock = clock
        self._post = post
        self._open: list[_Call] = []

    def submit(self, command: Command, /) -> None:
        world, environment = self._world, self._world.program.environment
        self._open.append(call := _Call(command))
        delay = world.program.delay_of(command)
        if isinstance(command, (*environment.local, *environment.instant)):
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
        if isinstance(answer, CallFailure):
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
