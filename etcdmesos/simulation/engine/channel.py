"""Simulates long-lived TCP connections, such as those between an agent and the master.

Messages arrive in order or not at all.  A cut link delays them until it heals, because TCP
retransmits.  The peer notices a process's exit as soon as the link is open, but a power loss only
when the host is back.
"""

from collections import deque
from collections.abc import Callable
from typing import Any

from etcdmesos.simulation.engine.clock import Timer
from etcdmesos.simulation.engine.network import Message, Network

__all__ = ["Channel", "ChannelEnd", "Channels"]

RETRANSMIT_TIMEOUT_SECONDS = 924.0
"""Linux stops retransmitting after this time (tcp_retries2 = 15)."""


class Channels:
    """Opens connections, and resumes the blocked ones when the network changes."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self._blocked_ends: dict[int, ChannelEnd] = {}
        network.on_change.append(self._retry_blocked)

    def open(self, client: str, server: str) -> Channel:
        """Connect two endpoints.  The caller must check that they can reach each other."""
        return Channel(self, client, server)

    def mark_blocked(self, end: ChannelEnd) -> None:
        """Remember that a cut link or a power loss keeps `end` from receiving its messages."""
        self._blocked_ends[id(end)] = end

    def _retry_blocked(self) -> None:
        blocked, self._blocked_ends = self._blocked_ends, {}
        for end in blocked.values():
            end.deliver_due()


class ChannelEnd:
    """One end of a connection.  `on_end` is called when the peer closes it, or it is reset."""

    __slots__ = (
        "_blocked_since", "_channels", "_clock", "_last_due", "_network", "_queue", "_timer",
        "closed", "endpoint", "on_end", "other",
    )  # fmt: skip

    other: ChannelEnd

    def __init__(self, channels: Channels, endpoint: str) -> None:
        self.endpoint = endpoint
        self.closed = False
        self.on_end: Callable[[], None] | None = None
        self._channels = channels
        self._network = channels.network
        self._clock = channels.network.clock
        # The incoming messages, as (arrival time, function, arguments).
        self._queue: deque[tuple[float, Callable[..., object], Any]] = deque()
        self._last_due = 0.0
        self._timer: Timer | None = None
        self._blocked_since: float | None = None

    def send(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call `function(*arguments)` at the other end, after all earlier messages."""
        if self.closed:
            return
        network = self._network
        extra_delay = 0.0
        # `fate` is an injected fault.  It returns a delay, or None to drop the message.
        if network.fate is not None and self.endpoint != self.other.endpoint:
            injected_delay = network.fate(Message.PEER, self.endpoint, self.other.endpoint)
            if injected_delay is None:
                # TCP cannot skip a message, so losing one breaks the connection.
                self.reset()
                return
            extra_delay = injected_delay
        self._enqueue_at_peer(extra_delay, function, arguments)

    def _enqueue_at_peer(
        self, extra_delay: float, function: Callable[..., object], arguments: Any
    ) -> None:
        """Queue a message at the other end, to arrive after its latency and in order."""
        peer = self.other
        delay = self._network.latency(self.endpoint, peer.endpoint) + extra_delay
        due = self._clock.now + delay
        if due < peer._last_due:
            due = peer._last_due
        peer._last_due = due
        peer._queue.append((due, function, arguments))
        if peer._timer is None or not peer._timer.pending:
            peer._timer = self._clock.call_at(due, peer.deliver_due)

    def deliver_due(self) -> None:
        """Deliver the incoming messages that are due, unless the link is blocked."""
        queue = self._queue
        now = self._clock.now
        while queue:
            due, function, arguments = queue[0]
            if due > now:
                if self._timer is None or not self._timer.pending:
                    self._timer = self._clock.call_at(due, self.deliver_due)
                return
            if not self._network.is_open(self.other.endpoint, self.endpoint):
                if self._blocked_since is None:
                    self._blocked_since = now
                self._channels.mark_blocked(self)
                return
            self._blocked_since = None
            queue.popleft()
            if not self.closed:
                function(*arguments)
        self._blocked_since = None

    @property
    def timed_out(self) -> bool:
        """Whether this end's outgoing messages have been blocked for longer than TCP retries."""
        since = self.other._blocked_since
        return since is not None and self._clock.now - since > RETRANSMIT_TIMEOUT_SECONDS

    def close(self) -> None:
        """Close this end and notify the peer.  This also happens when the process exits."""
        if self.closed:
            return
        self.closed = True
        self._queue.clear()
        if not self._network.is_open(self.endpoint, self.endpoint):
            # The host has lost power, so its undelivered messages are lost too.
            self.other._queue.clear()
        self._enqueue_at_peer(0.0, self.other._handle_disconnect, ())

    def _handle_disconnect(self) -> None:
        if not self.closed:
            self.closed = True
            self._queue.clear()
            if self.on_end is not None:
                self.on_end()

    def reset(self) -> None:
        """Break the connection: drop all undelivered messages, and notify both ends."""
        for end in (self, self.other):
            end._queue.clear()
            self._clock.call_after(0.0, end._handle_disconnect)


class Channel:
    """A connection, which consists of the client's end and the server's end."""

    __slots__ = ("client", "server")

    def __init__(self, channels: Channels, client: str, server: str) -> None:
        self.client = ChannelEnd(channels, client)
        self.server = ChannelEnd(channels, server)
        self.client.other = self.server
        self.server.other = self.client
