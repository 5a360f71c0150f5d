"""A gRPC server, built on h2, that answers one call with a stream and may break it off."""

import socket
from collections.abc import Callable, Iterable, Mapping

from attrs import field, frozen
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded

OK_TRAILERS = {"grpc-status": "0", "grpc-message": ""}
MAX_FRAME_BYTES = 16 * 1024


@frozen(kw_only=True)
class Answer:
    """The response that the server sends."""

    headers: Mapping[str, str] = {":status": "200", "content-type": "application/grpc"}
    data: Iterable[bytes]
    trailers: Mapping[str, str] | None = field(factory=lambda: dict(OK_TRAILERS))
    """The gRPC trailers.  With None, the stream is never completed."""
    stays_open: bool = False
    """Whether the server keeps the connection open after sending."""


def framed(message: bytes) -> bytes:
    """Return `message` with gRPC's frame header: no compression, and the length."""
    return b"\0" + len(message).to_bytes(4, "big") + message


def serving(answer: Answer) -> Callable[[socket.socket], None]:
    """Return a connection handler for `peer` that responds to one request with `answer`."""

    def serve(connection: socket.socket) -> None:
        http2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        http2.initiate_connection()
        connection.sendall(http2.data_to_send())
        while not any(isinstance(e, StreamEnded) for e in _receive_events(connection, http2)):
            pass
        http2.send_headers(1, list(answer.headers.items()))
        for data in answer.data:
            _send(connection, http2, data)
        if answer.trailers is not None:
            http2.send_headers(1, list(answer.trailers.items()), end_stream=True) if (
                answer.trailers
            ) else http2.end_stream(1)
        connection.sendall(http2.data_to_send())
        if answer.stays_open:
            connection.recv(1)
            connection.recv(1 << 20)
        else:
            connection.shutdown(socket.SHUT_WR)
        while connection.recv(65536):
            pass

    return serve


def _receive_events(connection: socket.socket, http2: H2Connection) -> list[object]:
    data = connection.recv(65536)
    if not data:
        raise ConnectionError
    events: list[object] = list(http2.receive_data(data))
    connection.sendall(http2.data_to_send())
    return events


def _send(connection: socket.socket, http2: H2Connection, data: bytes) -> None:
    """Send `data` on stream 1, waiting whenever the flow-control window is exhausted."""
    while data:
        while not (window := http2.local_flow_control_window(1)):
            _receive_events(connection, http2)
        chunk, data = data[: min(window, MAX_FRAME_BYTES)], data[min(window, MAX_FRAME_BYTES) :]
        http2.send_data(1, chunk)
        connection.sendall(http2.data_to_send())
