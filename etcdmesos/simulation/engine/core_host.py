"""Runs a controller in virtual time, as `statemachine/runtime.py` does in the real daemons.

Both follow the rules of `statemachine/loop.py`.  Here, a save takes virtual time, and the process
can be paused, resumed, or killed between any two commands.  This module injects no faults itself.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Protocol, runtime_checkable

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


class Store[R](Protocol):
    """A record store that responds in virtual time.  It calls each `done` once, now or later."""

    def load(self, done: Callable[[R | StoreError | None], None], /) -> None:
        """Read the record.  `done` receives the record, None if there is none, or an error."""
        ...

    def save(self, record: R, done: Callable[[StoreError | None], None], /) -> None:
        """Overwrite the version last seen.  `done` receives None once the record is durable."""
        ...

    def close(self) -> None:
        """Close the session, because the process exits normally."""
        ...

    def abandon(self) -> None:
        """Stop without closing the session, because the process was killed."""
        ...


@runtime_checkable
class ErasableStore[R](Store[R], Protocol):
    """A Store whose record can be deleted or renamed."""

    def delete(self, done: Callable[[StoreError | None], None], /) -> None:
        """Delete the version last seen.  `done` receives None once it is deleted."""
        ...

    def put_aside(self, done: Callable[[str | StoreError], None], /) -> None:
        """Rename the stored record.  `done` receives the new name."""
        ...


class CoreHost[M, R]:
    """One process that runs a controller, from `start` until Exit or `kill`.

    The controller's exceptions go to `on_error`, or else to the caller that advances the clock.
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
        """Create a process whose monotonic clock is `offset` seconds ahead of the world's."""
        self.exit_status: int | None = None
        self.exit_reason = ""
        self.steps = 0
        self.before_command: Callable[[Command], bool] | None = None
        """A hook that runs before each command is sent.  Returning False kills the process."""
        self.before_save: Callable[[], bool] | None = None
        """A hook that runs before each save.  Returning False kills the process."""
        self.on_exit: Callable[[int, str], None] | None = None
        """A hook that runs after a normal exit has closed the ports, but not after `kill`."""
        self.on_error: Callable[[Event, Exception], None] | None = None
        """A hook for the controller's exceptions.  The model is kept, as in the real runtime."""
        self._clock = clock
        self._core: Loop[M, R] = Loop(step, model, self._report_step, self._report_error)
        self._store = store
        self._on_step = on_step
        self._offset = offset
        self._events: deque[Event] = deque()
        self._ports = Ports()
        self._alive = False
        self._paused = False
        self._awaiting_store = False
        self._looping = False
        self._timer: Timer | None = None
        self._loop_timer: Timer | None = None
        self._turn: Turn[R] | None = None
        """The remaining reads, saves and commands of the current event."""
        self._store_response: R | StoreError | None = None
        """The store's response to the turn's last request."""

    # Lifecycle

    @property
    def model(self) -> M:
        """The controller's state after the last step whose save was confirmed."""
        return self._core.model

    @property
    def now(self) -> float:
        """The time on this process's monotonic clock."""
        return self._clock.now + self._offset

    @property
    def running(self) -> bool:
        """Whether the process is alive, even if it is paused."""
        return self._alive

    @property
    def paused(self) -> bool:
        return self._paused

    @property
    def awaits_store(self) -> bool:
        """Whether a read or save is unanswered, so that no event is processed."""
        return self._awaiting_store

    def attach(self, port: CommandPort[Command]) -> None:
        """Route the commands that `port` handles to it.  Raises ValueError if ports overlap."""
        self._ports.attach(port)

    def start(self, first: Event) -> None:
        """Start the process, and queue its first event."""
        self._alive = True
        self.post(first)

    def post(self, event: Event) -> None:
        """Queue an event.  It is processed only after the caller has returned."""
        if self._alive:
            self._events.append(event)
            self._schedule_loop()

    def kill(self) -> None:
        """Kill the process, like SIGKILL.  Commands already sent may still take effect."""
        if self._alive:
            self._shut_down()
            self._store.abandon()

    def pause(self) -> None:
        """Pause the process, like SIGSTOP.  Connections stay open, and events and timers wait."""
        self._paused = True

    def resume(self) -> None:
        """Resume the process, like SIGCONT."""
        self._paused = False
        self._schedule_loop()

    def _shut_down(self) -> None:
        self._alive = False
        self._events.clear()
        self._core.urgent_events.clear()
        self._turn = None
        for timer in (self._timer, self._loop_timer):
            if timer is not None:
                timer.cancel()
        self._ports.close()

    # The loop

    def _schedule_loop(self) -> None:
        """Schedule a run of the event loop, unless one is already running or scheduled."""
        if (
            self._alive
            and not self._looping
            and (self._loop_timer is None or not self._loop_timer.pending)
        ):
            self._loop_timer = self._clock.call_after(0.0, self._loop)

    @property
    def _runnable(self) -> bool:
        return self._alive and not self._paused and not self._awaiting_store

    def _loop(self) -> None:
        """Process events until none is left, or the process has to wait."""
        self._looping = True
        try:
            while self._runnable:
                if self._turn is not None:
                    self._advance_turn(self._turn)
                elif self._core.urgent_events:
                    self._begin_turn(self._core.urgent_events.popleft(), self.now)
                elif self._events:
                    self._begin_turn(self._events.popleft(), self.now)
                else:
                    break
        finally:
            self._looping = False
        if self._runnable:
            self._set_timer()

    def _set_timer(self) -> None:
        """Schedule the controller's timer, converting its time to the world's clock."""
        timer = self._timer
        wake_at = self._core.wake_at
        due = None if wake_at is None else max(self._clock.now, wake_at - self._offset)
        if timer is not None and timer.pending:
            if timer.time == due:
                return
            timer.cancel()
        self._timer = None if due is None else self._clock.call_at(due, self._on_timer)

    def _on_timer(self) -> None:
        """Deliver TimerFired, unless a queued event will wake the controller anyway."""
        wake_at = self._core.wake_at
        if not self._runnable or wake_at is None:
            return  # `_loop` sets the timer again when the process continues
        if not self._events and not self._core.urgent_events:
            # Rounding errors from the offset must not make the timer fire before `wake_at`.
            self._begin_turn(TimerFired(), max(self.now, wake_at))
        self._loop()

    def _begin_turn(self, event: Event, now: float) -> None:
        """Start to process `event`.  A turn yields that event's reads, saves and commands."""
        self.steps += 1
        self._turn = self._core.take(event, now)

    def _advance_turn(self, turn: Turn[R]) -> None:
        """Start the current event's next read, save or command, or finish the event."""
        response, self._store_response = self._store_response, None
        try:
            request = turn.send(response)
        except StopIteration:
            self._turn = None
            if self.exit_status is not None and self._alive:
                self._exit(self.exit_status)
            return
        if isinstance(request, Read):
            self._awaiting_store = True
            self._store.load(self._on_store_response)
            return
        if isinstance(request, Save):
            if self.before_save is not None and not self.before_save():
                self.kill()
            else:
                self._awaiting_store = True
                self._store.save(request.record, self._on_store_response)
            return
        if self.before_command is not None and not self.before_command(request):
            self.kill()
        if self._alive:
            self._dispatch(request)

    def _report_step(self, event: Event, before: M, step: Step[M, R]) -> None:
        if self._on_step is not None:
            self._on_step(event, before, step)

    def _report_error(self, event: Event, error: Exception) -> None:
        if self.on_error is None:
            raise error
        self.on_error(event, error)

    def _on_store_response(self, response: R | StoreError | None) -> None:
        if self._alive:
            self._store_response = response
            self._unblock()

    def _unblock(self) -> None:
        """Resume the event loop, which was waiting for the record store."""
        self._awaiting_store = False
        self._schedule_loop()

    # Commands

    def _dispatch(self, command: Command) -> None:
        """Handle a store command or Exit here, and pass any other command to its port."""
        if isinstance(command, LoadRecord):
            self._awaiting_store = True
            self._store.load(self._on_loaded)
        elif isinstance(command, DeleteRecord | PutRecordAside):
            self._erase(command)
        elif isinstance(command, Exit):
            self.exit_status = command.status
            self.exit_reason = command.reason
        elif (failure := self._ports.submit(command)) is not None:
            self.post(failure)

    def _on_loaded(self, response: R | StoreError | None) -> None:
        if self._alive:
            self.post(self._core.handle_load_result(response))
            self._unblock()

    def _erase(self, command: DeleteRecord | PutRecordAside) -> None:
        """Ask the store to delete or rename the record, and block until it responds."""
        store = self._store
        if not isinstance(store, ErasableStore):
            self.post(CommandFailed(command=command, reason="this store cannot remove records"))
            return
        self._awaiting_store = True
        erase = store.delete if isinstance(command, DeleteRecord) else store.put_aside
        erase(partial(self._on_erased, command))

    def _on_erased(self, command: Command, response: str | StoreError | None) -> None:
        if self._alive:
            self._core.handle_erase_result(command, response)
            self._unblock()

    def _exit(self, status: int) -> None:
        self._shut_down()
        self._store.close()
        if self.on_exit is not None:
            self.on_exit(status, self.exit_reason)
