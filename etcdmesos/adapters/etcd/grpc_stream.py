"""A gRPC stream without an end, read in batches for little CPU time per message.

etcd sends one message for each revision.  grpcio and h2 each spend far more time on a message than
it takes to decode it.  So the socket is read at intervals, DATA frames are unpacked here, and h2
sees only the other frames.
"""

from __future__ import annotations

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
    CUT,
    NOT_GRPC,
    STREAM,
    begin,
    connect,
    received,
    whole_messages,
)
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.adapters.http.client import Cancellation, notice_who_vanished, reason_of

if TYPE_CHECKING:
    from h2.connection import H2Connection

GATHER_SECONDS = 0.02
"""The pause between two reads, in which messages collect in the kernel."""
_BLOCK_BYTES = 64 * 1024
_BATCH_BYTES = 4 * 1024 * 1024

# HTTP/2 (RFC 9113).
_FRAME = struct.Struct(">IBI")
"""Length (24 bits) and type, flags, stream."""
_FRAME_BYTES_MAX = 16 * 1024
_DATA, _WINDOW_UPDATE = 0, 8
_END_STREAM, _PADDED = 1, 8
_ENDED = "the member ended the stream"


def batches(
    client_url: str,
    method: str,
    request: bytes,
    *,
    first_within: float,
    longest: int,
    user_token: str,
    tls_identity: IdentityProvider | None,
    cancellation: Cancellation,
) -> Generator[list[bytes], None, None]:
    """The messages that answer `request`, of at most `longest` bytes each.

    Only the first one has a time limit.  Always ends by raising StreamFailed, after it has yielded
    every message that was received.
    """
    try:
        deadline: float | None = time.monotonic() + first_within
        with (
            connect(client_url, first_within, tls_identity) as connection,
            cancellation.ends(connection),
        ):
            notice_who_vanished(connection)  # also keeps firewalls from dropping an idle stream
            reader = _Reader(connection, begin(connection, client_url, method, request, user_token))
            while not cancellation.cancelled:
                reader.wait(deadline)
                batch, failure = reader.read(longest)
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
        self._frames = bytearray()
        self._data = bytearray()
        self._unsent = bytearray()
        self._read_at = 0.0
        """When to read next, by time.monotonic()."""

    def wait(self, deadline: float | None) -> None:
        """Return when there is something to read.  Raises TimeoutError."""
        time.sleep(max(0.0, self._read_at - time.monotonic()))
        left = None if deadline is None else deadline - time.monotonic()
        if (left is not None and left <= 0) or not self._readable.poll(left and left * 1000):
            raise TimeoutError

    def read(self, longest: int) -> tuple[list[bytes], StreamFailed | None]:
        """The messages that have arrived, and why there will be no more."""
        failure, batch = None, list[bytes]()
        # In this order, and each despite a failure before it: the last failure came first on the
        # wire.
        for step in (self._receive, self._unpack):
            try:
                step()
            except StreamFailed as error:
                failure = error
        try:
            for message in whole_messages(self._data, longest):
                batch.append(message)
        except StreamFailed as error:
            failure = error
        self._send()
        return batch, failure

    def _receive(self) -> None:
        try:
            while len(self._frames) < _BATCH_BYTES:
                block = self._connection.recv(_BLOCK_BYTES)
                if not block:
                    raise StreamFailed(CUT)
                self._frames += block
        except (BlockingIOError, ssl.SSLWantReadError):
            pass
        except OSError as error:
            raise StreamFailed(reason_of(error)) from error
        # With this much traffic the kernel's buffer might fill up during a pause.
        pause = GATHER_SECONDS if len(self._frames) < _BLOCK_BYTES else 0.0
        self._read_at = time.monotonic() + pause

    def _unpack(self) -> None:
        frames, at, taken = self._frames, 0, 0
        while len(frames) - at >= _FRAME.size:
            head, flags, _ = _FRAME.unpack_from(frames, at)
            length, start = head >> 8, at + _FRAME.size
            end = start + length
            if length > _FRAME_BYTES_MAX:
                raise StreamFailed(NOT_GRPC)
            if end > len(frames):
                break
            if head & 0xFF == _DATA:
                taken += length
                if flags & _PADDED and length:
                    self._data += frames[start + 1 : end - frames[start]]
                else:
                    self._data += frames[start:end]
                if flags & _END_STREAM:
                    raise StreamFailed(_ENDED)
            else:
                self._control(bytes(frames[at:end]))
            at = end
        del frames[:at]
        self._unsent += self._http2.data_to_send()
        for stream in (0, STREAM) if taken else ():
            self._unsent += _FRAME.pack(4 << 8 | _WINDOW_UPDATE, 0, stream) + taken.to_bytes(4)

    def _control(self, frame: bytes) -> None:
        if received(self._http2, frame, self._data):
            raise StreamFailed(_ENDED)

    def _send(self) -> None:
        """A failure shows at the next read, after the messages that are still buffered."""
        if self._unsent:
            with contextlib.suppress(OSError):
                del self._unsent[: self._connection.send(self._unsent)]
