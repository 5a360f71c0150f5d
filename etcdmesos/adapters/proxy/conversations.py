"""Follows the requests on one client's connection, and adds the proxy's own messages to it.

There is one class for each protocol, and no I/O.  A lost write gets the error that etcd would send
later, because clients decide by its code and text whether to repeat a call.
"""

from __future__ import annotations

import json
import math

from attrs import define
from hpack import Encoder, NeverIndexedHeaderTuple

from etcdmesos.adapters.proxy import framing
from etcdmesos.adapters.proxy.framing import GOAWAY, Http1Messages, Http2Frames, reset_frame
from etcdmesos.adapters.proxy.methods import (
    OPEN_ENDED,
    READ_ONLY,
    Kind,
    json_kind,
    transaction_writes,
)
from etcdmesos.adapters.proxy.request_headers import RequestHeaders
from etcdmesos.proxy.routing import Period

INSPECTED_BYTES = 4096
"""At most this much of a request's headers, and of its body, is kept to find out what it does."""

_ETCD_TIMEOUT_SECONDS = 8.0
"""A request that the proxy cannot read may wait for this long."""
_UNAVAILABLE = 14
_MESSAGE = "etcdserver: request timed out, possibly due to previous leader failure"
_ERROR = json.dumps({"error": _MESSAGE, "message": _MESSAGE, "code": _UNAVAILABLE}).encode()
TIMEOUT_RESPONSE = (
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(_ERROR), _ERROR)
)
"""etcd's timeout, as its JSON API reports it."""
_TIMEOUT_HEADERS = Encoder().encode(
    [
        NeverIndexedHeaderTuple(":status", "200"),
        NeverIndexedHeaderTuple("content-type", "application/grpc"),
        NeverIndexedHeaderTuple("grpc-status", str(_UNAVAILABLE)),
        NeverIndexedHeaderTuple("grpc-message", _MESSAGE),
    ]
)
"""The same for gRPC.  These headers stay out of the table that the member and the client share."""


class Conversation:
    """A connection that the proxy cannot read, because the client uses TLS.

    `from_client` and `from_member` return the bytes to forward.  When called without data, they
    return those of the proxy's own messages that may be sent now.
    """

    def __init__(self) -> None:
        self.requests_begun = 0
        self.abandoned = False
        """Whether the connection to the member must be closed, to cancel a request."""
        self._last_bytes_at = -math.inf

    def from_client(self, data: bytes, now: float, /) -> bytes:
        if data:
            self.requests_begun += 1  # any bytes may begin a request
            self._last_bytes_at = now
        return data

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

    def close(self) -> bool:
        """Ask the client to send no more requests here.  Return False if it cannot be asked."""
        return False

    def fail_writes(self, _sent: Period, /) -> int:
        """Fail the unanswered writes from this period, and return their number."""
        return 0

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
        self._closing = False

    def from_client(self, data: bytes, now: float) -> bytes:
        if data:
            if self.movable:
                self.requests_begun += 1
                self._request_start = b""
                self._response_has_begun = False
            self._request_start += data[: INSPECTED_BYTES - len(self._request_start)]
            self._sent_at = now
            self._requests.feed(data)
        return data

    def from_member(self, data: bytes) -> bytes:
        if self.abandoned:
            data = b"" if self._response_has_begun else TIMEOUT_RESPONSE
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

    def close(self) -> bool:
        self._closing = True
        return True

    def fail_writes(self, sent: Period) -> int:
        is_lost = self._only_request_waits and self._sent_at in sent
        if self.abandoned or not is_lost or json_kind(self._request_start) is not Kind.WRITE:
            return 0
        self.abandoned = True
        return 1


@define
class _Stream:
    kind: Kind
    body_start: bytes = b""
    inspected_bytes: int = 0
    """The size of the payloads that `body_start` was taken from, including their padding."""
    waiting_since: float = math.inf
    """When the request was complete, or a renewal was sent.  A response resets this."""

    @property
    def writes(self) -> bool:
        if self.kind is Kind.TRANSACTION:
            return transaction_writes(self.body_start)
        return self.kind is Kind.WRITE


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
        return self._to_member.forward(data)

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

    def close(self) -> bool:
        self.drain()
        return True

    def fail_writes(self, sent: Period) -> int:
        lost = [
            stream_id
            for stream_id, stream in self._streams.items()
            if stream.waiting_since in sent and stream.writes
        ]
        for stream_id in lost:
            self._end_stream(stream_id, framing.last_headers_frame(stream_id, _TIMEOUT_HEADERS))
        return len(lost)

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
        self._end_stream(stream_id, reset_frame(stream_id, framing.REFUSED_STREAM))

    def _end_stream(self, stream_id: int, frame_for_client: bytes) -> None:
        del self._streams[stream_id]
        self._to_client.to_insert.append(frame_for_client)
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
            self.requests_begun += 1

    def _on_request_data(self, stream: _Stream, flags: int, payload: bytes) -> None:
        if stream.kind is Kind.RENEWALS:
            if payload:
                stream.waiting_since = min(stream.waiting_since, self._now)
            return
        if stream.kind is Kind.TRANSACTION and stream.inspected_bytes < INSPECTED_BYTES:
            stream.inspected_bytes += len(payload)
            stream.body_start += framing.content(framing.DATA, flags, payload)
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
