"""Reads an endless gRPC stream in batches, to spend little CPU time per message.

etcd sends one message for each revision.  grpcio and h2 each spend far more time on a message than
it takes to decode it.  So the socket is read at intervals, DATA frames are unpacked here, and h2
sees only the other frames.

grpcio also discards the messages that it has received, but not handed out, when a connection
breaks.  Those are the last writes of a member that has died, which the change log needs most.
"""

import contextlib
import select
import socket
import ssl
import struct
import time
from collections.abc import Generator
from typing import TYPE_CHECKING

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.grpc_call import (
    CONNECTION_LOST,
    NOT_GRPC,
    STREAM_ID,
    connect,
    pop_complete_messages,
    process_frames,
    start_call,
)
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.adapters.http.client import Cancellation, enable_keepalive, reason_of

if TYPE_CHECKING:
    from h2.connection import H2Connection

GATHER_SECONDS = 0.02
"""The pause between two reads, in which messages collect in the kernel."""
_BLOCK_BYTES = 64 * 1024
_BATCH_BYTES = 4 * 1024 * 1024

# HTTP/2 (RFC 9113).
_FRAME = struct.Struct(">IBI")
"""A frame header: the length (24 bits) with the type, the flags, and the stream ID."""
_FRAME_BYTES_MAX = 16 * 1024
_DATA, _WINDOW_UPDATE = 0, 8
_END_STREAM, _PADDED = 1, 8
_ENDED = "the member ended the stream"


def stream_batches(
    client_url: str,
    method: str,
    request: bytes,
    *,
    first_within: float,
    max_message_bytes: int,
    user_token: str,
    tls_identity: IdentityProvider | None,
    cancellation: Cancellation,
) -> Generator[list[bytes]]:
    """Send `request`, and yield the responses in batches.

    Only the first response has a time limit, of `first_within` seconds.  This always ends by
    raising StreamFailed, after it has yielded every message that was received.
    """
    try:
        deadline: float | None = time.monotonic() + first_within
        with (
            connect(client_url, first_within, tls_identity) as connection,
            cancellation.shutdown_on_cancel(connection),
        ):
            enable_keepalive(connection)  # also keeps firewalls from dropping an idle stream
            reader = _Reader(
                connection, start_call(connection, client_url, method, request, user_token)
            )
            while not cancellation.cancelled:
                reader.wait(deadline)
                batch, failure = reader.read(max_message_bytes)
                if batch:
                    deadline = None
                    yield batch
                if failure is not None:
                    raise failure
    except TimeoutError as error:
        raise StreamFailed(f"no answer within {first_within:g} s") from error
    except OSError as error:
        raise StreamFailed(reason_of(error)) from error
    raise StreamFailed("the stream was closed")


class _Reader:
    def __init__(self, connection: socket.socket, http2: H2Connection) -> None:
        connection.setblocking(False)
        self._connection = connection
        self._http2 = http2
        self._readable = select.poll()
        self._readable.register(connection, select.POLLIN)
        # Buffers: received HTTP/2 frames, their unpacked payload, and output for the socket.
        self._frames = bytearray()
        self._data = bytearray()
        self._unsent = bytearray()
        self._next_read_at = 0.0
        """When to read next, by time.monotonic()."""

    def wait(self, deadline: float | None) -> None:
        """Wait until the next read is due and the socket is readable.  Raises TimeoutError."""
        time.sleep(max(0.0, self._next_read_at - time.monotonic()))
        remaining_ms = None if deadline is None else (deadline - time.monotonic()) * 1000
        has_expired = remaining_ms is not None and remaining_ms <= 0
        if has_expired or not self._readable.poll(remaining_ms):
            raise TimeoutError

    def read(self, max_message_bytes: int) -> tuple[list[bytes], StreamFailed | None]:
        """Return the messages that have arrived, and the error that ended the stream, if any."""
        failure = None
        batch = list[bytes]()
        # Run every step even after a failure.  A later step's error replaces an earlier step's,
        # because its cause came first on the wire.
        for step in (self._receive, self._unpack_frames):
            try:
                step()
            except StreamFailed as error:
                failure = error
        try:
            for message in pop_complete_messages(self._data, max_message_bytes):
                batch.append(message)
        except StreamFailed as error:
            failure = error
        self._send()
        return batch, failure

    def _receive(self) -> None:
        """Buffer the bytes that have arrived, and schedule the next read."""
        try:
            while len(self._frames) < _BATCH_BYTES:
                block = self._connection.recv(_BLOCK_BYTES)
                if not block:
                    raise StreamFailed(CONNECTION_LOST)
                self._frames += block
        except BlockingIOError, ssl.SSLWantReadError:
            pass
        except OSError as error:
            raise StreamFailed(reason_of(error)) from error
        # Skip the pause under heavy traffic, or the kernel's buffer might fill up.
        pause = GATHER_SECONDS if len(self._frames) < _BLOCK_BYTES else 0.0
        self._next_read_at = time.monotonic() + pause

    def _unpack_frames(self) -> None:
        """Move the payload of complete DATA frames to `_data`, and pass other frames to h2."""
        frames = self._frames
        offset = 0
        consumed_bytes = 0
        while len(frames) - offset >= _FRAME.size:
            length_and_type, flags, _ = _FRAME.unpack_from(frames, offset)
            length = length_and_type >> 8
            start = offset + _FRAME.size
            end = start + length
            if length > _FRAME_BYTES_MAX:
                raise StreamFailed(NOT_GRPC)
            if end > len(frames):
                break
            if length_and_type & 0xFF == _DATA:
                consumed_bytes += length
                if flags & _PADDED and length:
                    padding_bytes = frames[start]
                    self._data += frames[start + 1 : end - padding_bytes]
                else:
                    self._data += frames[start:end]
                if flags & _END_STREAM:
                    raise StreamFailed(_ENDED)
            else:
                self._handle_control_frame(bytes(frames[offset:end]))
            offset = end
        del frames[:offset]
        self._unsent += self._http2.data_to_send()
        if consumed_bytes:
            self._reopen_windows(consumed_bytes)

    def _reopen_windows(self, consumed_bytes: int) -> None:
        """Queue HTTP/2 WINDOW_UPDATE frames for the connection (stream 0) and for the stream.

        h2 does not send them, because it has not seen the DATA frames.
        """
        increment = consumed_bytes.to_bytes(4)
        for stream in (0, STREAM_ID):
            header = _FRAME.pack(len(increment) << 8 | _WINDOW_UPDATE, 0, stream)
            self._unsent += header + increment

    def _handle_control_frame(self, frame: bytes) -> None:
        """Pass an HTTP/2 frame to the h2 library.  Raises StreamFailed if it ends the stream."""
        if process_frames(self._http2, frame, self._data):
            raise StreamFailed(_ENDED)

    def _send(self) -> None:
        """Send as much pending output as the socket accepts.

        Errors are ignored: the next read reports them, after the messages that are still buffered.
        """
        if self._unsent:
            with contextlib.suppress(OSError):
                del self._unsent[: self._connection.send(self._unsent)]
