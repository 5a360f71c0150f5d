"""Connects one client to one member, and carries out what the proxy has decided for that member."""

from __future__ import annotations

import asyncio
import math
import socket
import time

from etcdmesos.adapters.proxy.conversations import (
    Conversation,
    Http1Conversation,
    Http2Conversation,
)
from etcdmesos.adapters.proxy.direction import Direction
from etcdmesos.adapters.proxy.framing import HTTP2_PREFACE, TLS_HANDSHAKE

_RENEWAL_TIMEOUT = 2.0
"""A drained member has this long to renew a lease.  The client must then renew it elsewhere."""
_REVIEW_INTERVAL = 0.25
_LAST_REQUEST_SECONDS = 0.5
"""A client that is asked to leave may already have sent a request, which gets this long."""
HALF_CLOSE_SECONDS = 1.0
"""etcd cancels a request when the client closes its sending side.  That client may have given up,
or may still wait for the response, so etcd is told after this long."""
_HALF_CLOSED_TIMEOUT = 8.0
"""Such a connection ends if the member neither responds nor closes it for this long."""


class Relay:
    """Forwards between one client and one member, and can move the client without an error."""

    def __init__(self, client: socket.socket, member: socket.socket) -> None:
        """Start reading both sockets."""
        self.last_response_at = -math.inf
        self._review_timer: asyncio.TimerHandle | None = None
        self._ended = asyncio.Event()
        # Whether the client should leave this member, and whether it has been taken off it.
        self._draining = False
        self._detached = False
        self._hold_until: float | None = None
        self._lost_before = -math.inf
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
        self._conversation.drain()
        self._to_client.flush()
        self._on_sent()

    def hold(self, until: float | None) -> None:
        """Stop forwarding at the client's next request, until this is called with None.

        `until` is the latest time at which that will happen.
        """
        self._hold_until = until
        if until is None:
            self._to_member.release()

    def fail_writes(self, sent_before: float) -> int:
        """Fail the unanswered writes from before that time, and return their number."""
        # While the client is slow to read, the responses may be waiting behind other data.
        if sent_before == self._lost_before or self._to_client.blocked:
            return 0
        self._lost_before = sent_before
        return self._fail_requests()

    def close_soon(self) -> None:
        """Ask the client to leave, or else forward no more of its requests."""
        self._closing_since = time.monotonic()
        self.hold(None if self._conversation.close() else math.inf)
        self._to_client.flush()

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
        if self._hold_until is None:
            return conversation.from_client(data, time.monotonic())
        requests_begun = conversation.requests_begun
        # A write that is held must not count as one from before the leader change.
        data = conversation.from_client(data, self._hold_until)
        if conversation.requests_begun == requests_begun:
            return data
        self._to_member.hold(data)
        return b""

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
        conversation = self._conversation
        if not (self._draining or conversation.abandoned) or self._to_client.blocked:
            return
        is_unused = self._first_bytes == b"" and self.last_response_at == -math.inf
        # Closing the client's connection would race with its next request, so keep it open.
        self._detached = conversation.movable or is_unused
        if self._detached or conversation.abandoned:
            self._stop()
        else:
            self._review_later()

    def _on_client_closed(self) -> None:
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
        elif self._conversation.awaits_response:
            self._fail_requests()
            self._review_later()

    def _fail_requests(self) -> int:
        """Fail the lost writes, and the renewals without which a lease would expire."""
        renewals_before = time.monotonic() - _RENEWAL_TIMEOUT if self._draining else -math.inf
        writes = self._conversation.fail_requests(self._lost_before, renewals_before)
        self._to_client.flush()
        self._to_member.flush()
        return writes

    def _stop(self) -> None:
        if self._ended.is_set():
            return
        self._to_member.stop()
        self._to_client.stop()
        if self._review_timer is not None:
            self._review_timer.cancel()
        self._ended.set()
