"""Idle connections, kept open for the next request to the same server."""

import socket
import threading
import time
from collections.abc import Callable, Hashable

from attrs import field, frozen

from etcdmesos.adapters.socket_state import is_readable

MAX_IDLE_CONNECTIONS = 32
LIFETIME_SECONDS = 300.0
"""Seconds for which a connection is reused.  A new one notices changes in DNS."""


@frozen(eq=False)
class Connection:
    """An open socket, and how to close it."""

    server: Hashable
    socket: socket.socket
    close: Callable[[], None]
    opened_at: float = field(factory=time.monotonic)


class Pool:
    """A thread-safe pool of idle connections."""

    def __init__(self, lifetime_seconds: float = LIFETIME_SECONDS) -> None:
        self._lifetime_seconds = lifetime_seconds
        self._is_shut_down = False
        self._lock = threading.Lock()
        self._idle: list[Connection] = []

    def take(self, server: Hashable) -> Connection | None:
        """Remove and return the connection to `server` that was used last, if there is one."""
        oldest = time.monotonic() - self._lifetime_seconds
        # An idle connection becomes readable when the server closes it.
        self.close(lambda idle: idle.opened_at < oldest or is_readable(idle.socket))
        with self._lock:
            for connection in reversed(self._idle):
                if connection.server == server:
                    self._idle.remove(connection)
                    return connection
        return None

    def put(self, connection: Connection) -> None:
        """Keep a connection whose last response was read completely."""
        with self._lock:
            self._idle.append(connection)
            if self._is_shut_down or len(self._idle) > MAX_IDLE_CONNECTIONS:
                self._idle.pop(0).close()

    def shut_down(self) -> None:
        """Close the idle connections, and the others when their requests end."""
        self._is_shut_down = True
        self.close()

    def close(self, should_close: Callable[[Connection], bool] = lambda _: True) -> None:
        """Close idle connections, by default all of them."""
        with self._lock:
            for connection in tuple(filter(should_close, self._idle)):
                self._idle.remove(connection)
                connection.close()
