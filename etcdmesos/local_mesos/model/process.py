"""A process that is stopped does later what it was asked to, and one that has ended does nothing.

Here is what masters and agents have in common: time, connections, their lives, and settings, which
are Mesos' own flags with Mesos' own defaults.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol, TypeAlias

from attrs import frozen

Json: TypeAlias = dict[str, Any]
Like: TypeAlias = Mapping[str, Any]
"""JSON that is only read."""


class Timer(Protocol):
    """A call that is still to come, unless it is cancelled."""

    def cancel(self) -> object: ...


class Clock(Protocol):
    """Real or virtual time, in seconds."""

    @property
    def now(self) -> float: ...

    def call_after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call `function(*arguments)` in `delay` seconds, never from here."""
        ...


class Stream(Protocol):
    """Our end of a connection.  What is sent arrives in order, or not at all."""

    on_end: Callable[[], None] | None
    """Called when the other end is gone, and not when we close ours."""

    @property
    def closed(self) -> bool:
        """Whether either end is gone."""
        ...

    def send(self, message: Any, /) -> None: ...

    def close(self) -> None: ...


class Daemon:
    """One life of one process.  Whatever comes while it is stopped waits; once dead, nothing."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.running = True
        self.paused = False
        self._inbox: list[tuple[Callable[..., object], Any]] = []

    def do(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call now, or when the process goes on; not at all once it has ended."""
        if not self.running:
            return
        if self.paused:
            self._inbox.append((function, arguments))
        else:
            function(*arguments)

    def after(self, delay: float, function: Callable[..., object], *arguments: Any) -> Timer:
        """Call in `delay` seconds, on the same terms."""
        return self.clock.call_after(delay, self.do, function, *arguments)

    def pause(self) -> None:
        """SIGSTOP: sockets stay open, nothing is done."""
        self.paused = self.running

    def resume(self) -> None:
        """SIGCONT."""
        if not self.paused:
            return
        self.paused = False
        inbox, self._inbox = self._inbox, []
        for function, arguments in inbox:
            self.do(function, *arguments)

    def end(self) -> None:
        """Nothing is done any more."""
        self.running = self.paused = False
        self._inbox.clear()


@frozen(kw_only=True, slots=False)
class MasterSettings:
    """Times are in seconds."""

    heartbeat_interval: float = 15.0
    allocation_interval: float = 1.0
    ping_timeout: float = 15.0
    ping_timeouts_max: int = 5
    reregister_timeout: float = 600.0
    """How long a new master waits for the agents of its registry."""
    region: str = ""
    """Agents of other regions are offered to frameworks that are REGION_AWARE only."""


@frozen(kw_only=True, slots=False)
class AgentSettings:
    """Times are in seconds."""

    registration_timeout: float = 60.0
    """For an executor to subscribe, fetching apart."""
    reregistration_timeout: float = 2.0
    """For executors to come back to an agent daemon that was restarted."""
    shutdown_grace: float = 5.0
    """For executors that name none of their own."""
    recovery_timeout: float = 900.0
    update_retry: float = 10.0
    update_retry_max: float = 600.0
    registration_backoff: float = 1.0
    """The first pause between two attempts to register; each further one is twice as long."""
    registration_backoff_max: float = 60.0
