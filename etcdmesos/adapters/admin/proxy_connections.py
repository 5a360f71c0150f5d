"""Decides which proxies may connect to the admin port, and keeps their connections open."""

import resource
import socket
import time

from starlette.types import Scope

from etcdmesos.adapters.http.connection import CONNECTION, TimedConnection
from etcdmesos.adapters.http.limited_listener import MAX_CONNECTIONS, LimitedListener
from etcdmesos.adapters.socket_state import has_peer_closed
from etcdmesos.protocol.proxy_report import TLS_PROTOCOL

MAX_PROXIES = 3000
"""So many may stay connected besides the other clients, if the limit on open files allows it."""
_RESERVED_DESCRIPTORS = 768
MAX_HANDSHAKES = 16
"""While so many TLS handshakes are in progress, further proxies are refused."""
_HANDSHAKE_SECONDS = 2.0
"""A handshake that takes longer has stalled, and does not count."""
_MAX_CLIENT_HELLO_BYTES = 4096


class ProxyConnections:
    """The connections that are never aborted to make room.  It runs in the server's loop."""

    def __init__(self) -> None:
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        self._limit = min(max(files - _RESERVED_DESCRIPTORS, MAX_CONNECTIONS // 2), MAX_PROXIES)
        self._kept: set[TimedConnection] = set()

    def keep(self, scope: Scope) -> bool:
        """Keep this request's connection.  Return False if too many are kept already."""
        connection: TimedConnection | None = scope.get("state", {}).get(CONNECTION)
        if connection is None or not connection.counts:
            return True
        if len(self._kept) >= self._limit:
            connection.listener.warn(
                "refusing proxies because too many are connected", limit=self._limit
            )
            return False
        self._kept.add(connection)
        connection.exempt(on_close=self._kept.discard)
        return True


def refuses_handshake(client: socket.socket, listener: LimitedListener) -> bool:
    """Return whether `client` has given up, or is a proxy while the server is busy with handshakes.

    All proxies connect at once after a failover.  In one queue, each would time out before its
    turn, and so would a supervisor's health check.
    """
    recently = time.monotonic() - _HANDSHAKE_SECONDS
    return has_peer_closed(client) or (
        _is_proxy(client) and listener.count_handshakes(since=recently) >= MAX_HANDSHAKES
    )


def _is_proxy(client: socket.socket) -> bool:
    """Return whether the client's first TLS message has arrived, and is that of a proxy."""
    try:
        hello = client.recv(_MAX_CLIENT_HELLO_BYTES, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError:
        return False
    return TLS_PROTOCOL.encode() in hello
