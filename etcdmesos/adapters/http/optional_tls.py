"""One port for both HTTP and HTTPS: a client's first byte tells which it speaks."""

from __future__ import annotations

import asyncio
import ssl
from asyncio.sslproto import SSLProtocol
from typing import Any, cast

_HANDSHAKE = 0x16
"""The first byte of TLS.  No HTTP method starts with it."""


class _Undecided(asyncio.Protocol):
    """A connection until its first bytes arrive.  The server's Door cuts one that stays silent."""

    def __init__(self, http: asyncio.Protocol, tls: ssl.SSLContext) -> None:
        self._http, self._tls = http, tls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        if data[0] != _HANDSHAKE:
            self._hand_over(self._http)
            self._http.data_received(data)
            return
        # loop.start_tls cannot be given the bytes that were already read.
        loop = asyncio.get_running_loop()
        secure = SSLProtocol(loop, self._http, self._tls, None, server_side=True)  # type: ignore[arg-type]
        self._hand_over(secure)
        while data:
            buffer = secure.get_buffer(len(data))
            count = min(len(buffer), len(data))
            buffer[:count], data = data[:count], data[count:]
            secure.buffer_updated(count)

    def _hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)


def with_optional_tls(http: type[asyncio.Protocol], tls: ssl.SSLContext) -> type[asyncio.Protocol]:
    """What uvicorn is to make for each client instead of `http`."""

    def make(**uvicorns: Any) -> _Undecided:
        return _Undecided(http(**uvicorns), tls)

    return cast(type[asyncio.Protocol], make)
