"""Copies bytes between two connections, no faster than each side reads them."""

from __future__ import annotations

import asyncio
from typing import cast

CHUNK_BYTES = 128 * 1024


class Side(asyncio.BufferedProtocol):
    """One of the two connections.  What it receives before `join` is kept in `early_data`."""

    transport: asyncio.Transport

    def __init__(self, buffer: memoryview) -> None:
        """All sides in one event loop can share `buffer`."""
        self._buffer = buffer
        self._peer: Side | None = None
        self.early_data = b""
        self.received = asyncio.Event()
        """Set when `early_data` grows."""
        self.closed = asyncio.Event()

    def join(self, peer: Side) -> None:
        """Start to forward in both directions."""
        self._peer, peer._peer = peer, self
        for source, destination in ((self, peer), (peer, self)):
            source.transport.resume_reading()
            destination.transport.write(source.early_data)
            source.early_data = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Limit what is buffered for a slow reader."""
        self.transport = cast("asyncio.Transport", transport)
        self.transport.set_write_buffer_limits(CHUNK_BYTES)

    def get_buffer(self, _size_hint: int) -> memoryview:
        """Where the transport puts the next bytes."""
        return self._buffer

    def buffer_updated(self, count: int) -> None:
        """Forward a copy, because the transport may hold on to it."""
        data = bytes(self._buffer[:count])
        if self._peer is None:
            self.early_data += data
            self.received.set()
            if len(self.early_data) >= CHUNK_BYTES:
                self.transport.pause_reading()
        elif not self._peer.transport.is_closing():
            self._peer.transport.write(data)

    def pause_writing(self) -> None:
        """This side reads too slowly, so stop reading from the other."""
        if self._peer is not None and not self._peer.closed.is_set():
            self._peer.transport.pause_reading()

    def resume_writing(self) -> None:
        """This side has caught up."""
        if self._peer is not None and not self._peer.closed.is_set():
            self._peer.transport.resume_reading()

    def connection_lost(self, _error: Exception | None) -> None:
        """Close the other side, after it has received what is buffered."""
        self.closed.set()
        if self._peer is not None and not self._peer.transport.is_closing():
            self._peer.transport.close()

    def abort(self) -> None:
        """Close this side at once."""
        if not self.closed.is_set():
            self.transport.abort()
