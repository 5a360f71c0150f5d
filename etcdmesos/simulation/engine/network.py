"""Simulates the network: cut and slow links, lost and late messages, and calls.

An endpoint is a named host or service, and a link leads from one endpoint to another.  A message
arrives after a random latency, unless its link is cut when it is sent or when it would arrive.

Calls fail as they do over TCP.  A refused connection, a connect timeout, a broken connection and a
response timeout are separate outcomes, because a caller learns different things from them.
"""

import enum
from collections.abc import Callable
from random import Random
from typing import Any, Protocol
from urllib.parse import urlsplit

from attrs import define, field

from etcdmesos.simulation.engine.clock import Clock, Timer
from etcdmesos.simulation.judging import ImpossibleWorld
from etcdmesos.statemachine.step import Command, CommandFailed, CommandUnknown, Event

__all__ = ["CallFailure", "Exchange", "Fate", "Listener", "Message", "Network", "address_of"]

LATENCY_SECONDS = (0.0002, 0.001)
"""The range from which the one-way latency within a data centre is drawn uniformly."""


class CallFailure(enum.Enum):
    """How a call ended without an answer."""

    REFUSED = "connection refused"
    """The host is up, but no process listens on the port.  The request had no effect."""
    NO_CONNECTION = "no connection"
    """The attempt to connect timed out.  The request had no effect."""
    BROKEN = "the connection was cut before the answer was complete"
    """The server process died.  The request may have taken effect."""
    NO_ANSWER = "no answer"
    """The response timed out.  The request may have taken effect, or may still do so."""

    def outcome_of(self, command: Command) -> Event:
        """Return the event that reports this failure of the call that sent `command`."""
        never_sent = self in (CallFailure.REFUSED, CallFailure.NO_CONNECTION)
        outcome = CommandFailed if never_sent else CommandUnknown
        return outcome(command=command, reason=self.value)


class Message(enum.Enum):
    """The kind of a message, which lets a fault affect only some messages."""

    PEER = "peer"
    REQUEST = "request"
    REPLY = "reply"


Fate = Callable[[Message, str, str], float | None]
"""A hook that takes a message's kind, source and target.

It returns an extra delay in seconds, or None to drop the message.
"""


class Listener(Protocol):
    """A process that accepts calls at an address."""

    def receive(self, request: Any, exchange: Exchange) -> None:
        """Handle a request.  Respond through `exchange.reply` now, later or never."""
        ...


@define(eq=False)
class Exchange:
    """One call in progress.  The caller receives its outcome exactly once."""

    network: Network = field(repr=False)
    source: str
    target: str
    timeout: float
    deadline: float
    _done: Callable[[Any], None] | None = field(repr=False)
    _timer: Timer | None = field(default=None, repr=False)
    _timeout_failure: CallFailure = CallFailure.NO_CONNECTION

    @property
    def is_open(self) -> bool:
        """Whether the caller still waits."""
        return self._done is not None

    def reply(self, answer: Any) -> None:
        """Send the response to the caller.  The network may lose it."""
        network = self.network
        network.deliver(self.target, self.source, self._finish, answer, message=Message.REPLY)

    def reset(self) -> None:
        """Report a broken connection to the caller, because the server process has died."""
        self.reply(CallFailure.BROKEN)

    def _finish(self, outcome: Any) -> None:
        """Pass `outcome` to the caller, unless the call has already finished."""
        if self._done is None:
            return
        done, self._done = self._done, None
        if self._timer is not None:
            self._timer.cancel()
        done(outcome)

    def _time_out(self) -> None:
        self._finish(self._timeout_failure)


class Network:
    """All endpoints and the links between them."""

    def __init__(self, clock: Clock, random: Random) -> None:
        self.clock = clock
        self.random = random
        self.fate: Fate | None = None
        """The injected fault that delays or drops messages, if there is one."""
        self.retransmit_probability = 0.0
        """The probability that TCP retransmits a message once its cut link heals."""
        self.retransmit_seconds = 15.0
        """The seconds after which TCP stops retransmitting a message."""
        self.on_change: list[Callable[[], None]] = []
        """The hooks to call when links are cut or healed, or an endpoint goes down or up."""
        self._down: dict[str, bool] = {}
        # Links are (source, target).  A retransmission is (expiry time, function, arguments).
        self._cut_links: dict[tuple[str, str], bool] = {}
        self._extra_latency: dict[tuple[str, str], float] = {}
        self._retransmissions: dict[
            tuple[str, str], list[tuple[float, Callable[..., object], Any]]
        ] = {}
        self._listeners: dict[tuple[str, int], Listener] = {}
        self._endpoint_by_address: dict[str, str] = {}

    # Endpoints

    def add_endpoint(self, name: str) -> None:
        """Add an endpoint that reaches all others.  Raises ImpossibleWorld if it exists."""
        if name in self._down:
            raise ImpossibleWorld(f"two endpoints called {name!r}")
        self._down[name] = False

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The names of all endpoints, in the order in which they were added."""
        return tuple(self._down)

    def new_address(self, endpoint: str) -> str:
        """Return an unused address that leads to `endpoint`.  Its first address is its name."""
        address = f"{endpoint}.net-{len(self._endpoint_by_address) + 1}"
        self._endpoint_by_address[address] = endpoint
        return address

    def endpoint_at(self, address: str) -> str:
        """Return the endpoint that `address` leads to."""
        return self._endpoint_by_address.get(address, address)

    def set_down(self, endpoint: str, down: bool) -> None:
        """Turn an endpoint off or on.  While it is off, it does not even refuse connections."""
        if self._down[endpoint] != down:
            self._down[endpoint] = down
            self._notify_change()

    # Links

    def cut(self, source: str, target: str, *, one_way: bool = False) -> None:
        """Block traffic from `source` to `target`, and also the reverse unless `one_way`."""
        self._set_cuts(
            [(source, target)] if one_way else [(source, target), (target, source)], True
        )

    def heal(self, source: str, target: str, *, one_way: bool = False) -> None:
        """Undo `cut`."""
        links = [(source, target)] if one_way else [(source, target), (target, source)]
        self._set_cuts(links, False)

    def isolate(self, endpoint: str) -> None:
        """Cut all links to and from `endpoint`."""
        others = [other for other in self.endpoints if other != endpoint]
        self._set_cuts(
            [link for other in others for link in ((endpoint, other), (other, endpoint))], True
        )

    def partition(self, *groups: tuple[str, ...]) -> None:
        """Cut all links between different groups.  Links within a group do not change."""
        links = [
            link
            for number, group in enumerate(groups)
            for other in groups[number + 1 :]
            for a in group
            for b in other
            for link in ((a, b), (b, a))
        ]
        self._set_cuts(links, True)

    def heal_all(self) -> None:
        """Repair all cut and slow links.  Endpoints that are down stay down."""
        self._extra_latency.clear()
        self._set_cuts(list(self._cut_links), False)

    def set_extra_latency(self, a: str, b: str, seconds: float) -> None:
        """Set the extra latency between `a` and `b`, in both directions."""
        self._extra_latency[a, b] = self._extra_latency[b, a] = seconds

    def is_open(self, source: str, target: str) -> bool:
        """Return whether `source` can send to `target` now."""
        if self._down[source] or self._down[target]:
            return False
        return source == target or (source, target) not in self._cut_links

    def is_cut(self, a: str, b: str) -> bool:
        """Return whether the link between `a` and `b` is cut in either direction."""
        return (a, b) in self._cut_links or (b, a) in self._cut_links

    def impaired_links(self) -> set[tuple[str, str]]:
        """Return the pairs of endpoints whose link is cut or slow.  Each pair is sorted."""
        slow = (link for link, seconds in self._extra_latency.items() if seconds)
        return {(min(link), max(link)) for link in (*self._cut_links, *slow)}

    def connected(self, a: str, b: str) -> bool:
        """Return whether a TCP connection between `a` and `b` can work.

        It needs both directions, because a sender stalls when acknowledgements stop.
        """
        return self.is_open(a, b) and self.is_open(b, a)

    def latency(self, source: str, target: str) -> float:
        """Draw the seconds that a message takes from `source` to `target`."""
        shortest, longest = LATENCY_SECONDS
        seconds = shortest + (longest - shortest) * self.random.random()
        return (
            seconds + self._extra_latency.get((source, target), 0.0)
            if self._extra_latency
            else seconds
        )

    # Messages

    def deliver(
        self,
        source: str,
        target: str,
        function: Callable[..., object],
        *arguments: Any,
        message: Message = Message.PEER,
    ) -> None:
        """Call `function(*arguments)` at the target after the latency, unless it gets lost."""
        clock = self.clock
        arrival = clock.now + self.latency(source, target)
        if self.fate is not None:  # an injected fault delays or drops messages
            extra_delay = self.fate(message, source, target)
            if extra_delay is None:
                return
            arrival += extra_delay
        if self.is_open(source, target):
            clock.call_at(arrival, self._arrive, source, target, function, arguments)
        else:
            self._lose(source, target, function, arguments)

    def _arrive(
        self, source: str, target: str, function: Callable[..., object], arguments: Any
    ) -> None:
        # `is_open` is inlined, because this is the hottest code of the simulation.
        down = self._down
        if (source, target) in self._cut_links or down[source] or down[target]:
            self._lose(source, target, function, arguments)
        else:
            function(*arguments)

    def _lose(
        self, source: str, target: str, function: Callable[..., object], arguments: Any
    ) -> None:
        """Drop a blocked message, or sometimes keep it to retransmit when its link heals."""
        if not self.retransmit_probability or self._down[source] or self._down[target]:
            return
        if self.random.random() < self.retransmit_probability:
            expires = self.clock.now + self.retransmit_seconds
            self._retransmissions.setdefault((source, target), []).append(
                (expires, function, arguments)
            )

    # Calls

    def listen(self, endpoint: str, port: int, listener: Listener) -> bool:
        """Accept calls on a port.  Return False if the port is in use."""
        if (endpoint, port) in self._listeners:
            return False
        self._listeners[endpoint, port] = listener
        return True

    def unlisten(self, endpoint: str, port: int, listener: Listener) -> None:
        """Free a port, unless another listener has it."""
        if self._listeners.get((endpoint, port)) is listener:
            del self._listeners[endpoint, port]

    def listener(self, endpoint: str, port: int) -> Listener | None:
        """Return the listener on a port, or None if the port is free."""
        return self._listeners.get((endpoint, port))

    def call(
        self,
        source: str,
        address: tuple[str, int],
        request: Any,
        timeout: float,
        done: Callable[[Any], None],
    ) -> Exchange:
        """Send `request` to `address`.  `done` receives the response or a CallFailure, once."""
        endpoint = self.endpoint_at(address[0])
        deadline = self.clock.now + timeout
        exchange = Exchange(self, source, endpoint, timeout, deadline, done)
        exchange._timer = self.clock.call_at(deadline, exchange._time_out)
        endpoint_exists = endpoint in self._down  # every endpoint is a key, even if it is up
        if endpoint_exists and self.connected(source, endpoint):
            # The connection succeeds, so after a timeout the request may have taken effect.
            exchange._timeout_failure = CallFailure.NO_ANSWER
            self.deliver(
                source, endpoint, self._receive, request, exchange, address, message=Message.REQUEST
            )
        return exchange

    def _receive(self, request: Any, exchange: Exchange, address: tuple[str, int]) -> None:
        listener = self._listeners.get(address)
        if listener is None:
            exchange.reply(CallFailure.REFUSED)
        else:
            listener.receive(request, exchange)

    # Helpers

    def _set_cuts(self, links: list[tuple[str, str]], cut: bool) -> None:
        """Cut the one-way `links`, or heal them and resend their pending messages."""
        for link in links:
            if not cut:
                self._cut_links.pop(link, None)
            elif link[0] != link[1]:
                self._cut_links[link] = True
        if not cut:
            for link in links:
                self._retransmit(link)
        self._notify_change()

    def _retransmit(self, link: tuple[str, str]) -> None:
        """Send the unexpired messages that were kept while `link` was cut."""
        for expires, function, arguments in self._retransmissions.pop(link, ()):
            if expires >= self.clock.now:
                delay = self.latency(*link)
                self.clock.call_after(delay, self._arrive, *link, function, arguments)

    def _notify_change(self) -> None:
        for function in self.on_change:
            function()


_address_cache: dict[str, tuple[str, int]] = {}


def address_of(url: str) -> tuple[str, int]:
    """Return the host and port of an HTTP or HTTPS URL.  Raises ValueError if it lacks them."""
    address = _address_cache.get(url)
    if address is None:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.port is None:
            raise ValueError(f"not a URL with host and port: {url!r}")
        address = _address_cache[url] = (parts.hostname, parts.port)
    return address
