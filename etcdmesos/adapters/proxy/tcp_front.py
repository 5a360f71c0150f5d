"""The tcp front: accepts clients, and connects each to a member that the proxy has chosen."""

from __future__ import annotations

import asyncio
import logging
import math
import random
import resource
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

from etcdmesos.adapters.certificates.identity import Who
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.http import host_names
from etcdmesos.adapters.http.client import reason_of
from etcdmesos.adapters.proxy.relay import CHUNK_BYTES, Side
from etcdmesos.errors import BadUsage
from etcdmesos.proxy.model import RoutesSet, SetRoutes
from etcdmesos.proxy.routing import Endpoint, Routes
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event

log = logging.getLogger(__name__)

_CONNECT_TIMEOUT = 2.0
_RETRY_DELAY = 0.2
_WARN_EVERY = 60.0
_KEEPALIVE_IDLE = 60
_BACKLOG = 256
_OTHER_FILES = 3 * _BACKLOG + 64
"""Connections that are about to be refused, checks, lookups and logs."""
_HTTP2_PREFACE = b"PRI "
_TLS_HANDSHAKE = b"\x16"


def reserve_files(connections: int) -> int:
    """Raise the limit on open files, and return how many of `connections` it allows."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return min(connections, max(hard - _OTHER_FILES, hard // 2) // 2)


class _Client(Side):
    """The connection from a client."""

    endpoint: Endpoint | None = None
    """The member to which it is being connected, or is connected."""
    member: Side | None = None

    def __init__(self, buffer: memoryview, accept: Callable[[_Client], None]) -> None:
        super().__init__(buffer)
        self._accept = accept
        self.task: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        # A client whose machine vanishes must not count toward the limit forever.
        connection = transport.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE)
        self._accept(self)

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        if self.member is None:
            self.disconnect()  # a request that the client has abandoned must not be sent later

    def disconnect(self) -> None:
        """Close both sides at once."""
        if self.task is not None:
            self.task.cancel()


class TcpFront:
    """A CommandPort for SetRoutes.  It listens until `close`, and forwards in its own thread."""

    carries_out = (SetRoutes,)

    def __init__(
        self,
        post: Post[Event],
        *,
        listen: tuple[str, int],
        identity: Who | None,
        max_connections: int,
        wait_seconds: float,
    ) -> None:
        """`identity` is the client certificate for members that require TLS.  A new connection
        waits up to `wait_seconds` for a member.  Raises OSError if the address is unavailable."""
        self._post = post
        self._identity = identity
        self._max_connections = max_connections
        self._wait_seconds = wait_seconds
        self._routes = Routes()
        self._has_members = asyncio.Event()
        self._clients: set[_Client] = set()
        self._load = Counter[Endpoint | None]()
        self._buffer = memoryview(bytearray(CHUNK_BYTES))
        self._warned_at: dict[str, float] = {}
        self._loop = asyncio.new_event_loop()
        host, port = listen
        listening = self._loop.create_server(
            lambda: _Client(self._buffer, self._accept),
            "" if host == "::" else host,  # IPv4, too
            port,
            backlog=_BACKLOG,
        )
        try:
            self._server = self._loop.run_until_complete(listening)
        except OSError:
            self._loop.close()
            raise
        self._thread = threading.Thread(target=self._loop.run_forever, name="front", daemon=True)
        self._thread.start()

    def submit(self, command: Command, /) -> None:
        """Start to apply the routes.  Returns at once."""
        assert isinstance(command, SetRoutes)
        self._loop.call_soon_threadsafe(self._set_routes, command.routes)

    def close(self) -> None:
        """Close the port and all connections."""
        if self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.run_until_complete(self._disconnect_all())
            self._loop.close()

    async def _disconnect_all(self) -> None:
        self._server.close()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            for client in self._clients:
                client.disconnect()
            await asyncio.wait(tasks)

    def _set_routes(self, routes: Routes) -> None:
        self._routes = routes
        if routes.accept:
            self._has_members.set()
        else:
            self._has_members.clear()
        for client in self._clients:
            if client.member is not None and client.endpoint not in routes.keep:
                client.disconnect()
        self._post(RoutesSet(routes=routes))

    def _accept(self, client: _Client) -> None:
        if len(self._clients) >= self._max_connections:
            self._warn(f"refusing connections: {len(self._clients)} are open; see -max-connections")
            client.abort()
            return
        self._clients.add(client)
        client.task = self._loop.create_task(self._serve(client))
        client.task.add_done_callback(lambda _: self._release(client))

    def _release(self, client: _Client) -> None:
        client.abort()
        if client.member is not None:
            client.member.abort()
        self._assign(client, None)
        self._clients.remove(client)

    def _assign(self, client: _Client, endpoint: Endpoint | None) -> None:
        self._load -= Counter([client.endpoint])
        client.endpoint = endpoint
        if endpoint is not None:
            self._load[endpoint] += 1

    async def _serve(self, client: _Client) -> None:
        try:
            async with asyncio.timeout(self._wait_seconds):
                client.member = await self._connect_to_any(client)
        except TimeoutError:
            if client.early_data:
                self._warn(f"closing connections that waited {self._wait_seconds:g} s for a member")
            return
        client.join(client.member)
        await client.closed.wait()
        with suppress(TimeoutError):
            async with asyncio.timeout(self._wait_seconds):
                await client.member.closed.wait()

    async def _connect_to_any(self, client: _Client) -> Side:
        """Try the members until one accepts, starting with the one that has the fewest clients."""
        while self._identity is not None and len(client.early_data) < len(_HTTP2_PREFACE):
            client.received.clear()
            await client.received.wait()
        tried = set[Endpoint]()
        while True:
            await self._has_members.wait()
            untried = [endpoint for endpoint in self._routes.accept if endpoint not in tried]
            if not untried:
                tried.clear()
                await asyncio.sleep(_RETRY_DELAY)
                continue
            random.shuffle(untried)  # or all proxies would start with the same member
            endpoint = min(untried, key=self._load.__getitem__)
            tried.add(endpoint)
            self._assign(client, endpoint)
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT):
                    member = await self._connect(endpoint, client.early_data)
            except (OSError, BadUsage) as error:
                self._warn("cannot connect to a member", url=endpoint.url, why=reason_of(error))
                continue
            if endpoint in self._routes.accept and not member.transport.is_closing():
                return member
            member.abort()

    async def _connect(self, endpoint: Endpoint, first_bytes: bytes) -> Side:
        host, port = host_and_port(endpoint.url)
        addresses = await asyncio.to_thread(host_names.addresses, host, port)
        context: ssl.SSLContext | None = None
        server_name = None
        if self._identity and endpoint.uses_tls and not first_bytes.startswith(_TLS_HANDSHAKE):
            identity = self._identity()
            http2 = first_bytes.startswith(_HTTP2_PREFACE)
            context = identity.http2_context if http2 else identity.context
            server_name = identity.server_name or host
        # The first address is the one at which the member passed its check.
        address = addresses[0][-1][0]
        _, member = await self._loop.create_connection(
            lambda: Side(self._buffer), address, port, ssl=context, server_hostname=server_name
        )
        return member

    def _warn(self, message: str, **details: str) -> None:
        """Log each message at most once a minute, because clients retry quickly."""
        now = time.monotonic()
        if now - self._warned_at.get(message, -math.inf) >= _WARN_EVERY:
            self._warned_at[message] = now
            log.warning(message, extra=details)
