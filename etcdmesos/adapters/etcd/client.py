"""Builds python-etcd3 clients, for a whole cluster or for one member.

python-etcd3 accepts only one host, but gRPC accepts a list of addresses and fails over between
them.  Both libraries are slow to import, so import this module only when it is first needed.
"""

import queue
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import chain
from typing import Any, Self
from urllib.parse import urlsplit

import grpc

from etcdmesos.adapters.certificates.identity import IdentityProvider, in_memory_path
from etcdmesos.adapters.etcd.http import host_and_port
from etcdmesos.adapters.etcd.interceptors import (
    REQUIRE_LEADER,
    FailoverChannel,
    LoginInterceptor,
    WatchRefused,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.members import bracket_ipv6

if "etcd3" not in sys.modules:
    # python-etcd3's generated messages need an old protobuf, so replace them.  An application that
    # has already imported them has such a protobuf, and keeps them.
    from etcdmesos.adapters.etcd import etcdrpc

    for _name in ("", ".auth_pb2", ".kv_pb2", ".rpc_pb2", ".rpc_pb2_grpc"):
        sys.modules[f"etcd3.etcdrpc{_name}"] = etcdrpc

import etcd3 as etcd3  # for discovery.etcd3, too

_SERVER_NAME = "grpc.ssl_target_name_override"

CHANNEL_OPTIONS = (
    # Otherwise channels to one address share connections, and with them their back-off.
    ("grpc.use_local_subchannel_pool", 1),
    # etcd is never behind the HTTP proxy that some environment variable names.
    ("grpc.enable_http_proxy", 0),
)

_CLUSTER_CHANNEL_OPTIONS = (
    *CHANNEL_OPTIONS,
    # Accept responses of any size, as etcd's own clients do.  A range may exceed gRPC's 4 MiB.
    ("grpc.max_receive_message_length", -1),
    # A machine that loses power closes no connection, so send pings.  etcd allows one every 5 s,
    # and none while no call is active.
    ("grpc.keepalive_time_ms", 10_000),
    # A busy member or a slow link can delay the response by several seconds.
    ("grpc.keepalive_timeout_ms", 8_000),
    # Newer versions of gRPC use this timeout instead, which defaults to a minute.
    ("grpc.http2.ping_timeout_ms", 8_000),
    ("grpc.http2.max_pings_without_data", 0),
)


class NoAddress(EtcdMesosError):
    """None of the members' host names has an IPv4 address."""


def cluster_client(
    client_urls: Sequence[str],
    timeout: float,
    user: str = "",
    password: str = "",
    tls_identity: IdentityProvider | None = None,
) -> etcd3.Etcd3Client:
    """Build a client that fails over between the members at `client_urls`.

    `timeout` is in seconds, for each request.  Raises NoAddress, and BadUsage for an invalid URL.
    """
    addresses = _ipv4_addresses(client_urls)
    if not addresses:
        raise NoAddress(f"no IPv4 address is known for any of {', '.join(client_urls)}")
    with client_arguments(client_urls[0], tls_identity, _CLUSTER_CHANNEL_OPTIONS) as arguments:
        # Open one channel per address.  Each has all addresses, but tries a different one first.
        clients = [
            _Client(
                *_grpc_target(addresses[first:] + addresses[:first]), timeout=timeout, **arguments
            )
            for first in range(len(addresses))
        ]
    client = clients[0]
    members = FailoverChannel([each_client.channel for each_client in clients])
    # The FailoverChannel is both the channel and its own interceptor.
    channel = grpc.intercept_channel(members, members)
    if user:
        authenticate = etcd3.etcdrpc.AuthStub(channel).Authenticate
        request = etcd3.etcdrpc.AuthenticateRequest(name=user, password=password)
        channel = grpc.intercept_channel(
            channel, LoginInterceptor(lambda: str(authenticate(request, timeout).token))
        )
    _replace_channel(client, channel)
    stub = etcd3.etcdrpc.WatchStub(channel)
    client.watcher = Watcher(stub, timeout=timeout, metadata=REQUIRE_LEADER)
    return client


def _ipv4_addresses(client_urls: Sequence[str]) -> list[tuple[str, int]]:
    """Resolve the URLs to (IPv4 address, port) pairs.  Skip those that cannot be resolved."""
    addresses: list[tuple[str, int]] = []
    for url in client_urls:
        try:
            resolved = socket.getaddrinfo(*host_and_port(url), socket.AF_INET, socket.SOCK_STREAM)
        except OSError:
            continue
        addresses += [(str(address[0]), int(address[1])) for *_, address in resolved]
    return addresses


def _grpc_target(addresses: Sequence[tuple[str, int]]) -> tuple[str, int]:
    """Return a host and a port that python-etcd3 joins into a gRPC target with all `addresses`.

    The target is `ipv4:HOST:PORT,HOST:PORT,...`, and gRPC tries the addresses in that order.  It
    adds the next one after 0.25 s, so a machine that is off needs no shorter connect timeout.
    """
    *others, (host, port) = addresses
    return "ipv4:" + ",".join([*(f"{h}:{p}" for h, p in others), host]), port


class _Client(etcd3.Etcd3Client):  # type: ignore[misc]  # python-etcd3 ships no types
    def close(self) -> None:
        """Stop the watcher's thread, and close the channel."""
        if isinstance(self.watcher, Watcher):
            self.watcher.close()
        super().close()

    def lock(self, name: str, ttl: int = 60) -> etcd3.Lock:
        """Return the distributed lock `name`, which is not acquired yet."""
        return _Lock(name, ttl=ttl, etcd_client=self)


class _Lock(etcd3.Lock):  # type: ignore[misc]  # python-etcd3 ships no types
    def acquire(self, timeout: float | None = 10) -> bool:
        """Try to acquire the lock within `timeout` seconds, and return whether that succeeded.

        python-etcd3's own method fails on a contended lock with newer versions of tenacity.
        """
        client = self.etcd_client
        operations = self.etcd_client.transactions
        deadline = None if timeout is None else time.monotonic() + timeout
        while True:
            self.lease = client.lease(self.ttl)
            acquired, responses = client.transaction(
                compare=[operations.create(self.key) == 0],
                success=[operations.put(self.key, self.uuid, lease=self.lease)],
                failure=[operations.get(self.key)],
            )
            if acquired:
                return True
            self.lease.revoke()
            self.lease = None
            remaining = None if deadline is None else deadline - time.monotonic()
            if remaining is not None and remaining <= 0:
                return False
            # Wait until the holder's key changes, and then try again.
            [[(_, holder)]] = responses
            next_revision = holder.response_header.revision + 1
            with suppress(etcd3.exceptions.WatchTimedOut):
                client.watch_once_response(self.key, remaining, start_revision=next_revision)

    def __enter__(self) -> Self:
        """Wait for the lock indefinitely.  python-etcd3 would continue without it after 10 s."""
        self.acquire(timeout=None)
        return self


@contextmanager
def client_arguments(
    url: str, tls_identity: IdentityProvider | None, options: tuple[Any, ...]
) -> Iterator[dict[str, Any]]:
    """Yield the keyword arguments of an Etcd3Client for `url`: TLS files and gRPC's `options`.

    The files exist only inside the `with`, which is enough because the client reads them at once.
    Raises BadUsage for an https:// URL without a `tls_identity`.
    """
    if not url.startswith("https://"):
        yield {"grpc_options": options}
        return
    if tls_identity is None:
        raise BadUsage(f"{url} needs a client certificate, but none is configured")
    identity = tls_identity()
    with ExitStack() as files:
        tls_paths = {"ca_cert": files.enter_context(in_memory_path(identity.authorities))}
        if identity.certificate:
            tls_paths["cert_cert"] = files.enter_context(in_memory_path(identity.certificate))
            tls_paths["cert_key"] = files.enter_context(in_memory_path(identity.key))
        if identity.server_name:
            options = (*options, (_SERVER_NAME, identity.server_name))
        yield {"grpc_options": options, **tls_paths}


def _replace_channel(client: etcd3.Etcd3Client, channel: grpc.Channel) -> None:
    """Make `client` send its calls through `channel`, which has the interceptors.

    python-etcd3 can log in by itself, but never renews its token.
    """
    rpc = etcd3.etcdrpc
    client.channel = channel
    client.kvstub = rpc.KVStub(channel)
    client.clusterstub = rpc.ClusterStub(channel)
    client.leasestub = rpc.LeaseStub(channel)
    client.maintenancestub = rpc.MaintenanceStub(channel)


class Watcher(etcd3.watch.Watcher):  # type: ignore[misc]  # python-etcd3 ships no types
    """A watcher that retries after an expired token, and raises an error for a rejected watch.

    In python-etcd3, a rejected watch looks like a watch without events.  It also reopens an ended
    stream at once, hundreds of times a second if no member responds.  This class reopens the stream
    only when a watch is requested.
    """

    def __init__(self, stub: Any, **options: Any) -> None:
        """Pass this object to python-etcd3 as its stub, so that `Watch` can delay the real call."""
        super().__init__(self, **options)
        self._stub = stub
        self._closed = False

    def Watch(self, requests: Iterator[Any], **options: Any) -> Iterator[Any]:  # noqa: N802
        """Open the stream once there is a first request.  Raises ValueError after `close`."""
        first = None if self._closed else next(requests, None)
        if first is None:
            raise ValueError("closed")
        responses: Iterator[Any] = self._stub.Watch(chain((first,), requests), **options)
        return responses

    def close(self) -> None:
        """Stop the thread that waits for watch requests."""
        self._closed = True
        with suppress(queue.Full):  # the thread does not block on a full queue
            self._request_queue.put_nowait(None)

    def add_callback(self, *arguments: Any, **options: Any) -> Any:
        """Start a watch, and retry once if the token was renewed.  May raise WatchRefused."""
        try:
            return super().add_callback(*arguments, **options)
        except WatchRefused as error:
            if not error.retryable:
                raise
        return super().add_callback(*arguments, **options)

    def _run(self) -> None:
        """Run the watcher's thread until the client is closed, which raises ValueError."""
        with suppress(ValueError):
            super()._run()

    def _handle_response(self, response: Any) -> None:
        """Pass a rejection to the caller that is creating the watch, and delegate all else."""
        if response.created and response.canceled and not response.compact_revision:
            with self._lock:
                if self._new_watch:
                    self._new_watch.err = WatchRefused(response.cancel_reason or "refused")
                    self._new_watch_cond.notify_all()
            return
        super()._handle_response(response)


def member_client(
    client_url: str,
    timeout: float,
    tls_identity: IdentityProvider | None,
    options: tuple[Any, ...] = CHANNEL_OPTIONS,
    address: str = "",
) -> etcd3.Etcd3Client:
    """Build a client for one member, which may have an IPv6 address.  Raises BadUsage.

    With an IP `address`, the host in the URL is not resolved, but is still the server's name.
    """
    host, port = host_and_port(client_url)
    with client_arguments(client_url, tls_identity, options) as arguments:
        # Calls fail if the authority differs from the server name of the TLS identity.
        if address and _SERVER_NAME not in dict(arguments["grpc_options"]):
            arguments["grpc_options"] += (("grpc.default_authority", urlsplit(client_url).netloc),)
        return etcd3.Etcd3Client(bracket_ipv6(address or host), port, timeout=timeout, **arguments)


def is_timeout(error: grpc.RpcError) -> bool:
    """Return whether a call has failed because its deadline expired."""
    # etcd receives the deadline too.  If it expires there first, 3.4 returns UNKNOWN and 3.5 resets
    # the stream.
    timeout_codes = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
    return error.code() in timeout_codes or error.details() == "context deadline exceeded"
