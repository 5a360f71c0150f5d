"""Builds python-etcd3 clients, for a whole cluster or for one member.

python-etcd3 knows one host; gRPC knows several addresses of one service, tries them in turn, and
goes on with the next when one is gone.  Both take long to import: whoever needs this imports it
when it is first used.
"""

from __future__ import annotations

import queue
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import chain
from typing import Any, Self

import grpc

from etcdmesos.adapters.certificates.identity import IdentityProvider, in_memory
from etcdmesos.adapters.etcd.gateway import GatewayError, Outcome, host_and_port
from etcdmesos.adapters.etcd.interceptors import WITH_LEADER, Login, Members, WatchRefused
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.errors import is_access_denied
from etcdmesos.etcd.members import ListedMember, MemberList, bracketed

if "etcd3" not in sys.modules:
    # Its own messages are for an old protobuf alone.  An application that has imported them already
    # has that one, and keeps them.
    from etcdmesos.adapters.etcd import etcdrpc

    for _name in ("", ".auth_pb2", ".kv_pb2", ".rpc_pb2", ".rpc_pb2_grpc"):
        sys.modules[f"etcd3.etcdrpc{_name}"] = etcdrpc

import etcd3 as etcd3  # for discovery.etcd3, too

CHANNEL_OPTIONS = (
    # Otherwise channels to one address share connections, and with them their back-off.
    ("grpc.use_local_subchannel_pool", 1),
    # etcd is never behind the HTTP proxy that some environment variable names.
    ("grpc.enable_http_proxy", 0),
)

_OPTIONS = (
    *CHANNEL_OPTIONS,
    # What etcd sends, its own clients take: a range of keys may be longer than gRPC's 4 MiB.
    ("grpc.max_receive_message_length", -1),
    # A machine that lost its power closes no connection.  etcd takes a ping every 5 s, and none
    # while nothing is asked.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 3_000),
    # Newer gRPCs go by this one, of a minute.
    ("grpc.http2.ping_timeout_ms", 3_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Nor does it refuse one: the next address is tried after so long.
    ("grpc.min_reconnect_backoff_ms", 2_000),
)


class NoAddress(EtcdMesosError):
    """None of the members' host names has an IPv4 address."""


def client_of(
    client_urls: Sequence[str],
    timeout: float,
    user: str = "",
    password: str = "",
    tls_identity: IdentityProvider | None = None,
) -> etcd3.Etcd3Client:
    """A client of the members at these URLs; `timeout` in seconds is for each request,
    `tls_identity` for members with TLS.

    Raises NoAddress, and BadUsage for what is no client URL.
    """
    addresses: list[tuple[str, int]] = []
    for url in client_urls:
        try:
            found = socket.getaddrinfo(*host_and_port(url), socket.AF_INET, socket.SOCK_STREAM)
        except OSError:
            continue
        addresses += [(str(address[0]), int(address[1])) for *_, address in found]
    if not addresses:
        raise NoAddress(f"no IPv4 address is known for any of {', '.join(client_urls)}")
    with secured(client_urls[0], tls_identity, _OPTIONS) as told:
        clients = [
            _Client(*_target(addresses[first:] + addresses[:first]), timeout=timeout, **told)
            for first in range(len(addresses))
        ]
    client, members = clients[0], Members([one.channel for one in clients])
    channel = grpc.intercept_channel(members, members)
    if user:
        ask = etcd3.etcdrpc.AuthStub(channel).Authenticate
        request = etcd3.etcdrpc.AuthenticateRequest(name=user, password=password)
        channel = grpc.intercept_channel(channel, Login(lambda: str(ask(request, timeout).token)))
    _speak_through(client, channel)
    stub = etcd3.etcdrpc.WatchStub(channel)
    client.watcher = Watcher(stub, timeout=timeout, metadata=WITH_LEADER)
    return client


def _target(addresses: Sequence[tuple[str, int]]) -> tuple[str, int]:
    """Host and port for python-etcd3, which make what gRPC calls a target: `ipv4:`, and the
    addresses in the order in which they are tried."""
    *others, (host, port) = addresses
    return "ipv4:" + ",".join([*(f"{h}:{p}" for h, p in others), host]), port


class _Client(etcd3.Etcd3Client):  # type: ignore[misc]  # python-etcd3 ships no types
    def close(self) -> None:
        """As python-etcd3 has it."""
        if isinstance(self.watcher, Watcher):
            self.watcher.close()
        super().close()

    def lock(self, name: str, ttl: int = 60) -> etcd3.Lock:
        """As python-etcd3 has it."""
        return _Lock(name, ttl=ttl, etcd_client=self)


class _Lock(etcd3.Lock):  # type: ignore[misc]  # python-etcd3 ships no types
    def acquire(self, timeout: float | None = 10) -> bool:
        """As python-etcd3 has it, whose own fails where somebody else holds the lock: newer
        tenacities wait in another way."""
        client, of = self.etcd_client, self.etcd_client.transactions
        until = None if timeout is None else time.monotonic() + timeout
        while True:
            self.lease = client.lease(self.ttl)
            taken, found = client.transaction(
                compare=[of.create(self.key) == 0],
                success=[of.put(self.key, self.uuid, lease=self.lease)],
                failure=[of.get(self.key)],
            )
            if taken:
                return True
            self.lease.revoke()
            self.lease = None
            left = None if until is None else until - time.monotonic()
            if left is not None and left <= 0:
                return False
            [[(_, holder)]] = found
            after = holder.response_header.revision + 1
            with suppress(etcd3.exceptions.WatchTimedOut):
                client.watch_once_response(self.key, left, start_revision=after)

    def __enter__(self) -> Self:
        """Once it is ours, however long that takes.  python-etcd3 goes in after 10 s anyway."""
        self.acquire(timeout=None)
        return self


@contextmanager
def secured(
    url: str, tls_identity: IdentityProvider | None, options: tuple[Any, ...]
) -> Iterator[dict[str, Any]]:
    """What an Etcd3Client for `url` is made with, inside the `with`; `options` are gRPC's.

    It takes keys and certificates as files, and reads them at once.

    Raises BadUsage for https:// without anybody to be.
    """
    if not url.startswith("https://"):
        yield {"grpc_options": options}
        return
    if tls_identity is None:
        raise BadUsage(f"{url} needs a client certificate, but none is configured")
    identity = tls_identity()
    with ExitStack() as files:
        told = {"ca_cert": files.enter_context(in_memory(identity.authorities))}
        if identity.certificate:
            told["cert_cert"] = files.enter_context(in_memory(identity.certificate))
            told["cert_key"] = files.enter_context(in_memory(identity.key))
        if identity.server_name:
            options = (*options, ("grpc.ssl_target_name_override", identity.server_name))
        yield {"grpc_options": options, **told}


def _speak_through(client: etcd3.Etcd3Client, channel: grpc.Channel) -> None:
    """python-etcd3 would log in by itself, but once, and keep the token for ever."""
    rpc = etcd3.etcdrpc
    client.channel = channel
    client.kvstub = rpc.KVStub(channel)
    client.clusterstub = rpc.ClusterStub(channel)
    client.leasestub = rpc.LeaseStub(channel)
    client.maintenancestub = rpc.MaintenanceStub(channel)


class Watcher(etcd3.watch.Watcher):  # type: ignore[misc]  # python-etcd3 ships no types
    """Begins a watch again where the stream's token was refused; and says so where etcd begins
    none, which otherwise looks like a watch to which nothing is told.

    When its stream ends, python-etcd3 begins the next at once, hundreds of times a second where no
    member answers.  Here that waits for a watch to be asked for.
    """

    def __init__(self, stub: Any, **options: Any) -> None:
        """As python-etcd3 has it."""
        super().__init__(self, **options)
        self._stub = stub
        self._closed = False

    def Watch(self, requests: Iterator[Any], **options: Any) -> Iterator[Any]:  # noqa: N802
        """What python-etcd3 takes for etcd's.  Raises ValueError once this is closed."""
        first = None if self._closed else next(requests, None)
        if first is None:
            raise ValueError("closed")
        answers: Iterator[Any] = self._stub.Watch(chain((first,), requests), **options)
        return answers

    def close(self) -> None:
        """End the thread that waits for watches."""
        self._closed = True
        with suppress(queue.Full):  # then it does not wait
            self._request_queue.put_nowait(None)

    def add_callback(self, *arguments: Any, **options: Any) -> Any:
        """As python-etcd3 has it.  Raises WatchRefused, too."""
        try:
            return super().add_callback(*arguments, **options)
        except WatchRefused as refused:
            if not refused.again:
                raise
        return super().add_callback(*arguments, **options)

    def _run(self) -> None:
        """Until the client is closed, of which gRPC, too, tells by a ValueError."""
        with suppress(ValueError):
            super()._run()

    def _handle_response(self, answer: Any) -> None:
        if answer.created and answer.canceled and not answer.compact_revision:
            with self._lock:
                if self._new_watch:
                    self._new_watch.err = WatchRefused(answer.cancel_reason or "refused")
                    self._new_watch_cond.notify_all()
            return
        super()._handle_response(answer)


def client_of_one(
    client_url: str, timeout: float, tls_identity: IdentityProvider | None
) -> etcd3.Etcd3Client:
    """A client of this member alone, also by IPv6.  Raises BadUsage."""
    host, port = host_and_port(client_url)
    with secured(client_url, tls_identity, CHANNEL_OPTIONS) as told:
        return etcd3.Etcd3Client(bracketed(host), port, timeout=timeout, **told)


def list_members(client_url: str, timeout: float, tls_identity: IdentityProvider) -> MemberList:
    """The member list as a quorum has it, for who has a certificate as one of etcd's users.

    Raises GatewayError without a quorum.
    """
    rpc = etcd3.etcdrpc
    with client_of_one(client_url, timeout, tls_identity) as client:
        try:
            try:
                client.kvstub.Range(rpc.RangeRequest(key=b"\0", count_only=True), timeout)
            except grpc.RpcError as error:
                # etcd looks who reads only after a quorum has agreed on what is read.
                if not is_access_denied(error.details() or ""):
                    raise
            answer = client.clusterstub.MemberList(
                rpc.MemberListRequest(linearizable=True), timeout
            )
        except grpc.RpcError as error:
            raise GatewayError(Outcome.UNKNOWN, error.details() or "no answer") from error
    members = (
        ListedMember(
            id=f"{one.ID:016x}",
            name=one.name,
            peer_urls=tuple(one.peerURLs),
            client_urls=tuple(one.clientURLs),
            learner=one.isLearner,
        )
        for one in answer.members
    )
    return MemberList(
        cluster_id=f"{answer.header.cluster_id:016x}",
        members=tuple(sorted(members, key=lambda member: member.id)),
        refusal="authentication is enabled",
    )
