"""Limits the number of an HTTP server's connections.

Otherwise idle clients could use up the file descriptors that this process needs to keep a cluster
alive.  Connections are counted when they are accepted, because asyncio notifies a protocol only
after the TLS handshake.
"""

import asyncio
import errno
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar

from etcdmesos.adapters.http.connection import ClientTimeouts, TimedConnection
from etcdmesos.loggers import get_logger

log = get_logger(__name__)

MAX_CONNECTIONS = 256
"""The limit for one port.

Two full ports leave half of the 1024 file descriptors that a process has by default.
"""
_ACCEPTS_PER_TURN = 8
"""The other clients wait in the kernel, in order.  If all were accepted at once, each would be
aborted to make room before its TLS handshake had ended."""
OUT_OF_RESOURCES = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
"""The errors of accept() when there is no descriptor or memory for a new connection."""
WARNING_INTERVAL_SECONDS = 60.0

Refuses = Callable[[socket.socket, "LimitedListener"], bool]
"""Returns whether to close a new client at once, before it costs a TLS handshake."""


class LimitedListener(socket.socket):
    """A listening socket that limits the number of its clients.  It runs in the server's loop."""

    _said_at: ClassVar[float] = -WARNING_INTERVAL_SECONDS
    """When any listener last logged a warning, by time.monotonic()."""

    def __init__(
        self, listening: socket.socket, timeouts: ClientTimeouts, refuses: Refuses | None = None
    ) -> None:
        """Take over the file descriptor of `listening`."""
        super().__init__(fileno=listening.detach())
        self.timeouts = timeouts
        self._clients: dict[int, PendingConnection | TimedConnection] = {}
        """The accepted connections that count toward the limit, by file descriptor."""
        self._refuses = refuses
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
        """Accept the next client that is not refused."""
        while True:
            client, address = super().accept()
            if not (self._refuses and self._refuses(client, self)):
                return client, address
            client.close()

    def count_handshakes(self, since: float) -> int:
        """Return how many clients accepted after `since` are not ready for requests yet."""
        pending = (each for each in self._clients.values() if isinstance(each, PendingConnection))
        return sum(each.counts and each.waiting_since > since for each in pending)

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
            descriptor: client for descriptor, client in self._clients.items() if client.counts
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
    def counts(self) -> bool:
        """Whether the connection counts toward the limit: it is neither closed nor aborted."""
        return not self._aborted and self._client.fileno() >= 0

    def abort(self) -> None:
        """Shut the socket down.  Its transport then cleans up as if the client had closed it."""
        self._aborted = True
        with suppress(OSError):
            self._client.shutdown(socket.SHUT_RDWR)
