"""Makes one gRPC call to etcd with h2, because executors and etcd-mesos-ctl have no grpcio.

The JSON gateway sends a snapshot five times slower, and has no HashKV in etcd 3.4.  The socket is
read only as fast as the caller consumes the messages.
"""

import socket
import struct
import time
from collections.abc import Generator, Iterator
from typing import Any
from urllib.parse import unquote

lazy from h2.config import H2Configuration
lazy from h2.connection import H2Connection
lazy from h2.events import (
    DataReceived,
    ResponseReceived,
    StreamEnded,
    StreamReset,
    TrailersReceived,
)
lazy from h2.exceptions import H2Error
lazy from h2.settings import SettingCodes, Settings

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import host_and_port
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.adapters.http import connecting
from etcdmesos.adapters.http.client import reason_of
from etcdmesos.adapters.http.client_tls import wrap_in_tls

_BLOCK_BYTES = 256 * 1024
_WINDOW_BYTES = 16 * 1024 * 1024
"""The flow-control window is large, or etcd would wait for this process on a busy machine.

Unread data stays in the kernel.
"""
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
"""gRPC's own default; etcd's messages of a snapshot have 32 KiB."""
_PREFIX = struct.Struct(">BI")
"""The prefix of a gRPC message: whether it is compressed, and its length."""
STREAM_ID = 1
UNIX_SCHEME = "unix://"
CONNECTION_LOST = "the connection was lost in the middle of the stream"
NOT_GRPC = "the response is not gRPC"
NO_CERTIFICATE = "it needs a client certificate, but none is configured"


class MessageTooLong(StreamFailed):
    """A message exceeds the limit."""


class Rejected(StreamFailed):
    """etcd returned an error."""

    def __init__(self, etcd_message: str) -> None:
        super().__init__(f"refused: {etcd_message}")
        self.etcd_message = etcd_message


def call_grpc(
    client_url: str,
    method: str,
    request: bytes,
    *,
    idle_seconds: float,
    seconds: float,
    user_token: str = "",
    tls_identity: IdentityProvider | None = None,
    announced_length: int | None = None,
) -> Generator[bytes]:
    """Send the protobuf message `request`, and yield the responses until etcd ends the stream.

    `idle_seconds` limits each silence, and `seconds` the whole call.  `announced_length` is sent
    instead of the request's real length.  Raises BadUsage for an invalid URL, and StreamFailed.
    """
    deadline = time.monotonic() + seconds
    try:
        connection = connect(client_url, min(idle_seconds, seconds), tls_identity)
    except TimeoutError as error:
        raise StreamFailed("no connection within the time limit") from error
    except OSError as error:
        raise StreamFailed(reason_of(error)) from error
    with connection:
        try:
            http2 = start_call(
                connection, client_url, method, request, user_token, announced_length
            )
            yield from _read_messages(connection, http2, deadline)
        except TimeoutError as error:
            if time.monotonic() > deadline:
                raise StreamFailed(f"not complete within {seconds:g} s") from error
            raise StreamFailed(f"nothing was received for {idle_seconds:g} s") from error
        except OSError as error:
            raise StreamFailed(reason_of(error)) from error


def connect(
    client_url: str, seconds: float, tls_identity: IdentityProvider | None
) -> socket.socket:
    """Connect to an http, https or unix URL.  Raises BadUsage, StreamFailed and OSError."""
    if client_url.startswith(UNIX_SCHEME):
        return unix_socket(client_url, seconds)
    host, port = host_and_port(client_url)
    connection = connecting.connect(host, port, seconds)
    if client_url.startswith("https:"):
        return _start_tls(connection, host, tls_identity)
    return connection


def unix_socket(url: str, seconds: float) -> socket.socket:
    """Connect to `unix://PATH`.  Raises OSError."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(seconds)
        connection.connect(url.removeprefix(UNIX_SCHEME))
        return connection.dup()


def _start_tls(
    connection: socket.socket, host: str, tls_identity: IdentityProvider | None
) -> socket.socket:
    """Wrap `connection` in TLS for HTTP/2.  Raises StreamFailed and OSError."""
    if tls_identity is None:
        connection.close()
        raise StreamFailed(NO_CERTIFICATE)
    identity = tls_identity()
    server_name = identity.server_name or host
    return wrap_in_tls(connection, identity.http2_context, server_name, handshake=True)


def start_call(
    connection: socket.socket,
    client_url: str,
    method: str,
    request: bytes,
    user_token: str,
    announced_length: int | None = None,
) -> H2Connection:
    """Send a gRPC request as the connection's only HTTP/2 stream.  Raises OSError.

    `announced_length`, if given, replaces the request's real length in the gRPC message prefix.
    """
    config = H2Configuration(
        client_side=True, header_encoding="utf-8", validate_inbound_headers=False
    )
    http2 = H2Connection(config)
    window = {SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW_BYTES, SettingCodes.ENABLE_PUSH: 0}
    http2.local_settings = Settings(client=True, initial_values=window)
    http2.initiate_connection()
    http2.increment_flow_control_window(_WINDOW_BYTES)
    url = "http://localhost" if client_url.startswith(UNIX_SCHEME) else client_url
    scheme, _, authority = url.partition("://")
    headers = [
        (":method", "POST"),
        (":scheme", scheme),
        (":path", method),
        (":authority", authority.rstrip("/")),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
        *([("token", user_token)] if user_token else []),
    ]
    http2.send_headers(STREAM_ID, headers)
    http2.send_data(
        STREAM_ID, _PREFIX.pack(0, announced_length or len(request)) + request, end_stream=True
    )
    connection.sendall(http2.data_to_send())
    return http2


def _read_messages(
    connection: socket.socket, http2: H2Connection, deadline: float
) -> Iterator[bytes]:
    """Yield the stream's messages.  Raises an error unless the stream ends cleanly."""
    buffer = bytearray()
    while block := connection.recv(_BLOCK_BYTES):
        if time.monotonic() > deadline:
            raise TimeoutError
        try:
            ended = process_frames(http2, block, buffer)
        except StreamFailed:
            # Deliver the messages that arrived before the failure.
            yield from pop_complete_messages(buffer, MESSAGE_BYTES_MAX)
            raise
        yield from pop_complete_messages(buffer, MESSAGE_BYTES_MAX)
        if ended and buffer:
            raise StreamFailed("the stream ended in the middle of a message")
        if ended:
            return
        connection.sendall(http2.data_to_send())
    raise StreamFailed(CONNECTION_LOST)


def process_frames(http2: H2Connection, block: bytes, data: bytearray) -> bool:
    """Feed the received `block` to h2, and append the stream's payload to `data`.

    Returns whether the stream has ended.  Raises StreamFailed.
    """
    try:
        events = http2.receive_data(block)
    except H2Error as error:
        raise StreamFailed(NOT_GRPC) from error
    consumed_bytes = 0
    for event in events:
        if isinstance(event, DataReceived):
            consumed_bytes += event.flow_controlled_length or 0
            data += event.data or b""
        elif isinstance(event, ResponseReceived | TrailersReceived):
            _raise_for_status(dict(event.headers or ()))
        elif isinstance(event, StreamReset):
            raise StreamFailed("the stream was cut off")
    ended = any(isinstance(event, StreamEnded) for event in events)
    if consumed_bytes and not ended:
        http2.acknowledge_received_data(consumed_bytes, STREAM_ID)
    return ended


def _raise_for_status(headers: dict[Any, Any]) -> None:
    """Raise StreamFailed if the headers or trailers report an HTTP or gRPC error."""
    status = headers.get(":status", "200")
    if status != "200":
        raise StreamFailed(f"HTTP status {status}, not an etcd response")
    if (code := headers.get("grpc-status", "0")) != "0":
        message = unquote(headers.get("grpc-message", "")) or f"code {code}"
        raise Rejected(" ".join(message.split()))


def pop_complete_messages(buffer: bytearray, max_message_bytes: int) -> Iterator[bytes]:
    """Yield and remove the complete messages at the start of `buffer`.  Raises StreamFailed."""
    while len(buffer) >= _PREFIX.size:
        compressed, length = _PREFIX.unpack_from(buffer)
        if compressed or length > max_message_bytes:
            raise (StreamFailed if compressed else MessageTooLong)("not an etcd response")
        end = _PREFIX.size + length
        if len(buffer) < end:
            return
        yield bytes(memoryview(buffer)[_PREFIX.size : end])
        del buffer[:end]
