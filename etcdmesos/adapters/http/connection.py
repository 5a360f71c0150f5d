"""Limits an HTTP server's connections, and closes those whose client sends or reads too slowly.

Otherwise idle clients could use up the file descriptors that this process needs to keep a cluster
alive.  Connections are counted when they are accepted, because asyncio notifies a protocol only
after the TLS handshake.  This module knows nothing about paths or responses.
"""

from __future__ import annotations

import asyncio
import errno
import resource
import socket
import time
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar

import h11
from attrs import frozen
from starlette.types import Scope
from uvicorn.protocols.http.h11_impl import H11Protocol

from etcdmesos.adapters.socket_state import has_peer_closed
from etcdmesos.loggers import get_logger
from etcdmesos.protocol.proxy_report import TLS_PROTOCOL

log = get_logger(__name__)

MAX_CONNECTIONS = 256
"""The limit for one port.

Two full ports leave half of the 1024 file descriptors that a process has by default.
"""
MAX_KEPT_CONNECTIONS = 3000
"""So many more may stay open for clients that poll, if the limit on open files allows it."""
_RESERVED_DESCRIPTORS = 768
_ACCEPTS_PER_TURN = 8
"""The other clients wait in the kernel, in order.  If all were accepted at once, each would be
aborted to make room before its TLS handshake had ended."""
MAX_HANDSHAKES = 16
"""While so many TLS handshakes are in progress, further proxies are refused."""
_HANDSHAKE_SECONDS = 2.0
"""A handshake that takes longer has stalled, and does not count."""
_MAX_CLIENT_HELLO_BYTES = 4096
_KEEP_OPEN = "etcdmesos.keep_open"
OUT_OF_RESOURCES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
"""The errors of accept() when there is no descriptor or memory for a new connection."""
LONG_REQUEST = "etcdmesos.long_request"
"""An application sets this key in a request's scope to read a long body under its own limits."""
WARNING_INTERVAL_SECONDS = 60.0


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


def keep_open(scope: Scope) -> bool:
    """Exempt this request's connection from MAX_CONNECTIONS.  Return False if there is no room."""
    keep = scope.get("state", {}).get(_KEEP_OPEN)
    return keep is None or bool(keep())


def _max_kept_connections() -> int:
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return min(max(limit - _RESERVED_DESCRIPTORS, MAX_CONNECTIONS // 2), MAX_KEPT_CONNECTIONS)


def _is_proxy(client: socket.socket) -> bool:
    """Return whether the client's first TLS message has arrived, and is that of a proxy."""
    try:
        hello = client.recv(_MAX_CLIENT_HELLO_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError:
        return False
    return TLS_PROTOCOL.encode() in hello


class LimitedListener(socket.socket):
    """A listening socket that limits the number of its clients.  It runs in the server's loop."""

    _said_at: ClassVar[float] = -WARNING_INTERVAL_SECONDS
    """When any listener last logged a warning, by time.monotonic()."""

    def __init__(
        self, listening: socket.socket, timeouts: ClientTimeouts, *, requires_tls: bool = False
    ) -> None:
        """Take over the file descriptor of `listening`."""
        super().__init__(fileno=listening.detach())
        self.timeouts = timeouts
        self._clients: dict[int, PendingConnection | TimedConnection] = {}
        """The accepted connections that are not kept open, by file descriptor."""
        self._kept: set[TimedConnection] = set()
        self._max_kept = _max_kept_connections()
        self._requires_tls = requires_tls
        self._accepted_in_turn = 0
        self._skip_next_accept = False
        """Whether the next `accept` must let the event loop run first."""

    def accept(self) -> tuple[socket.socket, Any]:
        """Accept the next client.  At the limit, abort another connection to make room.

        New clients have priority, because a supervisor treats an unanswered health check as a
        crash.
        """
        if self._skip_next_accept or self._accepted_in_turn >= _ACCEPTS_PER_TURN:
            self._skip_next_accept, self._accepted_in_turn = False, 0
            raise BlockingIOError  # asyncio runs its other callbacks first
        try:
            client, address = self._accept_waiting_client()
        except OSError as error:
            self._accepted_in_turn = 0
            # asyncio backs off for a second, but would first retry once per backlog entry.
            self._skip_next_accept = error.errno in OUT_OF_RESOURCES
            raise
        if not self._make_room(address):
            client.close()
            raise ConnectionAbortedError
        self._accepted_in_turn += 1
        pending = PendingConnection(client)
        self._clients[client.fileno()] = pending
        asyncio.get_running_loop().call_later(
            self.timeouts.request, self._abort_if_still_pending, pending
        )
        return client, address

    def _accept_waiting_client(self) -> tuple[socket.socket, Any]:
        """Accept the next client that is worth a TLS handshake."""
        while True:
            client, address = super().accept()
            if not (self._requires_tls and (has_peer_closed(client) or self._must_wait(client))):
                return client, address
            client.close()

    def _must_wait(self, client: socket.socket) -> bool:
        """Return whether `client` is a proxy, and the server is busy with other handshakes.

        All proxies connect at once after a failover.  In one queue, each would time out before its
        turn, and so would a supervisor's health check.
        """
        if not _is_proxy(client):
            return False
        recently = time.monotonic() - _HANDSHAKE_SECONDS
        pending = (each for each in self._clients.values() if isinstance(each, PendingConnection))
        handshakes = sum(each.is_open and each.waiting_since > recently for each in pending)
        return handshakes >= MAX_HANDSHAKES

    def keep(self, connection: TimedConnection, descriptor: int) -> bool:
        """Never abort `connection` to make room.  Return False if too many are kept already."""
        if connection not in self._kept:
            if len(self._kept) >= self._max_kept:
                self.warn("refusing proxies because too many are connected", limit=self._max_kept)
                return False
            if connection.is_open:
                self._clients.pop(descriptor, None)
                self._kept.add(connection)
        return True

    def forget(self, connection: TimedConnection) -> None:
        """Free the place of a connection that has ended."""
        self._kept.discard(connection)

    def register(self, connection: TimedConnection, descriptor: int) -> None:
        """Replace the PendingConnection at `descriptor`, now that it is ready for requests."""
        self._clients[descriptor] = connection

    def _abort_if_still_pending(self, pending: PendingConnection) -> None:
        """Abort a connection that is still not ready for requests, as in a stuck TLS handshake."""
        if pending in self._clients.values():
            pending.abort()

    def _make_room(self, address: Any) -> bool:
        """Return whether there is room for the new client from `address`.

        At the limit, abort the connection that has been idle longest.  If none is idle, abort the
        oldest busy one, unless responses are protected.
        """
        self._clients = {
            descriptor: client for descriptor, client in self._clients.items() if client.is_open
        }
        if len(self._clients) < MAX_CONNECTIONS:
            return True
        self.warn("closing connections because too many are open", last=address)
        others = self._clients.values()
        candidates = [client for client in others if client.is_idle]
        if not (candidates or self.timeouts.protects_responses):
            candidates = list(others)
        # An aborted connection frees its descriptor only when the loop runs.
        self._skip_next_accept = True
        if candidates:
            min(candidates, key=lambda client: client.waiting_since).abort()
        return bool(candidates)

    def warn(self, text: str, **details: Any) -> None:
        """Log a warning, unless any listener has logged one in the last minute."""
        now = time.monotonic()
        if now - LimitedListener._said_at >= WARNING_INTERVAL_SECONDS:
            LimitedListener._said_at = now
            log.warning(
                text, extra={"open": len(self._clients), "at": self.getsockname(), **details}
            )


class PendingConnection:
    """An accepted connection that has no HTTP protocol yet, as during the TLS handshake."""

    is_idle = True

    def __init__(self, client: socket.socket) -> None:
        self._client = client
        self._aborted = False
        self.waiting_since = time.monotonic()

    @property
    def is_open(self) -> bool:
        """Whether the connection is neither closed nor aborted."""
        return not self._aborted and self._client.fileno() >= 0

    def abort(self) -> None:
        """Shut the socket down.  Its transport then cleans up as if the client had closed it."""
        self._aborted = True
        with suppress(OSError):
            self._client.shutdown(socket.SHUT_RDWR)


class TimedConnection(H11Protocol):
    """uvicorn's HTTP/1.1 protocol for one client, with timeouts.  It runs in the server's loop."""

    def __init__(self, listener: LimitedListener, **uvicorn_arguments: Any) -> None:
        """`listener` is the socket that accepted this client."""
        super().__init__(**uvicorn_arguments)
        self._listener = listener
        self._timeouts = listener.timeouts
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
        self._listener.register(self, client.fileno())
        # uvicorn copies this into each request's scope.
        keep = partial(self._listener.keep, self, client.fileno())
        self.app_state = {**self.app_state, _KEEP_OPEN: keep}

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._closed = True
        self._listener.forget(self)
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
    def is_open(self) -> bool:
        """Whether the connection is neither closed nor aborted."""
        return not self._closed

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
