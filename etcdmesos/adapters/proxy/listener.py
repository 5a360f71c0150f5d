"""Provides the socket on which the tcp front accepts clients."""

import socket
from contextlib import suppress


def listen(host: str, port: int) -> socket.socket:
    """Open a listening socket.  Like etcd, prefer IPv4, and accept IPv4 clients on `::`."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    family, *_, address = min(addresses, key=lambda info: info[0] != socket.AF_INET)
    return socket.create_server(
        address, family=family, backlog=socket.SOMAXCONN, dualstack_ipv6=host == "::"
    )


def is_bound_to(listener: socket.socket, host: str, port: int) -> bool:
    """Return whether `listener` is a TCP socket on an address of `host`.  Raises OSError."""
    addresses = [info[4] for info in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
    return listener.type == socket.SOCK_STREAM and listener.getsockname() in addresses


def release(listener: socket.socket) -> None:
    """Close `listener` and free its port, even if a supervisor has a copy of the socket."""
    with listener, suppress(OSError):
        listener.shutdown(socket.SHUT_RDWR)
