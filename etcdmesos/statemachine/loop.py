"""The rules of the loop around a core, without a thread, a clock or a store.

One event is taken at a time: the core steps, the save is confirmed, the commands are released, in
that order.  Whoever drives the loop does the waiting and the I/O: `runtime.py` on a thread, the
simulation in virtual time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from typing import Any, Generic, TypeVar

from attrs import evolve

from etcdmesos.errors import (
    RecordTooNew,
    RecordUnreadable,
    SaveConflict,
    SaveUnknown,
    StoreError,
    StoreForbidden,
)
from etcdmesos.statemachine.asking import ended, ended_by
from etcdmesos.statemachine.context import Durable, changed, queue_field, queue_of
from etcdmesos.statemachine.ordering import advanced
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

M = TypeVar("M")
R = TypeVar("R")

PAUSE_AFTER_ERROR = 1.0
"""Seconds before the timer may fire again after the core raised: a bug must not become a busy
loop."""

StepFunction = Callable[[M, Event, float], Step[M, R]]
StepWatcher = Callable[[Event, M, Step[M, R]], None]

Request = Save[R] | Read | Command
Turn = Generator[Request[R], Any, None]
"""What one event asks of the driver, in order.  A Save and a Read need an answer."""

STORE_COMMANDS = (LoadRecord, DeleteRecord, PutRecordAside)


class Loop(Generic[M, R]):
    """Takes events into one core.  Not before the turn of one has ended may the next be taken."""

    def __init__(
        self,
        step: StepFunction[M, R],
        model: M,
        on_step: StepWatcher[M, R],
        on_error: Callable[[Event, Exception], None],
    ) -> None:
        """`on_step` sees every event with the model before it and the step it led to, after the
        commands went out.  `on_error` is told when the core raised; what it raises comes out of
        the turn."""
        self.model = model
        """As of the last step whose save was confirmed: what is told of it is still true if the
        process ends now."""
        self.wake_at: float | None = None
        """When TimerFired is wanted, unless another event comes first."""
        self.urgent: deque[Event] = deque()
        """Events to be taken before any other."""
        self.store: StoreView[R] = StoreView()
        self._latest = model
        """The core's: what it decided may not be saved yet."""
        self._step = step
        self._on_step = on_step
        self._on_error = on_error

    def take(self, event: Event, now: float) -> Turn[R]:
        """Let the core step, and ask for what the step wants."""
        before = self._latest
        try:
            step = self._with_missing_save(self._step(before, event, now))
        except Exception as error:
            # The model stays as it was: an event that cannot be taken in must not end the loop.
            # But the command that it ended is under way no more.
            self._latest = _without_outcome(before, event, now)
            self.wake_at = now + PAUSE_AFTER_ERROR
            self._on_error(event, error)
            return
        self._latest = step.model
        self.wake_at = step.wake_at
        failure = None if step.save is None else (yield from self.store.save(step.save))
        if failure is None:
            self.model = step.model
            yield from step.commands
        else:
            self._drop(step.commands, failure)
        self._on_step(event, before, step)

    def _with_missing_save(self, step: Step[M, Any]) -> Step[M, R]:
        """Save a Durable model before its commands if the store may hold something else.

        The core saves only what a step changes, which excludes the fields that `start` has set.
        """
        model, commands = step.model, step.commands
        if not isinstance(model, Durable) or step.save is not None or model.save_at is not None:
            return step
        sends = any(not isinstance(command, Exit) for command in commands)
        uses_store = any(isinstance(command, STORE_COMMANDS) for command in commands)
        if not sends or uses_store or not self.store.lacks(model.record):
            return step
        return evolve(step, save=model.record)

    def loaded(self, answer: R | StoreError | None) -> Event:
        """Note the store's answer to LoadRecord, and return the event for the core."""
        if not isinstance(answer, StoreError):
            self.store.confirm(answer)
        return after_loading(answer)

    def erased(self, command: Command, answer: str | StoreError | None) -> None:
        """Tell the core next how `command` ended, which was to take the record away: whatever it
        took in before that would be saved, and be a record again."""
        if not isinstance(answer, StoreError):
            self.store.confirm(None, erased=True)
        self.urgent.append(_after_erasing(command, answer))

    def _drop(self, commands: tuple[Command, ...], failure: StoreError) -> None:
        """Nothing may be decided on a record that was not confirmed before the core knows."""
        self.urgent.append(
            SaveFailed(
                reason=str(failure),
                conflict=isinstance(failure, SaveConflict),
                forbidden=isinstance(failure, StoreForbidden),
            )
        )
        self.urgent.extend(
            CommandFailed(command=command, reason="the record was not saved")
            for command in commands
        )


def _without_outcome(model: M, event: Event, now: float) -> M:
    """Return `model` with an unknown outcome for the command that `event` completed."""
    if queue := queue_of(model):
        model = changed(model, {queue_field(model): advanced(queue, event, now)})
    asked = getattr(model, "commands_asked", ())
    if (known := ended_by(asked, event)) is None:
        return model
    lost = CommandUnknown(command=known.command, reason="its outcome could not be processed")
    return changed(model, {"commands_asked": ended(asked, known, lost, now)})


def endless(event: Event, before: M, step: Step[M, R], now: float) -> str:
    """Describe the busy loop that `step` causes, or return "" if there is none.

    The core is a pure function, so it repeats the same step on an unchanged model.
    """
    if isinstance(event, TimerFired) and step.wake_at is not None and step.wake_at <= now:
        said = f"{_state(before)}the timer is set to a time in the past"
    elif isinstance(event, CommandDone | CommandFailed | CommandUnknown) and (
        event.command in step.commands and not isinstance(event.command, Exit)
    ):
        how = "succeeded" if isinstance(event, CommandDone) else f"failed ({event.reason})"
        said = f"{_state(before)}{type(event.command).__name__} {how} and is requested again"
    else:
        return ""
    return f"{said}, and nothing has changed" if before == step.model else ""


def _state(model: object) -> str:
    state = getattr(model, "phase", "")
    return f"while {state}, " if state else ""


def after_loading(answer: R | StoreError | None) -> Event:
    """What a core hears when the record was read, or could not be."""
    if not isinstance(answer, StoreError):
        return RecordLoaded(record=answer)
    return RecordUnavailable(
        reason=str(answer),
        unreadable=isinstance(answer, RecordUnreadable),
        too_new=isinstance(answer, RecordTooNew),
        forbidden=isinstance(answer, StoreForbidden),
    )


def _after_erasing(command: Command, answer: str | StoreError | None) -> Event:
    """What a core hears when the record was deleted or put aside (`answer` is its new name), or
    could not be."""
    if isinstance(answer, SaveUnknown):
        return CommandUnknown(command=command, reason=str(answer))
    if isinstance(answer, StoreError):
        return CommandFailed(command=command, reason=str(answer))
    return CommandDone(command=command) if answer is None else RecordPutAside(name=answer)


class Ports:
    """Who carries out which commands."""

    def __init__(self) -> None:
        self._by_kind: dict[type, CommandPort[Command]] = {}

    def attach(self, port: CommandPort[Command]) -> None:
        """Give `port` the commands it carries out.  Raises ValueError if another has one."""
        for kind in port.carries_out:
            if kind in self._by_kind:
                raise ValueError(f"two ports handle {kind.__name__}")
            self._by_kind[kind] = port

    def submit(self, command: Command) -> CommandFailed | None:
        """Begin `command`; returns the failure when nobody can."""
        port = self._by_kind.get(type(command))
        if port is None:
            return CommandFailed(command=command, reason="no port handles this command")
        port.submit(command)
        return None

    def close(self) -> None:
        # One port has several kinds, and need not be hashable.
        for port in {id(port): port for port in self._by_kind.values()}.values():
            port.close()
