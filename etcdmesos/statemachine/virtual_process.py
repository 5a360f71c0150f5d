"""A controller's process under test, in virtual time.

Its methods are the things that can happen to it.  `faulty_world` calls them in random order,
and `explore` in every order.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any, ClassVar

from etcdmesos.errors import StoreError
from etcdmesos.statemachine import environment
from etcdmesos.statemachine.asking import find_request, request_completed_by
from etcdmesos.statemachine.checks import (
    AnyController,
    Broken,
    check_outcome,
    reloaded_record,
    requested_in,
)
from etcdmesos.statemachine.context import NEXT_STEP_DELAY
from etcdmesos.statemachine.coverage import Coverage
from etcdmesos.statemachine.environment import (
    Environment,
    allowed_happenings,
    as_events,
    happenings,
)
from etcdmesos.statemachine.faults import (
    FAILS,
    REQUEST_LOST,
    CallFault,
    command_faults,
    report_save,
)
from etcdmesos.statemachine.loop import Loop, Request, describe_busy_loop
from etcdmesos.statemachine.saving import Read, Save
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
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
from etcdmesos.statemachine.transcript import Transcript
from etcdmesos.statemachine.triggers import event_name

MOST_STEPS = 1000
"""The number of steps without a fault within which a controller must settle."""
MOST_AT_ONCE = 20
"""How often the timer may fire, or the process may exit, without any time passing."""

Answers = Mapping[type[Command], Callable[[Any], Event]]


class VirtualProcess:
    """The real loop around a controller, with its record, its commands and its environment.

    Users subclass this through `faulty_world`, so new attributes are private.
    """

    controller: ClassVar[AnyController]
    start: ClassVar[Callable[[Any, float], Any]]
    settled: ClassVar[Callable[[Any], bool]]
    answers: ClassVar[Answers]
    make_environment: ClassVar[Callable[[], Environment] | None] = None
    never_lost: ClassVar[tuple[type[Command], ...]] = ()
    """Commands whose outcome is always known."""
    _coverage: Coverage

    def __init__(self) -> None:
        super().__init__()
        self._reset_run()

    def _reset_run(self) -> None:
        """Reset the record, the clock, the commands and the environment for a new run."""
        self.record: Any = None
        self.now = 0.0
        self._exits_in_a_row = 0
        # Lists, because a command may have fields that cannot be hashed.
        self.under_way: list[Command] = []
        self._held_responses: list[tuple[Command, tuple[Event, ...]]] = []
        """Commands in progress that have taken effect, with the events that will report it."""
        self._lost_commands: list[tuple[Command, float]] = []
        """Commands that the controller has lost track of, and until when they can take effect."""
        self._environment = (type(self).make_environment or Environment)()
        self._environment_calls_left = happenings(self._environment)
        self._transcript = Transcript()

    @classmethod
    def configure(
        cls,
        controller: AnyController,
        start: Callable[[Any, float], Any],
        settled: Callable[[Any], bool],
        answers: Answers | None,
        make_environment: Callable[[], Environment] | None,
    ) -> None:
        """Bind this class to the `controller` under test.

        `start` builds its model from a record and a time, and `settled` says if its job is done.
        `answers` gives commands' result events.  `make_environment` models the managed system.
        """
        if make_environment is not None and not callable(make_environment):
            raise TypeError("each run needs a new environment: pass its class, not an instance")
        cls.controller = controller
        cls.start = start
        cls.settled = settled
        cls.answers = answers or {}
        cls.make_environment = make_environment
        cls._coverage = Coverage.of(controller)

    @property
    def state(self) -> str:
        return str(self.loop.model.phase)

    @property
    def _next_timer(self) -> float | None:
        """Return when the timer fires next, or None if it never does."""
        return None if self.loop.wake_at == math.inf else self.loop.wake_at

    # What can happen

    def begin(self) -> None:
        """Start a new simulated process, whose controller resumes from the saved record."""
        self._lose_all_commands()
        self.unsaved = False
        """Whether the last save failed."""
        self.zero_delay_wakeups = 0
        """How many times in a row the timer has fired with no time passing."""
        self.asked_while: list[str] = []
        """The state that requested each command in `under_way`."""
        self.failed: list[tuple[Command, float]] = []
        """Failed commands, with the time."""
        self._environment.process_started()
        self.loop = self._new_loop(type(self).start(self.record, self.now))
        self.take(TimerFired())

    def _start(self) -> None:
        self._transcript.step(self.now, "the process starts")
        self.begin()

    def _crash(self, downtime: float) -> None:
        self._transcript.step(self.now, "the process crashes and restarts")
        self._restart(downtime)

    def _restart(self, downtime: float) -> None:
        """Start a new process after `downtime` seconds.  The old process's commands are lost."""
        # Do this before the clock advances: the time in which a lost command can still take effect
        # counts from the crash.
        self._lose_all_commands()
        if downtime:
            self._transcript.then(f"it is down for {downtime:g} s")
            self._advance_clock(self.now + downtime)
        self.begin()

    def wake(self, at: float) -> None:
        """Fire the timer at the requested time, or now if that has passed."""
        if at <= self.now:
            self.zero_delay_wakeups += 1
        else:
            self.zero_delay_wakeups = 0
        if self.zero_delay_wakeups > MOST_AT_ONCE:
            raise Broken(f"while {self.state}, the timer keeps firing with no delay")
        self._advance_clock(max(self.now, at))
        self._transcript.step(self.now, "the timer fires")
        self.take(TimerFired())

    def hear(self, event: Event) -> None:
        """Deliver an event, unless the chart says that it is impossible in this state."""
        name = event_name(type(event))
        impossible = self.controller.chart.definition.impossible
        if not any(entry.trigger == name and self.state in entry.source for entry in impossible):
            self._transcript.step(self.now, "an event arrives")
            self._deliver_observation(event)

    def _enabled_environment_events(self) -> list[str]:
        """Return the outside events that can occur now, as names of `@happens` methods."""
        return allowed_happenings(self._environment, self._environment_calls_left)

    def _fire_environment_event(self, name: str) -> None:
        """Cause an outside event: call the environment's method `name`, and deliver its events."""
        self._environment_calls_left[name] -= 1  # how many more times it may be called
        self._transcript.step(self.now, name.replace("_", " "))
        loop = self.loop
        for event in as_events(getattr(self._environment, name)()):
            if self.loop is loop:  # otherwise the process has restarted, and the event is lost
                self._deliver_observation(event)
        self._check_environment()

    def _can_respond_late(self, command: Command) -> bool:
        """Return whether the test can separate the effect of `command` from its response.

        The command would then take effect now, and the controller would hear of it later or never.
        """
        if type(self).make_environment is None:
            return False  # without an environment, a command has no effect apart from its response
        if self._is_local(command):
            return False
        has_taken_effect = self._held_response(command) is not None
        return not has_taken_effect

    def _apply_without_response(self, command: Command) -> None:
        """Apply a command in progress to the environment, and hold back its response."""
        self._transcript.step(self.now, command, "takes effect, and its response is delayed")
        self._held_responses.append((command, tuple(self.answer(command))))
        self._check_environment()

    def _apply_lost_command(self, index: int) -> None:
        """Apply a command that timed out or outlived its process.  No event reports this."""
        command, _ = self._lost_commands.pop(index)
        self._transcript.step(self.now, "the earlier", command, "takes effect after all")
        as_events(self._environment.carry_out(command))  # a generator runs only if it is consumed
        self._check_environment()

    def end(self, command: Command, how: str) -> None:
        """Complete a command.  `how` is "done", "failed" or "lost"."""
        if how == "done":
            response = self._held_response(command)
            self._transcript.step(
                self.now, command, "completes" if response is None else "responds"
            )
            self._complete(command, response)
        else:
            wanted = FAILS if how == "failed" else REQUEST_LOST
            faults = self._possible_faults(command)
            # The wanted fault may be impossible.  For example, a local command is never lost.
            self._inject_fault(command, wanted if wanted in faults else faults[0])

    def _possible_faults(self, command: Command) -> list[CallFault]:
        """Return the faults that can still hit a command in progress."""
        faults = command_faults(local=self._is_local(command))
        if self._held_response(command) is not None:
            # The command has taken effect already, so it can neither fail nor take effect again.
            return [fault for fault in faults if fault != FAILS and not fault.takes_effect]
        if type(self).make_environment is None:
            # There is nothing to take effect on, so those faults would only repeat the others.
            return [fault for fault in faults if not fault.takes_effect]
        return list(faults)

    def _inject_fault(self, command: Command, fault: CallFault) -> None:
        """Apply `fault` to a command in progress: crash the process, or deliver the failure."""
        self._transcript.step(self.now, command, fault.description)
        if fault.takes_effect:
            # Execute the command, but keep its response from the controller.
            self._held_responses.append((command, tuple(self.answer(command))))
        if fault.result == "crash":
            self._crash(fault.downtime)
            return
        if fault.result == "unknown":
            self._allow_late_effect(command)
        self.failed.append((command, self.now))
        requesting_state = self.forget(command)
        self._deliver_outcome(fault.outcome(command), command, requesting_state)

    def _settle(self, known_to_settle: Callable[[], bool] = lambda: False) -> None:
        """Run without faults until the controller has settled, or raise Broken if it never does.

        It has settled when its job is done and no command is in progress.  Commands succeed, oldest
        first, and the timer fires when there are none.  `known_to_settle` lets a search stop early,
        in a state that it has checked before.
        """
        self._transcript.step(self.now, "faults stop")
        for _ in range(MOST_STEPS):
            if known_to_settle():
                return
            if self.under_way:
                self.end(self.under_way[0], "done")
            elif self._job_is_done():
                return
            elif self._next_timer is not None:
                self.wake(self._next_timer)
            else:
                raise Broken(f"waits forever while {self.state}")
        if self.under_way and self._job_is_done():
            # The controller has reached its goal, but keeps sending commands without a pause.
            message = (
                f"does not settle: {self.under_way[0]} or another command is always in progress"
            )
            raise Broken(f"{message}; repeat commands with `every`")
        raise Broken(
            f"does not settle: still {self.state} after {MOST_STEPS} steps without a fault"
        )

    # Commands

    def answer(self, command: Command) -> Iterable[Event]:
        """Apply `command` to the environment.  Return its outcome, and any events that follow."""
        events = as_events(self._environment.carry_out(command))
        if events:
            return events
        make_outcome = self.answers.get(type(command), _done)
        return (make_outcome(command),)

    def _complete(self, command: Command, response: Iterable[Event] | None = None) -> None:
        """Deliver the events that complete `command`.  Without a `response`, execute it first.

        Raises Broken if the controller still considers the command to be in progress afterwards.
        """
        requesting_state = self.forget(command)
        loop = self.loop
        last_event = None
        for event in self.answer(command) if response is None else response:
            last_event = event
            if self.loop is loop:  # otherwise the process has restarted, and the event is lost
                self._deliver_outcome(event, command, requesting_state)
        request = find_request(getattr(self.loop.model, "commands_asked", ()), command)
        controller_still_waits = request is not None and request.under_way
        was_sent_again = command in self.under_way
        if last_event and controller_still_waits and not was_sent_again:
            command_class = type(command).__name__
            event_class = type(last_event).__name__
            # An event completes a command if its `ends` names the command's class, and the fields
            # that both have are equal.  Say which of the two conditions is not met.
            advice = f"set `ends = {command_class}` in its class"
            if isinstance(command, last_event.ends):
                advice = "fields with the same name must be equal"
            raise Broken(f"{event_class} does not complete {command}: {advice}")

    def _deliver_observation(self, event: Event) -> None:
        """Deliver an outside event, which may also complete a command in progress.

        The controller then considers that command finished.  But the command did not cause the
        event, so it may still take effect later.
        """
        request = request_completed_by(getattr(self.loop.model, "commands_asked", ()), event)
        if request is not None and request.command in self.under_way:
            self._allow_late_effect(request.command)
            self._deliver_outcome(event, request.command, self.forget(request.command))
        else:
            self.take(event)

    def _deliver_outcome(self, event: Event, command: Command, sent_in: str) -> None:
        """Deliver the outcome of `command`, which the state `sent_in` requested.

        Raises Broken if a later state would mistake it for the outcome of another command.
        """
        check_outcome(self.controller, self.loop.model, event, self.now, command, sent_in)
        self.take(event)

    def forget(self, command: Command) -> str:
        """Remove a command from those in progress.  Returns the state that requested it."""
        index = self.under_way.index(command)
        del self.under_way[index]
        self._held_responses = [
            (other, events) for other, events in self._held_responses if other != command
        ]
        return self.asked_while.pop(index)

    def _held_response(self, command: Command) -> tuple[Event, ...] | None:
        """Return the delayed response to `command`, or None if it has not taken effect yet."""
        return next((events for other, events in self._held_responses if other == command), None)

    def _is_local(self, command: Command) -> bool:
        """Return whether `command` runs inside the process, so that its outcome is never lost."""
        return isinstance(command, (*self.never_lost, *self._environment.local))

    def _allow_late_effect(self, command: Command) -> None:
        """Note that a lost `command` may still take effect, for up to `longest_delay` seconds."""
        if self._can_respond_late(command) and command.longest_delay > 0:
            self._lost_commands.append((command, self.now + command.longest_delay))

    def _lose_all_commands(self) -> None:
        """Lose track of all commands in progress, as in a crash."""
        for command in self.under_way:
            self._allow_late_effect(command)
        self.under_way = []
        self._held_responses = []

    def _advance_clock(self, now: float) -> None:
        """Set the clock.  Forget earlier failures, and lost commands that can no longer act."""
        self.now = now
        self.failed = [(command, at) for command, at in self.failed if at == now]
        self._lost_commands = [
            (command, until) for command, until in self._lost_commands if until > now
        ]

    # The loop

    def _new_loop(self, model: Any) -> Loop[Any, Any]:
        return Loop(self._checked_step, model, on_step=self.check, on_error=self.fail)

    def _checked_step(self, model: Any, event: Event, now: float) -> Step[Any, Any]:
        """Run the controller on `event`, and add the step to the coverage and the transcript.

        Raises Broken if the step changes a saved field in place.
        """
        # The transcript already has a line for a timer, a success or a timeout.
        if not isinstance(event, TimerFired | CommandDone | CommandUnknown):
            self._transcript.then("receives", event)
        step = self._coverage.step(self.controller, model, event, now)
        if step.model.phase != model.phase:
            self._transcript.then(model.phase, "->", step.model.phase)
        return step

    def take(self, event: Event) -> None:
        """Process an event as the real runtime does, and then whatever follows it at once.

        If the process has died, it restarts.  Otherwise it gets the loop's next urgent event.  If
        there is none, a command that the environment declares `instant` completes.
        """
        downtime = self._run_loop_step(event)
        instant_commands = [
            command for command in self.under_way if isinstance(command, self._environment.instant)
        ]
        if downtime is not None:
            self._restart(downtime)
        elif self.loop.urgent_events:
            self.take(self.loop.urgent_events.popleft())
        else:
            self._exits_in_a_row = 0
            self._check_environment()
            if instant_commands:
                self._complete(instant_commands[0])

    def _run_loop_step(self, event: Event) -> float | None:
        """Let the loop process `event`.  Return the downtime if the process dies, or else None."""
        # The loop is a generator that yields each I/O request, and is resumed with the response.
        io_requests = self.loop.take(event, self.now)
        response = None
        try:
            while True:
                response = self.do(io_requests.send(response))
        except StopIteration:
            return None
        except _Killed as killed:
            return killed.downtime

    def do(self, asked: Request[Any]) -> Any:
        """Execute a request of the loop: save or read the record, or send a command."""
        if isinstance(asked, Read):
            return self.record
        if isinstance(asked, Save):
            return self._save_record(asked.record)
        self._transcript.then("sends", asked)
        if isinstance(asked, LoadRecord):
            self.loop.urgent_events.append(self.loop.handle_load_result(self.record))
        elif isinstance(asked, DeleteRecord | PutRecordAside):
            self.record = None
            new_name = None if isinstance(asked, DeleteRecord) else "aside"
            self.loop.handle_erase_result(asked, new_name)
        elif isinstance(asked, Exit):
            self._handle_exit_command()
        else:
            self.submit(asked)
        return None

    def _handle_exit_command(self) -> None:
        """Raise _Killed if the process exits before its job is done, so that it is restarted."""
        if self._job_is_done():
            return
        self._exits_in_a_row += 1
        if self._exits_in_a_row > MOST_AT_ONCE:
            raise Broken(f"while {self.state}, every new process exits before it has settled")
        self._transcript.then("its supervisor restarts the process")
        raise _Killed(downtime=0.0)

    def _save_record(self, record: Any) -> StoreError | None:
        """Save `record`, subject to the next fault.  Return the store's error, or raise _Killed."""
        fault = self._next_save_fault()
        if fault is None or fault.takes_effect:
            self.record = reloaded_record(self.controller, self.loop.model, record)
        error = report_save(self._environment, self.record, fault)
        self.unsaved = error is not None
        if fault and fault.result == "crash":
            self._transcript.then("the process crashes after the save, and restarts")
            raise _Killed(downtime=fault.downtime)
        return error

    def _next_save_fault(self) -> CallFault | None:
        """Return the fault for the next save, or None.  Each tester overrides this."""
        return None

    # Checks

    def submit(self, command: Command) -> None:
        """Add a command to those in progress.  Raises Broken if it must not be sent now."""
        # After a failed save, only the command types in `sent_unsaved` are allowed.
        if self.unsaved and not isinstance(command, self._environment.sent_unsaved):
            raise Broken(f"{command} was sent although the record was not saved")
        if command in self.under_way:
            raise Broken(f"{command} is requested again while it is in progress")
        # The model schedules the retries of a Paced command itself, and may choose no delay.
        if not isinstance(command, Paced) and (command, self.now) in self.failed:
            raise Broken(f"{command} failed and is requested again with no delay")
        for other in self.under_way:
            if command.order_key is not None and command.order_key == other.order_key:
                # The controller sends these one at a time, so it must think that `other` is done:
                # it has taken an event (an observation) about another command for its result.
                message = f"{command} was sent while {other} holds its key"
                raise Broken(f"{message}: give observations the fields that identify their command")
        self.under_way.append(command)
        # This parallel list has the chart state that requested each command.
        self.asked_while.append(requested_in(self.loop.model, command))

    def check(self, event: Event, before: Any, step: Step[Any, Any]) -> None:
        """Raise Broken if the step causes a busy loop, or a command contains the current time."""
        if problem := describe_busy_loop(event, before, step, self.now):
            raise Broken(problem)
        commands = _tracked_commands(step)
        if not commands:
            return
        # Repeat the step at two later moments.  A command may change once, because a timeout has
        # expired.  If it differs all three times, it contains the time.
        later = _tracked_commands(self.controller.step(before, event, self.now + NEXT_STEP_DELAY))
        latest = _tracked_commands(
            self.controller.step(before, event, self.now + 2 * NEXT_STEP_DELAY)
        )
        for first, second, third in zip(commands, later, latest, strict=False):
            same_class = type(first) is type(second) is type(third)
            if same_class and first != second and second != third and third != first:
                problem = f"{first} becomes {second} a moment later, so both would be sent"
                raise Broken(f"{problem}: a command must not contain the current time")

    def fail(self, _event: Event, error: Exception) -> None:
        """Raise the controller's error, such as a violated invariant, so that the test fails."""
        raise error

    def _check_environment(self) -> None:
        """Run the assertions of the test's `Environment` on the controller's current model."""
        environment.check(self._environment, self.loop.model)

    def _job_is_done(self) -> bool:
        """Return whether the controller has reached the goals of the test and the environment."""
        model = self.loop.model
        return type(self).settled(model) and self._environment.settled(model)


class _Killed(Exception):
    """The process exits or crashes at this point, and restarts after `downtime` seconds."""

    def __init__(self, downtime: float) -> None:
        super().__init__(downtime)
        self.downtime = downtime


def _tracked_commands(step: Step[Any, Any]) -> list[Command]:
    """Return the step's commands that the model tracks for retries: those sent with `ask`."""
    requests = getattr(step.model, "commands_asked", ())
    return [command for command in step.commands if find_request(requests, command) is not None]


def _done(command: Command) -> Event:
    return CommandDone(command=command)
