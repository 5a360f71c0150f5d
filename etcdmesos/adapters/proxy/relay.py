"""Copies bytes between two non-blocking sockets, no faster than each side reads them.

This does not use asyncio's transports.  Its TLS transport can drop the end of a response if the
server closes while reading is paused, and it allocates 256 KiB for every idle connection.
"""

from __future__ import annotations

import asyncio
import math
import socket
import ssl
import time
from collections.abc import Callable

from etcdmesos.adapters.proxy.framing import HTTP2_PREFACE, Http1Messages, Http2Frames

CHUNK_BYTES = 64 * 1024
"""The most that is buffered in each direction.  It exceeds a TLS record, so OpenSSL never holds
decrypted bytes of which the event loop is unaware."""
_RENEWAL_TIMEOUT = 2.0
"""A drained member has this long to renew a lease.  The client must then renew it elsewhere."""
_RENEWAL_CHECK_INTERVAL = 0.25


class Relay:
    """Forwards between one client and one member, and can move the client without an error."""

    def __init__(self, client: socket.socket, server: socket.socket) -> None:
        """Start reading both sockets.  `server` is the connection to the etcd member."""
        self.last_response_at = -math.inf
        self._renewal_timer: asyncio.TimerHandle | None = None
        self._ended = asyncio.Event()
        # Whether the client should leave this member, and whether it has been taken off it.
        self._draining = False
        self._detached = False
        self._first_bytes = b""
        self._frames = Http2Frames()
        self._requests = Http1Messages()
        self._responses = Http1Messages()
        self._to_server = _Direction(
            client, server, self._on_client_data, self._move_client_if_draining, self._ended
        )
        self._to_client = _Direction(
            server, client, self._on_server_data, self._move_client_if_draining, self._ended
        )

    async def run(self, first_bytes: bytes) -> bool:
        """Forward bytes between the client and the member, starting with `first_bytes`.

        Those were already read from the client.  Returns False when either side closes, and True if
        the member was drained and the still connected client needs another one.
        """
        try:
            self._to_server.send(self._on_client_data(first_bytes))
            await self._ended.wait()
        finally:
            self._stop()
        return self._detached

    def drain(self) -> None:
        """Let the requests in progress finish, and make the client's next ones go elsewhere."""
        self._draining = True
        self._move_client_if_draining()

    def _on_client_data(self, data: bytes) -> bytes:
        """Note the client's protocol and where its requests end.  Return `data` unchanged."""
        self._first_bytes += data[: len(HTTP2_PREFACE) - len(self._first_bytes)]
        self._requests.feed(data)
        if HTTP2_PREFACE.startswith(self._first_bytes):
            self._frames.renewals.feed(data, time.monotonic())
        return data

    def _on_server_data(self, data: bytes) -> bytes:
        """Return the member's `data` for the client, plus an HTTP/2 GOAWAY while draining."""
        if data:
            self.last_response_at = time.monotonic()
        self._responses.feed(data)  # an HTTP/1 client can be moved only between responses
        # An HTTP/2 server may send frames before the client's first bytes have all arrived.
        may_be_http2 = HTTP2_PREFACE.startswith(self._first_bytes)
        if may_be_http2:
            go_away = self._draining and self._first_bytes == HTTP2_PREFACE
            return self._frames.forward(data, go_away=go_away)
        return data

    def _move_client_if_draining(self) -> None:
        """Move the client off a member that is being drained, if that is safe right now.

        An HTTP/2 client is sent GOAWAY.  An HTTP/1 client is detached between two requests.
        """
        if not self._draining or self._ended.is_set() or self._to_client.blocked:
            return
        # Without new data, the only bytes that this can return are a GOAWAY frame.
        if goaway := self._on_server_data(b""):
            self._to_client.send(goaway)
        elif self._all_http1_requests_answered():
            # Closing the client's connection would race with its next request, so keep it open.
            self._detached = True
            self._stop()
        elif self._frames.renewals.waiting_since:
            self._refuse_late_renewals()

    def _refuse_late_renewals(self) -> None:
        """End the streams on which a lease would expire, because a stalled member renews none."""
        if self._renewal_timer is not None:
            self._renewal_timer.cancel()
        self._renewal_timer = asyncio.get_running_loop().call_later(
            _RENEWAL_CHECK_INTERVAL, self._move_client_if_draining
        )
        if refusals := self._frames.refuse_renewals(time.monotonic() - _RENEWAL_TIMEOUT):
            self._to_client.send(refusals)

    def _all_http1_requests_answered(self) -> bool:
        return (
            self._requests.between_messages
            and self._responses.between_messages
            and self._requests.completed == self._responses.completed
        )

    def _stop(self) -> None:
        self._to_server.stop()
        self._to_client.stop()
        self._ended.set()


class _Direction:
    """Waits either for the source to have data, or for the destination to accept it."""

    def __init__(
        self,
        source: socket.socket,
        destination: socket.socket,
        on_received: Callable[[bytes], bytes],
        on_sent: Callable[[], None],
        closed: asyncio.Event,
    ) -> None:
        """Copy from `source` to `destination`, and set `closed` once `source` has ended.

        `on_received` turns each chunk into the bytes to send.  `on_sent` is called after sending.
        """
        self._loop = asyncio.get_running_loop()
        self._source = source
        self._destination = destination
        self._on_received = on_received
        self._on_sent = on_sent
        self._closed = closed
        self._broken = False
        self.blocked = False
        self._loop.add_reader(source.fileno(), self._receive)

    def stop(self) -> None:
        self._loop.remove_reader(self._source.fileno())
        self._loop.remove_writer(self._destination.fileno())

    def send(self, data: bytes) -> None:
        """Write `data`.  If the destination is full, stop reading until it accepts the rest."""
        try:
            while data and not self._broken:
                data = data[self._destination.send(data) :]
        except (BlockingIOError, ssl.SSLWantWriteError):
            self.stop()
            self.blocked = True
            self._loop.add_writer(self._destination.fileno(), self._resume, data)
        except OSError:
            self._broken = True  # the destination's last bytes must still go the other way
        else:
            self._on_sent()

    def _resume(self, data: bytes) -> None:
        """Send the remaining `data` now that the destination has room, and resume reading."""
        self.stop()
        self.blocked = False
        self._loop.add_reader(self._source.fileno(), self._receive)
        self.send(data)

    def _receive(self) -> None:
        """Forward one chunk from the source socket, or signal that it has closed."""
        try:
            data = self._source.recv(CHUNK_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError):
            return
        except OSError:
            data = b""
        if data:
            self.send(self._on_received(data))
        else:
            self._closed.set()


async def handshake(connection: ssl.SSLSocket) -> None:
    """Complete the TLS handshake.  Raises OSError."""
    loop = asyncio.get_running_loop()
    descriptor = connection.fileno()
    while True:
        ready = asyncio.Event()
        try:
            connection.do_handshake()
        except ssl.SSLWantReadError:
            loop.add_reader(descriptor, ready.set)
        except ssl.SSLWantWriteError:
            loop.add_writer(descriptor, ready.set)
        else:
            return
        try:
            await ready.wait()
        finally:
            loop.remove_reader(descriptor)
            loop.remove_writer(descriptor)
