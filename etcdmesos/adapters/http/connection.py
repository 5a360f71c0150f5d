"""Serves one HTTP connection, and closes it if its client sends or reads too slowly."""

import asyncio
import socket
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import h11
from attrs import frozen
from uvicorn.protocols.http.h11_impl import H11Protocol

if TYPE_CHECKING:
    from etcdmesos.adapters.http.limited_listener import LimitedListener

CONNECTION = "etcdmesos.connection"
"""The key of a request's TimedConnection in the state of its scope."""
LONG_REQUEST = "etcdmesos.long_request"
"""An application sets this key in a request's scope to read a long body under its own limits."""


@frozen(kw_only=True)
class ClientTimeouts:
    """How long a server waits for a client, in seconds."""

    request: float
    """The time to send a whole request, counted from the connection or the previous response."""
    stall: float
    """How long a client may read nothing of a response."""
    protects_responses: bool = True
    """Whether a response in progress is safe from being aborted to make room for a new client.

    A download would have to start over, whereas an event stream just resumes.
    """


class TimedConnection(H11Protocol):
    """uvicorn's HTTP/1.1 protocol for one client, with timeouts.  It runs in the server's loop."""

    def __init__(self, listener: LimitedListener, **uvicorn_arguments: Any) -> None:
        """`listener` is the socket that accepted this client."""
        super().__init__(**uvicorn_arguments)
        self.listener = listener
        self._timeouts = listener.timeouts
        self._on_close: Callable[[TimedConnection], None] | None = None
        self._request_timer: asyncio.TimerHandle | None = None
        self._stall_check: asyncio.TimerHandle | None = None
        self._closed = False
        self.waiting_since = 0.0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        # Have asyncio call pause_writing as soon as the kernel does not accept all output.  With
        # TLS, asyncio treats a limit of 0 as already reached.
        transport.set_write_buffer_limits(high=1 if transport.get_extra_info("sslcontext") else 0)
        # If the client's machine is gone, the kernel would retransmit for 15 minutes, and an event
        # stream would count toward the connection limit for that long.
        client = transport.get_extra_info("socket")
        client.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(self._timeouts.stall * 1000)
        )
        # Otherwise a response's body would wait 40 ms for the acknowledgement of its head.
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._restart_request_timer()
        self.listener.register(self, client.fileno())
        # uvicorn copies this into each request's scope.
        self.app_state = {**self.app_state, CONNECTION: self}

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._closed = True
        if self._on_close is not None:
            self._on_close(self)
        self.app_state = {}  # a reference cycle would keep the TLS buffers in memory
        for timer in (self._request_timer, self._stall_check):
            if timer is not None:
                timer.cancel()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._restart_request_timer()

    def pause_writing(self) -> None:
        """Start checking for a stall, because the client reads more slowly than we write."""
        super().pause_writing()
        self._schedule_stall_check(self.transport.get_write_buffer_size())

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._stall_check is not None:
            self._stall_check.cancel()

    @property
    def counts(self) -> bool:
        """Whether the connection counts toward the listener's limit: it is open, and not exempt."""
        return not self._closed and self._on_close is None

    @property
    def is_idle(self) -> bool:
        """Whether the connection is closing, or still waits for a complete request."""
        if self.transport.is_closing():
            return True
        cycle = self.cycle
        # A long upload, such as a snapshot, has its own time limits.
        if cycle is not None and LONG_REQUEST in cycle.scope and not cycle.response_complete:
            return False
        return self.conn.their_state in (h11.IDLE, h11.SEND_BODY)

    def exempt(self, on_close: Callable[[TimedConnection], None]) -> None:
        """Exempt the connection from the listener's limit.  The caller counts it instead."""
        self._on_close = on_close

    def abort(self) -> None:
        """Close the connection at once, and discard unsent output."""
        self._closed = True
        self.transport.abort()

    def _restart_request_timer(self) -> None:
        if self._request_timer is not None:
            self._request_timer.cancel()
        self._request_timer = self.loop.call_later(self._timeouts.request, self._abort_if_idle)
        self.waiting_since = time.monotonic()

    def _abort_if_idle(self) -> None:
        if self.is_idle:
            self.abort()

    def _schedule_stall_check(self, unsent_bytes: int) -> None:
        self._stall_check = self.loop.call_later(
            self._timeouts.stall, self._abort_if_stalled, unsent_bytes
        )

    def _abort_if_stalled(self, unsent_before: int) -> None:
        """Abort if the client has read nothing since the last check, or else check again later."""
        unsent_bytes = self.transport.get_write_buffer_size()
        if unsent_bytes >= unsent_before:
            self.abort()
        else:
            self._schedule_stall_check(unsent_bytes)
