"""Provides the socket on which the tcp front accepts clients."""

from __future__ import annotations

import socket


def listen(host: str, port: int) -> socket.socket:
    """Open a listening socket.  Like etcd, prefer IPv4, and accept IPv4 clients on `::`."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    family, *_, address = min(addresses, key=lambda info: info[0] != socket.AF_INET)
    return socket.create_server(
        address, family=family, backlog=socket.SOMAXCONN, dualstack_ipv6=host == "::"
    )
