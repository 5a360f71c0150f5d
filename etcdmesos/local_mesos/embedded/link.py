"""What is sent between an agent and the master arrives in order, or not at all.

Here are those connections and the clock, for rules that know no sockets.  Connections are cut and
healed at will, and the control API drops and delays what is said; nothing here knows what it means.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

Json = dict[str, Any]
Direction = Literal["to_agent", "to_master", "to_scheduler"]


class LoopClock:
    """The time of day, which nobody sets back, and the timers of the event loop."""

    def __init__(self) -> None:
        self._origin = time.time() - time.monotonic()

    @property
    def now(self) -> float:
        return self._origin + time.monotonic()

    def call_after(
        self, delay: float, function: Callable[..., object], *arguments: Any
    ) -> asyncio.Handle:
        """Call `function(*arguments)` in `delay` seconds, never from here."""
        loop = asyncio.get_running_loop()
        if delay > 0:
            return loop.call_later(delay, function, *arguments)
        # In the order in which it was asked for.
        return loop.call_soon(function, *arguments)


@dataclass
class _Rule:
    kind: str
    direction: Direction
    agent: str | None
    count: int
    delay: float | None

    def takes(self, kind: str, direction: Direction, agent: str | None) -> bool:
        alike = self.kind in ("*", kind) and self.direction == direction
        return alike and self.count > 0 and self.agent in (None, agent)


class Disturbances:
    """Rules set over the control API: drop or delay the next so many messages of a kind."""

    def __init__(self) -> None:
        self._rules: list[_Rule] = []

    def add(
        self, kind: str, direction: Direction, agent: str | None, count: int, delay: float | None
    ) -> None:
        """Disturb the next `count` messages: dropped, or late by `delay` seconds."""
        self._rules.append(_Rule(kind, direction, agent, count, delay))

    def clear(self) -> int:
        """Forget all rules; how many there were."""
        count = len(self._rules)
        self._rules.clear()
        return count

    def pending(self) -> list[Json]:
        """The rules that are not used up."""
        return [vars(rule) for rule in self._rules]

    def deliver(
        self,
        kind: str,
        direction: Direction,
        agent: str | None,
        function: Callable[[Any], object],
        message: Any,
    ) -> None:
        """Call `function(message)`: at once, late, or not at all."""
        delay = self._verdict(kind, direction, agent)
        if delay == 0:
            function(message)
        elif delay is not None:
            asyncio.get_running_loop().call_later(delay, function, message)

    def _verdict(self, kind: str, direction: Direction, agent: str | None) -> float | None:
        """Seconds by which to delay this message, or None to drop it."""
        for rule in self._rules:
            if rule.takes(kind, direction, agent):
                rule.count -= 1
                self._rules = [one for one in self._rules if one.count > 0]
                return rule.delay
        return 0.0


class End:
    """One end of a connection (`model.process.Stream`)."""

    other: End

    def __init__(self, send: Callable[[Any, Callable[[Any], object]], None]) -> None:
        self.on_end: Callable[[], None] | None = None
        self.closed = False
        self.hear: Callable[[Any], object] = lambda _message: None
        """Told what the other end sends."""
        self._send = send

    def send(self, message: Any) -> None:
        """Nothing arrives once either end is closed."""
        if not self.closed:
            self._send(message, self._arrive)

    def _arrive(self, message: Any) -> None:
        asyncio.get_running_loop().call_soon(self.other._take, message)

    def _take(self, message: Any) -> None:
        if not self.closed:
            self.hear(message)

    def close(self) -> None:
        """The other end hears of it, after what was sent before."""
        if not self.closed:
            self.closed = True
            asyncio.get_running_loop().call_soon(self.other.end)

    def end(self) -> None:
        """The connection is no more, whoever ended it."""
        if not self.closed:
            self.closed = True
            if self.on_end is not None:
                self.on_end()


class Link:
    """The way from one agent to whoever leads; has one connection at a time."""

    def __init__(self, agent_name: str, disturbances: Disturbances) -> None:
        self.up = True
        self._agent_name = agent_name
        self._disturbances = disturbances
        self._ends: tuple[End, ...] = ()

    def connect(self, agent: Callable[[Any], object], master: Callable[[End, Any], object]) -> End:
        """The agent's end of a new connection.  Both say what they do with what they hear; the
        master is also told over which connection that came."""
        here, there = End(partial(self._send, "to_master")), End(partial(self._send, "to_agent"))
        here.other, there.other = there, here
        here.hear, there.hear = agent, partial(master, there)
        self._ends = (*(end for end in self._ends if not end.closed), here, there)
        return here

    def _send(self, direction: Direction, message: Any, arrive: Callable[[Any], object]) -> None:
        kind = type(message).__name__
        self._disturbances.deliver(kind, direction, self._agent_name, arrive, message)

    def cut(self) -> None:
        """What is on its way is lost; both sides notice."""
        ends, self._ends = self._ends, ()
        for end in ends:
            end.end()
