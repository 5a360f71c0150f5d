"""Drives a core on one thread: takes events from a queue, saves its record, runs its commands.

Adapters post events from their threads and carry commands out on theirs; everything that decides
happens in the core, on this thread, in the order in which events came.  The rules are in `loop.py`.
"""

from __future__ import annotations

import logging
import queue
import time
from collections.abc import Callable
from inspect import iscoroutinefunction
from typing import Generic, TypeVar

from etcdmesos.errors import StoreError
from etcdmesos.statemachine.loop import (
    Loop,
    Ports,
    Request,
    StepFunction,
    StepWatcher,
    Turn,
    endless,
)
from etcdmesos.statemachine.ports import AsyncPort, Clock, CommandPort, ErasableStore, RecordStore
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

M = TypeVar("M")
R = TypeVar("R")
A = TypeVar("A")

log = logging.getLogger(__name__)

LONGEST_WAIT = 3600.0
"""The longest single wait in seconds, because system timers do not accept infinity."""

_BEGINNING = time.time() - time.monotonic()  # noqa: TID251 - of a clock that others read, too


def unix_time() -> float:
    """Seconds since 1970, on a clock that never goes backwards while the process runs."""
    return _BEGINNING + time.monotonic()


class BaseRuntime(Generic[M, R]):
    """All of a runtime except the waiting, which differs between threads and asyncio."""

    def __init__(
        self,
        step: StepFunction[M, R],
        model: M,
        store: RecordStore[R],
        clock: Clock = unix_time,
        on_step: StepWatcher[M, R] | None = None,
    ) -> None:
        """`on_step` is called after each step's commands are sent, with the event, the previous
        model and the step.  It must not block."""
        for name, function in (
            ("on_step", on_step),
            ("the store's save", getattr(store, "save", None)),
        ):
            if iscoroutinefunction(function):
                raise TypeError(f"{name} is never awaited: define it with `def`, not `async def`")
        self.exit_reason = ""
        self._loop: Loop[M, R] = Loop(step, model, self._show, _log_error)
        self._store = store
        self._clock = clock
        self._on_step = on_step
        self._events: queue.SimpleQueue[Event | None] = queue.SimpleQueue()
        self._ports = Ports()
        self._ports_closed = False
        self._status: int | None = None
        self._taken_at: float | None = None
        self._warned: set[str] = set()
        self._not_saved = ""
        """Why the last save failed; "" if it did not."""

    @property
    def model(self) -> M:
        """The model after the last step.  It is saved unless its `save_at` is set.

        Any thread may read it.
        """
        return self._loop.model

    @property
    def busy_seconds(self) -> float:
        """Time spent on the current event, or 0 between events.  Any thread may read it."""
        taken_at = self._taken_at
        return 0.0 if taken_at is None else self._clock() - taken_at

    def post(self, event: Event) -> None:
        """Queue `event`.  Callable from any thread; never blocks."""
        self._put(event)

    def stop(self) -> None:
        """Make `run` return 0 after the events already queued.  Callable from any thread.

        The core is not notified.  The next process resumes from the record, as after a crash.
        """
        self._put(None)

    def _put(self, event: Event | None) -> None:
        self._events.put(event)

    def _begin(self, event: Event) -> Turn[R]:
        self._taken_at = now = self._clock()
        return self._loop.take(event, now)

    def _close(self) -> None:
        self._ports_closed = True
        self._ports.close()
        self._store.close()

    def _do(self, asked: Request[R]) -> R | StoreError | None:
        if isinstance(asked, Save):
            return _answer(lambda: self._store.save(asked.record))
        if isinstance(asked, Read):
            return _answer(self._store.load)
        if isinstance(asked, LoadRecord):
            self.post(self._loop.loaded(_answer(self._store.load)))
        elif isinstance(asked, DeleteRecord | PutRecordAside):
            self._erase(asked)
        elif isinstance(asked, Exit):
            self._status, self.exit_reason = asked.status, asked.reason
        elif (failure := self._ports.submit(asked)) is not None:
            self._warn(f"no attached port handles {type(asked).__name__}")
            self.post(failure)
        return None

    def _log_save(self, error: str) -> None:
        """Log only changes.  Saves are retried every second, and the log may be on a full disk."""
        if error == self._not_saved:
            return
        if error:
            log.error("the record was not saved: %s", error)
        else:
            log.info("the record can be saved again")
        self._not_saved = error

    def _erase(self, command: DeleteRecord | PutRecordAside) -> None:
        """Post the outcome as an event, because the core may have to read the record first."""
        store = self._store
        if not isinstance(store, ErasableStore):
            self.post(CommandFailed(command=command, reason="this store cannot remove records"))
            return
        erase = store.delete if isinstance(command, DeleteRecord) else store.put_aside
        self._loop.erased(command, _answer(erase))

    def _warn(self, mistake: str) -> None:
        """Log a bug in the controller only once, because it may recur many times a second."""
        if mistake not in self._warned:
            self._warned.add(mistake)
            log.warning("the controller has a bug: %s", mistake)

    def _show(self, event: Event, before: M, step: Step[M, R]) -> None:
        self._log_save(self._loop.store.last_error)
        if mistake := endless(event, before, step, self._taken_at or 0.0):
            self._warn(mistake)
        if self._on_step is None:
            return
        try:
            self._on_step(event, before, step)
        except Exception:
            log.exception("the on_step callback failed", extra={"event": type(event).__name__})


class Runtime(BaseRuntime[M, R]):
    """Drives one core on the calling thread, until it asks for Exit."""

    def attach(self, port: CommandPort[Command]) -> None:
        """Route commands to `port`.  Raises ValueError if another port handles one of them."""
        if isinstance(port, AsyncPort):
            raise TypeError(f"{type(port).__name__} needs asyncio: attach it to an AsyncRuntime")
        self._ports.attach(port)

    def run(self, first: Event | None = None) -> int:
        """Run until the core asks for Exit, or `stop` is called; returns the status.  Ports are
        closed on the way out."""
        self.post(first or TimerFired())
        try:
            while self._status is None:
                if (event := self._next()) is None:
                    return 0
                self._take(event)
            return self._status
        finally:
            self._close()

    def close(self) -> None:
        """Close the ports and the store of a runtime that will not run.  After `run`, which closes
        them itself, this does nothing."""
        if not self._ports_closed:
            self._close()

    def _next(self) -> Event | None:
        """The next event, TimerFired if the timer expires first, or None to stop."""
        if self._loop.urgent:
            return self._loop.urgent.popleft()
        wake_at = self._loop.wake_at
        if wake_at is None:
            return self._events.get()
        while True:
            left = max(0.0, wake_at - self._clock())
            try:
                return self._events.get(timeout=min(left, LONGEST_WAIT))
            except queue.Empty:
                if left <= LONGEST_WAIT:
                    return TimerFired()

    def _take(self, event: Event) -> None:
        turn = self._begin(event)
        try:
            asked = next(turn)
            while True:
                asked = turn.send(self._do(asked))
        except StopIteration:
            self._taken_at = None


def _answer(ask: Callable[[], A]) -> A | StoreError:
    """Call the store, and return its error instead of raising it."""
    try:
        return ask()
    except StoreError as error:
        return error


def _log_error(event: Event, error: Exception) -> None:
    log.error("the core failed", exc_info=error, extra={"event": type(event).__name__})
