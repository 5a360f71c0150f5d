"""Opens TCP connections where there are several addresses, and one machine may be off.

Such a machine is silent: it does not even refuse a connection.  It may cost about 2 s, once.  Only
the TCP handshake is judged, which the kernel answers however slow the server is.
"""

import errno
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from urllib.parse import urlsplit

from etcdmesos.adapters.http import host_names

SILENT_SECONDS = 2.0
"""The timeout of a connect while there is another address.  TCP resends a lost SYN after 1 s."""
_RECHECK_SECONDS = 0.5
"""The timeout of a test connection to a server that was silent before."""

_silent_at: dict[str, float] = {}
"""When each server was last found silent.  The whole process shares this, and so waits once."""


def silent_last(servers: Sequence[str]) -> Iterator[str]:
    """Yield all `servers` (host:port, or URLs), but the silent ones after the others."""
    silent = []
    for server in sorted(servers, key=lambda server: server in _silent_at):
        if len(servers) > 1 and is_silent(server):
            silent.append(server)
        else:
            yield server
    yield from silent


def is_silent(server: str) -> bool:
    """Return whether `server` (host:port, or a URL) leaves a test connection unanswered."""
    if server in _silent_at and time.monotonic() < _silent_at.get(server, 0) + SILENT_SECONDS:
        return True
    seconds = _RECHECK_SECONDS if server in _silent_at else SILENT_SECONDS
    try:
        parts = urlsplit(server if "://" in server else f"//{server}")
        connect(parts.hostname or "", parts.port or 80, seconds).close()
    except (OSError, ValueError) as error:  # the caller's own request reports other errors
        if means_silence(error):
            _silent_at[server] = time.monotonic()
            return True
    _silent_at.pop(server, None)
    return False


def means_silence(error: Exception) -> bool:
    """Return whether a connect has timed out, or ARP has got no answer on the local network."""
    return isinstance(error, TimeoutError) or getattr(error, "errno", 0) == errno.EHOSTUNREACH


def connect(
    host: str,
    port: int,
    seconds: float,
    guard: Callable[[socket.socket], AbstractContextManager[object]] = nullcontext,
) -> socket.socket:
    """Connect to an address of `host` within `seconds`, which also become the socket's timeout.

    `guard` encloses each attempt.  Raises OSError, and UnicodeError for an invalid name.
    """
    addresses = list(host_names.addresses(host, port))
    deadline = time.monotonic() + seconds
    while True:
        family, kind, protocol, _, address = info = addresses.pop(0)
        share = max(0.001, deadline - time.monotonic()) / (len(addresses) + 1)
        try:
            with socket.socket(family, kind, protocol) as attempt, guard(attempt):
                attempt.settimeout(min(share, SILENT_SECONDS) if addresses else share)
                attempt.connect(address)
                # Without this, a request after a TLS handshake waits 40 ms for an acknowledgement.
                attempt.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                connection = socket.socket(fileno=attempt.detach())
        except OSError as error:
            if not addresses:
                raise
            # If the others refuse, a silent address gets the rest of the time.
            if isinstance(error, TimeoutError) and deadline - time.monotonic() > SILENT_SECONDS:
                addresses.append(info)
        else:
            connection.settimeout(seconds)
            host_names.remember_working_address(host, port, address)
            return connection
