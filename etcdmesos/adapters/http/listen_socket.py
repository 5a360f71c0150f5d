"""Opens listening sockets, and explains why that fails."""

from __future__ import annotations

import errno
import os
import socket

from etcdmesos.adapters.http.own_address import error_class
from etcdmesos.errors import BadUsage


def numeric(host: str) -> str:
    """The address that `listen` takes for `host`, "" if there is none."""
    try:
        return _of_this_machine(host, 0)[1][0]
    except (socket.gaierror, UnicodeError):
        return ""


def _of_this_machine(host: str, port: int) -> tuple[int, tuple[str, int]]:
    """Family, and address with port.  Raises gaierror, and UnicodeError."""
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    # Agents have IPv4, and some have nothing else.
    family, _, _, _, address = min(found, key=lambda one: one[0] != socket.AF_INET)
    return family, (str(address[0]), int(address[1]))


def listen(host: str, port: int) -> socket.socket:
    """A socket that listens there, on any free port for 0.  Raises BadUsage, and Unavailable."""
    if not 0 <= port <= 65535:
        raise BadUsage(f"not a port: {port}")
    try:
        family, address = _of_this_machine(host, port)
        # Whoever means all addresses by `::` means those of IPv4, too.
        both = family == socket.AF_INET6 and socket.has_dualstack_ipv6()
        return socket.create_server(address, family=family, backlog=256, dualstack_ipv6=both)
    except (socket.gaierror, UnicodeError) as error:
        no_answer = getattr(error, "errno", None) == socket.EAI_AGAIN
        reason = "no name server answers yet" if no_answer else "the host name is not known"
        raise error_class(error, host)(f"cannot listen on {host!r}: {reason}") from error
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            reason = "is in use: stop the program that listens there, or choose another port"
            raise BadUsage(f"port {port} on {host} {reason}") from error
        reason = os.strerror(error.errno).lower() if error.errno else str(error)
        message = f"cannot listen on port {port} of {host}: {reason}"
        raise error_class(error, host)(message) from error
