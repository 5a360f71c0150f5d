"""Commands carried out on threads: each ends in one event, whatever happens.

`Functions` has one function for each kind of command.  Ports that need more are subclasses of
`Port`: they say which commands they carry out, how, and what is lost when they fail half-way.
"""

from __future__ import annotations

import logging
import math
import queue
import subprocess
import threading
import time
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Protocol

from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

logger = logging.getLogger(__name__)

Job = Callable[[], None]
Function = Callable[[Any], Event | Coroutine[Any, Any, Event | None] | None]


class Worker(Protocol):
    """Does jobs on threads of its own."""

    def do(self, job: Job, /) -> None:
        """Hand in a job.  Returns at once.  Raises WorkerClosed."""
        ...

    def close(self) -> None:
        """Take no more jobs."""
        ...

    def join(self, seconds: float, /) -> None:
        """Wait until all jobs are done, at most `seconds`."""
        ...


class Port:
    """A CommandPort that carries commands out one after the other.

    A subclass fills in `_carry_out`; where that depends on the moment of asking, it has a `submit`
    of its own that calls `_begin`.
    """

    carries_out: tuple[type, ...]
    harmless: tuple[type, ...] = ()
    """Those that may break off half-way: they change nothing, or whoever asked clears up after
    them.  They have failed then.  Any other may have been carried out, and that is what is said."""
    expected: tuple[type[Exception], ...] = (EtcdMesosError,)
    """What `_carry_out` raises on purpose; all else is a bug."""
    knows_secrets = False
    """Whether the text of a bug may hold an address or a header that lets somebody in."""
    process = "scheduler"
    """In which of our processes it runs, for people."""
    close_seconds = 2.0

    def __init__(
        self, post: Post[Event], worker: Worker, others: Mapping[type, Worker] | None = None
    ) -> None:
        """`others` do commands of these kinds, which need not wait for the rest."""
        self._post = post
        self._worker = worker
        self._others = others or {}
        self._closed = False

    def submit(self, command: Command, /) -> None:
        """Begin `command` when it is its turn.  Returns at once."""
        self._begin(command, lambda: self._carry_out(command))

    def close(self) -> None:
        """Begin nothing more, and wait `close_seconds` at most for what is under way."""
        self._closed = True
        workers = (self._worker, *self._others.values())
        for worker in workers:
            worker.close()
        self._break_off()
        until = time.monotonic() + self.close_seconds
        for worker in workers:
            worker.join(max(0.0, until - time.monotonic()))

    def _carry_out(self, command: Command, /) -> Event:
        """Do it, and say what came of it.  Raises what is `expected`."""
        raise NotImplementedError

    def _break_off(self) -> None:
        """End what is under way, for `close`; without this it ends by itself."""

    def _patience(self, _command: Command, /) -> float:
        """How many seconds it may wait for its turn; it fails after that."""
        return math.inf

    def _begin(self, command: Command, carry_out: Callable[[], Event]) -> None:
        late_at = time.monotonic() + self._patience(command)

        def job() -> None:
            if self._closed:
                self._post(self._closing(command))
            elif time.monotonic() > late_at:
                reason = f"timed out after {self._patience(command):g} s in the queue"
                self._post(CommandFailed(command=command, reason=reason))
            else:
                self._post(self._outcome(command, carry_out))

        try:
            self._others.get(type(command), self._worker).do(job)
        except WorkerClosed:
            self._post(self._closing(command))

    def _closing(self, command: Command) -> Event:
        return CommandFailed(command=command, reason=f"the {self.process} is closing")

    def _outcome(self, command: Command, carry_out: Callable[[], Event]) -> Event:
        return outcome(
            command,
            carry_out,
            expected=self.expected,
            process=self.process,
            harmless=isinstance(command, self.harmless),
            knows_secrets=self.knows_secrets,
        )


def outcome(
    command: Command,
    carry_out: Callable[[], Event],
    *,
    expected: tuple[type[Exception], ...],
    process: str,
    harmless: bool = False,
    knows_secrets: bool = True,
) -> Event:
    """What `carry_out` says, or how `command` ended without it; raises nothing.  The arguments are
    as in `Port`."""
    try:
        said = carry_out()
        if not isinstance(said, Event):
            raise TypeError(f"{type(command).__name__} returned {said!r}, which is not an event")
        return said
    except expected as error:
        reason = " ".join(str(error).split()) or type(error).__name__
        certain = harmless or getattr(error, "certain", False)
    except (Exception, SystemExit) as error:  # a program's main() may end in sys.exit()
        kind = type(error).__name__
        logger.error(
            "internal error",
            exc_info=not knows_secrets,
            extra={"command": type(command).__name__, "kind": kind},
        )
        reason = f"error in the {process}: {kind if knows_secrets else repr(error)}"
        certain = harmless
    return (CommandFailed if certain else CommandUnknown)(command=command, reason=reason)


class WorkerClosed(EtcdMesosError):
    """The worker takes no more jobs."""


class OrderedWorker:
    """One thread that does jobs in the order they were handed in.  An exception from a job is
    logged and ends only that job."""

    def __init__(self, name: str) -> None:
        """Starts the thread, called `name`."""
        self._jobs: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._closed = False
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def do(self, job: Job) -> None:
        """Hand in a job.  Returns at once.  Raises WorkerClosed."""
        with self._lock:
            if self._closed:
                raise WorkerClosed("closed")
            self._jobs.put(job)

    @property
    def closed(self) -> bool:
        """True once `close` was called; the jobs still waiting then should give up."""
        return self._closed

    def close(self) -> None:
        """Take no more jobs; the thread ends after those handed in.  Returns at once."""
        with self._lock:
            if not self._closed:
                self._closed = True
                self._jobs.put(None)

    def join(self, seconds: float) -> None:
        """Wait for the thread to end, at most `seconds`."""
        if self._thread is not threading.current_thread():
            self._thread.join(seconds)

    def _run(self) -> None:
        while (job := self._jobs.get()) is not None:
            try:
                job()
            except Exception:
                logger.exception("a job failed", extra={"worker": threading.current_thread().name})


class Functions(Port):
    """A CommandPort.  Each function is called with its command, and may take its time.

    It returns the observation that the command ends in, or None if it was carried out.  If it
    raises, nobody knows whether that was before or after it did its work; if it does know, it
    returns a CommandFailed.  A coroutine runs on a new event loop in the command's thread.
    """

    expected = (OSError, subprocess.SubprocessError, EtcdMesosError)
    process = "program"

    def __init__(self, post: Post[Event], functions: Mapping[type[Any], Function]) -> None:
        """`functions` has one for each class of commands."""
        super().__init__(post, _ThreadForEach())
        self.carries_out = tuple(functions)
        self._functions = functions

    def _carry_out(self, command: Command, /) -> Event:
        result = self._functions[type(command)](command)
        if isinstance(result, Coroutine):
            result = _awaited(command, result)
        return result_event(command, result)


def result_event(command: Command, result: object) -> Event:
    """The event for a function's result.  An empty result, such as exit status 0, is a success."""
    if isinstance(result, Event):
        return result
    if result or result is False:
        raise TypeError(
            f"{type(command).__name__} returned {result!r}, which is not an event:"
            " return None for success, a CommandFailed, or an observation"
        )
    return CommandDone(command=command)


def _awaited(command: Command, coroutine: Coroutine[Any, Any, Event | None]) -> Event | None:
    import asyncio  # slow to import, and most programs do not need it

    try:
        return asyncio.run(coroutine)
    except asyncio.CancelledError:
        return CommandUnknown(command=command, reason="the coroutine was cancelled")


class _ThreadForEach:
    """A Worker whose jobs wait for nobody."""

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
        until = time.monotonic() + seconds
        for thread in self._threads:
            thread.join(max(0.0, until - time.monotonic()))
