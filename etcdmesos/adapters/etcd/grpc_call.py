"""One call of etcd's gRPC interface, by h2: executors and etcd-mesos-ctl have no grpcio.

The JSON gateway sends a snapshot five times slower, and in 3.4 has no HashKV.  Nothing is read
ahead.
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import host_and_port
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.adapters.http.client import reason_of

if TYPE_CHECKING:
    from h2.connection import H2Connection

_BLOCK_BYTES = 256 * 1024
_WINDOW_BYTES = 16 * 1024 * 1024
"""Large, or etcd would wait for us on a busy machine.  What is not read yet waits in the kernel."""
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
"""gRPC's own default; etcd's messages of a snapshot have 32 KiB."""
_PREFIX = struct.Struct(">BI")
"""Whether a message is compressed, and its length."""
_UNKNOWN = 2
"""gRPC's status code for any other error."""
STREAM = 1
UNIX = "unix://"
REFUSED = "refused: "
"""Begins the text of an error that etcd itself has sent."""
CUT = "the connection was lost in the middle of the stream"
NOT_GRPC = "the response is not gRPC"


class MessageTooLong(StreamFailed):
    """A message exceeds the limit."""


class NoConnection(StreamFailed):
    """The request was not sent."""


class Rejected(StreamFailed):
    """etcd answered with an error: `code` is gRPC's status code, and `said` is etcd's text."""

    def __init__(self, code: int, said: str) -> None:
        super().__init__(f"{REFUSED}{said}")
        self.code = code
        self.said = said


def messages(
    client_url: str,
    method: str,
    request: bytes,
    *,
    idle_seconds: float,
    seconds: float,
    user_token: str = "",
    tls_identity: IdentityProvider | None = None,
    announced: int | None = None,
) -> Generator[bytes, None, None]:
    """The messages that answer `request`, a protobuf message, until etcd says that it was all.

    `idle_seconds` is how long etcd may send nothing, `seconds` how long all may take.  `announced`
    replaces the request's length.  Raises BadUsage for an address that is none, and StreamFailed.
    """
    deadline = time.monotonic() + seconds
    try:
        connection = connect(client_url, min(idle_seconds, seconds), tls_identity)
    except TimeoutError as error:
        raise NoConnection("no connection within the time limit") from error
    except OSError as error:
        raise NoConnection(reason_of(error)) from error
    with connection:
        try:
            http2 = begin(connection, client_url, method, request, user_token, announced)
            yield from _messages(connection, http2, deadline)
        except TimeoutError as error:
            if time.monotonic() > deadline:
                raise StreamFailed(f"not complete within {seconds:g} s") from error
            raise StreamFailed(f"nothing was received for {idle_seconds:g} s") from error
        except OSError as error:
            raise StreamFailed(reason_of(error)) from error


def connect(
    client_url: str, seconds: float, tls_identity: IdentityProvider | None
) -> socket.socket:
    """Raises BadUsage, StreamFailed and OSError."""
    if client_url.startswith(UNIX):
        return unix_socket(client_url, seconds)
    address = host_and_port(client_url)
    connection = socket.create_connection(address, seconds)
    # Or a request after a TLS handshake waits 40 ms for an acknowledgement.
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return (
        _secured(connection, address[0], tls_identity)
        if client_url.startswith("https:")
        else connection
    )


def unix_socket(url: str, seconds: float) -> socket.socket:
    """A connection to `unix://PATH`.  Raises OSError."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(seconds)
        connection.connect(url.removeprefix(UNIX))
        return connection.dup()


def _secured(
    connection: socket.socket, host: str, tls_identity: IdentityProvider | None
) -> socket.socket:
    """The connection with TLS.  Raises StreamFailed and OSError."""
    if tls_identity is None:
        connection.close()
        raise NoConnection("it needs a client certificate, but none is configured")
    identity = tls_identity()
    return identity.http2_context.wrap_socket(
        connection, server_hostname=identity.server_name or host
    )


def begin(
    connection: socket.socket,
    client_url: str,
    method: str,
    request: bytes,
    user_token: str,
    announced: int | None = None,
) -> H2Connection:
    """Send the request as the connection's only stream.  Raises OSError."""
    # Not at the top: an executor starts without it.
    from h2.config import H2Configuration
    from h2.connection import H2Connection
    from h2.settings import SettingCodes, Settings

    config = H2Configuration(
        client_side=True, header_encoding="utf-8", validate_inbound_headers=False
    )
    http2 = H2Connection(config)
    window = {SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW_BYTES, SettingCodes.ENABLE_PUSH: 0}
    http2.local_settings = Settings(client=True, initial_values=window)
    http2.initiate_connection()
    http2.increment_flow_control_window(_WINDOW_BYTES)
    url = "http://localhost" if client_url.startswith(UNIX) else client_url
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
    http2.send_headers(STREAM, headers)
    http2.send_data(STREAM, _PREFIX.pack(0, announced or len(request)) + request, end_stream=True)
    connection.sendall(http2.data_to_send())
    return http2


def _messages(connection: socket.socket, http2: H2Connection, deadline: float) -> Iterator[bytes]:
    """The messages in the stream; their end is the stream's good one."""
    held = bytearray()
    while block := connection.recv(_BLOCK_BYTES):
        if time.monotonic() > deadline:
            raise TimeoutError
        try:
            ended = received(http2, block, held)
        except StreamFailed:
            yield from whole_messages(held, MESSAGE_BYTES_MAX)
            raise
        yield from whole_messages(held, MESSAGE_BYTES_MAX)
        if ended and held:
            raise StreamFailed("the stream ended in the middle of a message")
        if ended:
            return
        connection.sendall(http2.data_to_send())
    raise StreamFailed(CUT)


def received(http2: H2Connection, block: bytes, data: bytearray) -> bool:
    """Add the stream's part of `block` to `data`.  Returns whether the stream has ended, and raises
    StreamFailed."""
    from h2.events import DataReceived, ResponseReceived, StreamEnded, StreamReset, TrailersReceived
    from h2.exceptions import H2Error

    try:
        events = http2.receive_data(block)
    except H2Error as error:
        raise StreamFailed(NOT_GRPC) from error
    taken = 0
    for event in events:
        if isinstance(event, DataReceived):
            taken += event.flow_controlled_length or 0
            data += event.data or b""
        elif isinstance(event, ResponseReceived | TrailersReceived):
            _refuse_complaints(dict(event.headers or ()))
        elif isinstance(event, StreamReset):
            raise StreamFailed("the stream was cut off")
    ended = any(isinstance(event, StreamEnded) for event in events)
    if taken and not ended:
        http2.acknowledge_received_data(taken, STREAM)
    return ended


def _refuse_complaints(headers: dict[Any, Any]) -> None:
    """Raises StreamFailed for what says that something is wrong."""
    status = headers.get(":status", "200")
    if status != "200":
        raise StreamFailed(f"HTTP status {status}, not an etcd response")
    if (code := headers.get("grpc-status", "0")) != "0":
        said = unquote(headers.get("grpc-message", "")) or f"code {code}"
        raise Rejected(int(code) if code.isdecimal() else _UNKNOWN, " ".join(said.split()))


def whole_messages(held: bytearray, longest: int) -> Iterator[bytes]:
    """Remove the complete messages from the start of `held`.  Raises StreamFailed."""
    while len(held) >= _PREFIX.size:
        compressed, length = _PREFIX.unpack_from(held)
        if compressed or length > longest:
            raise (StreamFailed if compressed else MessageTooLong)("not an etcd response")
        end = _PREFIX.size + length
        if len(held) < end:
            return
        yield bytes(memoryview(held)[_PREFIX.size : end])
        del held[:end]
