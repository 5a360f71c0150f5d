"""Resolves host names, and falls back on the last result while DNS is slow or down.

A daemon runs for months, and must still reach its servers when DNS fails for some minutes.
"""

import contextlib
import socket
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future
from typing import Any

from etcdmesos.adapters.background import run_in_thread

_REFRESH_WAIT_SECONDS = 1.0
"""How long to wait for DNS if a cached result exists.

A lookup may take half a minute, and the caller has other servers to attend to.
"""

HostAndPort = tuple[str, int]
AddressInfos = Sequence[tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]]
"""The result of getaddrinfo."""

_cached_addresses: dict[HostAndPort, AddressInfos] = {}
_last_working_address: dict[HostAndPort, Any] = {}
_pending_lookups: dict[HostAndPort, tuple[float, Future[AddressInfos]]] = {}
"""The start time and the future of each lookup in progress."""
_pending_lock = threading.Lock()


def addresses(host: str, port: int) -> AddressInfos:
    """Return the TCP addresses of `host`, starting with the one that worked last.

    Addresses without a route are left out, unless none has one.  Without a cached result, this
    blocks as long as DNS takes.  Raises gaierror and UnicodeError.
    """
    # An IP address needs no lookup.
    with contextlib.suppress(socket.gaierror):
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
    server = host, port
    cached = _cached_addresses.get(server)
    last_working = _last_working_address.get(server)
    resolved = _look_up(server) if cached is None else _refresh_or_use_cached(server, cached)
    routable = [info for info in resolved if _has_route(family=info[0], address=info[-1])]
    return sorted(routable or resolved, key=lambda info: info[-1] != last_working)


def remember_working_address(host: str, port: int, address: Any) -> None:
    """Note that the server has accepted a connection at `address`, so that it is tried first."""
    if (host, port) in _cached_addresses:
        _last_working_address[host, port] = address


def _has_route(family: int, address: Any) -> bool:
    """Return whether this machine has a route to `address`.  It may lack IPv6, for example."""
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect(address)  # sends nothing
        return True
    return False


def _look_up(server: HostAndPort) -> AddressInfos:
    """Resolve the server's name, and cache the addresses in case DNS fails later."""
    resolved: AddressInfos = socket.getaddrinfo(*server, type=socket.SOCK_STREAM)
    _cached_addresses[server] = resolved
    return resolved


def _refresh_or_use_cached(server: HostAndPort, cached: AddressInfos) -> AddressInfos:
    """Wait briefly for a shared background lookup.  Return `cached` if DNS is slow or down."""
    with _pending_lock:
        if server not in _pending_lookups:
            try:
                lookup = run_in_thread(lambda: _run_pending_lookup(server), "dns")
            except RuntimeError:  # there is no thread to spare
                return cached
            _pending_lookups[server] = time.monotonic(), lookup
        started_at, lookup = _pending_lookups[server]
    try:
        return lookup.result(max(0.0, started_at + _REFRESH_WAIT_SECONDS - time.monotonic()))
    except TimeoutError:
        return cached
    except socket.gaierror as error:
        # DNS works, and says that the name no longer exists.
        if error.errno == socket.EAI_NONAME:
            raise
        return cached


def _run_pending_lookup(server: HostAndPort) -> AddressInfos:
    try:
        return _look_up(server)
    finally:
        with _pending_lock:
            del _pending_lookups[server]
