"""A process around a core, in virtual time: what `statemachine/runtime.py` is to the real daemons.

Both keep the rules of `statemachine/loop.py`.  The difference is that this one can be killed
between any two commands, stopped and continued, and that a save takes virtual time.  Nothing here
knows which core it runs, and no fault is drawn here.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Generic, Protocol, TypeVar, runtime_checkable

from etcdmesos.errors import StoreError
from etcdmesos.simulation.engine.clock import Clock, Timer
from etcdmesos.statemachine.loop import Loop, Ports, StepFunction, StepWatcher, Turn
from etcdmesos.statemachine.ports import CommandPort
from etcdmesos.statemachine.saving import Read, Save
from etcdmesos.statemachine.step import (
    Command,
    CommandFailed,
    DeleteRecord,
    Event,
    Exit,
    LoadRecord,
    PutRecordAside,
    Step,
    TimerFired,
)

__all__ = ["CoreHost", "ErasableStore", "Store"]

M = TypeVar("M")
R = TypeVar("R")


class Store(Protocol[R]):
    """A record store whose answers take virtual time: `done` is called once, now or later."""

    def load(self, done: Callable[[R | StoreError | None], None], /) -> None:
        """Read; `done` gets the record, None if there never was one, or what went wrong."""
        ...

    def save(self, record: R, done: Callable[[StoreError | None], None], /) -> None:
        """Write over the version last seen; `done` gets None once it is durable."""
        ...

    def close(self) -> None:
        """The process ends in order and gives up its session."""
        ...

    def abandon(self) -> None:
        """The process was killed: nothing is given up, and no `done` is waited for."""
        ...


@runtime_checkable
class ErasableStore(Store[R], Protocol[R]):
    """A Store whose record can be taken away."""

    def delete(self, done: Callable[[StoreError | None], None], /) -> None:
        """Remove the version last seen; `done` gets None once it is gone."""
        ...

    def put_aside(self, done: Callable[[str | StoreError], None], /) -> None:
        """Keep what is stored under another name, which `done` gets."""
        ...


class CoreHost(Generic[M, R]):
    """Runs one core once: from `start` until Exit or `kill`.

    An exception out of the core goes to `on_error`, and without one to whoever moves the clock.
    """

    def __init__(
        self,
        clock: Clock,
        step: StepFunction[M, R],
        model: M,
        store: Store[R],
        on_step: StepWatcher[M, R] | None = None,
        *,
        offset: float = 0.0,
    ) -> None:
        """`offset`: how far this process' monotonic clock is ahead of the world's."""
        self.exit_status: int | None = None
        self.exit_reason = ""
        self.steps = 0
        self.before_command: Callable[[Command], bool] | None = None
        """Asked before each command is released; False kills the process instead."""
        self.before_save: Callable[[], bool] | None = None
        """Asked before each save is begun; False kills the process instead."""
        self.on_exit: Callable[[int, str], None] | None = None
        """Told after an orderly end, when the ports are closed; not after `kill`."""
        self.on_error: Callable[[Event, Exception], None] | None = None
        """Told of an exception out of the core; the model stands, as in the real runtime."""
        self._clock = clock
        self._core: Loop[M, R] = Loop(step, model, self._show, self._fail)
        self._store = store
        self._on_step = on_step
        self._offset = offset
        self._events: deque[Event] = deque()
        self._ports = Ports()
        self._alive = False
        self._paused = False
        self._blocked = False
        self._looping = False
        self._timer: Timer | None = None
        self._woken: Timer | None = None
        self._turn: Turn[R] | None = None
        """What is left of the event under way."""
        self._answer: R | StoreError | None = None
        """The store's answer to the turn's last request."""

    # Its life

    @property
    def model(self) -> M:
        """The core's state as of the last step whose save was confirmed."""
        return self._core.model

    @property
    def now(self) -> float:
        """What this process' monotonic clock says."""
        return self._clock.now + self._offset

    @property
    def running(self) -> bool:
        """From `start` until the end; also while paused."""
        return self._alive

    @property
    def paused(self) -> bool:
        return self._paused

    def attach(self, port: CommandPort[Command]) -> None:
        """Give `port` the commands it carries out.  Raises ValueError if another has one."""
        self._ports.attach(port)

    def start(self, first: Event) -> None:
        """Begin, with this event."""
        self._alive = True
        self.post(first)

    def post(self, event: Event) -> None:
        """Queue an event; nothing happens before the caller has returned."""
        if self._alive:
            self._events.append(event)
            self._wake()

    def kill(self) -> None:
        """End at once, as by SIGKILL: what was not released never is, what was stays under way."""
        if self._alive:
            self._end()
            self._store.abandon()

    def pause(self) -> None:
        """Stop, as by SIGSTOP: connections stay up, what comes is kept, no timer fires."""
        self._paused = True

    def resume(self) -> None:
        """Go on, as by SIGCONT."""
        self._paused = False
        self._wake()

    def _end(self) -> None:
        self._alive = False
        self._events.clear()
        self._core.urgent.clear()
        self._turn = None
        for timer in (self._timer, self._woken):
            if timer is not None:
                timer.cancel()
        self._ports.close()

    # The loop

    def _wake(self) -> None:
        if self._alive and not self._looping and (self._woken is None or not self._woken.pending):
            self._woken = self._clock.call_after(0.0, self._loop)

    @property
    def _can_go_on(self) -> bool:
        return self._alive and not self._paused and not self._blocked

    def _loop(self) -> None:
        """Do all there is to do until something must be waited for."""
        self._looping = True
        try:
            while self._can_go_on:
                if self._turn is not None:
                    self._go_on(self._turn)
                elif self._core.urgent:
                    self._take(self._core.urgent.popleft(), self.now)
                elif self._events:
                    self._take(self._events.popleft(), self.now)
                else:
                    break
        finally:
            self._looping = False
        if self._can_go_on:
            self._set_timer()

    def _set_timer(self) -> None:
        timer, wake_at = self._timer, self._core.wake_at
        due = None if wake_at is None else max(self._clock.now, wake_at - self._offset)
        if timer is not None and timer.pending:
            if timer.time == due:
                return
            timer.cancel()
        self._timer = None if due is None else self._clock.call_at(due, self._time)

    def _time(self) -> None:
        wake_at = self._core.wake_at
        if not self._can_go_on or wake_at is None:
            return  # set again when the process goes on
        if not self._events and not self._core.urgent:
            # Not before the moment that was asked for, whatever became of it in subtractions.
            self._take(TimerFired(), max(self.now, wake_at))
        self._loop()

    def _take(self, event: Event, now: float) -> None:
        self.steps += 1
        self._turn = self._core.take(event, now)

    def _go_on(self, turn: Turn[R]) -> None:
        """Do the next thing that the event under way asks for, or end its turn."""
        answer, self._answer = self._answer, None
        try:
            asked = turn.send(answer)
        except StopIteration:
            self._turn = None
            if self.exit_status is not None and self._alive:
                self._leave(self.exit_status)
            return
        if isinstance(asked, Read):
            self._blocked = True
            self._store.load(self._store_answered)
            return
        if isinstance(asked, Save):
            if self.before_save is not None and not self.before_save():
                self.kill()
            else:
                self._blocked = True
                self._store.save(asked.record, self._store_answered)
            return
        if self.before_command is not None and not self.before_command(asked):
            self.kill()
        if self._alive:
            self._release(asked)

    def _show(self, event: Event, before: M, step: Step[M, R]) -> None:
        if self._on_step is not None:
            self._on_step(event, before, step)

    def _fail(self, event: Event, error: Exception) -> None:
        if self.on_error is None:
            raise error
        self.on_error(event, error)

    def _store_answered(self, answer: R | StoreError | None) -> None:
        if self._alive:
            self._answer = answer
            self._unblock()

    def _unblock(self) -> None:
        self._blocked = False
        self._wake()

    # Commands

    def _release(self, command: Command) -> None:
        if isinstance(command, LoadRecord):
            self._blocked = True
            self._store.load(self._load_ended)
        elif isinstance(command, DeleteRecord | PutRecordAside):
            self._erase(command)
        elif isinstance(command, Exit):
            self.exit_status, self.exit_reason = command.status, command.reason
        elif (failure := self._ports.submit(command)) is not None:
            self.post(failure)

    def _load_ended(self, answer: R | StoreError | None) -> None:
        if self._alive:
            self.post(self._core.handle_load_result(answer))
            self._unblock()

    def _erase(self, command: DeleteRecord | PutRecordAside) -> None:
        store = self._store
        if not isinstance(store, ErasableStore):
            self.post(CommandFailed(command=command, reason="this store cannot remove records"))
            return
        self._blocked = True
        erase = store.delete if isinstance(command, DeleteRecord) else store.put_aside
        erase(partial(self._erase_ended, command))

    def _erase_ended(self, command: Command, answer: str | StoreError | None) -> None:
        if self._alive:
            self._core.handle_erase_result(command, answer)
            self._unblock()

    def _leave(self, status: int) -> None:
        self._end()
        self._store.close()
        if self.on_exit is not None:
            self.on_exit(status, self.exit_reason)
