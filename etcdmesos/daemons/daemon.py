"""The life cycle that the scheduler, the executor and the proxy share."""

import math
import threading
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import ExitStack, suppress
from signal import SIGTERM
from typing import Any, Self

from etcdmesos.errors import BadUsage, DaemonFailed
from etcdmesos.statemachine.runtime import LONGEST_WAIT, Runtime
from etcdmesos.statemachine.step import Event, Exit
from etcdmesos.statemachine.waiting import use_monotonic_waits


class Daemon(ABC):
    """Runs once: on the calling thread with `run`, or on its own thread in a `with` block.

    It installs no signal handlers and does not configure logging.
    """

    def __init__(self) -> None:
        self._start_once = threading.Lock()
        self._runtime: Runtime[Any, Any] | None = None
        self._stop_events = deque[Event]()
        self._started = Future[None]()
        self._outcome = Future[str]()
        self._on_ready: Callable[[], None] | None = None

    @abstractmethod
    def _start(self, resources: ExitStack) -> Runtime[Any, Any]:
        """Return the runtime with its ports attached.  Add all that must be closed to `resources`,
        including the runtime."""

    @abstractmethod
    def _stop_event(self, signal: int) -> Event:
        """Return the event that asks the controller to exit."""

    def _finish(self, outcome: Exit) -> Exit:
        """Let a subclass clean up or change the exit status, while its resources are still open."""
        return outcome

    def _report_ready(self) -> None:
        """Call the `on_ready` of `run`, unless it was called before."""
        if on_ready := self._on_ready:
            self._on_ready = None
            on_ready()

    def run(self, *, on_ready: Callable[[], None] | None = None) -> str:
        """Run until `stop` is called or the work is done.  Returns the final message, or "".

        A scheduler or proxy calls `on_ready` once, when its start has succeeded.
        Raises BadUsage if the settings are wrong, and another EtcdMesosError for a failure.
        """
        self._mark_started()
        self._on_ready = on_ready
        self._run()
        return self.wait()

    def stop(self, signal: int = SIGTERM) -> None:
        """Ask the daemon to stop as its program does on `signal`, and return at once.

        Any thread or signal handler may call this, also before the daemon has started.
        """
        self._stop_events.append(self._stop_event(signal))
        self._post_stop_events()

    def wait(self, timeout: float | None = None) -> str:
        """Wait until the daemon has stopped, then return or raise as `run` does.

        Raises TimeoutError if it still runs after `timeout` seconds.
        """
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        # Wake up regularly, so that a pending signal handler can run.
        while not self._outcome.done() and (remaining := deadline - time.monotonic()) > 0:
            wait([self._outcome], min(remaining, LONGEST_WAIT))
        return self._outcome.result(timeout=0)

    def __enter__(self) -> Self:
        """Start on a new thread, and wait until the ports are open.  Raises as `run` does."""
        self._mark_started()
        threading.Thread(target=self._run, name=type(self).__name__, daemon=True).start()
        milestones: list[Future[Any]] = [self._started, self._outcome]
        try:
            wait(milestones, return_when=FIRST_COMPLETED)
        except BaseException:  # such as KeyboardInterrupt; __exit__ will not be called
            self.stop()
            raise
        if not self._started.done():
            self.wait()  # The daemon ended before it had started, so raise its error, if any.
        return self

    def __exit__(self, error_class: type[BaseException] | None, *_: object) -> None:
        """Stop and wait.  Raises the daemon's failure, unless the block has raised an error."""
        self.stop()
        failure = self._outcome.exception()
        if failure is not None and error_class is None:
            raise failure

    def _mark_started(self) -> None:
        """Mark the daemon as started.  Raise if it already was, because it can run only once."""
        if not self._start_once.acquire(blocking=False):
            raise RuntimeError(f"this {type(self).__name__} was already started: create a new one")
        use_monotonic_waits()

    def _run(self) -> None:
        """Start the daemon, run it until it exits, and store its message or error for `wait`."""
        try:
            with ExitStack() as resources:
                self._runtime = runtime = self._start(resources)
                self._post_stop_events()
                self._started.set_result(None)
                status = runtime.run()
                outcome = self._finish(Exit(status=status, reason=runtime.exit_reason))
            if outcome.status:
                error_class = BadUsage if outcome.status == 2 else DaemonFailed
                raise error_class(outcome.reason)
        except BaseException as error:
            self._outcome.set_exception(error)
        else:
            self._outcome.set_result(outcome.reason)

    def _post_stop_events(self) -> None:
        """Forward queued stop requests to the runtime, if it has started.

        This takes no lock, because a signal handler may interrupt it.
        """
        with suppress(IndexError):
            while self._runtime is not None:
                self._runtime.post(self._stop_events.popleft())
