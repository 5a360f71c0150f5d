"""In-process connections between agents and the master, and the real clock for the model.

The control API can cut a connection, and drop or delay single messages.  All other messages arrive
in order.  This module does not interpret them.
"""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

Json = dict[str, Any]
Direction = Literal["to_agent", "to_master", "to_scheduler"]


class LoopClock:
    """A wall clock that never goes backwards, with the event loop's timers."""

    def __init__(self) -> None:
        self._origin = time.time() - time.monotonic()

    @property
    def now(self) -> float:
        return self._origin + time.monotonic()

    def call_after(
        self, delay: float, function: Callable[..., object], *arguments: Any
    ) -> asyncio.Handle:
        """Call `function(*arguments)` in `delay` seconds, and never synchronously."""
        loop = asyncio.get_running_loop()
        if delay > 0:
            return loop.call_later(delay, function, *arguments)
        # Unlike call_later, call_soon keeps calls in order.
        return loop.call_soon(function, *arguments)


@dataclass
class _Rule:
    kind: str
    direction: Direction
    agent: str | None
    count: int
    delay: float | None

    def matches(self, kind: str, direction: Direction, agent: str | None) -> bool:
        """Return whether this drop or delay rule applies to a message of the type `kind`."""
        same_message = self.kind in ("*", kind) and self.direction == direction
        return same_message and self.count > 0 and self.agent in (None, agent)


class MessageFaults:
    """Rules from the control API that drop or delay the next messages of a kind."""

    def __init__(self) -> None:
        self._rules: list[_Rule] = []

    def add(
        self, kind: str, direction: Direction, agent: str | None, count: int, delay: float | None
    ) -> None:
        """Delay the next `count` messages of the type `kind`, or drop them if `delay` is None.

        The `kind` "*" matches every type, and the `agent` None matches every agent.
        """
        self._rules.append(_Rule(kind, direction, agent, count, delay))

    def clear(self) -> int:
        """Remove all rules, and return how many there were."""
        count = len(self._rules)
        self._rules.clear()
        return count

    def pending(self) -> list[Json]:
        """Return the drop and delay rules that are not used up."""
        return [vars(rule) for rule in self._rules]

    def deliver(
        self,
        kind: str,
        direction: Direction,
        agent: str | None,
        function: Callable[[Any], object],
        message: Any,
    ) -> None:
        """Call `function(message)` now, unless a rule delays or drops the message."""
        delay = self._consume_rule(kind, direction, agent)
        if delay == 0:
            function(message)
        elif delay is not None:
            asyncio.get_running_loop().call_later(delay, function, message)

    def _consume_rule(self, kind: str, direction: Direction, agent: str | None) -> float | None:
        """Use the first matching fault rule.  Return its delay, None for a drop, or else 0."""
        for rule in self._rules:
            if rule.matches(kind, direction, agent):
                rule.count -= 1
                self._rules = [other for other in self._rules if other.count > 0]
                return rule.delay
        return 0.0


class ConnectionEnd:
    """One end of a connection (`model.process.Stream`)."""

    peer: ConnectionEnd

    def __init__(self, send: Callable[[Any, Callable[[Any], object]], None]) -> None:
        """`send(message, deliver)` acts as the network, which may delay or skip `deliver`."""
        self.on_end: Callable[[], None] | None = None
        self.closed = False
        self.on_message: Callable[[Any], object] = lambda _message: None
        """The callback for messages from the peer."""
        self._send = send

    def send(self, message: Any) -> None:
        """Send a message to the peer.  It is lost if either end is closed."""
        if not self.closed:
            self._send(message, self._deliver_to_peer)

    def _deliver_to_peer(self, message: Any) -> None:
        asyncio.get_running_loop().call_soon(self.peer._receive, message)

    def _receive(self, message: Any) -> None:
        if not self.closed:
            self.on_message(message)

    def close(self) -> None:
        """Close this end.  The peer notices after it has received the earlier messages."""
        if not self.closed:
            self.closed = True
            asyncio.get_running_loop().call_soon(self.peer.on_disconnect)

    def on_disconnect(self) -> None:
        """Close this end and call `on_end`, because the peer closed or the link was cut."""
        if not self.closed:
            self.closed = True
            if self.on_end is not None:
                self.on_end()


class Link:
    """The network path from one agent to the leading master."""

    def __init__(self, agent_name: str, message_faults: MessageFaults) -> None:
        """Link an agent to the master.  `message_faults` are rules that drop or delay messages."""
        self.up = True
        self._agent_name = agent_name
        self._message_faults = message_faults
        self._ends: tuple[ConnectionEnd, ...] = ()

    def connect(
        self,
        deliver_to_agent: Callable[[Any], object],
        deliver_to_master: Callable[[ConnectionEnd, Any], object],
    ) -> ConnectionEnd:
        """Open a connection, and return the agent's end.

        The callbacks receive each side's messages.  The master's also gets the master's end.
        """
        agent_end = ConnectionEnd(partial(self._send, "to_master"))
        master_end = ConnectionEnd(partial(self._send, "to_agent"))
        agent_end.peer, master_end.peer = master_end, agent_end
        agent_end.on_message = deliver_to_agent
        master_end.on_message = partial(deliver_to_master, master_end)
        self._ends = (*(end for end in self._ends if not end.closed), agent_end, master_end)
        return agent_end

    def _send(self, direction: Direction, message: Any, deliver: Callable[[Any], object]) -> None:
        """Pass `message` to `deliver`, unless an injected fault drops or delays it."""
        kind = type(message).__name__
        self._message_faults.deliver(kind, direction, self._agent_name, deliver, message)

    def cut(self) -> None:
        """Break all connections.  Messages in transit are lost, and both sides notice."""
        ends, self._ends = self._ends, ()
        for end in ends:
            end.on_disconnect()
