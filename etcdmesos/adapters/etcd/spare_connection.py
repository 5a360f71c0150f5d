"""Keeps one idle connection to a member, for the time when etcd accepts no more.

Near its limit on open files, etcd leaves new connections unanswered, and keeps serving the existing
ones.  Without a connection of its own, a probe could not tell such a member from a frozen one.  All
other probes use a new connection, because that also tests the route and the certificates.
"""

import http.client
import socket
import threading
import time
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import ExitStack, suppress

from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import (
    DEFAULT_MAX_RESPONSE_BYTES,
    Deadline,
    GatewayError,
    GatewayTimeout,
    HttpResponse,
    Outcome,
    host_and_port,
)
from etcdmesos.adapters.etcd.without_login import parse_open_files
from etcdmesos.adapters.http.client import NotConnected, open_connection, reason_of
from etcdmesos.adapters.socket_state import is_readable
from etcdmesos.etcd.members import MemberHealth, OpenFiles


class SpareConnection:
    """One member's spare connection.  One thread at a time may probe, and any may use `route`."""

    def __init__(self) -> None:
        self._in_use = threading.Semaphore()
        self._opened = ExitStack()
        self._socket: socket.socket | None = None
        self.exhausted_files: OpenFiles | None = None
        """The member's open files while it is out of connections, and otherwise None."""

    def route(self, gateway: Gateway) -> Gateway:
        """Return a `gateway` that uses this connection if the member accepts no new one."""
        return evolve(gateway, send=self._send) if self.exhausted_files else gateway

    def probe(self, gateway: Gateway) -> MemberHealth:
        """Return the member's status, even if it is out of connections.  Raises GatewayError."""
        if not (self.exhausted_files and self._check_exhausted(gateway)):
            try:
                health = gateway.probe()
            except GatewayError:
                if not self._check_exhausted(gateway):
                    raise
            else:
                self._keep_open(gateway)
                return health
        return self.route(gateway).probe()

    def close_if_broken(self) -> bool:
        """Release the connection if it was ended or has failed.  Return whether it is gone."""
        if self._in_use.acquire(blocking=False):
            with suppress(ValueError):  # the port has just closed the socket
                if (connection := self._socket) is not None and is_readable(connection):
                    self.close()
            self._in_use.release()
        return self._socket is None

    def close(self) -> None:
        """Close the connection, and interrupt a request that waits on it."""
        connection, self._socket = self._socket, None
        self.exhausted_files = None
        if connection is not None:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self._opened.close()

    def _check_exhausted(self, gateway: Gateway) -> bool:
        """Return whether the member is out of connections.  Silence keeps the last result."""
        with suppress(GatewayError):
            spare = evolve(gateway, send=self._send, timeout=gateway.timeout / 2)
            files = parse_open_files(spare.metrics())
            self.exhausted_files = files if files is not None and files.exhausted else None
        return self.exhausted_files is not None

    def _keep_open(self, gateway: Gateway) -> None:
        """Open the connection unless it is open.  After a failure, the next probe tries again."""
        if not self.close_if_broken():
            return
        url, deadline = gateway.client_url, Deadline.from_now(gateway.timeout / 2)
        with suppress(NotConnected, GatewayError):
            connect = open_connection(
                url, limits=deadline.limits(), tls_identity=gateway.tls_identity
            )
            connection = self._opened.enter_context(connect)
            connection.settimeout(None)  # TCP keepalive detects a lost machine
            self._socket = connection
            # When etcd stops, it waits for connections that have not sent a request yet.
            self._send(url, "/version", deadline)

    def _send(
        self,
        client_url: str,
        path: str,
        deadline: Deadline,
        *,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        **_connection_options: object,
    ) -> HttpResponse:
        """Do the work of `send_request` on this connection.  Raises GatewayError.

        The connection cannot be replaced, so it must outlive a timeout.  A thread therefore waits
        for the response, however late it is.
        """
        result: Future[HttpResponse] = Future()
        client = http.client.HTTPConnection(*host_and_port(client_url))
        client.auto_open = 0

        def exchange() -> None:
            try:
                client.sock = self._socket
                client.request("GET" if body is None else "POST", path, body, headers or {})
                result.set_result(_read_response(client))
            except (OSError, ValueError, http.client.HTTPException) as error:
                self.close()
                result.set_exception(GatewayError(Outcome.UNKNOWN, reason_of(error)))
            finally:
                self._in_use.release()

        if self._socket is None:
            raise GatewayError(Outcome.UNREACHABLE, "no connection")
        if self._in_use.acquire(timeout=max(0.0, deadline.until - time.monotonic())):
            threading.Thread(target=exchange, name="etcd-spare", daemon=True).start()
            with suppress(TimeoutError):
                return result.result(deadline.until - time.monotonic())
        raise GatewayTimeout(Outcome.UNKNOWN, f"no answer within {deadline.seconds:g} s")


def _read_response(client: http.client.HTTPConnection) -> HttpResponse:
    """Read a whole response.  Raises HTTPException if the connection cannot be used again."""
    with client.getresponse() as response:
        body = response.read(DEFAULT_MAX_RESPONSE_BYTES)
        if response.will_close or not response.isclosed():
            raise http.client.HTTPException("the connection was not kept open")
        headers = {name.lower(): value for name, value in response.getheaders()}
        return HttpResponse(status=response.status, headers=headers, body=body)
