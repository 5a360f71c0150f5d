"""Copies bytes between two non-blocking sockets, no faster than each side reads them.

This does not use asyncio's transports.  Its TLS transport can drop the end of a response if the
server closes while reading is paused, and it allocates 256 KiB for every idle connection.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress

CHUNK_BYTES = 64 * 1024
"""The most that is buffered in each direction.  It exceeds a TLS record, so OpenSSL never holds
decrypted bytes of which the event loop is unaware."""


class Direction:
    """Waits either for the source to have data, or for the destination to accept it."""

    def __init__(
        self,
        source: socket.socket,
        destination: socket.socket,
        on_received: Callable[[bytes], bytes],
        on_sent: Callable[[], None],
        on_closed: Callable[[], None],
    ) -> None:
        """Copy from `source` to `destination`, and call `on_closed` once `source` has ended.

        `on_received` turns each chunk into the bytes to send.  `on_sent` is called after sending.
        """
        self._loop = asyncio.get_running_loop()
        self._source = source
        self._destination = destination
        self._on_received = on_received
        self._on_sent = on_sent
        self._on_closed = on_closed
        self._reading = True
        self._broken = False
        self.blocked = False
        self._loop.add_reader(source.fileno(), self._receive)

    def stop(self) -> None:
        """Wait for neither socket.  Only `send` arranges to resume afterwards."""
        if self.blocked:
            self._loop.remove_writer(self._destination.fileno())
        elif self._reading:
            self._loop.remove_reader(self._source.fileno())
        self.blocked = True

    def flush(self) -> None:
        """Send what `on_received` has to add without new data.  If blocked, that happens later."""
        if not self.blocked and (data := self._on_received(b"")):
            self.send(data)

    def close_sending_side(self) -> None:
        """Tell the destination that no more data follows."""
        self.stop()
        with suppress(OSError):
            # SSLSocket's own method would also stop decrypting what is received.
            socket.socket.shutdown(self._destination, socket.SHUT_WR)

    def send(self, data: bytes) -> None:
        """Write `data`.  If the destination is full, stop reading until it accepts the rest."""
        try:
            while data and not self._broken:
                data = data[self._destination.send(data) :]
        except BlockingIOError, ssl.SSLWantWriteError:
            self.stop()
            self._loop.add_writer(self._destination.fileno(), self._resume, data)
        except OSError:
            self._broken = True  # the destination's last bytes must still go the other way
        else:
            self._on_sent()

    def _resume(self, data: bytes) -> None:
        """Send the remaining `data`, and resume reading."""
        self.blocked = False
        self._loop.remove_writer(self._destination.fileno())
        if self._reading:
            self._loop.add_reader(self._source.fileno(), self._receive)
        self.send(data + self._on_received(b""))

    def _receive(self) -> None:
        """Forward one chunk from the source socket, or signal that it has closed."""
        try:
            data = self._source.recv(CHUNK_BYTES)
        except BlockingIOError, ssl.SSLWantReadError:
            return
        except OSError:
            data = b""
        if data:
            self.send(self._on_received(data))
        else:
            self._reading = False
            self._loop.remove_reader(self._source.fileno())
            self._on_closed()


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
