"""Connects one client to one member, and carries out what the proxy has decided for that member."""

import asyncio
import math
import socket
import struct
import time

from etcdmesos.adapters.proxy.conversations import (
    Conversation,
    Http1Conversation,
    Http2Conversation,
)
from etcdmesos.adapters.proxy.direction import Direction
from etcdmesos.adapters.proxy.framing import HTTP2_PREFACE, TLS_HANDSHAKE
from etcdmesos.adapters.proxy.methods import HELD_KINDS
from etcdmesos.proxy.routing import Hold

_RENEWAL_TIMEOUT = 2.0
"""A drained member has this long to renew a lease.  The client must then renew it elsewhere."""
_UNACKNOWLEDGED_MILLISECONDS = 8000
"""A drained connection ends if the member's machine acknowledges no data for this long.  That
exceeds etcd's own timeout for a write.  The machine of a paused process still acknowledges."""
_REVIEW_INTERVAL = 0.25
_LAST_REQUEST_SECONDS = 0.5
"""A client that is asked to leave may already have sent a request, which gets this long."""
HALF_CLOSE_SECONDS = 1.0
"""etcd cancels a request when the client closes its sending side.  That client may have given up,
or may still wait for the response, so etcd is told after this long."""
_HALF_CLOSED_TIMEOUT = 8.0
"""Such a connection ends if the member neither responds nor closes it for this long."""
MAX_HELD_BYTES = 2 * 1024 * 1024
"""A connection that has more to hold is forwarded as usual.  It must still be read, or the proxy
would miss a cancellation."""


class Relay:
    """Forwards between one client and one member, and can move the client without an error."""

    def __init__(self, client: socket.socket, member: socket.socket) -> None:
        """Start reading both sockets."""
        self.last_response_at = -math.inf
        self._member = member
        self._review_timer: asyncio.TimerHandle | None = None
        self._ended = asyncio.Event()
        # Whether the client should leave this member, and whether it has been taken off it.
        self._draining = False
        self._detached = False
        self._hold = Hold.NOTHING
        self._close_unreadable_at: float | None = None
        """This is set while the member fails."""
        self._closing_since = math.inf
        self._half_closed_at: float | None = None
        self._first_bytes: bytes | None = b""
        """What the client has sent, until that shows its protocol."""
        # An HTTP/2 server may send frames before the client's first bytes have all arrived.
        self._conversation: Conversation = Http2Conversation()
        self._to_member = Direction(
            client, member, self._on_client_data, self._on_sent, self._on_client_closed
        )
        self._to_client = Direction(member, client, self._on_member_data, self._on_sent, self._stop)

    async def run(self, first_bytes: bytes) -> bool:
        """Forward bytes between the client and the member, starting with `first_bytes`.

        Those were already read from the client.  Returns False when the connection has ended, and
        True if the still connected client needs another member.
        """
        try:
            self._to_member.send(self._on_client_data(first_bytes))
            await self._ended.wait()
        finally:
            self._stop()
        return self._detached

    def drain(self) -> None:
        """Let the requests in progress finish, and make the client's next ones go elsewhere."""
        self._draining = True
        self._member.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _UNACKNOWLEDGED_MILLISECONDS
        )
        self._conversation.drain()
        self._to_client.flush()
        self._on_sent()

    def hold(self, hold: Hold) -> None:
        """Hold back these requests from now on, and release those of an earlier hold."""
        if hold is not self._hold:
            self._hold = hold
            self._to_member.flush()

    def close_after_writes(self, unreadable_at: float | None) -> None:
        """Drain the connection, and close it once etcd has answered its writes.

        If the client uses its own TLS, close it at `unreadable_at`.  None cancels the closing.
        """
        self._close_unreadable_at = unreadable_at
        if unreadable_at is not None:
            self.drain()
            self._review_later()

    def close_soon(self) -> None:
        """Ask the client to leave, or else forward no more of its requests."""
        self._closing_since = time.monotonic()
        self._conversation.close()
        self.hold(Hold.NOTHING)
        self._to_client.flush()

    def is_waiting(self, sent_before: float) -> bool:
        """Return whether a request is held, or may have been waiting since before this time."""
        return self._conversation.held_bytes > 0 or self._conversation.may_be_late(sent_before)

    @property
    def may_close(self) -> bool:
        """Return whether only watches and similar requests remain after `close_soon`."""
        has_waited = time.monotonic() >= self._closing_since + _LAST_REQUEST_SECONDS
        return has_waited and not (self._conversation.awaits_response or self._to_client.blocked)

    def _on_client_data(self, data: bytes) -> bytes:
        """Return what to send to the member now, after the client has sent `data`."""
        if self._first_bytes is not None:
            self._detect_protocol(self._first_bytes, data)
        conversation = self._conversation
        has_room = conversation.held_bytes < MAX_HELD_BYTES
        conversation.held_kinds = HELD_KINDS[self._hold if has_room else Hold.NOTHING]
        return conversation.from_client(data, time.monotonic())

    def _detect_protocol(self, earlier: bytes, data: bytes) -> None:
        first_bytes = (earlier + data)[: len(HTTP2_PREFACE)]
        if HTTP2_PREFACE.startswith(first_bytes):
            self._first_bytes = None if first_bytes == HTTP2_PREFACE else first_bytes
            return
        self._first_bytes = None
        uses_tls = first_bytes.startswith(TLS_HANDSHAKE)
        self._conversation = Conversation() if uses_tls else Http1Conversation()
        self._conversation.from_client(earlier, time.monotonic())
        if self._closing_since < math.inf:
            self.close_soon()

    def _on_member_data(self, data: bytes) -> bytes:
        if data:
            self.last_response_at = time.monotonic()
        return self._conversation.from_member(data)

    def _on_sent(self) -> None:
        """Take the client off a member that it should leave, if that is safe right now."""
        if not self._draining or self._to_client.blocked:
            return
        is_unused = self._first_bytes == b"" and self.last_response_at == -math.inf
        # Closing the client's connection would race with its next request, so keep it open.
        self._detached = self._conversation.movable or is_unused
        if self._detached:
            self._stop()
        else:
            self._review_later()

    def _on_client_closed(self) -> None:
        if self._conversation.held_bytes:
            self._stop()  # an abandoned write must not be applied later
            return
        self._half_closed_at = time.monotonic()
        self._finish_half_closed(self._half_closed_at)

    def _finish_half_closed(self, closed_at: float) -> None:
        """Pass on the end of the client's data when that is due, so that the member closes too."""
        now = time.monotonic()
        is_silent = now >= max(closed_at, self.last_response_at) + _HALF_CLOSED_TIMEOUT
        if (is_silent or self._conversation.movable) and not self._to_client.blocked:
            self._stop()
        elif now >= closed_at + HALF_CLOSE_SECONDS or not self._conversation.awaits_response:
            self._to_member.close_sending_side()
        self._review_later()

    def _review_later(self) -> None:
        if self._review_timer is None and not self._ended.is_set():
            loop = asyncio.get_running_loop()
            self._review_timer = loop.call_later(_REVIEW_INTERVAL, self._review)

    def _review(self) -> None:
        """Apply the time limits of a connection that is drained or half closed."""
        self._review_timer = None
        if self._half_closed_at is not None:
            self._finish_half_closed(self._half_closed_at)
        elif self._close_unreadable_at is not None:
            self._close_unless_writing(self._close_unreadable_at)
        elif self._conversation.awaits_response:
            self._conversation.fail_renewals(time.monotonic() - _RENEWAL_TIMEOUT)
            self._flush()
            self._review_later()

    def _close_unless_writing(self, unreadable_at: float) -> None:
        """Close a failed member's connection, or else end all its requests except the writes."""
        is_writing = self._conversation.may_be_writing
        if is_writing is None:
            is_writing = time.monotonic() < unreadable_at
        if is_writing:
            self._conversation.fail_read_only_requests()
            self._flush()
            self._review_later()
        else:
            # Reset the connection, or the kernel would still deliver what the client gave up on.
            self._member.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self._stop()

    def _flush(self) -> None:
        self._to_client.flush()
        self._to_member.flush()

    def _stop(self) -> None:
        if self._ended.is_set():
            return
        self._to_member.stop()
        self._to_client.stop()
        if self._review_timer is not None:
            self._review_timer.cancel()
        self._ended.set()
