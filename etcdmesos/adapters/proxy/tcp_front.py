"""The tcp front: accepts clients, and connects each to a member that the proxy has chosen."""

import asyncio
import math
import random
import resource
import socket
import threading
import time
from collections import Counter
from contextlib import ExitStack, suppress

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.client import reason_of
from etcdmesos.adapters.http.client_tls import wrap_in_tls
from etcdmesos.adapters.proxy.direction import handshake
from etcdmesos.adapters.proxy.framing import HTTP2_PREFACE, TLS_HANDSHAKE
from etcdmesos.adapters.proxy.relay import HALF_CLOSE_SECONDS, Relay
from etcdmesos.adapters.socket_state import has_peer_closed, is_readable
from etcdmesos.loggers import get_logger
from etcdmesos.proxy.model import Demand, DemandChanged, RoutesSet, SetRoutes
from etcdmesos.proxy.routing import Endpoint, Hold, Routes
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event

log = get_logger(__name__)

_CONNECT_TIMEOUT = 2.0
_MAX_PARALLEL_CONNECTS = 64
"""Thousands of TLS handshakes in parallel would all time out."""
_RETRY_DELAY = 0.2
_LATE_SECONDS = 0.2
"""The demand is reviewed this often, and a request counts as waiting after this long."""
_HOLD_REVIEW_SECONDS = 0.05
_STOP_SECONDS = 3.0
"""The requests in progress get this long at a stop, so that a restart loses no lease of 10 s."""
_STOP_POLL_SECONDS = 0.05
_WARN_EVERY_SECONDS = 60.0
_KEEPALIVE_IDLE_SECONDS = 60
_RESERVED_DESCRIPTORS = 128
"""The file descriptors that are kept free for checks, lookups and logs."""


def connection_limit() -> int:
    """Return how many connections the limit on open files allows."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    # Each connection needs two descriptors: the client's and the member's.
    return max(1, (limit - _RESERVED_DESCRIPTORS) // 2)


class TcpFront:
    """A CommandPort for SetRoutes.  It listens until `close`, and forwards in its own thread."""

    carries_out = (SetRoutes,)

    def __init__(
        self,
        post: Post[Event],
        *,
        listener: socket.socket,
        identity: IdentityProvider | None,
        max_connections: int,
        wait_seconds: float,
    ) -> None:
        """Start accepting clients from `listener`, which is closed with this front.

        `identity` is the client certificate for members that require TLS.  A new connection waits
        up to `wait_seconds` for a member.
        """
        self._post = post
        self._identity = identity
        self._max_connections = max_connections
        self._wait_seconds = wait_seconds
        self._routes = Routes()
        self._has_members = asyncio.Event()
        self._connect_slots = asyncio.Semaphore(_MAX_PARALLEL_CONNECTS)
        self._clients: dict[socket.socket, asyncio.Task[None]] = {}
        self._relays: dict[socket.socket, tuple[Endpoint, Relay]] = {}
        self._load = Counter[Endpoint]()
        """The number of clients that are connected or connecting to each endpoint."""
        self._warned_at: dict[str, float] = {}
        self._demand: Demand | None = None
        self._clients_without_member = 0
        self._stopping = False
        self._listener = listener
        listener.setblocking(False)
        self._loop = asyncio.new_event_loop()
        # Clients in a supervisor's backlog may have given up.  Accept them before there is a
        # member, so that they count as having waited.
        for _ in range(max_connections):
            if not is_readable(listener):
                break
            self._accept()
        self._loop.add_reader(self._listener, self._accept)
        self._loop.call_soon(self._review_demand)
        self._thread = threading.Thread(target=self._loop.run_forever, name="front", daemon=True)
        self._thread.start()

    def submit(self, command: Command, /) -> None:
        """Hand the new choice of members (routes) to the forwarding thread.  Returns at once."""
        assert isinstance(command, SetRoutes)
        self._loop.call_soon_threadsafe(self._set_routes, command.routes)

    def last_response_at(self, endpoint: Endpoint) -> float:
        """Return when the member last sent data to a connected client.  This is thread-safe."""
        relays = self._relays.copy().values()
        times = (relay.last_response_at for member, relay in relays if member == endpoint)
        return max(times, default=-math.inf)

    def close(self) -> None:
        """Accept no more clients, let their requests finish, and close all connections."""
        if self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.run_until_complete(self._disconnect_all())
            self._loop.close()

    async def _disconnect_all(self) -> None:
        self._loop.remove_reader(self._listener)
        self._listener.close()
        self._stopping = True
        for _, relay in self._relays.values():
            relay.close_soon()
        deadline = time.monotonic() + _STOP_SECONDS
        while self._clients and time.monotonic() < deadline:
            await asyncio.sleep(_STOP_POLL_SECONDS)
            is_connecting = self._load.total() > len(self._relays)
            if not is_connecting and all(relay.may_close for _, relay in self._relays.values()):
                break
        for task in self._clients.values():
            task.cancel()
        await asyncio.gather(*self._clients.values(), return_exceptions=True)

    def _set_routes(self, routes: Routes) -> None:
        """Apply the proxy's new decisions to all connections."""
        self._routes = routes
        if routes.accept:
            self._has_members.set()
        else:
            self._has_members.clear()
        for client, (endpoint, relay) in self._relays.items():
            if endpoint in routes.drain:
                relay.drain()
            if endpoint in routes.keep or endpoint in routes.closing:
                relay.hold(routes.hold)
                relay.close_after_writes(routes.closing.get(endpoint))
            else:
                self._clients[client].cancel()
        self._post(RoutesSet(routes=routes))

    def _review_demand(self) -> None:
        """Tell the proxy if its clients' needs have changed, and schedule the next review."""
        sent_before = time.monotonic() - _LATE_SECONDS
        relays = self._relays.values()
        demand = Demand(
            used=frozenset(self._load),
            waiting=frozenset(member for member, relay in relays if relay.is_waiting(sent_before)),
            needs_member=self._clients_without_member > 0,
        )
        if demand != self._demand:
            self._demand = demand
            self._post(DemandChanged(demand=demand))
        is_holding = self._routes.hold is not Hold.NOTHING
        delay = _HOLD_REVIEW_SECONDS if is_holding else _LATE_SECONDS
        self._loop.call_later(delay, self._review_demand)

    def _accept(self) -> None:
        try:
            client, _ = self._listener.accept()
        except OSError as error:
            self._warn("cannot accept a connection", why=reason_of(error))
            return
        if len(self._clients) >= self._max_connections:
            self._warn(f"refusing connections: {len(self._clients)} are open; see -max-connections")
            client.close()
            return
        self._clients[client] = task = self._loop.create_task(self._serve(client))
        task.add_done_callback(lambda _: self._release(client))

    def _release(self, client: socket.socket) -> None:
        del self._clients[client]
        client.close()

    async def _serve(self, client: socket.socket) -> None:
        """Forward one client's connection, switching members when needed, until it ends."""
        with suppress(OSError):
            _configure(client)
            async with asyncio.timeout(self._wait_seconds):
                # The client's protocol matters only if this proxy may have to add TLS.
                first_bytes = await _read_first_bytes(client) if self._identity else b""
            while await self._forward(client, first_bytes):
                first_bytes = await _read_first_bytes(client)

    async def _forward(self, client: socket.socket, first_bytes: bytes) -> bool:
        """Relay to one member.  Return whether the client's next request needs another member."""
        # A client that has closed its sending side after a wait has probably given up.
        patient_until = time.monotonic() + HALF_CLOSE_SECONDS if self._routes.accept else -math.inf
        with ExitStack() as cleanup:
            try:
                async with asyncio.timeout(self._wait_seconds), self._connect_slots:
                    endpoint, member = await self._connect_to_any(first_bytes, cleanup)
            except TimeoutError:
                self._warn(f"closing connections that waited {self._wait_seconds:g} s for a member")
                return False
            if time.monotonic() > patient_until and has_peer_closed(client):
                return False  # an abandoned write must not be applied later
            relay = Relay(client, member)
            relay.hold(self._routes.hold)
            if self._stopping:
                relay.close_soon()
            self._relays[client] = endpoint, relay
            cleanup.callback(self._relays.pop, client)
            return await relay.run(first_bytes)

    async def _connect_to_any(
        self, first_bytes: bytes, cleanup: ExitStack
    ) -> tuple[Endpoint, socket.socket]:
        """Try the members until one accepts, starting with the one that has the fewest clients.

        `first_bytes` show the client's protocol.  Closing `cleanup` closes the connection.
        """
        tried = set[Endpoint]()
        while True:
            cleanup.close()
            untried = [endpoint for endpoint in self._routes.accept if endpoint not in tried]
            if not untried:
                tried.clear()
                await self._wait_for_member()
                continue
            random.shuffle(untried)  # or all proxies would start with the same member
            endpoint = min(untried, key=self._load.__getitem__)
            tried.add(endpoint)
            self._adjust_load(endpoint, 1)
            cleanup.callback(self._adjust_load, endpoint, -1)
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT):
                    member = await self._connect(endpoint, first_bytes, cleanup)
            except OSError as error:
                self._warn("cannot connect to a member", url=endpoint.url, why=reason_of(error))
                continue
            # The member may have become unusable while the connection was being made.
            if endpoint in self._routes.accept:
                return endpoint, member

    async def _wait_for_member(self) -> None:
        self._clients_without_member += 1
        try:
            await self._has_members.wait()
            await asyncio.sleep(_RETRY_DELAY)  # the other members usually follow the first
        finally:
            self._clients_without_member -= 1

    def _adjust_load(self, endpoint: Endpoint, change: int) -> None:
        """Change the count of a member's clients.  Adding Counters drops a count of zero."""
        self._load += Counter({endpoint: change})

    async def _connect(
        self, endpoint: Endpoint, first_bytes: bytes, cleanup: ExitStack
    ) -> socket.socket:
        """Connect to `endpoint`.  Add TLS if the member needs it and the client does not use it."""
        host, port = host_and_port(endpoint.url)
        # The first address is the one at which the member passed its check.
        family, *_, address = (await asyncio.to_thread(host_names.addresses, host, port))[0]
        member = cleanup.enter_context(socket.socket(family))
        _configure(member)
        await self._loop.sock_connect(member, address)
        if not (self._identity and endpoint.uses_tls):
            return member
        if first_bytes.startswith(TLS_HANDSHAKE):
            return member  # the client uses TLS itself
        identity = self._identity()
        context = identity.http2_context if first_bytes == HTTP2_PREFACE else identity.context
        secured = wrap_in_tls(member, context, identity.server_name or host, handshake=False)
        await handshake(cleanup.enter_context(secured))
        return secured

    def _warn(self, message: str, **details: str) -> None:
        """Log each message at most once a minute, because clients retry quickly."""
        now = time.monotonic()
        if now - self._warned_at.get(message, -math.inf) >= _WARN_EVERY_SECONDS:
            self._warned_at[message] = now
            log.warning(message, extra=details)


def _configure(connection: socket.socket) -> None:
    connection.setblocking(False)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # A client whose machine vanishes must not count toward the limit forever.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_SECONDS)


async def _read_first_bytes(client: socket.socket) -> bytes:
    """Read enough to tell HTTP/1, HTTP/2 and TLS apart.  Raises OSError."""
    received = b""
    while missing := len(HTTP2_PREFACE) - len(received):
        more = await asyncio.get_running_loop().sock_recv(client, missing)
        if not more:
            raise ConnectionResetError
        received += more
    return received
