"""Executes commands on threads.  Each command completes with exactly one event, even on errors.

`Functions` calls one function for each class of command.  An adapter that needs more control
subclasses `Port`.  It declares which commands it handles, how to execute them, and which of them
are harmless if they fail halfway.
"""

import math
import queue
import subprocess
import threading
import time
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol
lazy import asyncio

from etcdmesos.errors import EtcdMesosError, Starved
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine import waiting
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

logger = get_logger(__name__)

Job = Callable[[], None]
Function = Callable[[Any], Event | Coroutine[Any, Any, Event | None] | None]


class Worker(Protocol):
    """Runs jobs on its own threads."""

    def do(self, job: Job, /) -> None:
        """Submit a job and return immediately.  Raises WorkerClosed."""
        ...

    def close(self) -> None:
        """Stop accepting jobs."""
        ...

    def join(self, seconds: float, /) -> None:
        """Wait at most `seconds` for all jobs to finish."""
        ...


class Port:
    """A CommandPort that executes commands on a worker, and posts an event for each.

    A subclass implements `_carry_out`.  If the work depends on the moment at which the command is
    submitted, the subclass overrides `submit` and calls `_begin` from there.
    """

    carries_out: tuple[type, ...]
    """The classes of the commands that this port executes."""
    harmless: tuple[type, ...] = ()
    """The commands that may safely fail halfway, because they change nothing or their sender cleans
    up.  An error in one of them is a CommandFailed.  Any other command may have taken effect, so
    its error is a CommandUnknown, unless the error's `certain` attribute is true."""
    expected: tuple[type[Exception], ...] = (EtcdMesosError,)
    """The errors that `_carry_out` raises on purpose.  Any other error is logged as a bug."""
    knows_secrets = False
    """Whether an unexpected error's text may contain a secret, such as a signed URL or a header.
    If so, only the error's class is logged and reported."""
    process = "scheduler"
    """The name of the process that this port runs in, for messages."""
    close_seconds = 2.0
    """How long `close` waits for the commands in progress."""

    def __init__(
        self, post: Post[Event], worker: Worker, others: Mapping[type, Worker] | None = None
    ) -> None:
        """Create a port whose commands run on `worker`, and whose results go to `post` as events.

        `others` has separate workers for the command classes that must not wait for the rest.
        """
        self._post = post
        self._worker = worker
        self._dedicated_workers = others or {}
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Queue `command` on its worker, and return immediately."""
        self._begin(command, lambda: self._carry_out(command))

    def close(self) -> None:
        """Stop accepting commands, and wait at most `close_seconds` for those in progress."""
        self._closed = True
        workers = (self._worker, *self._dedicated_workers.values())
        for worker in workers:
            worker.close()
        self._interrupt_commands()
        deadline = time.monotonic() + self.close_seconds
        for worker in workers:
            worker.join(max(0.0, deadline - time.monotonic()))

    def _carry_out(self, command: Command, /) -> Event:
        """Execute `command`, and return the event for its result.  May raise `expected` errors."""
        raise NotImplementedError

    def _interrupt_commands(self) -> None:
        """Interrupt the commands in progress, for `close`.  By default, they run to completion."""

    def _queue_timeout(self, _command: Command, /) -> float:
        """Return how many seconds the command may wait in the worker's queue before it fails."""
        return math.inf

    def _begin(self, command: Command, carry_out: Callable[[], Event]) -> None:
        """Queue `carry_out` on the command's worker, and post its result as an event.

        The command fails without running if the port is closed or the command has waited too long.
        """
        start_deadline = time.monotonic() + self._queue_timeout(command)

        def job() -> None:
            if self._closed:
                self._post(self._closing_failure(command))
            elif time.monotonic() > start_deadline:
                reason = f"timed out after {self._queue_timeout(command):g} s in the queue"
                self._post(CommandFailed(command=command, reason=reason, error_type=Starved))
            else:
                self._post(self._execute_safely(command, carry_out))

        try:
            self._dedicated_workers.get(type(command), self._worker).do(job)
        except WorkerClosed:
            self._post(self._closing_failure(command))

    def _closing_failure(self, command: Command) -> Event:
        """Return the event for a command that was not started because the port is closing."""
        return CommandFailed(command=command, reason=f"the {self.process} is closing")

    def _execute_safely(self, command: Command, carry_out: Callable[[], Event]) -> Event:
        """Return the event from `carry_out`, or a failure event if it raises."""
        return execute_to_event(
            command,
            carry_out,
            expected=self.expected,  # the error classes that are not logged as bugs
            process=self.process,  # what error messages call this program
            harmless=isinstance(command, self.harmless),  # whether it may safely fail halfway
            knows_secrets=self.knows_secrets,  # whether to hide an unexpected error's text
        )


def execute_to_event(
    command: Command,
    carry_out: Callable[[], Event],
    *,
    expected: tuple[type[Exception], ...],
    process: str,
    harmless: bool = False,
    knows_secrets: bool = True,
) -> Event:
    """Call `carry_out` and return its event.  If it raises, return a failure event instead.

    That event is CommandFailed if the command certainly had no effect or is `harmless`, and
    otherwise CommandUnknown.  An error that is not `expected` is logged as a bug of the program
    named `process`.  With `knows_secrets`, only its class is shown, and not its text.
    """
    try:
        event = carry_out()
        if not isinstance(event, Event):
            raise TypeError(f"{type(command).__name__} returned {event!r}, which is not an event")
        return event
    except expected as error:
        error_type: type[Exception] = type(error)
        reason = " ".join(str(error).split()) or type(error).__name__
        # `certain` means that the error certainly occurred before anything was changed.
        safe_to_call_failed = harmless or getattr(error, "certain", False)
    except (Exception, SystemExit) as error:  # a program's main() may call sys.exit()
        error_type = Exception
        error_class = type(error).__name__
        logger.error(
            "internal error",
            exc_info=not knows_secrets,
            extra={"command": type(command).__name__, "kind": error_class},
        )
        reason = f"error in the {process}: {error_class if knows_secrets else repr(error)}"
        safe_to_call_failed = harmless
    if safe_to_call_failed:
        return CommandFailed(command=command, reason=reason, error_type=error_type)
    return CommandUnknown(command=command, reason=reason)


class WorkerClosed(EtcdMesosError):
    """The worker is closed, and accepts no more jobs."""


class OrderedWorker:
    """A Worker with one thread, which runs jobs in the order in which they were submitted.

    If a job raises, the error is logged and the next job runs.
    """

    def __init__(self, name: str) -> None:
        """Start the worker's thread, which is called `name`."""
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._closed = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def do(self, job: Job) -> None:
        """Submit a job and return immediately.  Raises WorkerClosed."""
        with self._lock:
            if self._closed:
                raise WorkerClosed("closed")
            self._jobs.put(job)

    @property
    def closed(self) -> bool:
        """Return whether `close` was called.  Jobs that are still queued should then give up."""
        return self._closed

    def close(self) -> None:
        """Stop accepting jobs, and return immediately.  The thread exits after the queued jobs."""
        with self._lock:
            if not self._closed:
                self._closed = True
                self._jobs.put(None)

    def join(self, seconds: float) -> None:
        """Wait at most `seconds` for the thread to exit.  A job that calls this does not wait."""
        if self._thread is not threading.current_thread():
            waiting.join(self._thread, seconds)

    def _run(self) -> None:
        """Run the queued jobs until `close` queues None."""
        while (job := self._jobs.get()) is not None:
            try:
                job()
            except Exception:
                logger.exception("a job failed", extra={"worker": threading.current_thread().name})


class Functions(Port):
    """A CommandPort that calls a function for each command, in a new thread.  It may block.

    The function gets the command, and returns an observation, or None for success.  If it raises,
    the command may have taken effect, so its outcome is unknown.  A function that knows that it had
    no effect returns a CommandFailed.  A coroutine runs on a new event loop in that thread.
    """

    expected = (OSError, subprocess.SubprocessError, EtcdMesosError)
    process = "program"

    def __init__(self, post: Post[Event], functions: Mapping[type[Any], Function]) -> None:
        """`functions` run the commands by class.  `post` gets each result as an event."""
        super().__init__(post, _ThreadPerJobWorker())
        self.carries_out = tuple(functions)
        self._functions = functions

    def _carry_out(self, command: Command, /) -> Event:
        """Call the command's function, and return the event for its result."""
        result = self._functions[type(command)](command)
        if isinstance(result, Coroutine):
            result = _run_coroutine(command, result)
        return result_event(command, result)


def result_event(command: Command, result: object) -> Event:
    """Return the event for a function's result.

    An empty result, such as None or exit status 0, is a success.  Raises TypeError for False, and
    for any other value that is not an event.
    """
    if isinstance(result, Event):
        return result
    if result or result is False:  # False is empty too, but probably meant to report a failure
        raise TypeError(
            f"{type(command).__name__} returned {result!r}, which is not an event:"
            " return None for success, a CommandFailed, or an observation"
        )
    return CommandDone(command=command)


def _run_coroutine(command: Command, coroutine: Coroutine[Any, Any, Event | None]) -> Event | None:
    """Run a command's coroutine on a new event loop.  A cancellation is an unknown outcome."""
    try:
        return asyncio.run(coroutine)
    except asyncio.CancelledError:
        return CommandUnknown(command=command, reason="the coroutine was cancelled")


class _ThreadPerJobWorker:
    """A Worker that starts a thread for each job, so that no job waits for another."""

    def __init__(self) -> None:
        self._closed = False
        self._threads: set[threading.Thread] = set()

    def do(self, job: Job, /) -> None:
        if self._closed:
            raise WorkerClosed("closed")
        self._threads = {thread for thread in self._threads if thread.is_alive()}
        thread = threading.Thread(target=job, daemon=True)
        self._threads.add(thread)
        thread.start()

    def close(self) -> None:
        self._closed = True

    def join(self, seconds: float, /) -> None:
        deadline = time.monotonic() + seconds
        for thread in self._threads:
            waiting.join(thread, max(0.0, deadline - time.monotonic()))
