"""Finds where HTTP/1 messages and HTTP/2 frames end, so that a client can be moved between them.

Every forwarded byte passes through here, so these classes read only lengths and skip the bodies.
h11 and h2 would copy and validate everything.  Nothing is rejected: that is left to etcd.
"""

from __future__ import annotations

import re
from collections.abc import Generator

HTTP2_PREFACE = b"PRI "
TLS_HANDSHAKE = b"\x16"
"""The first bytes that an HTTP/2 client sends, and those of a TLS client."""
GOAWAY = bytes.fromhex("000008 07 00 00000000  7fffffff 00000000")
"""This frame has the highest stream ID and NO_ERROR.  The client completes the requests that it has
begun, and opens another connection for new ones (RFC 9113, section 6.8)."""

_FRAME_HEADER_BYTES = 9
_CLIENT_PREFACE_BYTES = 24
_DATA_TYPE = 0
_RESET_TYPE = 3
_GOAWAY_TYPE = 7
_HEADER_TYPES = (1, 5, 9)  # HEADERS, PUSH_PROMISE and CONTINUATION
_END_STREAM = 1
_END_HEADERS = 4
_RESET_HEADER = bytes.fromhex("000004 03 00")
_REFUSED_STREAM = bytes.fromhex("00000007")
"""gRPC reports this error as UNAVAILABLE, like a closed connection."""
_RENEWAL = re.compile(rb"\0\0\0\0[\x02-\x0b]\x08")
_RENEWAL_BYTES = 6
"""The start of a gRPC message that has only a number in field 1, like LeaseKeepAliveRequest."""

_MAX_LINE_BYTES = 16 * 1024
_START_LINE = re.compile(
    rb"(?:GET|POST|PUT|DELETE|OPTIONS) \S+ HTTP/1\.1|HTTP/1\.1 (?P<status>\d{3}).*"
)


class LeaseRenewals:
    """Follows the frames that a client sends, and finds the streams on which it renews leases.

    The names of methods are compressed.  But a client keeps only watches and renewals open for
    more requests, and those requests begin differently.
    """

    def __init__(self) -> None:
        self.waiting_since: dict[bytes, float] = {}
        """When the first unanswered renewal was sent, by stream ID."""
        self._frame_start = b""
        self._skip = _CLIENT_PREFACE_BYTES

    def feed(self, data: bytes, now: float) -> None:
        """Scan the client's next bytes."""
        data = self._frame_start + data
        position = self._skip
        while (payload := position + _FRAME_HEADER_BYTES) <= len(data):
            end = payload + int.from_bytes(data[position : position + 3])
            if len(data) < min(end, payload + _RENEWAL_BYTES):
                break
            frame_type, flags = data[position + 3 : position + 5]
            stream = data[position + 5 : payload]
            if frame_type == _RESET_TYPE or flags & _END_STREAM:
                self.waiting_since.pop(stream, None)
            elif frame_type == _DATA_TYPE and _RENEWAL.match(data, payload, end):
                self.waiting_since.setdefault(stream, now)
            position = end
        self._frame_start = data[position:]
        self._skip = max(0, position - len(data))

    def note_response(self, stream: bytes) -> None:
        """Note that the server has responded on `stream`."""
        self.waiting_since.pop(stream, None)


class Http2Frames:
    """Follows the frames that a server sends, and can insert others between them."""

    def __init__(self) -> None:
        self.renewals = LeaseRenewals()
        self._header = b""
        self._payload_remaining = 0
        self._may_insert_frame = False  # the server's first frame must be SETTINGS
        self._goaway_sent = False

    def forward(self, data: bytes, *, go_away: bool) -> bytes:
        """Track frame boundaries in the server's `data`, and return the bytes for the client.

        With `go_away`, insert one GOAWAY frame at the first legal place, so that the client
        reconnects.
        """
        position = 0
        while True:
            # Skip the frame's payload, which may continue beyond `data`.
            position += self._payload_remaining
            self._payload_remaining = max(0, position - len(data))
            if self._payload_remaining:
                break
            if go_away and not self._goaway_sent and self._at_boundary:
                self._goaway_sent = True
                data = data[:position] + GOAWAY + data[position:]
                position += len(GOAWAY)
            # Collect the next frame's header, which may arrive in several pieces.
            header_end = position + _FRAME_HEADER_BYTES - len(self._header)
            self._header += data[position:header_end]
            if header_end > len(data):
                break
            position = header_end
            self._begin_frame()
        return data

    def refuse_renewals(self, sent_before: float) -> bytes:
        """Return frames for the client that end the streams with an old, unanswered renewal."""
        if not (self._goaway_sent and self._at_boundary):
            return b""
        waiting = self.renewals.waiting_since
        streams = [stream for stream, since in waiting.items() if since <= sent_before]
        for stream in streams:
            self.renewals.note_response(stream)
        return b"".join(_RESET_HEADER + stream + _REFUSED_STREAM for stream in streams)

    @property
    def _at_boundary(self) -> bool:
        return self._may_insert_frame and not self._header and not self._payload_remaining

    def _begin_frame(self) -> None:
        """Parse a complete frame header: the payload's length, and whether GOAWAY may follow."""
        # The header starts with the length (3 bytes), the type and the flags.
        frame_type, flags = self._header[3:5]
        self._payload_remaining = int.from_bytes(self._header[:3])
        # No frame may be inserted into an unfinished block of headers.
        self._may_insert_frame = frame_type not in _HEADER_TYPES or bool(flags & _END_HEADERS)
        # Add no GOAWAY after the server's own: ours may name a higher stream ID, which is illegal.
        if frame_type == _GOAWAY_TYPE:
            self._goaway_sent = True
        elif frame_type <= _RESET_TYPE:  # data, headers or an error, but not flow control
            self.renewals.note_response(self._header[5:])
        self._header = b""


class Http1Messages:
    """Counts the requests, or the responses, of an HTTP/1.1 connection that is kept alive."""

    def __init__(self) -> None:
        self.completed = 0
        self._parsable = True
        """False after anything else, such as TLS, a WebSocket, HEAD or `Connection: close`."""
        self._in_message = False
        self._line = b""
        self._body_remaining = 0
        self._parser = self._parse_messages()
        next(self._parser)

    @property
    def between_messages(self) -> bool:
        """Return whether every message that has begun is known to be complete."""
        return self._parsable and not (self._in_message or self._line or self._body_remaining)

    def feed(self, data: bytes) -> None:
        """Scan the connection's next bytes for message ends: parse lines, and skip bodies."""
        position = 0
        while self._parsable:
            # Skip the rest of a body.  What lies beyond `data` is skipped in the next call.
            position += self._body_remaining
            self._body_remaining = max(0, position - len(data))
            line_end = data.find(b"\n", position) if position < len(data) else -1
            if line_end < 0:
                self._line += data[position:]
                self._parsable = len(self._line) <= _MAX_LINE_BYTES
                return
            try:
                self._parser.send((self._line + data[position:line_end]).rstrip(b"\r"))
            except ValueError:
                self._parsable = False
            self._line = b""
            position = line_end + 1

    def _parse_messages(self) -> Generator[None, bytes, None]:
        """Count complete HTTP/1.1 messages, as a generator that is sent one line per `yield`.

        Raises ValueError if it cannot tell where a message ends.
        """
        while True:
            self._in_message = False
            start = _START_LINE.fullmatch((yield))
            if start is None:
                raise ValueError("not HTTP/1.1")
            self._in_message = True
            headers = yield from self._parse_headers()
            if headers.get(b"connection", b"keep-alive") != b"keep-alive":
                raise ValueError("the connection is closed or upgraded")
            if start["status"] == b"100":
                continue  # the real response follows
            if b"transfer-encoding" in headers:
                yield from self._parse_chunks()
            elif b"content-length" in headers:
                self._skip(int(headers[b"content-length"]))
            elif start["status"] not in (None, b"204"):
                # Without a length, only a request (no status) or a 204 is known to have no body.
                raise ValueError("the response ends with the connection")
            self.completed += 1

    def _parse_headers(self) -> Generator[None, bytes, dict[bytes, bytes]]:
        """Return the HTTP headers that say where a message ends.  Each `yield` receives a line."""
        headers = {}
        while line := (yield):
            name, _, value = line.lower().partition(b":")
            if name in (b"connection", b"content-length", b"transfer-encoding"):
                headers[name] = value.strip()
        return headers

    def _parse_chunks(self) -> Generator[None, bytes, None]:
        """Skip a chunked HTTP body.  Each `yield` receives one line."""
        while size := int((yield), 16):
            self._skip(size)
            yield  # the line break after the chunk
        while (yield):
            pass  # a trailer

    def _skip(self, length: int) -> None:
        """Make `feed` pass over the next `length` bytes, which belong to a body."""
        if length < 0:
            raise ValueError("negative length")
        self._body_remaining = length
