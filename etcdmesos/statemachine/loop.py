"""The rules of the event loop around a core, without a thread, a clock or a store.

Events are processed one at a time.  The core takes a step, the record is saved, and only then are
the commands sent.  The loop's driver does the waiting and the I/O: `runtime.py` on a thread, or the
simulation in virtual time.
"""

from collections import deque
from collections.abc import Callable, Generator
from typing import Any

from attrs import evolve

from etcdmesos.errors import (
    RecordTooNew,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreError,
    StoreForbidden,
)
from etcdmesos.statemachine.asking import request_completed_by, with_request_completed
from etcdmesos.statemachine.context import Durable, queue_of, with_fields
from etcdmesos.statemachine.ordering import advance_queue
from etcdmesos.statemachine.ports import CommandPort
from etcdmesos.statemachine.saving import Read, Save, StoreView
from etcdmesos.statemachine.step import (
    Command,
    CommandDone,
    CommandFailed,
    CommandUnknown,
    DeleteRecord,
    Event,
    Exit,
    LoadRecord,
    PutRecordAside,
    RecordLoaded,
    RecordPutAside,
    RecordUnavailable,
    SaveFailed,
    Step,
    TimerFired,
)

PAUSE_AFTER_ERROR = 1.0
"""Seconds until the timer fires after the core has raised.  A bug must not cause a busy loop."""

type StepFunction[M, R] = Callable[[M, Event, float], Step[M, R]]
type StepWatcher[M, R] = Callable[[Event, M, Step[M, R]], None]

type Request[R] = Save[R] | Read | Command
type Turn[R] = Generator[Request[R], Any]
"""The processing of one event.  It yields requests for the driver to execute in order.  The driver
must send back the store's response to a Save or a Read."""

STORE_COMMANDS = (LoadRecord, DeleteRecord, PutRecordAside)


class Loop[M, R]:
    """Feeds events to one core.  The driver must finish each event's turn before the next."""

    def __init__(
        self,
        step: StepFunction[M, R],
        model: M,
        on_step: StepWatcher[M, R],
        on_error: Callable[[Event, Exception], None],
    ) -> None:
        """Create a loop that starts from `model`.

        `on_step` is called after a step's commands are sent, with the event, the previous model and
        the step.  `on_error` is called if `step` raises.  An error in `on_error` propagates.
        """
        self.model = model
        """The model of the last step whose save did not fail.  Status that is reported from it
        stays true if the process exits now."""
        self.wake_at: float | None = None
        """When to deliver TimerFired, unless another event arrives first."""
        self.urgent_events: deque[Event] = deque()
        """The events that the driver must deliver before any other."""
        self.store: StoreView[R] = StoreView()
        self._working_model = model
        """The model that the core gets next.  It may contain decisions that are not saved yet."""
        self._step = step
        self._on_step = on_step
        self._on_error = on_error

    def take(self, event: Event, now: float) -> Turn[R]:
        """Run the step function on `event`, and yield the I/O that the caller must perform.

        The record is saved first.  The commands follow only if that save succeeds.
        """
        before = self._working_model
        try:
            step = self._with_missing_save(self._step(before, event, now))
        except Exception as error:
            # One bad event must not stop the loop, so keep the previous model.  If the event
            # completed a command, record that, or the command would stay in progress forever.
            self._working_model = _with_unknown_outcome(before, event, now)
            self.wake_at = now + PAUSE_AFTER_ERROR
            self._on_error(event, error)
            return
        self._working_model = step.model
        self.wake_at = step.wake_at
        failure = None
        if step.save is not None:
            failure = yield from self.store.save(step.save)
        if failure is None:
            self.model = step.model
            yield from step.commands
        else:
            self._report_failed_save(step.commands, failure)
        self._on_step(event, before, step)

    def _with_missing_save(self, step: Step[M, Any]) -> Step[M, R]:
        """Add a save to a step that sends commands, if the store may not hold the model's record.

        The controller saves only when a step changes the record.  The initial values come from no
        step, so without this, commands could be sent before those values are saved.
        """
        model = step.model
        if not isinstance(model, Durable):
            return step
        saves_now_or_later = step.save is not None or model.save_at is not None
        if saves_now_or_later:
            return step
        sends_commands = any(not isinstance(command, Exit) for command in step.commands)
        # A step that loads, deletes or renames the stored record must not overwrite it first.
        uses_store = any(isinstance(command, STORE_COMMANDS) for command in step.commands)
        if sends_commands and not uses_store and self.store.lacks(model.record):
            return evolve(step, save=model.record)
        return step

    def handle_load_result(self, answer: R | StoreError | None) -> Event:
        """Remember the store's response to LoadRecord, and return the controller's event for it."""
        if not isinstance(answer, StoreError):
            self.store.confirm(answer)
        return load_result_event(answer)

    def handle_erase_result(self, command: Command, answer: str | StoreError | None) -> None:
        """Make the result of deleting or renaming the record the controller's next event.

        If it got another event first, it could save that step and so recreate the record.
        """
        if not isinstance(answer, StoreError):
            self.store.confirm(None, erased=True)
        self.urgent_events.append(_erase_outcome(command, answer))

    def _report_failed_save(self, commands: tuple[Command, ...], failure: StoreError) -> None:
        """Queue SaveFailed for the controller, followed by a failure for each unsent command.

        These events are urgent, because the controller must not decide anything more on the
        assumption that its record was saved.
        """
        self.urgent_events.append(
            SaveFailed(
                reason=str(failure),
                conflict=isinstance(failure, SaveConflict),
                forbidden=isinstance(failure, StoreForbidden),
            )
        )
        self.urgent_events.extend(
            CommandFailed(command=command, reason="the record was not saved")
            for command in commands
        )


def _with_unknown_outcome[M](model: M, event: Event, now: float) -> M:
    """Return the model to continue with after the step function has raised on `event`.

    If the event completed a command, that command counts as finished with an unknown outcome.
    """
    if queue := queue_of(model):
        model = with_fields(model, {"command_queue": advance_queue(queue, event, now)})
    requests = getattr(model, "commands_asked", ())
    if (completed := request_completed_by(requests, event)) is None:
        return model
    unknown_outcome = CommandUnknown(
        command=completed.command, reason="its outcome could not be processed"
    )
    return with_fields(
        model, {"commands_asked": with_request_completed(requests, completed, unknown_outcome, now)}
    )


def describe_busy_loop[M, R](event: Event, before: M, step: Step[M, R], now: float) -> str:
    """Describe the busy loop that `step` causes, or return "" if there is none.

    The step function is pure, so it repeats the same step on an unchanged model.
    """
    problem = _describe_immediate_repeat(event, step, now)
    if problem and before == step.model:
        return f"{_state_prefix(before)}{problem}, and nothing has changed"
    return ""


def _describe_immediate_repeat[M, R](event: Event, step: Step[M, R], now: float) -> str:
    """Describe how `step` at once repeats the timer or command behind `event`, or return ""."""
    if isinstance(event, TimerFired) and step.wake_at is not None and step.wake_at <= now:
        return "the timer is set to a time in the past"
    if not isinstance(event, CommandDone | CommandFailed | CommandUnknown):
        return ""
    # An Exit whose step could not be saved is sent again on purpose, and ends the loop.
    if event.command in step.commands and not isinstance(event.command, Exit):
        result = "succeeded" if isinstance(event, CommandDone) else f"failed ({event.reason})"
        return f"{type(event.command).__name__} {result} and is requested again"
    return ""


def _state_prefix(model: object) -> str:
    """Return the start of "while <state>, the timer is set…", or "" if the model has no state."""
    state = getattr(model, "phase", "")
    return f"while {state}, " if state else ""


def load_result_event[R](answer: R | StoreError | None) -> Event:
    """Return the event for the result of reading the record: RecordLoaded or RecordUnavailable."""
    if not isinstance(answer, StoreError):
        return RecordLoaded(record=answer)
    return RecordUnavailable(
        reason=str(answer),
        unreadable=isinstance(answer, RecordUnreadable),
        too_new=isinstance(answer, RecordTooNew),
        forbidden=isinstance(answer, StoreForbidden),
    )


def _erase_outcome(command: Command, result: str | StoreError | None) -> Event:
    """Return the event for the result of deleting or renaming the record.

    `result` is None after a deletion, the new name after a rename, or the store's error.
    """
    if isinstance(result, SaveUnknown):
        return CommandUnknown(command=command, reason=str(result))
    if isinstance(result, StoreError):
        return CommandFailed(command=command, reason=str(result))
    return CommandDone(command=command) if result is None else RecordPutAside(name=result)


class Ports:
    """Routes each command to the port that executes its class."""

    def __init__(self) -> None:
        self._by_command_class: dict[type, CommandPort[Command]] = {}

    def attach(self, port: CommandPort[Command]) -> None:
        """Route the port's command classes to it.  Raises ValueError if another port has one."""
        for command_class in port.carries_out:
            if command_class in self._by_command_class:
                raise ValueError(f"two ports handle {command_class.__name__}")
            self._by_command_class[command_class] = port

    def submit(self, command: Command) -> CommandFailed | None:
        """Pass `command` to its port.  Return a CommandFailed if no port handles it."""
        port = self._by_command_class.get(type(command))
        if port is None:
            return CommandFailed(command=command, reason="no port handles this command")
        port.submit(command)
        return None

    def close(self) -> None:
        """Close each port once."""
        # A port may handle several classes and may not be hashable, so deduplicate by id.
        for port in {id(port): port for port in self._by_command_class.values()}.values():
            port.close()
