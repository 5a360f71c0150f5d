"""One port for both HTTP and HTTPS: a client's first byte tells which it speaks."""

from __future__ import annotations

import asyncio
import ssl
from asyncio.sslproto import SSLProtocol
from typing import Any, cast

_TLS_HANDSHAKE = 0x16
"""The first byte of TLS.  No HTTP method starts with it."""


class _ProtocolSniffer(asyncio.Protocol):
    """Chooses HTTP or TLS by the first byte.  The listener aborts a client that sends nothing."""

    def __init__(self, http: asyncio.Protocol, tls: ssl.SSLContext) -> None:
        self._http = http
        self._tls = tls

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Switch to plain HTTP or to TLS by the client's first byte, and pass `data` on."""
        if data[0] != _TLS_HANDSHAKE:
            self._switch_protocol(self._http)
            self._http.data_received(data)
            return
        # loop.start_tls cannot be given the bytes that were already read.
        loop = asyncio.get_running_loop()
        secure = SSLProtocol(loop, self._http, self._tls, None, server_side=True)  # type: ignore[arg-type]
        self._switch_protocol(secure)
        while data:
            buffer = secure.get_buffer(len(data))
            count = min(len(buffer), len(data))
            buffer[:count], data = data[:count], data[count:]
            secure.buffer_updated(count)

    def _switch_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)


def with_optional_tls(http: type[asyncio.Protocol], tls: ssl.SSLContext) -> type[asyncio.Protocol]:
    """Wrap uvicorn's protocol factory `http`, so that it accepts both HTTP and HTTPS."""

    def make(**uvicorn_arguments: Any) -> _ProtocolSniffer:
        return _ProtocolSniffer(http(**uvicorn_arguments), tls)

    return cast(type[asyncio.Protocol], make)
