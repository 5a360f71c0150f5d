"""A process's ZooKeeper client, which keeps one session and replaces it when it expires.

It behaves like kazoo as `adapters.zookeeper` uses it.  A request is sent at most once, and never
without a connection.  If the connection breaks or the response is late, the outcome is unknown.  A
sequence of requests is written as a generator that yields each one and receives its response.
"""

from collections.abc import Callable, Generator
from typing import Any

from attrs import define, field, frozen

from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.engine.channel import Channel, Channels
from etcdmesos.simulation.engine.clock import ProcessClock, Timer
from etcdmesos.simulation.simulated.zookeeper.service import (
    ADDRESS,
    EXPIRED,
    Connect,
    Request,
    ZooKeeper,
)

RECONNECT_SECONDS = 0.5
"""Seconds between two attempts to connect."""


class NotConnected(EtcdMesosError):
    """There is no connection, so the request was not sent."""


class AnswerLost(EtcdMesosError):
    """The request was sent, but its outcome is unknown."""


@frozen
class Call:
    """A request with its timeouts, in seconds."""

    request: Request
    timeout: float
    connect_timeout: float = 0.0


type Steps[T] = Generator[Call, Any, T]
"""A generator that yields calls and receives their responses.

Refusal, NotConnected and AnswerLost are thrown into it.  It may raise only EtcdMesosError.
"""


@define(eq=False)
class _PendingCall:
    """A call in progress.  `done` is called once."""

    call: Call
    done: Callable[[Any], None] | None
    sent: bool = False
    timer: Timer | None = None

    def finish(self, answer: Any) -> None:
        done, self.done = self.done, None
        if self.timer is not None:
            self.timer.cancel()
        if done is not None:
            done(answer)


@define(eq=False)
class Client:
    """A single-use client: call `start`, and later `close` or `abandon`."""

    _service: ZooKeeper
    _channels: Channels
    _clock: ProcessClock
    _endpoint: str
    _client_id: int
    timeout: float
    """The session timeout, in seconds."""
    _listeners: list[Callable[[], None]] = field(factory=list)
    _channel: Channel | None = None
    _session: int = 0
    _is_connected: bool = False
    _heard_at: float = 0.0
    _pending: list[_PendingCall] = field(factory=list)

    @property
    def request_timeout(self) -> float:
        """Return the seconds that a request may take."""
        return self.timeout / 2

    @property
    def session(self) -> int | None:
        """Return the current session ID, or None while there is no connection."""
        return self._session if self._is_connected else None

    def listen(self, listener: Callable[[], None]) -> None:
        """Call `listener` when the connection comes or goes, or watched children change."""
        self._listeners.append(listener)

    def start(self) -> None:
        """Connect, and again whenever the connection is lost."""
        channel = self._channel = self._channels.open(self._endpoint, ADDRESS[0])
        channel.client.on_end = lambda: self._clock.run(self._on_connection_lost, channel)
        connect = Connect(
            self._session,
            self._client_id,
            self.timeout,
            channel.server,
            lambda: self._clock.run(self._notify_listeners),
        )
        self._service.network.call(
            self._endpoint,
            ADDRESS,
            connect,
            self._read_timeout,
            lambda answer: self._clock.run(self._on_connect_response, channel, answer),
        )

    def run[T](self, steps: Steps[T], done: Callable[[T | EtcdMesosError], None]) -> None:
        """Run the calls of `steps` in order, and pass its result or its error to `done`."""
        self._resume(steps, done, None)

    def close(self) -> None:
        """End the session, and with it its ephemeral znodes."""
        channel = self._channel
        if self._is_connected and channel is not None:
            channel.client.send(self._service.end_session, self._session, channel.server)
        self.abandon()

    def abandon(self) -> None:
        """Stop as if the process was killed.  Requests already sent may still be applied."""
        self._clock.mark_exited()
        if self._channel is not None:
            self._channel.client.close()

    # Connecting

    @property
    def _read_timeout(self) -> float:
        """Return the seconds of silence after which kazoo drops the connection."""
        return self.timeout * 2 / 3

    def _on_connect_response(self, channel: Channel, answer: Any) -> None:
        """Send the waiting calls if `answer` is a session ID, and otherwise connect again."""
        if channel is not self._channel:
            return
        if not isinstance(answer, int):
            if answer == EXPIRED:
                self._session = 0
            channel.client.close()
            self._clock.call_after(0.0 if answer == EXPIRED else RECONNECT_SECONDS, self.start)
            return
        self._session = answer
        self._is_connected = True
        self._heard_at = self._clock.now
        for pending in tuple(self._pending):
            self._send(pending)
        self._notify_listeners()

    def _on_connection_lost(self, channel: Channel) -> None:
        """Fail the calls that were already sent with AnswerLost, and reconnect."""
        if channel is not self._channel or not self._is_connected:
            return
        self._is_connected = False
        channel.client.close()
        sent_calls = [pending for pending in self._pending if pending.sent]
        self._pending = [pending for pending in self._pending if not pending.sent]
        for pending in sent_calls:
            pending.finish(AnswerLost("the connection to ZooKeeper was lost"))
        self._notify_listeners()
        self._clock.call_after(0.0, self.start)

    def _notify_listeners(self) -> None:
        for listener in self._listeners:
            listener()

    # Requests

    def _resume[T](
        self, steps: Steps[T], done: Callable[[T | EtcdMesosError], None], answer: Any
    ) -> None:
        """Resume `steps` with the last response or error, and submit the call that it yields."""
        try:
            raised = isinstance(answer, EtcdMesosError)
            call = steps.throw(answer) if raised else steps.send(answer)
        except StopIteration as end:
            done(end.value)
        except EtcdMesosError as error:
            done(error)
        else:
            self._submit(call, lambda answer: self._resume(steps, done, answer))

    def _submit(self, call: Call, done: Callable[[Any], None]) -> None:
        """Send `call`, waiting up to its `connect_timeout` for a connection."""
        pending = _PendingCall(call, done)
        if not self._is_connected and call.connect_timeout <= 0.0:
            pending.finish(NotConnected("no connection to ZooKeeper"))
            return
        self._pending.append(pending)
        if self._is_connected:
            self._send(pending)
        else:
            pending.timer = self._clock.call_after(
                call.connect_timeout,
                self._finish,
                pending,
                NotConnected("no connection to ZooKeeper"),
            )

    def _send(self, pending: _PendingCall) -> None:
        """Send a call over the open connection, and start the timeout for its response."""
        channel = self._channel
        seconds = pending.call.timeout
        assert channel is not None
        if pending.timer is not None:
            pending.timer.cancel()
        pending.sent = True
        pending.timer = self._clock.call_after(seconds, self._on_request_timeout, pending, channel)
        channel.client.send(
            self._service.handle_request,
            self._session,
            channel.server,
            pending.call.request,
            lambda answer: self._clock.run(self._on_response, pending, answer),
        )

    def _on_response(self, pending: _PendingCall, answer: Any) -> None:
        self._heard_at = self._clock.now
        self._finish(pending, answer)

    def _finish(self, pending: _PendingCall, answer: Any) -> None:
        if pending in self._pending:
            self._pending.remove(pending)
        pending.finish(answer)

    def _on_request_timeout(self, pending: _PendingCall, channel: Channel) -> None:
        """Fail the call with AnswerLost, and disconnect at the read timeout if still silent."""
        seconds = pending.call.timeout
        remaining = max(0.0, self._read_timeout - seconds)
        self._clock.call_after(
            remaining, self._disconnect_if_silent, channel, self._clock.now - seconds
        )
        self._finish(pending, AnswerLost(f"no answer from ZooKeeper within {seconds:g} s"))

    def _disconnect_if_silent(self, channel: Channel, since: float) -> None:
        """Drop the connection if no response has arrived since the time `since`."""
        if self._heard_at < since:
            self._on_connection_lost(channel)
