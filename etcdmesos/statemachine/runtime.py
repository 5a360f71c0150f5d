"""Drives a core on one thread: takes events from a queue, saves its record, runs its commands.

Adapters post events and execute commands on their own threads.  The core makes all decisions on
this thread, in the order in which the events arrived.  The rules are in `loop.py`.
"""

import math
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from inspect import iscoroutinefunction

from etcdmesos.errors import StoreError
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.loop import (
    Loop,
    Ports,
    Request,
    StepFunction,
    StepWatcher,
    Turn,
    describe_busy_loop,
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
from etcdmesos.statemachine.waiting import Doorbell

log = get_logger(__name__)

LONGEST_WAIT = 1.0
"""The longest single wait in seconds.  Python runs signal handlers only on the main thread, and
does not wake that thread if the kernel delivers the signal to another one."""

_UNIX_OFFSET = time.time() - time.monotonic()  # noqa: TID251 - other processes read our timestamps


def unix_time() -> float:
    """Return the seconds since 1970, on a clock that never goes backwards in this process."""
    return _UNIX_OFFSET + time.monotonic()


class BaseRuntime[M, R]:
    """All of a runtime except the waiting, which differs between threads and asyncio."""

    def __init__(
        self,
        step: StepFunction[M, R],
        model: M,
        store: RecordStore[R],
        clock: Clock = unix_time,
        on_step: StepWatcher[M, R] | None = None,
    ) -> None:
        """Create a runtime that starts from `model` and saves its record in `store`.

        `on_step` is called after each step's commands are sent, with the event, the previous model
        and the step.  It must not block.
        """
        for name, function in (
            ("on_step", on_step),
            ("the store's save", getattr(store, "save", None)),
        ):
            if iscoroutinefunction(function):
                raise TypeError(f"{name} is never awaited: define it with `def`, not `async def`")
        self.exit_reason = ""
        self._loop: Loop[M, R] = Loop(step, model, self._after_step, _log_error)
        self._store = store
        self._clock = clock
        self._on_step = on_step
        self._events = deque[Event | None]()
        self._posted = Doorbell()
        self._ports = Ports()
        self._ports_closed = False
        self._exit_status: int | None = None
        self._event_started_at = 0.0
        self._looked_at: float | None = None
        """When the loop last looked for an event, or None before it runs."""
        self._warned: set[str] = set()
        self._logged_save_error = ""
        """Why the last save failed, or "" if it succeeded."""

    @property
    def model(self) -> M:
        """Return the model after the last step.  Any thread may read it.

        Its record is saved, unless `save_at` is set, which means that a failed save awaits a retry.
        """
        return self._loop.model

    def post(self, event: Event) -> None:
        """Queue `event`.  Callable from any thread; never blocks."""
        self._put(event)

    def stop(self) -> None:
        """Make `run` return 0 after the events already queued.  Callable from any thread.

        The controller is not told.  The next process resumes from the record, as after a crash.
        """
        self._put(None)

    def _put(self, event: Event | None) -> None:
        """Queue an event, or None to make `run` return."""
        self._events.append(event)
        self._posted.ring()

    def _start_turn(self, event: Event) -> Turn[R]:
        """Start to process `event`, and return a generator of the I/O that this requires."""
        self._event_started_at = now = self._clock()
        return self._loop.take(event, now)

    def _close(self) -> None:
        self._ports_closed = True
        self._ports.close()
        self._store.close()

    def _execute(self, request: Request[R]) -> R | StoreError | None:
        """Execute a request of the loop.  Return the store's response to a Save or a Read."""
        if isinstance(request, Save):
            return _result_or_error(lambda: self._store.save(request.record))
        if isinstance(request, Read):
            return _result_or_error(self._store.load)
        # Unlike the loop's own Read, LoadRecord is a command, and is answered with an event.
        if isinstance(request, LoadRecord):
            self.post(self._loop.handle_load_result(_result_or_error(self._store.load)))
        elif isinstance(request, DeleteRecord | PutRecordAside):
            self._erase(request)
        elif isinstance(request, Exit):
            self._exit_status = request.status
            self.exit_reason = request.reason
        elif (failure := self._ports.submit(request)) is not None:
            self._warn_once(f"no attached port handles {type(request).__name__}")
            self.post(failure)
        return None

    def _log_save(self, error: str) -> None:
        """Log a save error, or the recovery from one, only when it changes.

        `error` is "" if the last save succeeded.  A failed save is retried every second, and a
        line for each attempt would flood a log that may be on the same full disk.
        """
        if error == self._logged_save_error:
            return
        if error:
            log.error("the record was not saved: %s", error)
        else:
            log.info("the record can be saved again")
        self._logged_save_error = error

    def _erase(self, command: DeleteRecord | PutRecordAside) -> None:
        """Delete or rename the stored record.

        The controller gets the outcome as an event, because it may have to read the record first.
        """
        store = self._store
        if not isinstance(store, ErasableStore):
            self.post(CommandFailed(command=command, reason="this store cannot remove records"))
            return
        erase = store.delete if isinstance(command, DeleteRecord) else store.put_aside
        self._loop.handle_erase_result(command, _result_or_error(erase))

    def _warn_once(self, mistake: str) -> None:
        """Log a bug in the controller only once, because it may recur many times a second."""
        if mistake not in self._warned:
            self._warned.add(mistake)
            log.warning("the controller has a bug: %s", mistake)

    def _after_step(self, event: Event, before: M, step: Step[M, R]) -> None:
        """Log save errors and busy loops, and call the program's `on_step`."""
        self._log_save(self._loop.store.last_error)
        if mistake := describe_busy_loop(event, before, step, self._event_started_at):
            self._warn_once(mistake)
        if self._on_step is None:
            return
        try:
            self._on_step(event, before, step)
        except Exception:
            log.exception("the on_step callback failed", extra={"event": type(event).__name__})


class Runtime[M, R](BaseRuntime[M, R]):
    """Drives one core on the calling thread, until it sends Exit."""

    @property
    def stalled_seconds(self) -> float:
        """Return the time since the loop last looked for an event.  Any thread may read it.

        An idle loop looks every second, so more means that it is stuck or has stopped.
        """
        return 0.0 if self._looked_at is None else self._clock() - self._looked_at

    def attach(self, port: CommandPort[Command]) -> None:
        """Route commands to `port`.  Raises ValueError if another port handles one of them."""
        if isinstance(port, AsyncPort):
            raise TypeError(f"{type(port).__name__} needs asyncio: attach it to an AsyncRuntime")
        self._ports.attach(port)

    def run(self, first: Event | None = None) -> int:
        """Run until the controller sends Exit or `stop` is called, and return the exit status.

        `first` is the initial event, by default TimerFired.  The ports and the store are closed
        before this returns.
        """
        self.post(first or TimerFired())
        try:
            while self._exit_status is None:
                if (event := self._next_event()) is None:
                    return 0
                self._process_event(event)
            return self._exit_status
        finally:
            self._close()

    def close(self) -> None:
        """Close the ports and the store of a runtime that will not run.

        After `run`, which closes them itself, this does nothing.
        """
        if not self._ports_closed:
            self._close()

    def _next_event(self) -> Event | None:
        """Wait for the next event.  Return TimerFired if the timer expires, or None to stop."""
        wake_at = math.inf if self._loop.wake_at is None else self._loop.wake_at
        while True:
            self._looked_at = now = self._clock()
            if events := self._loop.urgent_events or self._events:
                return events.popleft()
            remaining = max(0.0, wake_at - now)
            if not self._posted.wait(min(remaining, LONGEST_WAIT)) and remaining <= LONGEST_WAIT:
                return TimerFired()

    def _process_event(self, event: Event) -> None:
        """Run the controller on `event`, and execute the store calls and commands that result."""
        io_requests = self._start_turn(event)
        with suppress(StopIteration):
            request = next(io_requests)
            while True:
                request = io_requests.send(self._execute(request))


def _result_or_error[A](call_store: Callable[[], A]) -> A | StoreError:
    """Call the store, and return its error instead of raising it."""
    try:
        return call_store()
    except StoreError as error:
        return error


def _log_error(event: Event, error: Exception) -> None:
    """Log that the step function (the "core") has raised while it processed `event`."""
    log.error("the core failed", exc_info=error, extra={"event": type(event).__name__})
