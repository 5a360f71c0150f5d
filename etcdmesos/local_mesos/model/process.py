"""The parts that masters and agents share: clock, connections, process life cycle and settings.

The settings are Mesos' own flags, with Mesos' own defaults.
"""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from attrs import frozen

type Json = dict[str, Any]
type JsonView = Mapping[str, Any]
"""A read-only JSON object."""


class Timer(Protocol):
    """A scheduled call that can be cancelled."""

    def cancel(self) -> object: ...


class Clock(Protocol):
    """Real or virtual time, in seconds."""

    @property
    def now(self) -> float: ...

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` in `delay` seconds, and never synchronously."""
        ...


class Stream(Protocol):
    """The local end of a connection.  Messages arrive in order, or not at all."""

    on_end: Callable[[], None] | None
    """The callback for a close by the remote end.  A local `close` does not trigger it."""

    @property
    def closed(self) -> bool:
        """Return whether either end has closed the connection."""
        ...

    def send(self, message: Any, /) -> None: ...

    def close(self) -> None: ...


class Daemon:
    """One run of a process.  It defers calls while paused, and drops them once terminated."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.running = True
        self.paused = False
        self.on_abort: Callable[[str], object] = lambda _reason: None
        """The callback that must kill the process after a fatal check has failed."""
        # The calls that wait for a paused process to resume, as (function, arguments).
        self._inbox: list[tuple[Callable[..., object], Any]] = []

    def dispatch(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call `function` now, or on resume if paused.  Do nothing if the process terminated."""
        if not self.running:
            return
        if self.paused:
            self._inbox.append((function, arguments))
        else:
            function(*arguments)

    def dispatch_after(
        self, delay: float, function: Callable[..., object], *arguments: Any
    ) -> Timer:
        """Dispatch a call to `function` in `delay` seconds."""
        return self.clock.call_after(delay, self.dispatch, function, *arguments)

    def pause(self) -> None:
        """Act on SIGSTOP: keep the sockets open, and defer all calls."""
        self.paused = self.running

    def resume(self) -> None:
        """Act on SIGCONT: run the deferred calls in order."""
        if not self.paused:
            return
        self.paused = False
        inbox, self._inbox = self._inbox, []
        for function, arguments in inbox:
            self.dispatch(function, *arguments)

    def abort(self, reason: str) -> None:
        """Crash without another response, as Mesos does when one of its fatal checks fails."""
        self.pause()
        self.on_abort(reason)

    def terminate(self) -> None:
        """Terminate the process, and drop its deferred calls."""
        self.running = self.paused = False
        self._inbox.clear()


@frozen(kw_only=True, slots=False)
class MasterSettings:
    """The flags of a master.  Times are in seconds."""

    heartbeat_interval: float = 15.0
    allocation_interval: float = 1.0
    ping_timeout: float = 15.0
    ping_timeouts_max: int = 5
    reregister_timeout: float = 600.0
    """How long a new master waits for the agents of its registry."""
    region: str = ""
    """The master's region.  Only REGION_AWARE frameworks get offers from other regions."""


@frozen(kw_only=True, slots=False)
class AgentSettings:
    """The flags of an agent.  Times are in seconds."""

    registration_timeout: float = 60.0
    """The time that a new executor has to subscribe, not counting the fetch."""
    reregistration_timeout: float = 2.0
    """The time that executors have to subscribe again after an agent restart."""
    shutdown_grace: float = 5.0
    """The shutdown grace period of executors that do not set their own."""
    recovery_timeout: float = 900.0
    update_retry: float = 10.0
    update_retry_max: float = 600.0
    registration_backoff: float = 1.0
    """The mean of the first pause between two attempts to register.  It doubles each time."""
    registration_backoff_max: float = 60.0
