"""Connections of clients, as long as they are of use: who sends or reads too slowly is cut.

Otherwise clients that do nothing could use up the descriptors of this process, which needs them to
keep a cluster alive.  They are counted where they come in, before the handshake of TLS: asyncio
tells a protocol of a client only after it.  What is answered is the application's business; this is
uvicorn's protocol with limits, and knows nothing of paths.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import time
from asyncio.sslproto import SSLProtocol
from contextlib import suppress
from typing import Any, ClassVar, cast

import h11
from attrs import frozen
from uvicorn.protocols.http.h11_impl import H11Protocol

from etcdmesos.loggers import get_logger

log = get_logger(__name__)

MOST_CONNECTIONS = 256
"""At one port, at the same time.  Two ports of so many leave half of the 1024 descriptors that a
process has by default."""
EXHAUSTED = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
"""What the system says when it cannot take a client."""
SSLProtocol.max_size = 32 * 1024
"""Of the buffer that every connection with TLS has from its beginning.  asyncio's 256 KiB make
hundreds of megabytes of clients that do nothing; requests are short, and a record has 16 KiB."""
LONG_REQUEST = "etcdmesos.long_request"
"""An application sets this key in a request's scope to read a long body under its own limits."""
SAID_SECONDS = 60.0
"""At most so often the log says that connections are cut."""


@frozen(kw_only=True)
class Patience:
    """In seconds."""

    request: float
    """In which a request has to come, from its first byte (or the connection) to its last."""
    stall: float
    """For how long a client may take nothing at all of what it is sent."""
    spares_answers: bool = True
    """Whether nobody who is answered has to go for another one.  A file that is fetched has to be
    begun anew; a stream of events just goes on."""


class Door(socket.socket):
    """A listening socket that knows who came in.  All of it runs in the server's loop."""

    _said_at: ClassVar[float] = -SAID_SECONDS

    def __init__(self, listening: socket.socket, patience: Patience) -> None:
        """Takes the place of `listening`."""
        super().__init__(fileno=listening.detach())
        self._patience = patience
        self._clients: dict[int, Arriving | PatientConnection] = {}
        """By their descriptors."""
        self._pause = False
        """Whether the next client has to wait for a moment."""

    def accept(self) -> tuple[socket.socket, Any]:
        """The next client, for whom another one may have to go.

        Whoever comes now may be the supervisor, who takes silence for our end.
        """
        if self._pause:
            self._pause = False
            raise BlockingIOError  # asyncio goes on to what else there is to do
        try:
            client, address = super().accept()
        except OSError as error:
            # asyncio waits for a second, but not before it has tried as often as it may.
            self._pause = error.errno in EXHAUSTED
            raise
        if not self._make_room(address):
            client.close()
            raise ConnectionAbortedError
        arriving = Arriving(client)
        self._clients[client.fileno()] = arriving
        asyncio.get_running_loop().call_later(
            self._patience.request, self._cut_if_outside, arriving
        )
        return client, address

    def let_in(self, connection: PatientConnection, descriptor: int) -> None:
        """It can ask from now on."""
        self._clients[descriptor] = connection

    def _cut_if_outside(self, arriving: Arriving) -> None:
        if arriving in self._clients.values():
            arriving.cut()

    def _make_room(self, address: Any) -> bool:
        """Cut who has asked nothing for the longest time, or is being answered for it; False if
        there is nobody to be cut."""
        self._clients = {number: one for number, one in self._clients.items() if one.there}
        if len(self._clients) < MOST_CONNECTIONS:
            return True
        self.say("closing connections because too many are open", last=address)
        others = self._clients.values()
        idle = [one for one in others if one.asks_nothing]
        if not (idle or self._patience.spares_answers):
            idle = list(others)
        self._pause = True  # whoever is cut gives back what he holds only then
        if idle:
            min(idle, key=lambda one: one.waits_since).cut()
        return bool(idle)

    def say(self, text: str, **details: Any) -> None:
        """As a warning, unless there was one in the last minute."""
        now = time.monotonic()
        if now - Door._said_at >= SAID_SECONDS:
            Door._said_at = now
            log.warning(
                text, extra={"open": len(self._clients), "at": self.getsockname(), **details}
            )


class Arriving:
    """A client of whom there is nothing but a connection: with TLS the handshake is under way."""

    asks_nothing = True

    def __init__(self, client: socket.socket) -> None:
        self._client = client
        self._cut = False
        self.waits_since = time.monotonic()

    @property
    def there(self) -> bool:
        """Whether it holds a descriptor, and will go on to."""
        return not self._cut and self._client.fileno() >= 0

    def cut(self) -> None:
        """End it, as if the client had: its transport sees to the rest."""
        self._cut = True
        with suppress(OSError):
            self._client.shutdown(socket.SHUT_RDWR)


class PatientConnection(H11Protocol):
    """Of HttpServer, which has one for each client.  All of it runs in the server's loop."""

    def __init__(self, patience: Patience, door: Door | None = None, **uvicorns: Any) -> None:
        """`door` is where it came in, if somebody counts there."""
        super().__init__(**uvicorns)
        self._door = door
        self._patience = patience
        self._request_due: asyncio.TimerHandle | None = None
        self._stall_check: asyncio.TimerHandle | None = None
        self._over = False
        self.waits_since = 0.0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        # Whatever the system does not take at once counts as waiting for the client.
        # With TLS asyncio takes 0 for a limit that is reached already.
        transport.set_write_buffer_limits(high=1 if transport.get_extra_info("sslcontext") else 0)
        # A client whose machine is gone takes nothing either; the system would wait a quarter of an
        # hour for it, and a stream of events hold its place as long.
        client = transport.get_extra_info("socket")
        client.setsockopt(
            socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(self._patience.stall * 1000)
        )
        self._await_request()
        if self._door is not None:
            self._door.let_in(self, client.fileno())

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._over = True
        for timer in (self._request_due, self._stall_check):
            if timer is not None:
                timer.cancel()

    def on_response_complete(self) -> None:
        super().on_response_complete()
        self._await_request()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._check_after(self.transport.get_write_buffer_size())

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._stall_check is not None:
            self._stall_check.cancel()

    @property
    def there(self) -> bool:
        """Whether it holds a descriptor, and will go on to."""
        return not self._over

    @property
    def asks_nothing(self) -> bool:
        """Whether there is no whole request that is being answered."""
        if self.transport.is_closing():
            return True
        cycle = self.cycle
        if cycle is not None and LONG_REQUEST in cycle.scope and not cycle.response_complete:
            return False
        return self.conn.their_state in (h11.IDLE, h11.SEND_BODY)

    def cut(self) -> None:
        """End it at once."""
        self._over = True
        self.transport.abort()

    def _await_request(self) -> None:
        if self._request_due is not None:
            self._request_due.cancel()
        self._request_due = self.loop.call_later(self._patience.request, self._cut_if_incomplete)
        self.waits_since = time.monotonic()

    def _cut_if_incomplete(self) -> None:
        if self.asks_nothing:
            self.cut()

    def _check_after(self, waiting: int) -> None:
        self._stall_check = self.loop.call_later(
            self._patience.stall, self._cut_if_stalled, waiting
        )

    def _cut_if_stalled(self, before: int) -> None:
        waiting = self.transport.get_write_buffer_size()
        if waiting >= before:
            self.cut()
        else:
            self._check_after(waiting)


def connections(patience: Patience, door: Door | None = None) -> type[asyncio.Protocol]:
    """What uvicorn is to make for each client."""

    def make(**uvicorns: Any) -> PatientConnection:
        return PatientConnection(patience, door, **uvicorns)

    # uvicorn calls it, and asks for no more than that.
    return cast(type[asyncio.Protocol], make)
