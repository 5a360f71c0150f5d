"""Follows the requests on one client's connection, and adds the proxy's own messages to it.

There is one class for each protocol, and no I/O.  A request that is held must never be applied
after its client has given up, because it would replace that client's later writes.  So only the
body of a gRPC request is held.  Its headers, with the deadline, and its cancellation reach the
member at once.  Other clients cancel by closing their connection.
"""

import math
from collections.abc import Collection

from attrs import define

from etcdmesos.adapters.proxy import framing
from etcdmesos.adapters.proxy.framing import GOAWAY, Http1Messages, Http2Frames, reset_frame
from etcdmesos.adapters.proxy.methods import OPEN_ENDED, READ_ONLY, Kind, json_kind
from etcdmesos.adapters.proxy.request_headers import RequestHeaders

INSPECTED_BYTES = 4096
"""At most this much of a request's headers is kept to find out what it does."""

_ETCD_TIMEOUT_SECONDS = 8.0
"""A request that the proxy cannot read may wait for this long."""


class Conversation:
    """A connection that the proxy cannot read, because the client uses TLS.

    `from_client` and `from_member` return the bytes to forward.  When called without data, they
    return the held bytes and the proxy's own messages that may be sent now.
    """

    def __init__(self) -> None:
        self.held_kinds: Collection[Kind] = ()
        """The kinds of request that `from_client` holds back."""
        self._held = bytearray()
        self._closing = False
        self._last_bytes_at = -math.inf

    def from_client(self, data: bytes, now: float, /) -> bytes:
        if data:
            self._last_bytes_at = now
        return b"" if self._closing else self._forward_or_hold(data, Kind.OTHER)

    def _forward_or_hold(self, data: bytes, kind: Kind) -> bytes:
        """Return the bytes to forward, after `data` has arrived for a request of this kind."""
        self._held += data
        if kind in self.held_kinds:
            return b""
        data, self._held = bytes(self._held), bytearray()
        return data

    @property
    def held_bytes(self) -> int:
        """Return how much of the client's data is held back."""
        return len(self._held)

    def from_member(self, data: bytes) -> bytes:
        return data

    @property
    def movable(self) -> bool:
        """Return whether another member could take over this connection now."""
        return False

    @property
    def awaits_response(self) -> bool:
        """Return whether a request is in progress that ends by itself, unlike a watch."""
        return False

    @property
    def may_be_writing(self) -> bool | None:
        """Return whether a request in progress may change keys, or None if the proxy cannot see."""
        return None

    def may_be_late(self, sent_before: float) -> bool:
        """Return whether a request from before this time may still wait for its response."""
        return sent_before < self._last_bytes_at + _ETCD_TIMEOUT_SECONDS

    def drain(self) -> None:
        """Ask the client to reconnect, if that is how it gets to another member."""

    def close(self) -> None:
        """Ask the client to send no more requests here, or else forward none of them."""
        self._closing = True

    def fail_renewals(self, _sent_before: float, /) -> None:
        """Fail the unanswered lease renewals from before this time."""

    def fail_read_only_requests(self) -> None:
        """Fail the reads, watches and renewals that share this connection with writes."""


class Http1Conversation(Conversation):
    """The connection of a client that uses the JSON API."""

    def __init__(self) -> None:
        super().__init__()
        self._requests = Http1Messages()
        self._responses = Http1Messages()
        self._request_start = b""
        self._sent_at = math.inf
        self._response_has_begun = False

    def from_client(self, data: bytes, now: float) -> bytes:
        if data:
            if self.movable:
                self._request_start = b""
                self._response_has_begun = False
            self._request_start += data[: INSPECTED_BYTES - len(self._request_start)]
            self._sent_at = now
            self._requests.feed(data)
        return self._forward_or_hold(data, json_kind(self._request_start))

    def from_member(self, data: bytes) -> bytes:
        if not data:
            return data
        is_last = self._closing and self._only_request_waits and not data.startswith(b"HTTP/1.1 1")
        self._response_has_begun = True
        self._responses.feed(data)
        return data.replace(b"\r\n", b"\r\nConnection: close\r\n", 1) if is_last else data

    @property
    def _is_pipelining(self) -> bool:
        return self._requests.completed - self._responses.completed > 1

    @property
    def _only_request_waits(self) -> bool:
        return not (self._response_has_begun or self._is_pipelining)

    @property
    def movable(self) -> bool:
        return (
            self._requests.between_messages
            and self._responses.between_messages
            and self._requests.completed == self._responses.completed
        )

    @property
    def awaits_response(self) -> bool:
        return not self.movable and json_kind(self._request_start) not in OPEN_ENDED

    @property
    def may_be_writing(self) -> bool:
        only_reads = json_kind(self._request_start) in READ_ONLY and not self._is_pipelining
        return not (self.movable or only_reads)

    def may_be_late(self, sent_before: float) -> bool:
        return self._sent_at < sent_before and self.awaits_response


@define
class _Stream:
    kind: Kind
    waiting_since: float = math.inf
    """When the request was complete, or a renewal was sent.  A response resets this."""


class Http2Conversation(Conversation):
    """The connection of a gRPC client."""

    def __init__(self) -> None:
        super().__init__()
        self._to_member = Http2Frames(self._on_client_frame, INSPECTED_BYTES, has_preface=True)
        self._to_client = Http2Frames(self._on_member_frame)
        self._headers = RequestHeaders()
        self._header_block: bytes | None = b""
        """The headers that are being received, or None if they are too long."""
        self._streams: dict[int, _Stream] = {}
        self._last_stream_id = 0
        self._goaway_sent = False
        self._now = 0.0

    def from_client(self, data: bytes, now: float) -> bytes:
        self._now = now
        return self._to_member.forward(data, self._is_held if self.held_kinds else None)

    def _is_held(self, stream_id: int) -> bool:
        return stream_id in self._streams and self._streams[stream_id].kind in self.held_kinds

    @property
    def held_bytes(self) -> int:
        return len(self._to_member.held)

    def from_member(self, data: bytes) -> bytes:
        return self._to_client.forward(data)

    @property
    def awaits_response(self) -> bool:
        return any(
            stream.waiting_since < math.inf
            if stream.kind is Kind.RENEWALS
            else stream.kind not in OPEN_ENDED
            for stream in self._streams.values()
        )

    @property
    def may_be_writing(self) -> bool:
        return any(stream.kind not in READ_ONLY for stream in self._streams.values())

    def may_be_late(self, sent_before: float) -> bool:
        return any(
            stream.waiting_since < sent_before and stream.kind not in OPEN_ENDED
            for stream in self._streams.values()
        )

    def drain(self) -> None:
        if not self._goaway_sent:
            self._goaway_sent = True
            self._to_client.to_insert.append(GOAWAY)

    def close(self) -> None:
        self.drain()

    def fail_renewals(self, sent_before: float) -> None:
        for stream_id, stream in list(self._streams.items()):
            if stream.waiting_since < sent_before and stream.kind is Kind.RENEWALS:
                self._refuse(stream_id)

    def fail_read_only_requests(self) -> None:
        for stream_id, stream in list(self._streams.items()):
            if stream.kind in READ_ONLY:
                self._refuse(stream_id)

    def _refuse(self, stream_id: int) -> None:
        """End a stream as UNAVAILABLE, so that the client repeats it on another connection."""
        del self._streams[stream_id]
        self._to_client.to_insert.append(reset_frame(stream_id, framing.REFUSED_STREAM))
        self._to_member.to_insert.append(reset_frame(stream_id, framing.CANCEL))

    def _on_client_frame(self, frame_type: int, flags: int, stream_id: int, payload: bytes) -> None:
        if frame_type == framing.DATA:
            if stream := self._streams.get(stream_id):
                self._on_request_data(stream, flags, payload)
        elif frame_type in framing.HEADER_TYPES:
            self._on_request_headers(frame_type, flags, stream_id, payload)
        elif frame_type == framing.RESET:
            self._streams.pop(stream_id, None)

    def _on_request_headers(
        self, frame_type: int, flags: int, stream_id: int, payload: bytes
    ) -> None:
        block = self._header_block
        if block is None or len(block) + len(payload) >= INSPECTED_BYTES:
            block = None
        else:
            block += framing.content(frame_type, flags, payload)
        if not flags & framing.END_HEADERS:
            self._header_block = block
            return
        self._header_block = b""
        kind = self._headers.skip() if block is None else self._headers.kind_of(block)
        if stream_id > self._last_stream_id:  # otherwise these are trailers
            self._last_stream_id = stream_id
            self._streams[stream_id] = _Stream(kind)

    def _on_request_data(self, stream: _Stream, flags: int, payload: bytes) -> None:
        if stream.kind is Kind.RENEWALS:
            if payload:
                stream.waiting_since = min(stream.waiting_since, self._now)
            return
        if flags & framing.END_STREAM:
            stream.waiting_since = self._now

    def _on_member_frame(self, frame_type: int, flags: int, stream_id: int, _: bytes) -> None:
        if frame_type == framing.GOAWAY_TYPE:
            # Add no GOAWAY after the member's own: a higher stream ID in it would be illegal.
            self._goaway_sent = True
            if GOAWAY in self._to_client.to_insert:
                self._to_client.to_insert.remove(GOAWAY)
        elif frame_type == framing.RESET or flags & framing.END_STREAM:
            self._streams.pop(stream_id, None)
        elif stream := self._streams.get(stream_id):
            stream.waiting_since = math.inf
