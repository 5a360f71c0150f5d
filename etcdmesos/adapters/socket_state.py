"""Tests sockets without reading from them.  A closed socket object raises ValueError."""

import select
import socket
from collections.abc import Iterable


def is_readable(connection: socket.socket) -> bool:
    """Return whether data, a new client or the end of the connection has arrived."""
    return _poll([connection], select.POLLIN, 0.0)


def has_peer_closed(*connections: socket.socket | int, wait_seconds: float = 0.0) -> bool:
    """Return whether the peer of any connection has stopped sending, even if data is unread."""
    return _poll(connections, select.POLLRDHUP, wait_seconds)


def _poll(connections: Iterable[socket.socket | int], event: int, seconds: float) -> bool:
    poll = select.poll()
    for connection in connections:
        poll.register(connection, event)
    return bool(poll.poll(seconds * 1000))
