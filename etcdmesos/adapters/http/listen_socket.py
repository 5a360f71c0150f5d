"""Opens listening sockets, and explains why that fails."""

import errno
import socket

from etcdmesos.adapters.http.own_address import error_class
from etcdmesos.adapters.os_errors import os_error_text
from etcdmesos.errors import BadUsage


def listen_ip_address(host: str) -> str:
    """Return the IP address that `listen` binds for `host`, or "" if it cannot be resolved."""
    try:
        _family, (ip, _port) = _resolve_listen_address(host, 0)
    except socket.gaierror, UnicodeError:
        return ""
    return ip


def _resolve_listen_address(host: str, port: int) -> tuple[int, tuple[str, int]]:
    """Return the address family and the socket address.  Raises gaierror and UnicodeError."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    # Prefer IPv4, because all agents have it and some have nothing else.
    family, _, _, _, address = min(addresses, key=lambda info: info[0] != socket.AF_INET)
    return family, (str(address[0]), int(address[1]))


def listen(host: str, port: int) -> socket.socket:
    """Open a listening socket.  Port 0 picks a free port.  Raises BadUsage and Unavailable."""
    if not 0 <= port <= 65535:
        raise BadUsage(f"not a port: {port}")
    try:
        family, address = _resolve_listen_address(host, port)
        # `::` means all addresses, including the IPv4 ones.
        dual_stack = family == socket.AF_INET6 and socket.has_dualstack_ipv6()
        return socket.create_server(address, family=family, backlog=256, dualstack_ipv6=dual_stack)
    except (socket.gaierror, UnicodeError) as error:
        no_answer = getattr(error, "errno", None) == socket.EAI_AGAIN
        reason = "no name server answers yet" if no_answer else "the host name is not known"
        raise error_class(error, host)(f"cannot listen on {host!r}: {reason}") from error
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            reason = "is in use: stop the program that listens there, or choose another port"
            raise BadUsage(f"port {port} on {host} {reason}") from error
        message = f"cannot listen on port {port} of {host}: {os_error_text(error)}"
        raise error_class(error, host)(message) from error


def reserve_port(host: str, port: int) -> socket.socket:
    """Like `listen`, but for a port that another process will use after the socket's `shutdown`.

    Until the socket is closed, Linux does not pick the port for programs that ask for a free one.
    """
    with listen(host, port) as probe:
        port = probe.getsockname()[1]
    # `shutdown` would release a port that was not requested by its number.
    return listen(host, port)
