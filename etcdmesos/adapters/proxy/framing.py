"""Finds where HTTP/1 messages and HTTP/2 frames end, so that the proxy can act between them.

Every forwarded byte passes through here, so these classes read only lengths and skip the bodies.
h11 and h2 would copy and validate everything.  Nothing is rejected: that is left to etcd.
"""

import re
import struct
from collections.abc import Callable, Generator

HTTP2_PREFACE = b"PRI "
TLS_HANDSHAKE = b"\x16"
"""The first bytes that an HTTP/2 client sends, and those of a TLS client."""
GOAWAY = bytes.fromhex("000008 07 00 00000000  7fffffff 00000000")
"""This frame has the highest stream ID and NO_ERROR.  The client completes the requests that it has
begun, and opens another connection for new ones (RFC 9113, section 6.8)."""

# Frame types
DATA, HEADERS, RESET, GOAWAY_TYPE, CONTINUATION = 0, 1, 3, 7, 9
HEADER_TYPES = (HEADERS, CONTINUATION)
_REPORTED_TYPES = frozenset((DATA, RESET, GOAWAY_TYPE, *HEADER_TYPES))
# Flags
END_STREAM, END_HEADERS, _PADDED, _PRIORITY = 0x1, 0x4, 0x8, 0x20
# Error codes
REFUSED_STREAM, CANCEL = 7, 8

_FRAME_HEADER = struct.Struct(">IBI")
"""The payload's length (3 bytes) together with the type, then the flags and the stream ID."""
_FRAME_HEADER_BYTES = _FRAME_HEADER.size
_PRIORITY_BYTES = 5
_CLIENT_PREFACE_BYTES = 24

_MAX_LINE_BYTES = 16 * 1024
_START_LINE = re.compile(
    rb"(?:GET|POST|PUT|DELETE|OPTIONS) \S+ HTTP/1\.1|HTTP/1\.1 (?P<status>\d{3}).*"
)


def reset_frame(stream_id: int, error: int) -> bytes:
    """Return a RST_STREAM frame."""
    return _FRAME_HEADER.pack(4 << 8 | RESET, 0, stream_id) + error.to_bytes(4)


def content(frame_type: int, flags: int, payload: bytes) -> bytes:
    """Return the headers in a frame's payload, without padding and priority."""
    if flags & _PADDED and frame_type != CONTINUATION and payload:
        payload = payload[1 : len(payload) - payload[0]]
    return payload[_PRIORITY_BYTES:] if flags & _PRIORITY and frame_type == HEADERS else payload


class Http2Frames:
    """Follows the frames in one direction of a connection, and can insert or delay some."""

    def __init__(
        self,
        on_frame: Callable[[int, int, int, bytes], None],
        payload_bytes: int = 0,
        *,
        has_preface: bool = False,
    ) -> None:
        """`on_frame` is called at the end of each frame, except for pings, settings and the like.

        It gets the type, the flags, the stream ID, and up to `payload_bytes` of the payload.
        """
        self.to_insert: list[bytes] = []
        """Frames that `forward` inserts at the next legal place."""
        self.held = bytearray()
        """The DATA frames that `forward` has delayed."""
        self._held_streams: set[int] = set()
        self._holds_frame = False
        self._unread = b""
        """The start of a frame's header, which does not show yet whether to delay the frame."""
        self._on_frame = on_frame
        self._kept_bytes = _FRAME_HEADER_BYTES + payload_bytes
        self._unfinished = b""
        """The start of the frame that the last data ended in."""
        self._remaining = _CLIENT_PREFACE_BYTES if has_preface else 0
        """The bytes until that frame ends, or 0 if its header is incomplete."""
        self._may_insert = False  # the first frame must be SETTINGS

    def forward(self, data: bytes, holds: Callable[[int], bool] | None = None) -> bytes:
        """Scan the sender's next bytes, and return those for the receiver.

        The DATA frames of each stream whose ID `holds` accepts wait for a call without `holds`.
        """
        data, self._unread = self._unread + data, b""
        forwarded = bytearray()
        position = 0
        while holds or self.held or self.to_insert:
            if not (self._unfinished or self._remaining):
                forwarded += self._take_due_frames(release=holds is None)
                header = data[position : position + _FRAME_HEADER_BYTES]
                if holds and len(header) < _FRAME_HEADER_BYTES:
                    self._unread = header
                    return bytes(forwarded)
                self._holds_frame = holds is not None and self._must_hold(header, holds)
            if position == len(data):
                break
            # Advance only to the end of the current header or payload.
            step = self._remaining or _FRAME_HEADER_BYTES - len(self._unfinished)
            piece = data[position : position + step]
            (self.held if self._holds_frame else forwarded).extend(piece)
            self._scan(piece)
            position += len(piece)
        self._scan(data[position:])
        return bytes(forwarded) + data[position:]

    def _must_hold(self, header: bytes, holds: Callable[[int], bool]) -> bool:
        """Return whether to delay this frame.  It must not overtake earlier data of its stream."""
        length_and_type, _, stream_id = _FRAME_HEADER.unpack(header)
        if length_and_type & 0xFF != DATA:
            return False
        if holds(stream_id):
            self._held_streams.add(stream_id)
        return stream_id in self._held_streams

    def _take_due_frames(self, *, release: bool) -> bytes:
        """Return the frames to send before the sender's next one, and forget them."""
        if not self._may_insert:
            return b""
        frames = b"".join(self.to_insert)
        self.to_insert.clear()
        if release:
            frames += self.held
            self.held.clear()
            self._held_streams.clear()
        return frames

    def _scan(self, data: bytes) -> None:
        position = self._remaining
        if not position:
            data = self._unfinished + data
        elif not self._continue_frame(data):
            return
        size = len(data)
        while position + _FRAME_HEADER_BYTES <= size:
            length_and_type, flags, stream_id = _FRAME_HEADER.unpack_from(data, position)
            end = position + _FRAME_HEADER_BYTES + (length_and_type >> 8)
            if end > size:
                self._remaining = end - size
                break
            frame_type = length_and_type & 0xFF
            # No frame may be inserted into an unfinished block of headers.
            self._may_insert = frame_type not in HEADER_TYPES or flags & END_HEADERS != 0
            if frame_type in _REPORTED_TYPES:
                kept_end = position + self._kept_bytes
                payload = data[position + _FRAME_HEADER_BYTES : min(end, kept_end)]
                self._on_frame(frame_type, flags, stream_id, payload)
            position = end
        self._unfinished = data[position : position + self._kept_bytes]

    def _continue_frame(self, data: bytes) -> bool:
        """Add `data` to the unfinished frame or the preface, and return whether that has ended."""
        if self._unfinished:
            wanted = min(self._remaining, self._kept_bytes - len(self._unfinished))
            self._unfinished += data[:wanted]
        self._remaining = max(0, self._remaining - len(data))
        if self._unfinished and not self._remaining:
            # Scan the part that was kept, as a complete frame of that length.
            frame, self._unfinished = self._unfinished, b""
            self._scan((len(frame) - _FRAME_HEADER_BYTES).to_bytes(3) + frame[3:])
        return not self._remaining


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

    def _parse_messages(self) -> Generator[None, bytes]:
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

    def _parse_chunks(self) -> Generator[None, bytes]:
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
