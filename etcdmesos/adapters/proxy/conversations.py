"""Follows the requests on one client's connection, and adds the proxy's own messages to it.

There is one class for each protocol, and no I/O.  A write is never repeated, and never gets an
error that permits a repeat: a new leader may still apply it.
"""

from __future__ import annotations

import json
import math

from attrs import define

from etcdmesos.adapters.proxy import framing
from etcdmesos.adapters.proxy.framing import GOAWAY, Http1Messages, Http2Frames, reset_frame
from etcdmesos.adapters.proxy.methods import Kind, json_kind, transaction_writes
from etcdmesos.adapters.proxy.request_headers import RequestHeaders

INSPECTED_BYTES = 4096
"""At most this much of a request's headers, and of its body, is kept to find out what it does."""

_MESSAGE = "etcd-mesos-proxy: request timed out after a leader change, and may have been applied"
_ERROR = json.dumps({"error": _MESSAGE, "message": _MESSAGE, "code": 4}).encode()
TIMEOUT_RESPONSE = (
    b"HTTP/1.1 504 Gateway Timeout\r\nContent-Type: application/json\r\n"
    b"Content-Length: %d\r\n\r\n%s" % (len(_ERROR), _ERROR)
)
"""DEADLINE_EXCEEDED, as etcd's JSON API reports it.  Closing the connection instead would make curl
and other clients repeat the request."""


class Conversation:
    """A connection that the proxy cannot read, because the client uses TLS.

    `from_client` and `from_member` return the bytes to forward.  When called without data, they
    return those of the proxy's own messages that may be sent now.
    """

    def __init__(self) -> None:
        self.requests_begun = 0
        self.abandoned = False
        """Whether the connection to the member must be closed, to cancel a request."""

    def from_client(self, data: bytes, _now: float, /) -> bytes:
        self.requests_begun += bool(data)  # any bytes may begin a request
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

    def drain(self) -> None:
        """Ask the client to reconnect, if that is how it gets to another member."""

    def close(self) -> bool:
        """Ask the client to send no more requests here.  Return False if it cannot be asked."""
        return False

    def fail_requests(self, _writes_before: float, _renewals_before: float, /) -> int:
        """Fail the unanswered writes and lease renewals from before these times.

        Returns the number of writes.
        """
        return 0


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
    def _only_request_waits(self) -> bool:
        unanswered = self._requests.completed - self._responses.completed
        return not self._response_has_begun and unanswered <= 1

    @property
    def movable(self) -> bool:
        return (
            self._requests.between_messages
            and self._responses.between_messages
            and self._requests.completed == self._responses.completed
        )

    @property
    def awaits_response(self) -> bool:
        return not self.movable and json_kind(self._request_start) is not Kind.OPEN_ENDED

    def close(self) -> bool:
        self._closing = True
        return True

    def fail_requests(self, writes_before: float, _renewals_before: float) -> int:
        is_late = self._only_request_waits and self._sent_at < writes_before
        if self.abandoned or not is_late or json_kind(self._request_start) is not Kind.WRITE:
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
            else stream.kind is not Kind.OPEN_ENDED
            for stream in self._streams.values()
        )

    def drain(self) -> None:
        if not self._goaway_sent:
            self._goaway_sent = True
            self._to_client.to_insert.append(GOAWAY)

    def close(self) -> bool:
        self.drain()
        return True

    def fail_requests(self, writes_before: float, renewals_before: float) -> int:
        writes = 0
        for stream_id, stream in list(self._streams.items()):
            if stream.waiting_since < writes_before and stream.writes:
                self._reset(stream_id, framing.INTERNAL_ERROR)
                writes += 1
            elif stream.waiting_since < renewals_before and stream.kind is Kind.RENEWALS:
                # gRPC reports this as UNAVAILABLE, and the client renews on another connection.
                self._reset(stream_id, framing.REFUSED_STREAM)
        return writes

    def _reset(self, stream_id: int, error: int) -> None:
        del self._streams[stream_id]
        self._to_client.to_insert.append(reset_frame(stream_id, error))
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
