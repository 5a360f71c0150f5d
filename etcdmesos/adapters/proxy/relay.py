"""Copies bytes between two non-blocking sockets, no faster than each side reads them.

This does not use asyncio's transports.  Its TLS transport can drop the end of a response if the
server closes while reading is paused, and it allocates 256 KiB for every idle connection.
"""

from __future__ import annotations

import asyncio
import socket
import ssl

CHUNK_BYTES = 64 * 1024
"""The most that is buffered in each direction.  It exceeds a TLS record, so OpenSSL never holds
decrypted bytes of which the event loop is unaware."""


async def relay(client: socket.socket, server: socket.socket, first_bytes: bytes) -> None:
    """Forward until either side closes.  `first_bytes` were already read from the client."""
    closed = asyncio.Event()
    directions = _Direction(client, server, closed), _Direction(server, client, closed)
    try:
        directions[0].send(first_bytes)
        await closed.wait()
    finally:
        for direction in directions:
            direction.stop()


class _Direction:
    """Waits either for the source to have data, or for the destination to accept it."""

    def __init__(
        self, source: socket.socket, destination: socket.socket, closed: asyncio.Event
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._source = source
        self._destination = destination
        self._closed = closed
        self._broken = False
        self._loop.add_reader(source.fileno(), self._receive)

    def stop(self) -> None:
        self._loop.remove_reader(self._source.fileno())
        self._loop.remove_writer(self._destination.fileno())

    def send(self, data: bytes) -> None:
        try:
            while data and not self._broken:
                data = data[self._destination.send(data) :]
        except (BlockingIOError, ssl.SSLWantWriteError):
            self.stop()
            self._loop.add_writer(self._destination.fileno(), self._resume, data)
        except OSError:
            self._broken = True  # the destination's last bytes must still go the other way

    def _resume(self, data: bytes) -> None:
        self.stop()
        self._loop.add_reader(self._source.fileno(), self._receive)
        self.send(data)

    def _receive(self) -> None:
        try:
            data = self._source.recv(CHUNK_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError):
            return
        except OSError:
            data = b""
        if data:
            self.send(data)
        else:
            self._closed.set()


async def handshake(connection: ssl.SSLSocket) -> None:
    """Complete the TLS handshake.  Raises OSError."""
    loop, descriptor = asyncio.get_running_loop(), connection.fileno()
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
