"""Measures how long a member's etcd process takes to respond.

The request needs no disk, no quorum and no user, so it shows only whether the process gets to run.
"""

import socket
import struct
import time

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.http.client import Limits, NotConnected, open_connection

_REQUEST = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"
_MAX_ROUND_TRIPS = 4
"""TCP needs one round trip, TLS up to two, and the request one."""
_TCP_INFO_RTT = struct.Struct("68xI")
"""The field tcpi_rtt of Linux's struct tcp_info, in microseconds."""


def response_delay(
    client_url: str, timeout: float, tls_identity: IdentityProvider | None = None
) -> float | None:
    """Return the seconds that the member took to respond, or None if it did not.

    The time on the network is subtracted, so that a distant member does not seem slow.  That time
    is known because the member's kernel acknowledges packets even while etcd does not run.
    """
    started_at = time.monotonic()
    limits = Limits(total=timeout)
    try:
        with open_connection(client_url, limits=limits, tls_identity=tls_identity) as connection:
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_RTT.size)
            connection.settimeout(timeout)
            connection.sendall(_REQUEST)
            if not connection.recv(4096):
                return None
            elapsed = time.monotonic() - started_at
    except NotConnected, OSError:
        return None
    round_trip: float = _TCP_INFO_RTT.unpack(info)[0] / 1e6
    return max(0.0, elapsed - _MAX_ROUND_TRIPS * round_trip)
